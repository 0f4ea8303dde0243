//! The commands that wait for the leader, and the rule that admits them.
//!
//! | command | goes |
//! |---|---|
//! | fits into the window (`env::flow`) | into the open batch |
//! | small, and its connection has little in flight | into the open batch |
//! | large | into a lane, to be uploaded beside the batches |
//! | any other | nowhere: its connection stops reading |
//!
//! The unanswered commands of a connection are all in batches or all in one lane, so that they keep
//! their order.
//!
//! An agent estimates item sizes from the leader's reports of rewritten items of 16 KiB or more.
//!
//! An agent's `gat` replies share the stream of its writes, so a small write waits for two of them,
//! or up to 16 while their size is unknown.

use std::collections::VecDeque;
use std::sync::Arc;

use engine::{BatchBuilder, ChainId, Command, Cost, Full, LOGGED_READS_LEN_MAX, Unavailable};
use tokio::time::Instant;
use transport::env::flow::{ByteWindow, SMALL_LEN_MAX};
use transport::env::lanes::{Lane, Lanes};
use transport::env::pace::Pace;
use transport::env::rounds::ThreadCells;
use transport::env::shared_result::Cell;

use crate::write::proposal::{Answer, BatchCell, Run};

#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// Oldest first. Commands join the last batch until it is full.
    pub(crate) batches: VecDeque<OpenBatch>,
    /// The number of the [`Run`] at the end of the last batch.
    pub(crate) run: u64,
    /// Bytes in `batches`.
    pub(crate) queued_len: usize,
    /// Bytes that were taken from `batches` and have no answer.
    pub(crate) sent_len: usize,
    /// The logged reads among them.
    pub(crate) sent_reads: Reads,
    pub(crate) large: Lanes<OpenBatch>,
    pub(crate) window: ByteWindow,
    /// The usual size of the items that commands return.
    pub(crate) returned_len: u64,
    /// How often commands have timed out.
    pub(crate) failure_count: u64,
    pub(crate) draining: bool,
    pub(crate) pace: Pace<Result<Answer, Unavailable>>,
}

/// The circumstances in which a command is proposed. The default is for the node's own commands.
#[derive(Debug, Clone, Copy, Default)]
pub struct Source {
    /// The start of the command's budget, if that was earlier than now.
    pub(crate) since: Option<Instant>,
    /// `None` if the caller limits its own rate.
    pub(crate) backlog: Option<Backlog>,
    /// The command is admitted only into this run.
    pub(crate) run: Option<Run>,
    pub(crate) chain: Option<ChainId>,
    /// Whether the items in the outcome cross a link, because the endpoint has no copy of them.
    pub(crate) is_remote: bool,
}

/// Logged reads, and the bytes that they may return.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Reads {
    count: u64,
    len_max: u64,
}

impl Reads {
    pub(crate) fn plus(self, other: Self) -> Self {
        Self { count: self.count + other.count, len_max: self.len_max + other.len_max }
    }

    pub(crate) fn minus(self, other: Self) -> Self {
        Self { count: self.count - other.count, len_max: self.len_max - other.len_max }
    }
}

/// The unanswered commands of a connection.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Backlog {
    pub(crate) len: usize,
    pub(crate) lane: Option<Lane>,
    /// The size of the items that the connection has lately rewritten, as leaders have reported it.
    pub(crate) item_bytes: Option<u64>,
}

impl Backlog {
    /// The likely size of the next item to be rewritten, for an endpoint without a copy of it.
    pub(crate) fn likely_item_bytes(&self) -> u64 {
        self.item_bytes.unwrap_or(UNREPORTED_ITEM_BYTES)
    }

    /// The estimate rises at once and falls slowly, so that it fits a mix of sizes.
    pub(crate) fn note_rewritten(&mut self, item_bytes: u64) {
        self.item_bytes = Some(item_bytes.max(self.item_bytes.unwrap_or(0) / 8 * 7));
    }
}

