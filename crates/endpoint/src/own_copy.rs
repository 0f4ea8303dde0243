//! The copy of the items that a standby has while it votes.
//!
//! A standby's connections belong to its agent, so that they outlast each replica. Their writes
//! always take the agent's path, which keeps them in order. Only reads use the copy.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use engine::{Backend as _, Lookup, Unavailable, UnixMillis};
use replication::Client;
use tokio::sync::watch;

/// The node of a standby, while that node serves; cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct OwnCopy(watch::Sender<Option<Arc<Client>>>);

impl OwnCopy {
    /// Has all connections read from `node`, or from the cluster again.
    pub(crate) fn set(&self, node: Option<Client>) {
        self.0.send_replace(node.map(Arc::new));
    }
}

/// One connection's use of the copy. It keeps no node alive between two requests.
pub(crate) struct CopyReader {
    copy: OwnCopy,
    /// Whether the last barrier was the copy's, so that lookups go there too.
    is_in_use: AtomicBool,
    /// Set when the connection has asked for a key of another shard. It then always fetches.
    needs_others: AtomicBool,
}

impl CopyReader {
    pub(crate) fn new(copy: OwnCopy) -> Self {
        let is_in_use = copy.0.borrow().is_some().into();
        Self { copy, is_in_use, needs_others: false.into() }
    }

    pub(crate) fn copy(&self) -> OwnCopy {
        self.copy.clone()
    }

    pub(crate) fn node(&self) -> Option<Arc<Client>> {
        self.copy.0.borrow().clone()
    }

    pub(crate) fn is_in_use(&self) -> bool {
        self.is_in_use.load(Ordering::Relaxed)
    }

    pub(crate) fn read_now(&self) -> Option<UnixMillis> {
        self.copy.0.borrow().as_ref()?.read_now()
    }

    /// Passes a barrier of the copy, if it `may_serve`. `None`: the items have to be fetched.
    pub(crate) async fn pass(&self, may_serve: bool) -> Option<Result<UnixMillis, Unavailable>> {
        self.is_in_use.store(false, Ordering::Relaxed);
        let mut changes = self.copy.0.subscribe();
        let node =
            self.node().filter(|_| may_serve && !self.needs_others.load(Ordering::Relaxed))?;
        let passed = tokio::select! {
            biased;
            _ = changes.changed() => return None,
            passed = node.read_barrier(Vec::new()) => passed,
        };
        self.is_in_use.store(true, Ordering::Relaxed);
        Some(passed)
    }

    /// A node that has replaced the one of the last barrier has passed a later barrier itself.
    pub(crate) fn look(&self, key: &[u8], at: UnixMillis, is_use: bool) -> Option<Lookup> {
        let lookup = self.copy.0.borrow().as_ref().map(|node| node.look_here(key, at, is_use));
        if !matches!(lookup, Some(Some(_))) {
            self.is_in_use.store(false, Ordering::Relaxed);
            self.needs_others.store(lookup.is_some(), Ordering::Relaxed);
        }
        lookup.flatten()
    }
}
