//! When this node last heard of its leader, and whether the leader's connection has broken.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::peer::member::ReplicaId;
use crate::timing::Timing;

/// The last contact with the leader: written by the peer server, read by the failure detector.
#[derive(Debug)]
pub struct LeaderContact {
    started: Instant,
    /// Microseconds since `started` of the last append from a leader.
    heard_us: AtomicU64,
    /// Microseconds since `started` when a quorum was last known to stand behind a leader.
    quorum_us: AtomicU64,
    lost: Mutex<Option<ReplicaId>>,
    lost_changed: Notify,
    /// Notified at each heartbeat of a leader.
    pub heartbeat: Notify,
}

impl Default for LeaderContact {
    fn default() -> Self {
        Self::new()
    }
}

impl LeaderContact {
    /// Counts the start as the last contact.
    pub fn new() -> Self {
        Self {
            started: Instant::now(),
            heard_us: AtomicU64::new(0),
            quorum_us: AtomicU64::new(0),
            lost: Mutex::new(None),
            lost_changed: Notify::new(),
            heartbeat: Notify::new(),
        }
    }

    /// Notes that an append from a leader has arrived.
    #[inline]
    pub fn hear(&self) {
        self.heard_us.store(self.now_us(), Ordering::Relaxed);
    }

    /// When an append last arrived; the start of this node if none did.
    #[inline]
    pub fn heard(&self) -> Instant {
        self.started + Duration::from_micros(self.heard_us.load(Ordering::Relaxed))
    }

    /// When an append last arrived, if one has since the start of this node.
    pub fn last_append(&self) -> Option<Instant> {
        Some(self.heard()).filter(|at| self.started < *at)
    }

    /// Notes that a stream of appends from `leader` has ended.
    pub fn stream_closed(&self, leader: ReplicaId) {
        *self.lost.lock() = Some(leader);
        self.lost_changed.notify_one();
    }

    /// Waits until a stream of appends ends, and returns the leader that sent them.
    pub async fn lost(&self) -> ReplicaId {
        loop {
            if let Some(leader) = self.lost.lock().take() {
                return leader;
            }
            self.lost_changed.notified().await;
        }
    }

    /// Notes that a quorum follows a leader now.
    #[inline]
    pub fn confirm_quorum(&self) {
        self.quorum_us.store(self.now_us(), Ordering::Relaxed);
    }

    /// For how long no quorum has been known.
    #[inline]
    pub fn without_quorum(&self) -> Duration {
        let last = Duration::from_micros(self.quorum_us.load(Ordering::Relaxed));
        self.started.elapsed().saturating_sub(last)
    }

    /// Whether no quorum has been known for longer than an election takes.
    #[inline]
    pub fn lacks_quorum(&self, timing: &Timing) -> bool {
        timing.call() <= self.without_quorum()
    }

    /// Whether no quorum has been known for so long that new clients are turned away.
    #[inline]
    pub fn is_isolated(&self, timing: &Timing) -> bool {
        timing.isolation_close <= self.without_quorum()
    }

    fn now_us(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX)
    }
}