/// About the bytes that `command` takes in a batch.
pub(crate) fn len_of(command: &Command<'_>) -> usize {
    COMMAND_OVERHEAD + command.key().len() + command.data_len()
}

/// The bytes that a command costs if its item has `item_bytes`. A scan fills a batch.
pub(crate) fn charge(cost: Cost, item_bytes: u64) -> u64 {
    if cost.scans { BATCH_COST_MAX } else { cost.for_item(item_bytes) }
}

/// The batches that were sent to the leader and have no answer.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct UnderWay {
    pub(crate) batches: usize,
    pub(crate) commands: usize,
    /// Bytes of items that these batches rewrite or return.
    pub(crate) cost: u64,
    /// The commands that add to `cost`.
    pub(crate) estimate_count: usize,
}

/// A batch without a number yet.
#[derive(Debug)]
pub(crate) struct OpenBatch {
    pub(crate) builder: BatchBuilder,
    pub(crate) cell: Arc<BatchCell>,
    /// Bytes of items that the batch rewrites or returns.
    pub(crate) cost: u64,
    /// The commands that add to `cost`.
    pub(crate) estimate_count: usize,
    /// The number of commands, without the [`Command::Chain`] markers.
    pub(crate) request_count: usize,
    pub(crate) reads: Reads,
    /// When the batch's first command arrived.
    pub(crate) born: Instant,
    pub(crate) is_full: bool,
    pub(crate) shares: ThreadCells<Result<Answer, Unavailable>>,
}

impl OpenBatch {
    pub(crate) fn new() -> Self {
        let (builder, cell, shares) = (BatchBuilder::new(), Cell::new(), ThreadCells::default());
        Self {
            builder,
            cell,
            cost: 0,
            estimate_count: 0,
            request_count: 0,
            reads: Reads::default(),
            born: Instant::now(),
            is_full: false,
            shares,
        }
    }

    /// Adds a command, and returns its position.
    pub(crate) fn push(&mut self, command: &Command<'_>, cost: u64, source: Source) -> usize {
        self.cost = self.cost.saturating_add(cost);
        self.estimate_count += usize::from(cost != 0);
        self.born = source.since.map_or(self.born, |since| since.min(self.born));
        self.request_count += 1;
        if let Command::Read { len_max, .. } = *command {
            self.reads = self.reads.plus(Reads { count: 1, len_max: len_max.into() });
        }
        self.builder.push_in(source.chain, command)
    }
}

impl Queue {
    /// The lane for a command of `len` bytes; `None` for the open batch. `is_awaited` tells whether
    /// connections without a backlog wait for room there, which others must leave to them.
    pub(crate) fn admit(
        &self,
        len: usize,
        cost: u64,
        backlog: Option<Backlog>,
        is_awaited: impl Fn(Option<Lane>) -> bool,
    ) -> Result<Option<Lane>, Full> {
        let has_backlog = backlog.is_some_and(|backlog| backlog.len != 0);
        let may_enter = |lane| self.has_room(lane) && !(has_backlog && is_awaited(lane));
        let has_room =
            if cost < EXPENSIVE { self.queued_len < QUEUE_BYTES_MAX } else { may_enter(None) };
        let Some(backlog) = backlog else { return if has_room { Ok(None) } else { Err(Full) } };
        let is_light =
            backlog.len + len <= if has_backlog { LIGHT_BACKLOG_MAX } else { SMALL_LEN_MAX };
        if has_room && (is_light || self.queued_len + self.sent_len + len <= self.window.limit()) {
            return if backlog.lane.is_none() { Ok(None) } else { Err(Full) };
        }
        let lane = Lane::of(len).and_then(|own| if has_backlog { backlog.lane } else { Some(own) });
        if lane.is_some() && may_enter(lane) { Ok(lane) } else { Err(Full) }
    }

