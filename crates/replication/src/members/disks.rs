//! Whether a cluster comes back with all items after all of its nodes have stopped.

use consensus::raft::quorum::majority;

use crate::members::Members;

impl Members {
    /// Whether this node's stop loses no item and no vote, by the records.
    ///
    /// A responding majority with data directories holds every acknowledged write, and is a quorum as
    /// soon as it runs again. Once the quorum is gone, only this node's own disk matters.
    pub(crate) fn are_on_disk(&self) -> bool {
        let voters = self.replica.view().voters();
        let records = voters.iter().map(|id| self.replica.peers.get(*id));
        let responding = records.filter(|record| !record.reach.is_failing());
        let quorum = majority(voters.len());
        if responding.clone().count() < quorum {
            return self.identity().on_disk;
        }
        quorum <= responding.filter(|record| record.on_disk == Some(true)).count()
    }
}
