//! Commands of all connections of this node, gathered into batches.
//!
//! A batch is full at `BATCH_COMMANDS_MAX` commands or `BATCH_BYTES_MAX` bytes, or when to apply it
//! copies or returns `BATCH_COST_MAX` bytes of items: all clients wait for that, on all nodes. At
//! most one such batch waits. A client that has sent hundreds of expensive commands waits for its
//! turn, and the commands of other clients go between them.
//!
//! A batch that is not full may wait for more commands (`env::pace`). A single client never waits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use engine::{BatchBuilder, Command, Full, Outcome, Outcomes, Unavailable};
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Duration, Instant, timeout};
use transport::env::flow::{Departure, Progress};
use transport::env::lanes::Lane;

use crate::write::proposal::{BatchCell, Proposal, Run};
use crate::write::queue::{OpenBatch, Queue, Reads, Source, UnderWay, len_of};

/// The queue between connections and the dispatcher.
#[derive(Debug, Default)]
pub struct Batcher {
    queue: Mutex<Queue>,
    /// Woken when a batch may be ready to take.
    pub(crate) filled: AtomicWaker,
    room: Notify,
    /// Connections wait for room in the order of their arrival: for the open batch, and for each lane.
    lines: [tokio::sync::Mutex<()>; 1 + Lane::COUNT],
    /// Renews the budgets of all commands, because they wait for the bytes ahead of them.
    pub(crate) progress: Progress,
    /// Whether a batch that was given up may still take effect.
    unsettled: AtomicBool,
    /// Whether a reader waits until no batch that was given up can take effect.
    settling: AtomicBool,
    /// Notified when `unsettled` or `settling` changes.
    settled: Notify,
}

/// A batch in flight, as flow control sees it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Flight {
    departure: Departure,
    len: usize,
    reads: Reads,
    pub(crate) command_count: usize,
    /// Whether the batch came from a lane. It then takes no room of other batches.
    pub(crate) is_large: bool,
}

impl Batcher {
    /// A queue whose commands have the operation budget `budget`.
    pub fn new(budget: Duration) -> Self {
        Self { progress: Progress::renewing(budget), ..Self::default() }
    }

    /// Queues a command. `cost` is the number of stored bytes that the command rewrites or returns.
    /// Calls of one task keep their order. The caller must be a task of a single-threaded runtime.
    ///
    /// # Errors
    ///
    /// [`Full`] if the command is not admitted (`write::queue`).
    pub(crate) fn propose(
        self: &Arc<Self>,
        command: &Command<'_>,
        cost: u64,
    ) -> Result<Proposal, Full> {
        self.propose_from(command, cost, Source::default())
    }

    /// As [`Batcher::propose`], for the command of a client.
    pub(crate) fn propose_from(
        self: &Arc<Self>,
        command: &Command<'_>,
        cost: u64,
        source: Source,
    ) -> Result<Proposal, Full> {
        let mut queue = self.queue.lock();
        if queue.draining {
            return Ok(Proposal::refused(Unavailable::Draining));
        }
        let command = if let Command::Read { key, len_max, is_use } = *command {
            &Command::Read { key, len_max: queue.limit_read(len_max, source.is_remote)?, is_use }
        } else {
            command
        };
        let is_awaited = |lane| self.line(lane).try_lock().is_err();
        let lane = queue.admit(len_of(command), cost, source.backlog, is_awaited)?;
        let batcher = Arc::as_ptr(self).addr();
        let joins =
            |run: Run| run.batcher == batcher && lane.is_none() && queue.continues(run.number);
        if !source.run.is_none_or(joins) {
            return Err(Full);
        }
        if let Some(lane) = lane {
            let mut batch = OpenBatch::new();
            let position = batch.push(command, cost, source);
            let proposal = Proposal::new(Arc::clone(&batch.cell), position, Some(lane));
            queue.large.push(lane, batch.builder.body_len(), batch);
            drop(queue);
            self.filled.wake();
            return Ok(proposal);
        }
        let born = queue.batches.back().map(|open| open.born);
        let (open, position) = queue.push(command, cost, source);
        // The dispatcher needs to know of a new batch, a full one, and an earlier deadline.
        let is_news = open.request_count == 1 || open.is_full || Some(open.born) < born;
        let mut proposal = Proposal::new(self.share(open), position, None);
        proposal.run = Run { batcher, number: queue.run };
        drop(queue);
        if is_news {
            self.filled.wake();
        }
        Ok(proposal)
    }

