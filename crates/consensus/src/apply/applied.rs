//! How far this replica has applied the log, for reads that wait for an index, and for `status`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use engine::{BatchHeader, Origin, STATE_VERSION_FIRST, SharedOutcomes, Unavailable, UnixMillis};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;
use transport::env::shared_result::Cell;
use transport::forward::copy::{OwnCopy, ReadCell};
use transport::forward::message::{Proof, Verdict};
use transport::peer::member::ReplicaId;

/// The progress of this replica: written by the applier, read by all threads.
#[derive(Debug, Default)]
pub struct AppliedIndex {
    replica: ReplicaId,
    index: AtomicU64,
    /// The last entry that the applier has begun. Readers see its commands one by one.
    begun: AtomicU64,
    /// The outcomes of this replica's own unacknowledged batches, each with its origin.
    outcomes: Mutex<VecDeque<(Origin, SharedOutcomes)>>,
    waiters: Mutex<Vec<Waiter>>,
    /// The highest index for which a reader has waited in vain.
    missed: AtomicU64,
    /// Digests at the last indices, newest at the back: replicas are compared at equal indices.
    digests: Mutex<VecDeque<(u64, u64)>>,
    /// By sender: the newest epoch of which a batch was applied lately.
    epochs: Mutex<BTreeMap<u64, u64>>,
    /// The state version that may be used.
    version: AtomicU8,
}

/// Readers whose barrier came back with `index`.
#[derive(Debug)]
pub(crate) struct Waiter {
    pub(crate) index: u64,
    pub(crate) at: UnixMillis,
    pub(crate) born: Instant,
    pub(crate) cell: Arc<ReadCell>,
}

impl AppliedIndex {
    /// The progress of `replica` before its first entry.
    pub fn new(replica: ReplicaId) -> Self {
        Self { replica, ..Self::default() }
    }

    /// Keeps the outcomes of a batch that this replica has sent. The applier calls this before it
    /// publishes the index.
    pub(crate) fn keep(&self, body: &[u8], outcomes: &SharedOutcomes) {
        if let Ok(BatchHeader { origin, acked, command_count, .. }) = BatchHeader::decode(body)
            && origin.node == self.replica
            && command_count != 0
        {
            let mut kept = self.outcomes.lock();
            kept.retain(|(of, outcomes)| *of == origin && acked < outcomes.seq());
            kept.push_back((origin, Arc::clone(outcomes)));
        }
    }

    /// Waits until `index` is applied, then returns the outcomes of batch `seq` of `origin`, if it
    /// came through the log. Numbers begin anew with each epoch.
    pub(crate) async fn outcomes(
        &self,
        index: u64,
        origin: Origin,
        seq: u64,
    ) -> Option<SharedOutcomes> {
        let cell = Cell::new();
        let (at, born) = (UnixMillis(0), Instant::now());
        self.wait(Waiter { index, at, born, cell: Arc::clone(&cell) });
        cell.wait().await.ok()?;
        let mut kept = self.outcomes.lock();
        let is_wanted =
            |(of, outcomes): &(Origin, SharedOutcomes)| *of == origin && outcomes.seq() == seq;
        let position = kept.iter().position(is_wanted)?;
        kept.remove(position).map(|(_, outcomes)| outcomes)
    }

    /// The applier calls this before it publishes the index.
    pub(crate) fn set_epochs(&self, newest: BTreeMap<u64, u64>) {
        *self.epochs.lock() = newest;
    }

    /// Index of the last applied entry.
    #[inline]
    pub fn index(&self) -> u64 {
        self.index.load(Ordering::Acquire)
    }

    /// The applier calls this before it changes the state.
    pub(crate) fn begin(&self, index: u64) {
        self.begun.store(index, Ordering::Release);
    }

    /// Index of the last entry of which a reader of this replica may have seen a part.
    pub(crate) fn visible(&self) -> u64 {
        self.index().max(self.begun.load(Ordering::Acquire))
    }

    /// Whether a batch may be applied: either all members can read its version, or the batch is
    /// empty and raises the version.
    pub(crate) fn takes(&self, body: &[u8]) -> bool {
        let version = self.version.load(Ordering::Acquire).max(STATE_VERSION_FIRST);
        BatchHeader::decode(body)
            .is_ok_and(|batch| batch.version <= version || batch.command_count == 0)
    }

    pub(crate) fn set_version(&self, version: u8) {
        self.version.store(version, Ordering::Release);
    }

    /// Publishes the applied index and wakes its waiters. The state must have changed already.
    pub(crate) fn publish(&self, index: u64, digest: u64) {
        {
            let mut digests = self.digests.lock();
            if digests.len() == DIGEST_COUNT {
                digests.pop_front();
            }
            digests.push_back((index, digest));
        }
        // Under the lock, so that a waiter either sees the index or is seen here.
        let mut waiters = self.waiters.lock();
        self.index.store(index, Ordering::Release);
        waiters.retain(|waiter| {
            let reached = waiter.index <= index;
            if reached {
                waiter.cell.complete(Ok(waiter.at));
            }
            !reached
        });
    }

