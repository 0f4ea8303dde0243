//! Whether this replica answers clients, or still has to wait for the shard map.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::time::Instant;

use crate::members::Members;

/// The node's life sets this state. Services, duties and the status read it.
pub(crate) struct Readiness {
    members: Arc<Members>,
    /// The option `--wait-for-map`.
    waits_for_map: bool,
    /// Until then, other shards may still call for a lost one at this address.
    listens_until: Option<Instant>,
    serving: AtomicBool,
}

impl Readiness {
    /// `joins` is whether the node has the option `--join`.
    pub(super) fn new(members: Arc<Members>, joins: bool, waits_for_map: bool) -> Self {
        let listens_until = joins.then(|| Instant::now() + members.replica.timing.listening());
        Self { members, waits_for_map, listens_until, serving: AtomicBool::new(false) }
    }

    /// Whether this replica has caught up, and has not been removed since.
    pub(crate) fn has_begun(&self) -> bool {
        self.serving.load(Ordering::Acquire)
    }

    /// Whether this replica has caught up and answers clients, for which it needs the leader.
    pub(crate) fn is_serving(&self) -> bool {
        self.has_begun() && self.members.replica.channels.leader_link.trouble().is_none()
    }

    /// Notes whether this replica answers clients from now on.
    pub(crate) fn set_serving(&self, serving: bool) {
        self.serving.store(serving, Ordering::Release);
    }

    /// Whether this node must not begin to serve, because its empty cluster may replace a lost one
    /// that shared the keys with others. Without the map, their keys would be false misses here.
    pub(crate) fn awaits_map(&self) -> bool {
        let (members, reader) = (&self.members, &self.members.replica.reader);
        let listens = self.waits_for_map || Some(Instant::now()) < self.listens_until;
        !self.has_begun()
            && (listens || members.waiting.replaces_holder(members.identity().cluster()))
            && reader.share().is_none()
            && reader.stats().items == 0
    }
}
