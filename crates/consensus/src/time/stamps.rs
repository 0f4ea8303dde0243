//! Cluster time for reads, while batches are stamped and not applied yet.
//!
//! A batch takes effect at the time of its stamp, but is visible only once it is applied, which
//! needs a quorum. A read at a later time could find an item expired whose deadline a pending batch
//! extends, and the item would then reappear. So a read uses the oldest stamp that is not applied
//! yet, and waits if that stamp is too old, unless a slow link is still carrying its entry.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use canary::Canary;
use engine::UnixMillis;
use parking_lot::Mutex;
use tokio::sync::Notify;
use transport::env::flow::Progress;

use crate::time::clock::ClusterClock;

/// The stamps that this node has given as a leader.
pub(crate) struct Stamps {
    clock: Arc<ClusterClock>,
    replication: Arc<Progress>,
    /// The oldest pending stamp in milliseconds, or slightly less; `NONE` if no stamp is pending.
    oldest: AtomicU64,
    pending: Mutex<Pending>,
    /// Notified when a stamp is no longer pending.
    changed: Notify,
}

#[derive(Default)]
struct Pending {
    /// Times, and numbers that tell equal times apart.
    stamps: BTreeSet<(UnixMillis, u64)>,
    given: u64,
}

/// The time of one batch, which is pending until this value is dropped.
pub(crate) struct Stamp {
    stamps: Arc<Stamps>,
    key: (UnixMillis, u64),
}

impl Stamps {
    pub(crate) fn new(clock: Arc<ClusterClock>, replication: Arc<Progress>) -> Self {
        Self {
            clock,
            replication,
            oldest: AtomicU64::new(NONE),
            pending: Mutex::default(),
            changed: Notify::new(),
        }
    }

    /// The time at which a read judges expiry: now, or the oldest pending stamp. The read must see
    /// all entries applied before this call. `None` if the stamp is older than `AGE_MAX_MS`.
    #[inline]
    pub(crate) fn read_time(&self) -> Option<UnixMillis> {
        // The clock must be read before `oldest`: see `stamp`.
        let now = self.clock.now();
        let oldest = self.oldest.load(Ordering::SeqCst);
        let is_usable = now.0 <= oldest.saturating_add(AGE_MAX_MS)
            || self
                .replication
                .is_within(Duration::from_millis(AGE_MAX_MS), tokio::time::Instant::now());
        is_usable.then_some(now.min(UnixMillis(oldest)))
    }

    /// As [`Stamps::read_time`], but waits for pending stamps that are too old.
    pub(crate) async fn settled_time(&self) -> UnixMillis {
        if let Some(at) = self.read_time() {
            return at;
        }
        let at = self.clock.now();
        self.passed(at).await;
        at
    }

    /// Waits until every batch stamped before `at` is applied or has failed.
    async fn passed(&self, at: UnixMillis) {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            let pending = self.pending.lock().stamps.first().is_some_and(|oldest| oldest.0 < at);
            if !pending {
                return;
            }
            changed.await;
        }
    }

    /// Stamps a batch with the current cluster time.
    pub(crate) fn stamp(self: &Arc<Self>) -> Stamp {
        let mut pending = self.pending.lock();
        if pending.stamps.is_empty() && !Canary::PendingStampIgnored.is_planted() {
            // `oldest` is stored before the stamp is taken, so that a reader that misses the store
            // has read the clock earlier than the stamp.
            self.oldest.store(self.clock.now().0, Ordering::SeqCst);
        }
        pending.given += 1;
        let key = (self.clock.now(), pending.given);
        pending.stamps.insert(key);
        Stamp { stamps: Arc::clone(self), key }
    }
}

impl Stamp {
    pub(crate) fn at(&self) -> UnixMillis {
        self.key.0
    }
}

impl Drop for Stamp {
    fn drop(&mut self) {
        let mut pending = self.stamps.pending.lock();
        pending.stamps.remove(&self.key);
        let oldest = pending.stamps.first().map_or(NONE, |(at, _)| at.0);
        self.stamps.oldest.store(oldest, Ordering::SeqCst);
        drop(pending);
        self.stamps.changed.notify_waiters();
    }
}

const NONE: u64 = u64::MAX;
/// The age up to which reads use a pending stamp: longer than a batch takes on disks that need 100
/// ms for a sync. An item may be seen for that long after its deadline; memcached's own clock has
/// steps of a second.
const AGE_MAX_MS: u64 = 500;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reads_are_not_later_than_what_is_pending() {
        let clock = Arc::new(ClusterClock::new(transport::env::world::system_wall()));
        clock.follow(UnixMillis(1_000_000));
        let stamps = Arc::new(Stamps::new(clock, Arc::default()));
        let pass = |ms| tokio::time::advance(Duration::from_millis(ms));
        assert_eq!(stamps.read_time(), Some(UnixMillis(1_000_000)));
        let first = stamps.stamp();
        pass(10).await;
        let second = stamps.stamp();
        pass(10).await;
        assert_eq!((first.at(), second.at()), (UnixMillis(1_000_000), UnixMillis(1_000_010)));
        assert_eq!(stamps.read_time(), Some(first.at()));
        drop(first);
        assert_eq!(stamps.read_time(), Some(second.at()));
        pass(AGE_MAX_MS).await;
        assert_eq!(stamps.read_time(), None, "that would be long ago");
        let passed = Arc::clone(&stamps);
        let passed = tokio::spawn(async move { passed.passed(UnixMillis(1_000_020)).await });
        tokio::task::yield_now().await;
        assert!(!passed.is_finished());
        drop(second);
        passed.await.expect("it waits for the second");
        assert_eq!(stamps.read_time(), Some(UnixMillis(1_000_020 + AGE_MAX_MS)));
    }
}
