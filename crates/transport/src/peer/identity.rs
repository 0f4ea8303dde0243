//! The identity of this replica: its ids, names and cluster.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::peer::channels::Envelope;
use crate::peer::member::{Member, ReplicaId};

/// The facts that a node tells its peers about itself.
#[derive(Debug)]
pub struct Identity {
    /// The id of this replica or agent.
    pub id: ReplicaId,
    /// How often this replica has been started, from 1.
    pub boots: u64,
    /// Whether files of an earlier replica may be the last copy of the items. If so, this node
    /// forms no new cluster.
    pub has_predecessor: bool,
    /// Whether this node never begins a cluster.
    pub only_joins: bool,
    /// Whether this replica has a data directory.
    pub on_disk: bool,
    /// This node's name and addresses. The field `cluster` stays 0: see [`Identity::cluster`].
    me: Mutex<Member>,
    /// The program's version, for `status`.
    pub version: String,
    cluster: AtomicU64,
}

impl Identity {
    /// A replica that has been started once and belongs to no cluster.
    pub fn new(id: ReplicaId, me: Member, version: String) -> Self {
        Self {
            id,
            boots: 1,
            has_predecessor: false,
            only_joins: false,
            on_disk: false,
            me: Mutex::new(me),
            version,
            cluster: AtomicU64::new(0),
        }
    }

    /// The cluster this node belongs to or waits for; 0: none.
    #[inline]
    pub fn cluster(&self) -> u64 {
        self.cluster.load(Ordering::Acquire)
    }

    /// Enters `cluster` if this node has no cluster. Returns whether the node is in `cluster` now.
    pub fn enter(&self, cluster: u64) -> bool {
        let entered =
            self.cluster.compare_exchange(0, cluster, Ordering::AcqRel, Ordering::Acquire);
        entered.is_ok() || entered == Err(cluster)
    }

    /// Leaves `cluster`, which was never formed or has been replaced.
    pub fn leave(&self, cluster: u64) {
        let _ = self.cluster.compare_exchange(cluster, 0, Ordering::AcqRel, Ordering::Acquire);
    }

    /// This node's name and addresses, whatever its cluster.
    pub fn me(&self) -> Member {
        self.me.lock().clone()
    }

    /// Sets the advertised peer address.
    pub fn move_to(&self, peer: String) {
        self.me.lock().peer = peer;
    }

    /// This node as a member of its cluster.
    pub fn member(&self) -> Member {
        Member { cluster: self.cluster(), ..self.me() }
    }

    /// The envelope of a call to the replica `to` of this node's cluster.
    pub fn envelope(&self, to: ReplicaId) -> Envelope {
        Envelope { cluster: self.cluster(), from: self.id, to }
    }

    #[cfg(test)]
    pub(crate) fn for_tests() -> Self {
        let me = Member { name: "n1".to_owned(), ..Member::default() };
        Self::new(1, me, "test".to_owned())
    }
}