    #[expect(clippy::indexing_slicing, reason = "there is a line for each lane")]
    fn line(&self, lane: Option<Lane>) -> &tokio::sync::Mutex<()> {
        &self.lines[lane.map_or(0, |lane| 1 + lane.index())]
    }

    /// The cost of a command that returns an item, for an agent, which does not know its size.
    pub(crate) fn fetch_cost(&self) -> u64 {
        self.queue.lock().fetch_cost()
    }

    /// The cell in which this thread finds the outcomes of `batch`, to which a command has just
    /// been added.
    fn share(self: &Arc<Self>, batch: &mut OpenBatch) -> Arc<BatchCell> {
        // A client that is alone needs neither a task nor a round.
        if batch.request_count == 1 {
            return Arc::clone(&batch.cell);
        }
        let batcher = Arc::clone(self);
        batch.shares.join(&batch.cell, move || batcher.end_round())
    }

    /// Adds an empty batch of a newer state version, which the state may use from then on.
    pub fn raise_version(&self, version: u8) -> Arc<BatchCell> {
        let batch = OpenBatch {
            builder: BatchBuilder::raising(version),
            is_full: true,
            ..OpenBatch::new()
        };
        let cell = Arc::clone(&batch.cell);
        self.queue.lock().push_batch(batch);
        self.filled.wake();
        cell
    }

    fn end_round(&self) {
        if self.queue.lock().pace.ends_round() {
            self.filled.wake();
        }
    }

    /// The oldest batch, if there is one that may leave.
    ///
    /// # Errors
    ///
    /// When the held batch leaves at the latest; `filled` may let it leave earlier.
    pub(crate) fn take(
        &self,
        under_way: UnderWay,
        now: Instant,
    ) -> Result<OpenBatch, Option<Instant>> {
        let mut queue = self.queue.lock();
        queue.check(under_way, now)?;
        let mut batch = queue.pop().ok_or(None)?;
        queue.sent_reads = queue.sent_reads.plus(batch.reads);
        queue.pace.leave(batch.request_count, std::mem::take(&mut batch.shares), now);
        drop(queue);
        self.room.notify_waiters();
        Ok(batch)
    }

    /// The next batch of the lanes.
    pub(crate) fn take_large(&self) -> Option<OpenBatch> {
        let batch = self.queue.lock().large.pop()?;
        self.room.notify_waiters();
        Some(batch)
    }

    /// Notes that a batch has got its number.
    pub(crate) fn depart(&self, batch: &OpenBatch, is_large: bool, now: Instant) -> Flight {
        let (mut queue, len) = (self.queue.lock(), batch.builder.body_len());
        queue.sent_len += if is_large { 0 } else { len };
        let departure = queue.window.depart(now);
        Flight { departure, len, reads: batch.reads, command_count: batch.request_count, is_large }
    }

    /// Notes the answer to a batch. `received` are its outcomes, if their items crossed the link.
    pub(crate) fn answered(&self, flight: Flight, received: Option<&Outcomes>, now: Instant) {
        let mut queue = self.queue.lock();
        let returned_len = received.map_or(0, Outcomes::item_bytes);
        if let Some(outcomes) = received.filter(|_| returned_len != 0) {
            let returns = |it: &&Outcome| matches!(it, Outcome::Value(_) | Outcome::Meta(_));
            let count = outcomes.as_slice().iter().filter(returns).count().max(1);
            queue.returned_len = (returned_len / count as u64).max(queue.returned_len / 2);
        }
        let len = flight.len + usize::try_from(returned_len).unwrap_or(0);
        self.progress.note_delivery(len, now);
        queue.window.deliver(flight.departure, len, now);
        if !flight.is_large {
            queue.sent_len -= flight.len;
            queue.sent_reads = queue.sent_reads.minus(flight.reads);
        }
    }

    /// Waits until `lane` has room, or else the open batch.
    ///
    /// # Errors
    ///
    /// If commands have timed out meanwhile.
    pub async fn ready(&self, lane: Option<Lane>) -> Result<(), Unavailable> {
        let failure_count = self.queue.lock().failure_count;
        let _first_in_line = self.line(lane).lock().await;
        loop {
            let room = self.room.notified();
            tokio::pin!(room);
            room.as_mut().enable();
            {
                let queue = self.queue.lock();
                if queue.failure_count != failure_count {
                    return Err(Unavailable::Timeout);
                }
                if queue.draining || queue.has_room(lane) {
                    return Ok(());
                }
            }
            room.await;
        }
    }

