//! Commands of all connections of this node, gathered into batches.
//!
//! A batch is full at `BATCH_COMMANDS_MAX` commands or `BATCH_BYTES_MAX` bytes, or when to apply it
//! copies or returns `BATCH_COST_MAX` bytes of items: all clients wait for that, on all nodes. At
//! most one such batch waits. A client that has sent hundreds of expensive commands waits for its
//! turn, and the commands of other clients go between them.
//!
//! A batch that is not full waits for clients that are about to ask again (`env::pace`). A single
//! client never waits.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use engine::{BatchBuilder, Command, Full, Outcome, SharedOutcomes, Unavailable};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Duration, Instant, timeout};

use crate::env::pace::Pace;
use crate::env::rounds::ThreadCells;
use crate::env::shared_result::Cell;

/// The result that all commands of a batch wait for.
pub(crate) type BatchCell = Cell<Result<Answer, Unavailable>>;

/// The outcomes of a batch.
#[derive(Debug, Clone)]
pub(crate) struct Answer {
    pub(crate) outcomes: SharedOutcomes,
    /// The batch itself, if an outcome is `Elsewhere`, so that no command needs a copy in case its
    /// key moves.
    pub(crate) returned: Option<Box<Returned>>,
}

/// A batch with commands that are to be sent to another cluster.
#[derive(Debug, Clone)]
pub(crate) struct Returned {
    pub(crate) body: Bytes,
    pub(crate) born: Instant,
}

/// The queue between connections and the proposer.
#[derive(Debug, Default)]
pub(crate) struct Batcher {
    queue: Mutex<Queue>,
    filled: Notify,
    room: Notify,
    /// Whether a batch that was given up may still take effect.
    unsettled: AtomicBool,
    /// Whether a reader waits until no batch that was given up can take effect.
    settling: AtomicBool,
    /// Notified when `unsettled` or `settling` changes.
    settled: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    open: Option<OpenBatch>,
    closed: VecDeque<OpenBatch>,
    /// Bytes in `closed`.
    closed_bytes: usize,
    draining: bool,
    pace: Pace<Result<Answer, Unavailable>>,
}

/// The batches that were sent to the leader and have no answer.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct UnderWay {
    pub(crate) batches: usize,
    /// Bytes of items that these batches rewrite or return.
    pub(crate) cost: u64,
}

/// A batch without a number yet.
#[derive(Debug)]
pub(crate) struct OpenBatch {
    pub(crate) builder: BatchBuilder,
    pub(crate) cell: Arc<BatchCell>,
    /// Bytes of items that the batch rewrites or returns.
    pub(crate) cost: u64,
    /// When the batch's first command arrived.
    pub(crate) born: Instant,
    shares: ThreadCells<Result<Answer, Unavailable>>,
}

impl OpenBatch {
    pub(crate) fn new() -> Self {
        let (builder, cell, shares) = (BatchBuilder::new(), Cell::new(), ThreadCells::default());
        Self { builder, cell, cost: 0, born: Instant::now(), shares }
    }

    fn is_full(&self) -> bool {
        self.builder.command_count() >= BATCH_COMMANDS_MAX
            || self.builder.body_len() >= BATCH_BYTES_MAX
            || self.cost >= BATCH_COST_MAX
    }
}

impl Queue {
    /// The cost of all commands that wait.
    fn cost(&self) -> u64 {
        let costs = self.closed.iter().chain(&self.open).map(|batch| batch.cost);
        costs.fold(0, u64::saturating_add)
    }

    /// Checks whether the oldest batch may leave now. The error is the time until which it is held;
    /// `None` if it waits for an answer, or there is no batch.
    fn check(&mut self, under_way: UnderWay) -> Result<(), Option<Instant>> {
        let oldest = self.closed.front().or(self.open.as_ref()).ok_or(None)?;
        let (is_full, batches) = (oldest.is_full(), under_way.batches);
        // The cost in flight is limited, because clients on all nodes wait while a batch is
        // applied, and because after a failover the cluster must still have the outcomes of all
        // resent batches.
        if 0 < batches && BATCH_COST_MAX < oldest.cost.saturating_add(under_way.cost) {
            return Err(None);
        }
        if self.draining { Ok(()) } else { self.pace.check(batches, is_full).map_err(Some) }
    }