    /// The bytes that one more logged read may return, of the `wanted` ones. The cluster must be able
    /// to keep the longest replies to all of them. If they cross the link, other clients' writes wait
    /// for them, so an item that exceeds the window is left to the usual path.
    pub(crate) fn limit_read(&self, wanted: u32, is_remote: bool) -> Result<u32, Full> {
        let reads = self.batches.iter().map(|batch| batch.reads).fold(self.sent_reads, Reads::plus);
        let window = self.window.limit() as u64;
        let widest = u32::try_from(window).unwrap_or(u32::MAX);
        let len_max = if is_remote { wanted.min(widest) } else { wanted };
        let longest = reads.len_max + u64::from(len_max);
        let fits =
            longest <= window.max(READS_LEN_MIN) && reads.count * self.returned_len <= window;
        let has_room = longest <= LOGGED_READS_LEN_MAX as u64 && (fits || !is_remote);
        has_room.then_some(len_max).ok_or(Full)
    }

    /// Whether `lane`, or else the open batch, takes any command of a connection without a backlog.
    pub(crate) fn has_room(&self, lane: Option<Lane>) -> bool {
        let cost = || self.batches.iter().map(|batch| batch.cost).fold(0, u64::saturating_add);
        match lane {
            Some(lane) => self.large.len_of(lane) < LANE_BYTES_MAX,
            None => self.queued_len < QUEUE_BYTES_MAX && cost() < BATCH_COST_MAX,
        }
    }

    /// Adds a command to the open batch. Returns the batch, and the command's position in it.
    pub(crate) fn push(
        &mut self,
        command: &Command<'_>,
        cost: u64,
        source: Source,
    ) -> (&mut OpenBatch, usize) {
        if self.batches.back().is_none_or(|last| last.is_full) {
            self.push_batch(OpenBatch::new());
        }
        self.run += u64::from(matches!(command, Command::Map(_)));
        let open = self.batches.back_mut().expect("an empty queue has just got a batch");
        let before_len = open.builder.body_len();
        let position = open.push(command, cost, source);
        self.queued_len += open.builder.body_len() - before_len;
        open.is_full = BATCH_COMMANDS_MAX <= open.builder.command_count()
            || BATCH_BYTES_MAX.min(self.window.limit() / 2) <= open.builder.body_len()
            || BATCH_COST_MAX <= open.cost;
        (open, position)
    }

    pub(crate) fn push_batch(&mut self, batch: OpenBatch) {
        self.queued_len += batch.builder.body_len();
        self.run += 1;
        self.batches.push_back(batch);
    }

    /// Whether the next command would join the run with this number.
    pub(crate) fn continues(&self, run: u64) -> bool {
        run == self.run && self.batches.back().is_some_and(|last| !last.is_full)
    }

    /// Checks whether the oldest batch may leave now. The error is the time until which it is held;
    /// `None` if it waits for an answer, or there is no batch.
    pub(crate) fn check(
        &mut self,
        under_way: UnderWay,
        now: Instant,
    ) -> Result<(), Option<Instant>> {
        let oldest = self.batches.front().ok_or(None)?;
        // The cost in flight is limited, because clients on all nodes wait while a batch is
        // applied, and because after a failover the cluster must still have the outcomes of all
        // resent batches.
        let is_costly = BATCH_COST_MAX < oldest.cost.saturating_add(under_way.cost)
            || ESTIMATES_MAX < oldest.estimate_count + under_way.estimate_count;
        let is_congested = WINDOWS_MAX * self.window.limit() <= self.sent_len;
        let is_deep = IN_FLIGHT_MAX.max(self.window.dispatches()) <= under_way.batches
            || IN_FLIGHT_MAX <= under_way.batches && BATCH_BYTES_MAX <= self.sent_len;
        if 0 < under_way.batches && (is_costly || is_congested || is_deep) {
            return Err(None);
        }
        if oldest.is_full { Ok(()) } else { self.pace.check(under_way.commands, now).map_err(Some) }
    }