    /// Completes the waiter's cell once its index has been applied.
    pub(crate) fn wait(&self, waiter: Waiter) {
        let mut waiters = self.waiters.lock();
        if waiter.index <= self.index() {
            drop(waiters);
            waiter.cell.complete(Ok(waiter.at));
        } else {
            waiters.push(waiter);
        }
    }

    /// Fails the readers that began to wait before `before`. Returns whether other readers remain.
    pub(crate) fn expire(&self, before: Instant) -> bool {
        let mut waiters = self.waiters.lock();
        waiters.retain(|waiter| {
            let expired = waiter.born < before;
            if expired {
                self.missed.fetch_max(waiter.index, Ordering::Relaxed);
                waiter.cell.complete(Err(Unavailable::Timeout));
            }
            !expired
        });
        !waiters.is_empty()
    }

    /// Whether this replica still lacks an entry for which a reader has waited in vain, or has been
    /// waiting for longer than `patience`. Every later read needs that entry too.
    pub(crate) fn is_behind(&self, patience: Option<Duration>) -> bool {
        self.index() < self.missed.load(Ordering::Relaxed)
            || patience.is_some_and(|patience| {
                self.waiters.lock().iter().any(|waiter| patience <= waiter.born.elapsed())
            })
    }

    /// `(index, digest)` of the last applied batches, oldest first.
    pub fn digests(&self) -> Vec<(u64, u64)> {
        self.digests.lock().iter().copied().collect()
    }
}

impl OwnCopy for AppliedIndex {
    fn newest_epoch(&self, sender: ReplicaId) -> Option<u64> {
        self.epochs.lock().get(&sender).copied()
    }

    fn find(self: Arc<Self>, index: u64, origin: Origin, seq: u64) -> BoxFuture<'static, Verdict> {
        Box::pin(async move {
            let found = self.outcomes(index, origin, seq).await;
            found.map_or(Verdict::Forgotten, Verdict::Done)
        })
    }

    fn admit_readers(&self, Proof { index, at }: Proof, born: Instant, cell: Arc<ReadCell>) {
        self.wait(Waiter { index, at, born, cell });
    }

    fn expire_readers(&self, before: Instant) -> bool {
        self.expire(before)
    }
}

/// Replicas under load are a few batches apart, so this many digests are kept for comparison.
const DIGEST_COUNT: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    fn waiter(index: u64) -> (Waiter, Arc<ReadCell>) {
        let cell = Cell::new();
        let waiter =
            Waiter { index, at: UnixMillis(index), born: Instant::now(), cell: Arc::clone(&cell) };
        (waiter, cell)
    }

    #[tokio::test]
    async fn outcomes_are_kept_until_their_origin_has_them() {
        let (applied, mut state) = (AppliedIndex::new(7), engine::StateMachine::new());
        let origin = Origin { node: 7, epoch: 1 };
        for (seq, acked) in [(1, 0), (2, 0), (3, 1)] {
            let mut batch = engine::BatchBuilder::new();
            batch.push(&engine::Command::Tick);
            let body = batch.finish(origin, seq, acked);
            let Ok(engine::Applied::Outcomes(outcomes)) =
                state.apply(engine::LogIndex(seq), UnixMillis(1), &body)
            else {
                panic!("batch {seq} was not applied");
            };
            applied.keep(&body, &outcomes);
        }
        let mut found = Vec::new();
        for seq in 1..=4 {
            found.push(applied.outcomes(0, origin, seq).await.map(|outcomes| outcomes.seq()));
        }
        assert_eq!(found, [None, Some(2), Some(3), None]);
    }

    #[tokio::test]
    async fn a_reader_waits_for_its_index() {
        let applied = AppliedIndex::default();
        let (early, early_cell) = waiter(5);
        let (late, late_cell) = waiter(9);
        applied.wait(early);
        applied.wait(late);
        applied.publish(5, 0);
        assert_eq!(early_cell.wait().await, Ok(UnixMillis(5)));
        assert!(applied.expire(Instant::now() - Duration::from_secs(1)));
        assert!(!applied.expire(Instant::now() + Duration::from_secs(1)));
        assert_eq!(late_cell.wait().await, Err(Unavailable::Timeout));

        let (reached, cell) = waiter(4);
        applied.wait(reached);
        assert_eq!(cell.wait().await, Ok(UnixMillis(4)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_replica_is_behind_until_it_has_what_a_reader_has_missed() {
        let (applied, second) = (AppliedIndex::default(), Duration::from_secs(1));
        let verdicts = || [None, Some(second)].map(|patience| applied.is_behind(patience));
        applied.wait(waiter(9).0);
        assert_eq!(verdicts(), [false, false]);
        tokio::time::advance(second).await;
        assert_eq!(verdicts(), [false, true]);
        applied.expire(Instant::now());
        applied.publish(8, 0);
        assert_eq!(verdicts(), [true, true]);
        applied.publish(9, 0);
        assert_eq!(verdicts(), [false, false]);
    }
}
