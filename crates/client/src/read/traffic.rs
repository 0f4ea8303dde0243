//! Forms an agent's read requests, and hands out their results.
//!
//! Each client gets a share of the bytes that the link carries (`env::flow`). An item that exceeds
//! the share is fetched on a stream of its own, so that small reads pass it.

use std::collections::VecDeque;

use bytes::Bytes;
use engine::{Lookup, Omit, Unavailable, UnixMillis, Wanted, decode_lookups};
use tokio::time::{Duration, Instant};
use transport::env::flow::{ByteWindow, Departure, Progress, SMALL_LEN_MAX};
use transport::env::lanes::{Lane, Lanes};
use transport::pb;

use super::fetcher::{Fetched, Fetcher, PendingRead};

/// The requests in flight, and the reads of large items that wait for the link.
#[derive(Default)]
pub(crate) struct Traffic {
    budget: Duration,
    window: ByteWindow,
    /// When a reply last found the path full.
    full_at: Option<Instant>,
    /// Renews the budgets of the reads in the queues.
    progress: Progress,
    /// Reads whose first item has the size beside them.
    large: Lanes<(PendingRead, usize)>,
    /// Requests in flight that clients share, and the reads in them.
    shared_count: usize,
    read_count: usize,
    /// Requests in flight for one large item each, and the bytes of these items.
    large_count: usize,
    large_len: usize,
}

/// The reads of one request.
pub(crate) struct Round {
    reads: VecDeque<PendingRead>,
    /// The size of the item, if the request is for a large one.
    large_len: Option<usize>,
    departure: Departure,
}

/// A replica's reply, decoded.
pub(crate) struct Findings {
    at: UnixMillis,
    lookups: Vec<Lookup>,
    served: Vec<pb::Served>,
    /// The size of the reply in bytes.
    len: usize,
}

impl Round {
    pub(crate) fn is_large(&self) -> bool {
        self.large_len.is_some()
    }
}

impl Findings {
    /// `None` if the replica could not prove that it is up to date, or the reply is unreadable.
    pub(crate) fn of(reply: pb::ReadReply) -> Option<Self> {
        let pb::ReadReply { proven, at, findings, served } = reply;
        let lookups = decode_lookups(&findings)?;
        let count: usize = served.iter().map(|client| client.count as usize).sum();
        let is_whole = if served.is_empty() { !lookups.is_empty() } else { count == lookups.len() };
        (proven && is_whole).then(|| Self {
            at: UnixMillis(at),
            lookups,
            served,
            len: findings.len(),
        })
    }
}

impl Traffic {
    /// For reads with the operation budget `budget`.
    pub(crate) fn new(budget: Duration) -> Self {
        Self { budget, progress: Progress::renewing(budget), ..Self::default() }
    }

    /// The time from which the budget of `round` counts.
    pub(crate) fn birth(&self, round: &Round) -> Instant {
        let births = round.reads.iter().map(|read| read.born);
        self.progress.renew(births.fold(round.departure.at, Instant::min))
    }

    /// Whether a reply has waited behind others within the last `period`.
    pub(crate) fn was_full_within(&self, period: Duration, now: Instant) -> bool {
        self.full_at.is_some_and(|at| now < at + period)
    }

    /// The next round that may leave; the error is that of [`Fetcher::take`].
    pub(crate) fn begin(
        &mut self,
        fetcher: &Fetcher,
        is_pipelined: bool,
        now: Instant,
    ) -> Result<Round, Option<Instant>> {
        // The second transfer fills the pause between two others.
        let has_room = self.large_count < 2
            || self.large_count < LARGE_ROUNDS_MAX && self.large_len < self.window.limit();
        if has_room && let Some((read, len)) = self.large.pop() {
            self.large_count += 1;
            self.large_len += len;
            let departure = self.window.depart(now);
            return Ok(Round { reads: [read].into(), large_len: Some(len), departure });
        }
        let needed = if is_pipelined { self.window.dispatches() } else { 0 };
        if ROUNDS_MAX.max(needed) <= self.shared_count {
            return Err(None);
        }
        let reads = fetcher.take(self.read_count, now)?;
        self.shared_count += 1;
        self.read_count += reads.len();
        Ok(Round { reads, large_len: None, departure: self.window.depart(now) })
    }