    /// Takes the oldest batch, even if it is held.
    pub(crate) fn pop(&mut self) -> Option<OpenBatch> {
        let batch = self.batches.pop_front()?;
        self.queued_len -= batch.builder.body_len();
        debug_assert_eq!(self.queued_len, self.batches_len());
        Some(batch)
    }

    /// Removes the batches that `is_late` selects by their birth, and returns their cells.
    pub(crate) fn remove(&mut self, is_late: impl Fn(Instant) -> bool) -> Vec<Arc<BatchCell>> {
        let mut cells = Vec::new();
        let mut stays = |batch: &OpenBatch| {
            let is_late = is_late(batch.born);
            cells.extend(is_late.then(|| Arc::clone(&batch.cell)));
            !is_late
        };
        debug_assert_eq!(self.queued_len, self.batches_len());
        self.run += 1;
        self.batches.retain(&mut stays);
        self.large.retain(stays);
        self.queued_len = self.batches_len();
        cells
    }

    fn batches_len(&self) -> usize {
        self.batches.iter().map(|batch| batch.builder.body_len()).sum()
    }

    /// The cost of a command that returns an item of unknown size: the replies in flight fill one
    /// window, and are at most sixteen.
    pub(crate) fn fetch_cost(&self) -> u64 {
        let cost = self.returned_len.saturating_mul(BATCH_COST_MAX) / self.window.limit() as u64;
        cost.clamp(BATCH_COST_MAX / 16, BATCH_COST_MAX)
    }
}

/// The limit for unanswered batches, and for unanswered uploads. A long path takes more batches,
/// while all of them together are smaller than a full one.
pub(crate) const IN_FLIGHT_MAX: usize = 16;
pub(crate) const BATCH_COMMANDS_MAX: usize = 256;
pub(crate) const BATCH_BYTES_MAX: usize = 256 * 1024;
/// This many bytes are copied in a few milliseconds.
pub(crate) const BATCH_COST_MAX: u64 = 4 * 1024 * 1024;
/// From this cost on, a command counts as expensive: it costs as much as hundreds of usual
/// commands.
pub(crate) const EXPENSIVE: u64 = 64 * 1024;

/// The commands in flight whose cost depends on an item. If every estimate is wrong, and each item
/// has 1 MiB, other endpoints wait for about a second.
const ESTIMATES_MAX: usize = 2 * BATCH_COMMANDS_MAX;
/// The estimate for a new connection: not expensive, but 128 such commands fill a batch.
const UNREPORTED_ITEM_BYTES: u64 = EXPENSIVE / 2;

/// The limits for waiting batches and for each lane, in bytes. One command may exceed each.
const QUEUE_BYTES_MAX: usize = 4 * 1024 * 1024;
const LANE_BYTES_MAX: usize = 1024 * 1024;
/// Bytes that a connection may pipeline although the window is full.
const LIGHT_BACKLOG_MAX: usize = 8 * 1024;
/// The small commands of many connections may take this many windows, because they may be waiting
/// for a large entry and not for each other.
const WINDOWS_MAX: usize = 8;
/// The limits of logged reads may take this much of any link, because most items are far below their
/// limit. If all reach it at once, other writes wait for 0.4 s at 10 Mbit/s.
const READS_LEN_MIN: u64 = 512 * 1024;
const COMMAND_OVERHEAD: usize = 24;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_logged_read_that_crosses_the_link_returns_at_most_one_window() {
        let queue = Queue::default();
        let window = u32::try_from(queue.window.limit()).unwrap();
        let limit = |wanted, is_remote| queue.limit_read(wanted, is_remote).ok();
        assert_eq!(limit(2048, true), Some(2048));
        assert_eq!(limit(4 * window, true), Some(window));
        assert_eq!(limit(4 * window, false), Some(4 * window));
    }
}
