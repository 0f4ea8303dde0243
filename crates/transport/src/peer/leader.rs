//! The leader, as far as this process knows.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::{Notify, watch};

use crate::peer::member::Peer;

/// The leader at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Leader {
    /// This node leads.
    Me,
    /// Another node leads.
    Peer(Arc<Peer>),
    /// No leader is known.
    Nobody,
}

/// Follows changes of leadership; each owner needs its own watch.
#[derive(Clone)]
pub struct LeaderWatch {
    leader: watch::Receiver<Leader>,
    doubted: Arc<Notify>,
    is_vigilant: Arc<AtomicBool>,
}

impl LeaderWatch {
    /// A watch, and the sender that updates it.
    pub fn new(leader: Leader) -> (watch::Sender<Leader>, Self) {
        let (sender, leader) = watch::channel(leader);
        (sender, Self { leader, doubted: Arc::default(), is_vigilant: Arc::default() })
    }

    /// The leader now.
    #[inline]
    pub fn current(&self) -> Leader {
        self.leader.borrow().clone()
    }

    /// A new watch that reports only future changes. A clone would also report changes that this
    /// watch has not seen yet.
    pub fn fresh(&self) -> Self {
        let mut watch = self.clone();
        watch.leader.mark_unchanged();
        watch
    }

    /// Waits until the leader changes.
    pub async fn changed(&mut self) {
        if self.leader.changed().await.is_err() {
            // Raft has stopped; nothing will ever change again.
            std::future::pending::<()>().await;
        }
    }

    /// Reports that the leader does not answer. An agent then polls the nodes; a node learns the
    /// leader from raft anyway.
    pub fn doubt(&self) {
        self.doubted.notify_waiters();
    }

    /// Ends all backing off, for a cluster that shares the keys with others. Its nodes may come back
    /// empty, and must be called within `Timing::call_back`, or they would report false misses.
    pub fn be_vigilant(&self) {
        self.is_vigilant.store(true, Ordering::Relaxed);
    }

    /// Whether [`Self::be_vigilant`] was called.
    pub fn is_vigilant(&self) -> bool {
        self.is_vigilant.load(Ordering::Relaxed)
    }

    /// Waits until a caller doubts that the leader is alive.
    pub async fn doubted(&self) {
        self.doubted.notified().await;
    }
}
