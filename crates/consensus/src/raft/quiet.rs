//! Detects an idle cluster, whose leader sends heartbeats less often.
//!
//! Heartbeats keep followers from an election, and renew the lease by which a leader answers reads
//! at once. Without reads the lease is of no use, and its heartbeats would take most of the
//! processor time of an idle cluster. The first read after a pause waits for one round trip to the
//! followers (`lead::prove`).
//!
//! After a second without requests, the interval grows from 20 ms to 67 ms, unless a member is
//! missing or its version lacks this rule. Each message announces when the next is due. Election
//! timeouts stay the same, so failover is no slower. Under steady writes, entries replace
//! heartbeats.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Whether clients use the cluster, as its leader knows. Only the leader's own value counts.
#[derive(Debug)]
pub struct Quiet {
    /// Whether a client has sent a request since the leader last looked.
    is_asked: AtomicBool,
    /// When the leader last found such a request.
    last: Mutex<Instant>,
    /// Milliseconds between two heartbeats while the cluster is quiet; 0: it is not.
    interval_ms: AtomicU32,
    ended: Notify,
}

impl Quiet {
    pub(crate) fn new() -> Self {
        Self {
            is_asked: AtomicBool::new(true),
            last: Mutex::new(Instant::now()),
            interval_ms: AtomicU32::new(0),
            ended: Notify::new(),
        }
    }

    /// Notes a request of a client, on any thread. Usually one atomic load.
    #[inline]
    pub fn end(&self) {
        if self.is_asked.load(Ordering::Relaxed) {
            return;
        }
        // Here and in `look`, each side writes its own value first and then reads the other one, so
        // that at least one side sees both.
        self.is_asked.store(true, Ordering::SeqCst);
        if self.interval_ms.load(Ordering::SeqCst) != 0 {
            self.ended.notify_one();
        }
    }

    /// Resolves when a client asks for something while the cluster is quiet.
    pub async fn ended(&self) {
        self.ended.notified().await;
    }

    /// Marks the cluster quiet if no client has sent a request for `after`. `interval` is the
    /// longer heartbeat interval; `None` if a follower would not wait that long.
    pub(crate) fn look(&self, after: Duration, interval: Option<Duration>) {
        let mut last = self.last.lock();
        if self.is_asked.swap(false, Ordering::SeqCst) {
            *last = Instant::now();
        }
        let interval = interval.filter(|_| after <= last.elapsed()).unwrap_or_default();
        let ms = u32::try_from(interval.as_millis()).unwrap_or(u32::MAX);
        self.interval_ms.store(ms, Ordering::SeqCst);
        if ms != 0 && self.is_asked.load(Ordering::SeqCst) {
            self.ended.notify_one();
        }
    }

    /// The time between two heartbeats, if the cluster is quiet.
    pub fn interval(&self) -> Option<Duration> {
        let ms = self.interval_ms.load(Ordering::Relaxed);
        (ms != 0).then(|| Duration::from_millis(ms.into()))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const AFTER: Duration = Duration::from_secs(1);
    const SELDOM: Option<Duration> = Some(Duration::from_millis(60));

    #[tokio::test(start_paused = true)]
    async fn the_first_request_ends_the_quiet() {
        let quiet = Quiet::new();
        quiet.look(AFTER, SELDOM);
        assert_eq!(quiet.interval(), None, "it has just begun");
        tokio::time::advance(AFTER).await;
        quiet.look(AFTER, None);
        assert_eq!(quiet.interval(), None, "a follower would not wait");
        quiet.look(AFTER, SELDOM);
        assert_eq!(quiet.interval(), SELDOM);
        assert!(quiet.ended().now_or_never().is_none());
        quiet.end();
        assert!(quiet.ended().now_or_never().is_some());
        quiet.look(AFTER, SELDOM);
        assert_eq!(quiet.interval(), None);
    }
}