    pub(crate) fn request(&self, round: &Round) -> pb::ReadRequest {
        let limit = self.window.limit();
        let mut request = pb::ReadRequest { reply_len: limit as u64 / 2, ..Default::default() };
        let wanted = round.reads.iter().flat_map(|read| &read.wanted);
        for (position, Wanted { key, is_use, steps, omit }) in (0..).zip(wanted) {
            request.keys.push(Bytes::copy_from_slice(key));
            if !is_use {
                request.looks.push(position);
            }
            if let Some(steps) = steps {
                request.steps.resize(position as usize, Bytes::new());
                request.steps.push(Bytes::copy_from_slice(steps));
            }
            if *omit != Omit::Never {
                request.omits.resize(position as usize, Omit::Never.to_wire());
                request.omits.push(omit.to_wire());
            }
        }
        if round.large_len.is_none() {
            let count = |read: &PendingRead| u32::try_from(read.wanted.len()).unwrap_or(u32::MAX);
            request.key_counts = round.reads.iter().map(count).collect();
            request.share = SMALL_LEN_MAX.max(limit / (self.read_count + self.large_count)) as u64;
            // A client that is alone has no second request to fill the window with.
            request.reply_len = request.reply_len.max(request.share);
        }
        request
    }

    /// Answers the reads of a round, or queues them again.
    pub(crate) fn end(
        &mut self,
        round: Round,
        findings: Option<Findings>,
        fetcher: &Fetcher,
        now: Instant,
    ) {
        let Round { mut reads, large_len, departure } = round;
        let count = reads.len();
        if let Some(findings) = findings {
            self.progress.note_delivery(findings.len, now);
            if self.window.deliver(departure, findings.len, now) {
                self.full_at = Some(now);
            }
            self.answer(&mut reads, findings);
        } else {
            let is_late = |read: &PendingRead| self.progress.renew(read.born) + self.budget <= now;
            let late;
            (late, reads) = reads.into_iter().partition(is_late);
            for read in late {
                // The client may have gone.
                let _ = read.answer.send(Err(Unavailable::Timeout));
            }
        }
        if let Some(len) = large_len {
            self.large_count -= 1;
            self.large_len -= len;
        } else {
            self.shared_count -= 1;
            self.read_count -= count;
        }
        fetcher.put_back(reads);
    }

    /// Gives each read its results, in order. Reads that the reply does not reach stay in `reads`.
    fn answer(&mut self, reads: &mut VecDeque<PendingRead>, findings: Findings) {
        let Findings { at, lookups, served, .. } = findings;
        let (mut lookups, mut served) = (lookups.into_iter(), served.into_iter());
        while lookups.len() + served.len() != 0
            && let Some(read) = reads.pop_front()
        {
            let client = served.next().unwrap_or(pb::Served { count: u32::MAX, next_len: 0 });
            let len = u32::try_from(client.next_len).unwrap_or(u32::MAX) as usize;
            if let (0, Some(lane)) = (client.count, Lane::of(len)) {
                self.large.push(lane, len, (read, len));
                continue;
            }
            let keys = read.wanted.into_iter().take(client.count as usize).map(|wanted| wanted.key);
            let _ = read.answer.send(Ok(Fetched { at, known: keys.zip(&mut lookups).collect() }));
        }
    }
}

/// Shared requests in flight at the same time, if the path is short or each needs its own stream.
const ROUNDS_MAX: usize = 8;
const LARGE_ROUNDS_MAX: usize = 4;
