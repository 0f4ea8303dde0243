//! The leader's permission to answer reads without asking other nodes: one atomic load.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use transport::env::world::Uptime;
use transport::timing::micros;

/// The read lease: renewed by `duties::lease` on the raft thread, read by every I/O thread.
pub struct Lease {
    /// The lease must also run out while the machine is suspended, and `Instant` stands still.
    uptime: Uptime,
    /// An older and a newer reading of both clocks. Only a reading from before a confirmation may
    /// convert its time, because the machine may have been suspended since.
    readings: Mutex<[(Duration, Instant); 2]>,
    /// The uptime in microseconds until which reads are allowed; 0: not at all.
    deadline_us: AtomicU64,
    /// How many votes are under way: nothing renews the lease until they have ended.
    withdrawn: AtomicU64,
    /// Until when nothing renews the lease, because the others have been asked to elect another
    /// leader.
    withheld: Mutex<Option<Instant>>,
    /// Whether this node answers reads by its lease. Otherwise it asks the others each time,
    /// because all of its clocks may stand still.
    pub is_used: bool,
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease").field("deadline_us", &self.deadline_us).finish_non_exhaustive()
    }
}

impl Lease {
    /// No lease yet; see [`Lease::is_used`].
    pub fn new(is_used: bool, uptime: Uptime) -> Self {
        Self {
            is_used,
            readings: Mutex::new([(uptime(), Instant::now()); 2]),
            uptime,
            deadline_us: AtomicU64::new(0),
            withdrawn: AtomicU64::new(0),
            withheld: Mutex::new(None),
        }
    }

    /// Whether this node may answer a read now without asking other nodes.
    pub(crate) fn allows_reads(&self) -> bool {
        self.is_used && self.is_valid()
    }

    /// Whether a quorum stands behind this leader now.
    pub fn is_valid(&self) -> bool {
        micros((self.uptime)()) < self.deadline_us.load(Ordering::Acquire)
    }

    /// Allows reads until `length` after `acked`, when a quorum last confirmed the leader.
    pub fn renew(&self, acked: Instant, length: Duration) {
        let Some(acked) = self.uptime_at(acked).filter(|_| !self.may_end()) else { return };
        self.deadline_us.store(micros(acked + length), Ordering::SeqCst);
        // A withdrawal between the check and the store must win.
        if self.may_end() {
            self.end();
        }
    }

    /// Whether another leader may be elected before this node hears of it.
    fn may_end(&self) -> bool {
        self.withdrawn.load(Ordering::SeqCst) != 0 || Some(Instant::now()) < *self.withheld.lock()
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
        *self.withheld.lock() = Some(Instant::now() + length);
        self.end();
    }

    /// Allows the lease again, because another node leads and the election is over.
    pub fn stop_withholding(&self) {
        *self.withheld.lock() = None;
    }

    /// The uptime at the moment `at`, or less.
    fn uptime_at(&self, at: Instant) -> Option<Duration> {
        // The uptime is read first, so that a delay between the two shortens the lease.
        let now = ((self.uptime)(), Instant::now());
        let [older, newer] = &mut *self.readings.lock();
        if newer.1 < at {
            *older = std::mem::replace(newer, now);
        }
        (older.1 < at).then(|| (older.0 + (at - older.1)).min(now.0))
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
    use std::sync::Arc;

    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const LONG: Duration = Duration::from_secs(3600);

    /// A lease, and the time for which its machine has been suspended.
    async fn start() -> (Lease, Arc<Mutex<Duration>>) {
        let (started, slept) = (Instant::now(), Arc::new(Mutex::new(Duration::ZERO)));
        let of_clock = Arc::clone(&slept);
        let lease = Lease::new(true, Arc::new(move || started.elapsed() + *of_clock.lock()));
        advance(SECOND).await;
        (lease, slept)
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_is_renewed_ended_and_withdrawn() {
        let (lease, _) = start().await;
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
        let (lease, _) = start().await;
        lease.renew(Instant::now(), LONG);
        lease.withhold(2 * SECOND);
        assert!(!lease.is_valid());
        advance(SECOND).await;
        lease.renew(Instant::now(), LONG);
        assert!(!lease.is_valid());
        advance(SECOND).await;
        lease.renew(Instant::now(), LONG);
        assert!(lease.is_valid());
        lease.withhold(LONG);
        lease.stop_withholding();
        lease.renew(Instant::now(), LONG);
        assert!(lease.is_valid());
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_from_an_old_confirmation_has_ended() {
        let (lease, _) = start().await;
        let acked = Instant::now();
        advance(2 * SECOND).await;
        lease.renew(acked, SECOND);
        assert!(!lease.is_valid());
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_confirmation_from_after_a_suspension_renews_the_lease() {
        let (lease, slept) = start().await;
        lease.renew(Instant::now(), 10 * SECOND);
        advance(SECOND).await;
        let before = Instant::now();
        *slept.lock() = LONG;
        assert!(!lease.is_valid());
        for _ in 0..3 {
            lease.renew(before, 10 * SECOND);
            assert!(!lease.is_valid());
            advance(SECOND).await;
        }
        lease.renew(Instant::now(), 10 * SECOND);
        assert!(lease.is_valid());
    }
}
