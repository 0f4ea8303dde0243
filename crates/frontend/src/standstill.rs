//! Requests that waited while the whole process stood still (SIGSTOP, a suspended machine).
//!
//! The clients of such requests timed out long ago, and may have stored newer values through
//! another endpoint. Each socket therefore records how many standstills had ended when it was last
//! found empty. While that number is behind the process's count, input may be old, and writes are
//! refused.
//!
//! A client may still be waiting after a *pause* that is shorter than the budget, so its writes are
//! refused only if it has hung up. TCP does not tell that from a half-close, as by `nc -N`: at
//! worst, such a client gets an error for the writes that it sends around a pause.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::clock::boot_ms;

/// Counts how often this process stood still for longer than the operation budget, and how often it
/// was paused at all.
#[derive(Debug)]
pub(crate) struct Standstills {
    tick: Duration,
    limit_ms: u64,
    pause_ms: u64,
    times: Mutex<Times>,
    count: AtomicU64,
    pause_count: AtomicU64,
    has_just_resumed: AtomicBool,
    /// Wakes the tasks that wait for clients when a standstill has ended or draining starts.
    pub(crate) roused: Notify,
}

/// Readings of [`boot_ms`].
#[derive(Debug)]
struct Times {
    /// When the process was last known to run.
    ran_ms: u64,
    /// When the last pause ended.
    resumed_ms: u64,
}

impl Standstills {
    pub(crate) fn new(budget: Duration, tick: Duration) -> Self {
        let gap_ms =
            |delay| u64::try_from(tick.saturating_add(delay).as_millis()).unwrap_or(u64::MAX);
        Self {
            tick,
            limit_ms: gap_ms(budget),
            pause_ms: gap_ms(PAUSE.min(budget)),
            times: Mutex::new(Times { ran_ms: u64::MAX, resumed_ms: 0 }),
            count: AtomicU64::new(0),
            pause_count: AtomicU64::new(0),
            has_just_resumed: AtomicBool::new(false),
            roused: Notify::new(),
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    pub(crate) fn pause_count(&self) -> u64 {
        self.pause_count.load(Ordering::Relaxed)
    }

    /// Whether connections may still be reading the input that arrived during the last pause.
    pub(crate) fn has_just_resumed(&self) -> bool {
        self.has_just_resumed.load(Ordering::Relaxed)
    }

    /// Whether a pause may lie between two readings of the wall clock, which may have jumped.
    pub(crate) fn may_be_between(&self, before_ms: u64, now_ms: u64) -> bool {
        self.pause_ms < now_ms.abs_diff(before_ms)
    }

    /// Counts the pause or standstill that has just ended, if any. The first thread to run detects
    /// it, before it executes a request.
    pub(crate) fn look(&self, now_ms: u64) {
        let mut times = self.times.lock();
        let gap_ms = now_ms.saturating_sub(times.ran_ms);
        // Under the lock, so that a thread that comes second sees the new counts.
        if self.pause_ms < gap_ms {
            *times = Times { ran_ms: now_ms, resumed_ms: now_ms };
            self.pause_count.fetch_add(1, Ordering::Relaxed);
            self.has_just_resumed.store(true, Ordering::Relaxed);
        }
        if self.limit_ms < gap_ms {
            self.count.fetch_add(1, Ordering::Relaxed);
            drop(times);
            self.roused.notify_waiters();
        }
    }

    /// Records that the process is running at `now_ms`.
    pub(crate) fn tick(&self, now_ms: u64) {
        self.look(now_ms);
        let mut times = self.times.lock();
        times.ran_ms = now_ms;
        if RESUMING_MS <= now_ms.saturating_sub(times.resumed_ms) {
            self.has_just_resumed.store(false, Ordering::Relaxed);
        }
    }

    /// Ticks until the future is dropped.
    pub(crate) async fn keep_ticking(&self) {
        loop {
            self.tick(boot_ms());
            sleep(self.tick).await;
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

/// The delay of a tick that counts as a pause: more than a CPU quota's period of 100 ms.
const PAUSE: Duration = Duration::from_millis(200);
/// The least time that connections get to read the input of a pause.
const RESUMING_MS: u64 = 400;
/// The time that an I/O thread gets after a standstill to learn which sockets are readable. The
/// kernel reports only some sockets per call, and thousands of clients may have sent requests.
pub(crate) const ARRIVAL: Duration = Duration::from_millis(100);
