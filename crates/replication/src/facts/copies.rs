//! Compares the copies of all members by the digests that they publish.

use consensus::raft::quorum::majority;
use transport::pb;
use transport::peer::member::ReplicaId;

use crate::facts::NodeFacts;
use crate::members::heard::MemberStatus;

impl NodeFacts {
    /// The log index at which this replica differs from its cluster, according to the replies in
    /// `members`; `None` if no divergence is evident.
    pub(crate) fn differs(&self, members: &[MemberStatus]) -> Option<u64> {
        let view = self.members.replica.view();
        let voters = members.iter().filter(|member| member.voter);
        let count = voters.clone().count();
        let said = voters.filter_map(|member| Some((member.id, member.reply()?)));
        differs(&said.collect::<Vec<_>>(), count, view.id(), view.leader())
    }
}

/// Replica `id` is wrong if a majority of all `voters` has other items. Without a majority for
/// either side, the leader is right.
fn differs(
    said: &[(ReplicaId, &pb::StatusReply)],
    voters: usize,
    id: ReplicaId,
    leader: Option<ReplicaId>,
) -> Option<u64> {
    let (_, own) = said.iter().find(|(of, _)| *of == id)?;
    // Another version may compute another digest for the same items.
    let others = said.iter().filter(|(of, other)| *of != id && is_like(own, other));
    let (mut alike, mut differing) = (1, Vec::new());
    for (of, other) in others {
        match compare(own, other) {
            Some((_, None)) => alike += 1,
            Some((index, Some(digest))) => differing.push((*of, index, digest)),
            None => {}
        }
    }
    let agree = |digest| differing.iter().filter(|(_, _, other)| *other == digest).count();
    let outvoted = differing.iter().any(|(_, _, digest)| majority(voters) <= agree(*digest));
    let from_leader = differing.iter().any(|(of, ..)| Some(*of) == leader);
    let is_wrong = outvoted || (alike < majority(voters) && from_leader);
    differing.iter().map(|(_, index, _)| *index).min().filter(|_| is_wrong)
}

fn is_like(own: &pb::StatusReply, other: &pb::StatusReply) -> bool {
    (&own.version, own.state_version) == (&other.version, other.state_version)
}

/// The last index for which both replies have a digest, and the digest of `other` if it differs.
fn compare(own: &pb::StatusReply, other: &pb::StatusReply) -> Option<(u64, Option<u64>)> {
    own.digests.iter().rev().find_map(|mine| {
        let theirs = other.digests.iter().find(|theirs| theirs.index == mine.index)?;
        Some((mine.index, Some(theirs.digest).filter(|digest| *digest != mine.digest)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The replicas that must stop, given the digests of replicas 1, 2 and so on after entry 7; 0
    /// stands for no reply.
    fn wrong(digests: &[u64], leader: Option<ReplicaId>) -> Vec<ReplicaId> {
        let reply = |digest| pb::StatusReply {
            digests: vec![pb::DigestAt { index: 6, digest: 6 }, pb::DigestAt { index: 7, digest }],
            ..pb::StatusReply::default()
        };
        let replies: Vec<_> = digests.iter().copied().map(reply).collect();
        let said = (1..).zip(&replies).zip(digests).filter(|(_, digest)| **digest != 0);
        let said: Vec<_> = said.map(|(said, _)| said).collect();
        let ids = said.iter().map(|(id, _)| *id);
        ids.filter(|id| differs(&said, digests.len(), *id, leader).is_some()).collect()
    }

    #[test]
    fn one_side_stops() {
        assert!(wrong(&[7, 7, 7], Some(1)).is_empty());
        assert_eq!(wrong(&[7, 7, 8], Some(1)), [3]);
        assert_eq!(wrong(&[8, 7, 7], Some(1)), [1], "a leader can be wrong");
        assert_eq!(wrong(&[7, 8, 0], Some(1)), [2], "the third cannot say");
        assert_eq!(wrong(&[7, 8, 9], Some(2)), [1, 3]);
        assert!(wrong(&[7, 8, 0], None).is_empty(), "nobody knows who is right");
        assert_eq!(wrong(&[8, 8, 7, 7, 7], Some(1)), [1, 2]);
    }
}
