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

use std::time::Duration;

use consensus::raft::replica::Replica;
use futures_util::future::join_all;
use tokio::time::Instant;
use transport::env::fatal::Fatal;
use transport::pb;

use crate::members::Members;
use crate::members::disks::is_complete;

impl Members {
    /// Resolves once an operator has removed this replica. `join` are addresses at which there may
    /// be others: the members may all have moved since.
    pub(crate) async fn removed(&self, join: &[String]) {
        let mut removed_since = None;
        loop {
            let silence = self.replica.contact.heard().elapsed();
            let pause = if silence < SILENT_FOR_LONG { ASK_EVERY } else { ASK_LATER };
            self.replica.signals.next_look(pause).await;
            if self.is_out_of_touch()
                && let Some(removal) = self.ask_for_removal(join).await
            {
                if removal.removed_you || self.identity().on_disk && !removal.gave_you_up {
                    return;
                }
                let since = *removed_since.get_or_insert_with(Instant::now);
                if !removal.gave_you_up && since.elapsed() < EXPLAINED_WITHIN {
                    // The node that has made the change knows the reason, and may be out of reach.
                    continue;
                }
                if !removal.gave_you_up && !is_complete(&removal) {
                    // A leader of that version gives no reason, and removes no node by itself.
                    return;
                }
                let why = "the other nodes have removed this node, because it was silent for too long or \
                     no vote was left for it";
                self.replica.fatal.raise(Fatal::Strayed(why.to_owned()));
            }
        }
    }

    fn is_out_of_touch(&self) -> bool {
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
        proofs.max_by_key(|reply| (reply.removed_you, reply.gave_you_up, !is_complete(reply)))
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
const ASK_EVERY: Duration = Duration::from_millis(100);
/// After this time of silence, name servers and peers are asked less often.
const SILENT_FOR_LONG: Duration = Duration::from_secs(10);
const ASK_LATER: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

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