    /// Takes the oldest batch, even if it is held.
    fn pop(&mut self) -> Option<OpenBatch> {
        if let Some(batch) = self.closed.pop_front() {
            self.closed_bytes -= batch.builder.body_len();
            return Some(batch);
        }
        self.open.take()
    }
}

impl Batcher {
    /// Queues a command. `cost` is the number of stored bytes that the command rewrites or returns.
    /// Calls of one task keep their order. The caller must be a task of a single-threaded runtime.
    ///
    /// # Errors
    ///
    /// [`Full`] when `QUEUE_BYTES_MAX` wait already, or another expensive batch.
    pub(crate) fn propose(
        self: &Arc<Self>,
        command: &Command<'_>,
        cost: u64,
    ) -> Result<Proposal, Full> {
        self.propose_since(command, cost, None)
    }

    /// As [`Batcher::propose`], for a command whose budget may have begun earlier, at `since`.
    pub(crate) fn propose_since(
        self: &Arc<Self>,
        command: &Command<'_>,
        cost: u64,
        since: Option<Instant>,
    ) -> Result<Proposal, Full> {
        let mut queue = self.queue.lock();
        if queue.draining {
            return Ok(Proposal::refused(Unavailable::Draining));
        }
        if EXPENSIVE <= cost && BATCH_COST_MAX <= queue.cost() {
            return Err(Full);
        }
        if queue.open.as_ref().is_some_and(OpenBatch::is_full) {
            if queue.closed_bytes >= QUEUE_BYTES_MAX {
                return Err(Full);
            }
            if let Some(full) = queue.open.take() {
                queue.closed_bytes += full.builder.body_len();
                queue.closed.push_back(full);
            }
        }
        let first = queue.open.is_none();
        let open = queue.open.get_or_insert_with(OpenBatch::new);
        let position = open.builder.push(command);
        open.cost = open.cost.saturating_add(cost);
        open.born = since.map_or(open.born, |since| since.min(open.born));
        let cell = self.share(open);
        let is_awaited = queue.pace.ask();
        drop(queue);
        if first || is_awaited {
            self.filled.notify_one();
        }
        Ok(Proposal { cell, position, place: None })
    }

    /// The cell in which this thread finds the outcomes of `batch`, to which a command has just
    /// been added.
    fn share(self: &Arc<Self>, batch: &mut OpenBatch) -> Arc<BatchCell> {
        // A client that is alone needs neither a task nor a round.
        if batch.builder.command_count() == 1 {
            return Arc::clone(&batch.cell);
        }
        let batcher = Arc::clone(self);
        batch.shares.join(&batch.cell, move || batcher.end_round())
    }

    /// Adds an empty batch of a newer state version, which the state may use from then on.
    pub(crate) fn raise_version(&self, version: u8) -> Arc<BatchCell> {
        let batch = OpenBatch { builder: BatchBuilder::raising(version), ..OpenBatch::new() };
        let cell = Arc::clone(&batch.cell);
        let mut queue = self.queue.lock();
        queue.closed_bytes += batch.builder.body_len();
        queue.closed.push_back(batch);
        drop(queue);
        self.filled.notify_one();
        cell
    }

    fn end_round(&self) {
        if self.queue.lock().pace.ends_round() {
            self.filled.notify_one();
        }
    }

    /// The oldest batch, if there is one that may leave.
    ///
    /// # Errors
    ///
    /// When the held batch leaves at the latest; [`Batcher::filled`] may let it leave earlier.
    pub(crate) fn take(&self, under_way: UnderWay) -> Result<OpenBatch, Option<Instant>> {
        let mut queue = self.queue.lock();
        queue.check(under_way)?;
        let mut batch = queue.pop().ok_or(None)?;
        queue.pace.leave(std::mem::take(&mut batch.shares));
        drop(queue);
        self.room.notify_waiters();
        Ok(batch)
    }

