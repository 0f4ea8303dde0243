//! Readiness: whether reads and writes through this node succeed now.
//!
//! A node is ready only once it votes, because only then may the next node stop.

use consensus::raft::replica::Replica;

use crate::node::Node;

/// Why a node is not ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotReady {
    /// The node has not begun to serve, or is cut off from a quorum.
    NoQuorum,
    /// The node's disk finishes no write.
    DiskStuck,
    /// Too many disks of the cluster are full.
    ReadOnly,
    /// The node lacks what the leader has committed, or the leader does not reply.
    Behind,
}

impl NotReady {
    /// The cause, for an operator.
    pub fn text(self) -> &'static str {
        match self {
            Self::NoQuorum => "no quorum",
            Self::DiskStuck => "the disk is stuck",
            Self::ReadOnly => "the disks of a majority are full",
            Self::Behind => "reads take too long",
        }
    }
}

/// What a node knows of itself without a call.
#[derive(Debug, Clone, Copy, Default)]
struct Condition {
    serves: bool,
    lacks_quorum: bool,
    is_disk_stuck: bool,
    is_read_only: bool,
}

impl Condition {
    /// `reads` is whether a read has just succeeded, which disproves a lack of quorum.
    fn readiness(self, reads: bool) -> Result<(), NotReady> {
        match self {
            Self { serves: false, .. } => Err(NotReady::NoQuorum),
            Self { is_disk_stuck: true, .. } => Err(NotReady::DiskStuck),
            Self { lacks_quorum: true, .. } if !reads => Err(NotReady::NoQuorum),
            Self { is_read_only: true, .. } => Err(NotReady::ReadOnly),
            _ => reads.then_some(()).ok_or(NotReady::Behind),
        }
    }
}

impl Node {
    /// Checks that this node serves, with `writes` that writes can be stored, and that a read
    /// succeeds before
    /// `timeout` resolves. For that, a leader with a quorum must reply, and this replica must have
    /// what that leader has committed.
    ///
    /// # Errors
    ///
    /// The first cause that an operator should look at.
    pub async fn readiness(
        &self,
        writes: bool,
        timeout: impl Future<Output = ()>,
    ) -> Result<(), NotReady> {
        self.condition(writes).readiness(true)?;
        let reads = tokio::select! {
            biased;
            read = self.client.parts.read_barrier() => read.is_ok(),
            () = timeout => false,
        };
        self.condition(writes).readiness(reads)
    }

    /// As [`Node::readiness`], within the operation budget.
    pub async fn is_ready(&self) -> bool {
        self.readiness(true, std::future::pending()).await.is_ok()
    }

    fn condition(&self, writes: bool) -> Condition {
        let Replica { contact, disk_space, timing, .. } = &*self.members.replica;
        Condition {
            serves: self.is_serving(),
            lacks_quorum: contact.lacks_quorum(timing),
            is_disk_stuck: writes && self.members.replica.disk_stuck().is_some(),
            is_read_only: writes && disk_space.is_closed(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_ready_if_it_can_read_and_write() {
        let well = Condition { serves: true, ..Condition::default() };
        let cases = [
            (well, true, Ok(())),
            (well, false, Err(NotReady::Behind)),
            (Condition::default(), true, Err(NotReady::NoQuorum)),
            (Condition { lacks_quorum: true, ..well }, true, Ok(())),
            (Condition { lacks_quorum: true, ..well }, false, Err(NotReady::NoQuorum)),
            (Condition { is_disk_stuck: true, ..well }, true, Err(NotReady::DiskStuck)),
            (Condition { is_read_only: true, ..well }, true, Err(NotReady::ReadOnly)),
        ];
        for (condition, reads, want) in cases {
            assert_eq!(condition.readiness(reads), want, "{condition:?}, {reads}");
        }
    }
}
