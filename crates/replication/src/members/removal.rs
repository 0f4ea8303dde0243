//! A replica that hears nothing finds out whether it was removed.
//!
//! A removed replica may never get the entry that removes it (Raft dissertation 4.2.2), so it asks.
//! A peer's reply counts if the membership that the peer knows to be committed is not older than
//! the one this replica has, committed or not, and this replica is not in it: an id that was
//! removed never comes back.
//!
//! The others also go on without a replica that is silent for long and has no data directory, see
//! `seats`. Such a replica starts again as a new one, and so does a removed one if no peer knows
//! the reason.

use std::sync::OnceLock;
use std::time::Duration;

use consensus::raft::replica::Replica;
use futures_util::future::join_all;
use tokio::time::Instant;
use transport::env::fatal::Fatal;
use transport::pb;

use crate::members::Members;

impl Members {
    /// Asks whether this replica was removed, and ends it if so. `join` are addresses at which there
    /// may be others: the members may all have moved since. `proven` keeps the time of the first
    /// proof between calls.
    pub(crate) async fn check_removal(&self, join: &[String], proven: &OnceLock<Instant>) {
        let Some(proof) = self.ask_for_removal(join).await else { return };
        let waited = proven.get_or_init(Instant::now).elapsed();
        // The leader also removes a silent node with a disk, as long as it is joining.
        let (view, identity) = (self.replica.view(), self.identity());
        let lacks_vote = view.voter_sets().first().is_some_and(|old| !old.contains(&identity.id));
        let is_joining = lacks_vote && view.member(identity.id).is_some();
        if let Some(end) = consequence(&proof, identity.on_disk && !is_joining, waited) {
            self.replica.fatal.raise(end);
        }
    }

    /// Whether this replica has heard nothing for so long that it may have been removed.
    pub(crate) fn is_out_of_touch(&self) -> bool {
        let Replica { contact, timing, .. } = &*self.replica;
        if self.replica.view().leader() == Some(self.identity().id) {
            // A leader that has begun a transfer sends no heartbeats, so no reply deposes it.
            timing.budget < contact.without_quorum()
        } else {
            timing.leader_silence() < contact.heard().elapsed()
        }
    }

    /// A reply that proves the removal, preferably one with the reason.
    async fn ask_for_removal(&self, join: &[String]) -> Option<pb::HelloReply> {
        let view = self.replica.view();
        let addresses = self.addresses_of_others(&view, join).await;
        let calls = addresses.iter().map(|address| self.replica.channels.hello(address, None));
        let (replies, cluster) = (join_all(calls).await, self.identity().cluster());
        let known = view.membership_index();
        let proofs = replies.into_iter().flatten();
        let proofs = proofs.filter(|reply| says_removed(reply, cluster, known));
        // An earlier leader may have tried to remove the replica and failed.
        proofs.max_by_key(|reply| (reply.removed_you, reply.gave_you_up))
    }
}

/// How a removed replica ends, when it has `waited` so long for the reason; `None`: it waits on.
/// A replica that `keeps_vote` is removed by an operator alone.
fn consequence(proof: &pb::HelloReply, keeps_vote: bool, waited: Duration) -> Option<Fatal> {
    let why = "the other nodes have removed this node, because it was silent for too long or no vote \
               was left for it";
    match (proof.removed_you, proof.gave_you_up) {
        (true, _) => Some(Fatal::Removed),
        (false, false) if keeps_vote => Some(Fatal::Removed),
        // The node that has made the change knows the reason, and may be out of reach.
        (false, false) if waited < EXPLAINED_WITHIN => None,
        (false, true) if keeps_vote => Some(Fatal::Strayed(why.to_owned())),
        (false, _) => Some(Fatal::GivenUp(why.to_owned())),
    }
}

/// Whether a peer's reply proves that this replica of `cluster`, whose last membership is at index
/// `known`, was removed.
///
/// At the same index too: either this replica has got the entry that removes it, or its own entry
/// there is void.
fn says_removed(reply: &pb::HelloReply, cluster: u64, known: u64) -> bool {
    reply.cluster == cluster && known <= reply.membership && !reply.knows_you
}

/// An operator's removal is explained at once, unless its leader dies in that moment.
const EXPLAINED_WITHIN: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_replica_that_no_operator_has_removed_starts_again() {
        // The reason, a disk, the seconds waited; and whether it starts again.
        let cases = [
            ("wanted", false, 0, Some(false)),
            ("silent", true, 0, Some(true)),
            ("", true, 0, Some(false)),
            ("", false, 9, None),
            ("", false, 10, Some(true)),
        ];
        for case @ (reason, on_disk, seconds, want) in cases {
            let (removed_you, gave_you_up) = (reason == "wanted", reason == "silent");
            let proof = pb::HelloReply { removed_you, gave_you_up, ..Default::default() };
            let end = consequence(&proof, on_disk, Duration::from_secs(seconds));
            assert_eq!(end.map(|end| end != Fatal::Removed), want, "{case:?}");
        }
    }

    #[test]
    fn a_voter_with_a_disk_is_never_told_to_delete_its_files() {
        let proof = pb::HelloReply { gave_you_up: true, ..Default::default() };
        assert!(matches!(consequence(&proof, true, Duration::ZERO), Some(Fatal::Strayed(_))));
        assert!(matches!(consequence(&proof, false, Duration::ZERO), Some(Fatal::GivenUp(_))));
    }

    #[test]
    fn what_proves_a_removal() {
        let reply = |cluster, membership, knows_you| pb::HelloReply {
            cluster,
            membership,
            knows_you,
            ..pb::HelloReply::default()
        };
        let cases = [
            ("newer, without us", reply(7, 6, false), true),
            ("the entry that removes us has arrived here", reply(7, 5, false), true),
            ("the peer is behind", reply(7, 4, false), false),
            ("we are in it", reply(7, 6, true), false),
            ("another cluster", reply(8, 6, false), false),
            ("a blank node", reply(0, 0, false), false),
        ];
        for (name, reply, want) in cases {
            assert_eq!(says_removed(&reply, 7, 5), want, "case: {name}");
        }
    }
}