    /// Notes that a batch of `count` commands was answered after `took`.
    pub(crate) fn answered(&self, took: Duration, count: usize) {
        self.queue.lock().pace.answered(took, count);
    }

    /// Waits until a batch may be ready to take. May wake spuriously.
    pub(crate) async fn filled(&self) {
        self.filled.notified().await;
    }

    /// Waits until `propose` may succeed again.
    pub(crate) async fn ready(&self) {
        loop {
            let room = self.room.notified();
            tokio::pin!(room);
            room.as_mut().enable();
            {
                let queue = self.queue.lock();
                let has_room =
                    queue.closed_bytes < QUEUE_BYTES_MAX && queue.cost() < BATCH_COST_MAX;
                if queue.draining || has_room {
                    return;
                }
            }
            room.await;
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        let queue = self.queue.lock();
        queue.open.is_none() && queue.closed.is_empty()
    }

    /// Notes that a batch was given up after it was sent. Its clients are about to get an error.
    pub(crate) fn unsettle(&self) {
        self.unsettled.store(true, Ordering::Release);
        // Readers that still wait ask again.
        self.settling.store(false, Ordering::Release);
        self.settled.notify_waiters();
    }

    /// Notes that a later batch was applied, after which no batch that was given up can take
    /// effect.
    pub(crate) fn settle(&self) {
        if self.unsettled.load(Ordering::Relaxed) {
            self.unsettled.store(false, Ordering::Release);
            self.settled.notify_waiters();
        }
    }

    /// Whether a reader waits for the first batch of the new epoch, which may be empty.
    pub(crate) fn wants_settling(&self) -> bool {
        self.settling.load(Ordering::Acquire) && self.is_unsettled()
    }

    /// Whether reads have to wait: see [`Batcher::read`].
    pub(crate) fn is_unsettled(&self) -> bool {
        self.unsettled.load(Ordering::Acquire)
    }

    /// Reads when no batch that was given up can take effect any more. A client that reads an item
    /// after an unknown outcome would otherwise see the old value first, and the new one later.
    ///
    /// # Errors
    ///
    /// The errors of `read`, and [`Unavailable::NoQuorum`] if waiting and reading together take
    /// longer than `budget`.
    pub(crate) async fn read<T>(
        self: &Arc<Self>,
        budget: Duration,
        read: impl Future<Output = Result<T, Unavailable>>,
    ) -> Result<T, Unavailable> {
        if !self.is_unsettled() {
            return read.await;
        }
        let settled = async {
            loop {
                let mut settled = std::pin::pin!(self.settled.notified());
                settled.as_mut().enable();
                if !self.is_unsettled() {
                    return read.await;
                }
                self.settling.store(true, Ordering::Release);
                self.filled.notify_one();
                settled.await;
            }
        };
        timeout(budget, settled).await.unwrap_or(Err(Unavailable::NoQuorum))
    }

    /// Fails the batches that have waited since before `before` and were never sent.
    pub(crate) fn expire(&self, before: Instant) {
        loop {
            let mut queue = self.queue.lock();
            let oldest = queue.closed.front().or(queue.open.as_ref());
            if oldest.is_none_or(|batch| before <= batch.born) {
                return;
            }
            let batch = queue.pop();
            drop(queue);
            self.room.notify_waiters();
            if let Some(batch) = batch {
                batch.cell.complete(Err(Unavailable::NoQuorum));
            }
        }
    }

    /// Refuses all waiting and all further commands.
    pub(crate) fn drain(&self) {
        self.queue.lock().draining = true;
        while let Ok(batch) = self.take(UnderWay::default()) {
            batch.cell.complete(Err(Unavailable::Draining));
        }
        self.room.notify_waiters();
    }
}

/// A command on its way; resolves to its outcome within the operation budget.
#[derive(Debug, Clone)]
pub(crate) struct Proposal {
    cell: Arc<BatchCell>,
    position: usize,
    place: Option<usize>,
}

impl Proposal {
    /// Returns an already failed proposal, for a command that was not queued.
    pub(crate) fn refused(why: Unavailable) -> Self {
        let cell = Cell::new();
        cell.complete(Err(why));
        Self { cell, position: 0, place: None }
    }

