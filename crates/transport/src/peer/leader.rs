//! The leader, as far as this process knows.

use std::sync::Arc;

use tokio::sync::watch;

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
}

impl LeaderWatch {
    /// A watch, and the sender that updates it.
    pub fn new(leader: Leader) -> (watch::Sender<Leader>, Self) {
        let (sender, leader) = watch::channel(leader);
        (sender, Self { leader })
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
}