    /// When the oldest command arrived that has not been taken.
    pub(crate) fn oldest(&self) -> Option<Instant> {
        let queue = self.queue.lock();
        queue.batches.iter().chain(queue.large.iter()).map(|batch| batch.born).min()
    }

    pub(crate) fn is_empty(&self) -> bool {
        let queue = self.queue.lock();
        queue.batches.is_empty() && queue.large.is_empty()
    }

    /// Notes that a batch was given up after it was sent. Its clients are about to get an error.
    pub(crate) fn unsettle(&self) {
        let mut queue = self.queue.lock();
        (queue.sent_len, queue.sent_reads) = Default::default();
        drop(queue);
        self.note_failure();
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
    #[inline]
    pub fn is_unsettled(&self) -> bool {
        self.unsettled.load(Ordering::Acquire)
    }

    /// Reads when no batch that was given up can take effect any more. A client that reads an item
    /// after an unknown outcome would otherwise see the old value first, and the new one later.
    ///
    /// # Errors
    ///
    /// The errors of `read`, and [`Unavailable::Timeout`] if waiting and reading together take
    /// longer than `budget`.
    pub async fn read<T>(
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
                self.filled.wake();
                settled.await;
            }
        };
        timeout(budget, settled).await.unwrap_or(Err(Unavailable::Timeout))
    }

    /// Fails the batches that were never sent and that `is_late` selects by their birth. Returns
    /// their number.
    pub(crate) fn expire(&self, is_late: impl Fn(Instant) -> bool) -> usize {
        let late = self.queue.lock().remove(is_late);
        if !late.is_empty() {
            self.note_failure();
        }
        late.iter().for_each(|cell| cell.complete(Err(Unavailable::Timeout)));
        late.len()
    }

    /// Asserts that flow control counts exactly the `unanswered` batches.
    pub(crate) fn check_totals(&self, unanswered: impl Iterator<Item = Flight>) {
        let small = unanswered.filter(|flight| !flight.is_large);
        debug_assert_eq!(self.queue.lock().sent_len, small.map(|it| it.len).sum::<usize>());
    }

    /// Tells the connections that wait for room that commands ahead of them have timed out.
    pub(crate) fn note_failure(&self) {
        self.queue.lock().failure_count += 1;
        self.room.notify_waiters();
    }

    /// Refuses all waiting and all further commands.
    pub fn drain(&self) {
        self.queue.lock().draining = true;
        let waiting = self.queue.lock().remove(|_| true);
        waiting.iter().for_each(|cell| cell.complete(Err(Unavailable::Draining)));
        self.room.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use engine::{Expiry, Store};

    use crate::write::queue::{
        BATCH_BYTES_MAX, BATCH_COMMANDS_MAX, BATCH_COST_MAX, Backlog, EXPENSIVE,
    };

    /// Proposes a set of `len` bytes for the connection that has `backlog`.
    fn set(
        batcher: &Arc<Batcher>,
        backlog: &mut Backlog,
        len: usize,
    ) -> Result<Option<Lane>, Full> {
        let store = Command::Store(Store { key: b"k", value: &vec![0; len], ..Store::default() });
        let source = Source { backlog: Some(*backlog), ..Source::default() };
        let lane = batcher.propose_from(&store, 0, source)?.lane;
        *backlog = Backlog { len: backlog.len + len_of(&store), lane, ..*backlog };
        Ok(lane)
    }

    #[tokio::test]
    async fn a_pipeline_stops_at_the_window_and_other_connections_pass() {
        let (batcher, mut bulk) = (Arc::default(), Backlog::default());
        assert_eq!((0..100).filter(|_| set(&batcher, &mut bulk, 4000).is_ok()).count(), 16);
        assert_eq!(set(&batcher, &mut Backlog::default(), 20_000), Ok(None));
        assert_eq!(set(&batcher, &mut bulk, 100_000), Err(Full), "it would pass its own sets");
    }

    #[tokio::test]
    async fn large_values_wait_beside_the_batches_in_the_order_of_their_connection() {
        let (batcher, mut bulk) = (Arc::default(), Backlog::default());
        assert_eq!(set(&batcher, &mut bulk, 1_000_000), Ok(Lane::of(1_000_000)));
        assert_eq!(set(&batcher, &mut bulk, 10), Err(Full));
        assert_eq!(set(&batcher, &mut bulk, 100_000), Ok(Lane::of(1_000_000)));
        assert_eq!(set(&batcher, &mut Backlog::default(), 1_000_000), Err(Full));
        assert_eq!(set(&batcher, &mut Backlog::default(), 100_000), Ok(Lane::of(100_000)));
        assert_eq!(set(&batcher, &mut Backlog::default(), 10), Ok(None));
        let mut ready = Box::pin(batcher.ready(Lane::of(1_000_000)));
        assert!(futures_util::poll!(ready.as_mut()).is_pending());
        batcher.expire(|_| true);
        assert_eq!(ready.await, Err(Unavailable::Timeout), "this room is no progress");
    }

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
        batcher
            .take(UnderWay::default(), Instant::now())
            .unwrap()
            .cell
            .complete(Err(Unavailable::Timeout));
        [first, second, touch(batcher).unwrap()]
    }

    #[tokio::test]
    async fn a_batch_leaves_after_the_round_of_the_one_before() {
        let batcher = Arc::new(Batcher::default());
        let [_first, second, _third] = answered_and_waiting(&batcher);
        assert!(
            batcher.take(UnderWay::default(), Instant::now()).is_err(),
            "others have not been answered yet"
        );
        assert!(second.await.is_err());
        let _fourth = touch(&batcher).unwrap();
        let taken = std::future::poll_fn(|context| {
            batcher.filled.register(context.waker());
            let batch = batcher.take(UnderWay::default(), Instant::now());
            batch.map_or(std::task::Poll::Pending, std::task::Poll::Ready)
        });
        assert_eq!(taken.await.builder.command_count(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn an_expensive_batch_waits_for_others_under_way() {
        let batcher = Arc::new(Batcher::default());
        let _earlier: Vec<_> = (0..100).map(|_| touch(&batcher).unwrap()).collect();
        batcher.take(UnderWay::default(), Instant::now()).unwrap();
        let _proposal = batcher.propose(&Command::Tick, EXPENSIVE).unwrap();
        let under_way = |cost| UnderWay { batches: 1, commands: 100, cost, estimate_count: 1 };
        let many_estimates = UnderWay { estimate_count: 512, ..under_way(0) };
        assert!(matches!(batcher.take(many_estimates, Instant::now()), Err(None)));
        assert!(matches!(batcher.take(under_way(BATCH_COST_MAX), Instant::now()), Err(None)));
        assert!(
            matches!(batcher.take(under_way(0), Instant::now()), Err(Some(_))),
            "many commands are unanswered"
        );
        assert!(batcher.take(UnderWay { commands: 1, ..under_way(0) }, Instant::now()).is_ok());
    }

    #[tokio::test]
    async fn a_client_that_is_alone_never_waits() {
        let batcher = Arc::new(Batcher::default());
        for _ in 0..3 {
            let _proposal = touch(&batcher).unwrap();
            batcher
                .take(UnderWay::default(), Instant::now())
                .unwrap()
                .cell
                .complete(Err(Unavailable::Timeout));
        }
    }

    #[tokio::test]
    async fn a_thread_that_stands_still_holds_up_others_for_a_moment() {
        let batcher = Arc::new(Batcher::default());
        let _proposals = answered_and_waiting(&batcher);
        assert!(matches!(batcher.take(UnderWay::default(), Instant::now()), Err(Some(_))));
        std::thread::sleep(Duration::from_millis(1));
        assert!(batcher.take(UnderWay::default(), Instant::now()).is_ok());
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
        let ready = batcher.ready(None);
        tokio::pin!(ready);
        assert!(futures_util::poll!(ready.as_mut()).is_pending());
        batcher.take(UnderWay::default(), Instant::now()).unwrap();
        ready.await.unwrap();
        assert!(batcher.propose(&store, 0).is_ok());
    }

    #[tokio::test]
    async fn what_expires_was_never_sent() {
        let batcher = Arc::new(Batcher::default());
        let proposal = touch(&batcher).unwrap();
        batcher.expire(|born| Instant::now() < born);
        assert!(!batcher.is_empty());
        batcher.expire(|born| born <= Instant::now());
        assert!(matches!(proposal.await, Err(Unavailable::Timeout)));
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
