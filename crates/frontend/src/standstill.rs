//! Requests that waited while the whole process stood still (SIGSTOP, a suspended machine).
//!
//! The clients of such requests timed out long ago, and may have stored newer values through
//! another endpoint. Each socket therefore records how many standstills had ended when it was last
//! found empty. While that number is behind the process's count, input may be old, and writes are
//! refused.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::clock::boot_ms;

/// Counts how often this process stood still for longer than the operation budget.
#[derive(Debug)]
pub(crate) struct Standstills {
    limit_ms: u64,
    /// The time, by [`boot_ms`], after which a missing tick means that the process stood still.
    due_ms: Mutex<u64>,
    count: AtomicU64,
    /// Wakes the tasks that wait for clients when a standstill has ended or draining starts.
    pub(crate) roused: Notify,
}

impl Standstills {
    pub(crate) fn new(budget: Duration) -> Self {
        let limit = budget.saturating_add(TICK);
        Self {
            limit_ms: u64::try_from(limit.as_millis()).unwrap_or(u64::MAX),
            due_ms: Mutex::new(u64::MAX),
            count: AtomicU64::new(0),
            roused: Notify::new(),
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Whether a standstill may lie between two readings of the wall clock, which may have jumped.
    pub(crate) fn may_be_between(&self, before_ms: u64, now_ms: u64) -> bool {
        self.limit_ms < now_ms.abs_diff(before_ms)
    }

    /// Counts the standstill that has just ended, if any. The first thread to run detects the
    /// standstill, before it executes a request.
    pub(crate) fn look(&self, now_ms: u64) {
        let mut due_ms = self.due_ms.lock();
        if *due_ms < now_ms {
            *due_ms = now_ms.saturating_add(self.limit_ms);
            // Under the lock, so that a thread that comes second sees the new count.
            self.count.fetch_add(1, Ordering::Relaxed);
            drop(due_ms);
            self.roused.notify_waiters();
        }
    }

    /// Records that the process is running at `now_ms`.
    pub(crate) fn tick(&self, now_ms: u64) {
        self.look(now_ms);
        *self.due_ms.lock() = now_ms.saturating_add(self.limit_ms);
    }

    /// Ticks until the future is dropped.
    pub(crate) async fn keep_ticking(&self) {
        loop {
            self.tick(boot_ms());
            sleep(TICK).await;
        }
    }

    /// Waits until more than `past` standstills have ended and the input from that time is
    /// readable; returns the new count. Poll this future only while the socket has nothing to read.
    pub(crate) async fn more_than(&self, past: u64) -> u64 {
        loop {
            let roused = self.roused.notified();
            let count = self.count();
            if count != past {
                sleep(ARRIVAL).await;
                return count;
            }
            roused.await;
        }
    }
}

/// The period of ticks. A standstill is always detected if it exceeds the operation budget by this
/// much.
const TICK: Duration = Duration::from_secs(1);
/// The time that an I/O thread gets after a standstill to learn which sockets are readable. The
/// kernel reports only some sockets per call, and thousands of clients may have sent requests.
pub(crate) const ARRIVAL: Duration = Duration::from_millis(100);