    /// Joins the proposals of one command to several clusters. The result is an outcome if all
    /// agree, a refusal if all refuse, and otherwise unknown. The caller must be a task.
    pub(crate) fn with(self, others: Vec<Self>) -> Self {
        if others.is_empty() {
            return self;
        }
        let (cell, position, count) = (Cell::new(), self.position, others.len() + 1);
        let joint = Arc::clone(&cell);
        tokio::spawn(async move {
            let first = Arc::clone(&self.cell);
            let all = join_all([self].into_iter().chain(others)).await;
            let is_same = all.iter().all(|outcome| Some(outcome) == all.first());
            let failures: Vec<_> = all.into_iter().filter_map(Result::err).collect();
            let none_did = !failures.contains(&Unavailable::OutcomeUnknown);
            joint.complete(match failures.first() {
                None if is_same => first.wait().await,
                Some(first) if none_did && failures.len() == count => Err(*first),
                _ => Err(Unavailable::OutcomeUnknown),
            });
        });
        Self { cell, position, place: None }
    }

    /// The outcome; with the batch and the command's position in it, if the batch was returned.
    pub(crate) fn poll_outcome(&mut self, cx: &Context<'_>) -> Poll<Result<Polled, Unavailable>> {
        let Answer { outcomes, returned } = ready!(self.cell.poll(cx, &mut self.place))?;
        // Only a bug of another version could leave an outcome out. The write may have happened.
        let outcome = outcomes.as_slice().get(self.position).ok_or(Unavailable::OutcomeUnknown)?;
        Poll::Ready(Ok((outcome.clone(), returned.map(|batch| (*batch, self.position)))))
    }
}

type Polled = (Outcome, Option<(Returned, usize)>);

impl Future for Proposal {
    type Output = Result<Outcome, Unavailable>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.poll_outcome(cx).map_ok(|(outcome, _)| outcome)
    }
}

const BATCH_COMMANDS_MAX: usize = 256;
const BATCH_BYTES_MAX: usize = 256 * 1024;
/// This many bytes are copied in a few milliseconds.
const BATCH_COST_MAX: u64 = 4 * 1024 * 1024;
/// The cost of a command that returns an item, for an agent, which does not know the item's size:
/// at most sixteen such commands are answered together.
pub(crate) const FETCH_COST: u64 = BATCH_COST_MAX / 16;
/// From this cost on, a command counts as expensive: it costs as much as hundreds of usual
/// commands.
const EXPENSIVE: u64 = 64 * 1024;

