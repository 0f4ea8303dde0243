//! The leader's permission to answer reads without asking other nodes: one atomic load.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// The read lease: renewed by `duties::lease` on the raft thread, read by every I/O thread.
#[derive(Debug)]
pub struct Lease {
    started: Instant,
    /// Microseconds since `started` until which reads are allowed; 0: not at all.
    deadline_us: AtomicU64,
    /// How many votes are under way: nothing renews the lease until they have ended.
    withdrawn: AtomicU64,
    /// Microseconds since `started` until which nothing renews the lease, because the others have
    /// been asked to elect another leader.
    withheld_us: AtomicU64,
    /// Whether this node answers reads by its lease. Otherwise it asks the others each time,
    /// because its monotonic clock may stand still.
    pub is_used: bool,
}

impl Lease {
    pub(crate) fn new(is_used: bool) -> Self {
        Self {
            is_used,
            started: Instant::now(),
            deadline_us: AtomicU64::new(0),
            withdrawn: AtomicU64::new(0),
            withheld_us: AtomicU64::new(0),
        }
    }

    /// Whether this node may answer a read now without asking other nodes.
    pub(crate) fn allows_reads(&self) -> bool {
        self.is_used && self.is_valid()
    }

    /// Whether a quorum stands behind this leader now.
    pub fn is_valid(&self) -> bool {
        self.elapsed_us(Instant::now()) < self.deadline_us.load(Ordering::Acquire)
    }

    /// Allows reads until `length` after `acked`, when a quorum last confirmed the leader.
    pub fn renew(&self, acked: Instant, length: Duration) {
        if self.may_end() {
            return;
        }
        self.deadline_us.store(self.elapsed_us(acked + length), Ordering::SeqCst);
        // A withdrawal between the check and the store must win.
        if self.may_end() {
            self.end();
        }
    }

    /// Whether another leader may be elected before this node hears of it.
    fn may_end(&self) -> bool {
        let withheld_us = self.withheld_us.load(Ordering::SeqCst);
        self.withdrawn.load(Ordering::SeqCst) != 0 || self.elapsed_us(Instant::now()) < withheld_us
    }

    /// Ends the lease, because this node does not lead or cannot prove it.
    pub fn end(&self) {
        self.deadline_us.store(0, Ordering::SeqCst);
    }

    /// Ends the lease before another leader can be elected, and blocks renewal until the guard is
    /// dropped.
    pub(crate) fn withdraw(&self) -> Withdrawn<'_> {
        self.withdrawn.fetch_add(1, Ordering::SeqCst);
        self.end();
        Withdrawn(self)
    }

    /// Ends the lease for `length`, before others are asked to elect another leader. The election
    /// may go on although the caller has given up.
    pub fn withhold(&self, length: Duration) {
        self.withheld_us.store(self.elapsed_us(Instant::now() + length), Ordering::SeqCst);
        self.end();
    }

    /// Allows the lease again, because another node leads and the election is over.
    pub fn stop_withholding(&self) {
        self.withheld_us.store(0, Ordering::SeqCst);
    }

    fn elapsed_us(&self, at: Instant) -> u64 {
        let elapsed = at.saturating_duration_since(self.started).as_micros();
        u64::try_from(elapsed).unwrap_or(u64::MAX)
    }
}

/// As long as this value lives, nothing renews the lease.
pub(crate) struct Withdrawn<'a>(&'a Lease);

impl Drop for Withdrawn<'_> {
    fn drop(&mut self) {
        self.0.withdrawn.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(3600);

    #[test]
    fn a_lease_is_renewed_ended_and_withdrawn() {
        let lease = Lease::new(true);
        assert!(!lease.is_valid());
        lease.renew(Instant::now(), LONG);
        assert!(lease.is_valid());
        lease.end();
        assert!(!lease.is_valid());

        lease.renew(Instant::now(), LONG);
        let (vote, transfer) = (lease.withdraw(), lease.withdraw());
        assert!(!lease.is_valid());
        drop(vote);
        lease.renew(Instant::now(), LONG);
        assert!(!lease.is_valid(), "a withdrawn lease is not renewed");
        drop(transfer);
        lease.renew(Instant::now(), LONG);
        assert!(lease.is_valid());
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_is_withheld_for_a_time() {
        let lease = Lease::new(true);
        lease.renew(Instant::now(), LONG);
        lease.withhold(Duration::from_secs(2));
        assert!(!lease.is_valid());
        tokio::time::advance(Duration::from_secs(1)).await;
        lease.renew(Instant::now(), LONG);
        assert!(!lease.is_valid());
        tokio::time::advance(Duration::from_secs(1)).await;
        lease.renew(Instant::now(), LONG);
        assert!(lease.is_valid());
        lease.withhold(LONG);
        lease.stop_withholding();
        lease.renew(Instant::now(), LONG);
        assert!(lease.is_valid());
    }

    #[test]
    fn a_lease_from_an_old_confirmation_has_ended() {
        let lease = Lease::new(true);
        std::thread::sleep(Duration::from_millis(2));
        lease.renew(lease.started, Duration::from_millis(1));
        assert!(!lease.is_valid());
    }
}
