//! Whether a cluster comes back with all items after all of its nodes have stopped.

use consensus::raft::quorum::majority;
use futures_util::future::join_all;
use transport::pb;

use crate::members::Members;

impl Members {
    /// Whether a majority of the voters responds and has a data directory.
    ///
    /// These replicas then hold every acknowledged write between them, and are a quorum as soon as
    /// they run again.
    pub(crate) async fn are_on_disk(&self) -> bool {
        let (view, identity) = (self.replica.view(), self.identity());
        let voters = view.voters();
        let others = view.members().filter(|(id, _)| *id != identity.id && voters.contains(id));
        let calls = others.map(|(id, member)| async move {
            let reply = self.replica.channels.hello(&member.peer, Some(&member.name)).await;
            // A replica with another id is a successor of this voter, and has not kept its items.
            reply.is_ok_and(|reply| reply.id == id && reply.on_disk)
        });
        let replies = join_all(calls).await;
        let count = replies.into_iter().filter(|on_disk| *on_disk).count();
        majority(voters.len()) <= count + usize::from(identity.on_disk)
    }
}

/// Whether the peer knows the fields of its reply about disks and removals. Before version 3 of the
/// protocol, `false` in them means "unknown".
pub(super) fn is_complete(reply: &pb::HelloReply) -> bool {
    3 <= reply.version_max
}