/// Limit for closed batches in the queue, in bytes. One batch may exceed it.
const QUEUE_BYTES_MAX: usize = 4 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    use engine::{Expiry, Store};

    fn touch(batcher: &Arc<Batcher>) -> Result<Proposal, Full> {
        batcher.propose(&Command::Touch { key: b"k", expiry: Expiry::Never }, 0)
    }

    /// Takes the oldest batch, even if it is held, and returns its number of commands.
    fn pop(batcher: &Batcher) -> usize {
        batcher.queue.lock().pop().map_or(0, |batch| batch.builder.command_count())
    }

    #[tokio::test]
    async fn a_batch_closes_at_its_bound() {
        let batcher = Arc::new(Batcher::default());
        let proposals: Vec<_> = (0..BATCH_COMMANDS_MAX + 1).map(|_| touch(&batcher)).collect();
        assert_eq!((pop(&batcher), pop(&batcher), pop(&batcher)), (BATCH_COMMANDS_MAX, 1, 0));
        assert_eq!(proposals.last().unwrap().as_ref().unwrap().position, 0);
    }

    #[tokio::test]
    async fn a_batch_closes_when_it_is_expensive_to_apply() {
        let batcher = Arc::new(Batcher::default());
        let append = || {
            let mode = engine::StoreMode::Append;
            Command::Store(Store { mode, key: b"k", value: b"x", ..Store::default() })
        };
        let propose = || batcher.propose(&append(), BATCH_COST_MAX / 4).is_ok();
        assert_eq!((0..9).filter(|_| propose()).count(), 4);
        assert!(touch(&batcher).is_ok(), "a cheap one does not wait");
        assert_eq!((pop(&batcher), pop(&batcher), pop(&batcher)), (4, 1, 0));
        assert!(propose());
    }

    /// Three commands of this thread, of which the first two have just been answered.
    fn answered_and_waiting(batcher: &Arc<Batcher>) -> [Proposal; 3] {
        let [first, second] = [touch(batcher).unwrap(), touch(batcher).unwrap()];
        batcher.take(UnderWay::default()).unwrap().cell.complete(Err(Unavailable::NoQuorum));
        [first, second, touch(batcher).unwrap()]
    }

    #[tokio::test]
    async fn a_batch_leaves_after_the_round_of_the_one_before() {
        let batcher = Arc::new(Batcher::default());
        let [_first, second, _third] = answered_and_waiting(&batcher);
        assert!(batcher.take(UnderWay::default()).is_err(), "others have not been answered yet");
        assert!(second.await.is_err());
        let _fourth = touch(&batcher).unwrap();
        while batcher.take(UnderWay::default()).map(|batch| batch.builder.command_count()) != Ok(2)
        {
            batcher.filled().await;
        }
    }

    #[tokio::test]
    async fn an_expensive_batch_waits_for_others_under_way() {
        let batcher = Arc::new(Batcher::default());
        let _proposal = batcher.propose(&Command::Tick, EXPENSIVE).unwrap();
        let under_way = |cost| UnderWay { batches: 1, cost };
        assert!(matches!(batcher.take(under_way(BATCH_COST_MAX)), Err(None)));
        assert!(matches!(batcher.take(under_way(0)), Err(Some(_))), "the leader is near");
        assert!(batcher.take(UnderWay::default()).is_ok());
    }

    #[tokio::test]
    async fn a_client_that_is_alone_never_waits() {
        let batcher = Arc::new(Batcher::default());
        for _ in 0..3 {
            let _proposal = touch(&batcher).unwrap();
            batcher.take(UnderWay::default()).unwrap().cell.complete(Err(Unavailable::NoQuorum));
        }
    }

    #[tokio::test]
    async fn a_thread_that_stands_still_holds_up_others_for_a_moment() {
        let batcher = Arc::new(Batcher::default());
        let _proposals = answered_and_waiting(&batcher);
        assert!(matches!(batcher.take(UnderWay::default()), Err(Some(_))));
        std::thread::sleep(Duration::from_millis(1));
        assert!(batcher.take(UnderWay::default()).is_ok());
    }

    #[tokio::test]
    async fn a_full_queue_refuses_until_something_leaves() {
        let batcher = Arc::new(Batcher::default());
        let value = vec![0; BATCH_BYTES_MAX];
        let store = Command::Store(Store { key: b"k", value: &value, ..Store::default() });
        let mut accepted = 0;
        while batcher.propose(&store, 0).is_ok() {
            accepted += 1;
            assert!(accepted < 100);
        }
        let ready = batcher.ready();
        tokio::pin!(ready);
        assert!(futures_util::poll!(ready.as_mut()).is_pending());
        batcher.take(UnderWay::default()).unwrap();
        ready.await;
        assert!(batcher.propose(&store, 0).is_ok());
    }

    #[tokio::test]
    async fn what_expires_was_never_sent() {
        let batcher = Arc::new(Batcher::default());
        let proposal = touch(&batcher).unwrap();
        batcher.expire(Instant::now() - Duration::from_secs(1));
        assert!(!batcher.is_empty());
        batcher.expire(Instant::now() + Duration::from_secs(1));
        assert!(matches!(proposal.await, Err(Unavailable::NoQuorum)));
    }

    #[tokio::test]
    async fn a_draining_queue_refuses() {
        let batcher = Arc::new(Batcher::default());
        let waiting = touch(&batcher).unwrap();
        batcher.drain();
        assert!(matches!(waiting.await, Err(Unavailable::Draining)));
        assert!(matches!(touch(&batcher).unwrap().await, Err(Unavailable::Draining)));
    }
}
