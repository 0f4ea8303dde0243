//! Reads of an agent: the keys of all clients that wait at a moment go to one replica together.
//!
//! ```text
//!  sessions ──keys──▶ Fetcher ──▶ FetchKeeper ──▶ the leader; another replica if that takes long
//! ```
//!
//! Each client gets a share of the bytes that the link carries (`env::flow`). An item that exceeds
//! the share is fetched on a stream of its own, so that small reads pass it.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use engine::{Lookup, Unavailable, UnixMillis, Wanted};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Duration, Instant, MissedTickBehavior, interval};
use transport::env::alarm::{Alarm, ring};
use transport::env::flow::{ByteWindow, Departure, Progress, SMALL_LEN_MAX};
use transport::env::lanes::{Lane, Lanes};
use transport::env::pace::Pace;
use transport::env::rounds::ThreadCells;
use transport::pb;
use transport::peer::channels::Channels;
use transport::peer::leader::LeaderWatch;

use super::lookout::ClusterView;
use super::replicas::{Findings, Replicas};

/// Replies for some keys, from one cluster or several.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fetched {
    /// Expiry was judged at this time.
    pub at: UnixMillis,
    /// The keys with their results, in the order of the request.
    pub known: VecDeque<(Box<[u8]>, Lookup)>,
}

impl Fetched {
    /// Takes the first reply, with its deadline as seen from `at`, which may be another cluster's
    /// time.
    pub(crate) fn pop(&mut self, at: UnixMillis) -> Option<(Box<[u8]>, Lookup)> {
        let mut first = self.known.pop_front()?;
        if let (_, Lookup::Hit(item, _)) = &mut first {
            item.shift_deadline(self.at, at);
        }
        Some(first)
    }
}

/// The queue of reads that wait to be sent.
#[derive(Debug, Default)]
pub(crate) struct Fetcher {
    queue: Mutex<Queue>,
    wanted: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<PendingRead>,
    pace: Pace<()>,
}

#[derive(Debug)]
struct PendingRead {
    wanted: Vec<Wanted>,
    born: Instant,
    answer: oneshot::Sender<Result<Fetched, Unavailable>>,
}

impl Fetcher {
    /// Fetches the first of `wanted`, and as many others as a request and its reply have room for.
    pub(crate) async fn fetch(&self, mut wanted: Vec<Wanted>) -> Result<Fetched, Unavailable> {
        let mut len = 0;
        wanted.retain(|wanted| {
            len += wanted.key.len() + KEY_OVERHEAD;
            len <= REQUEST_LEN_MAX
        });
        let (answer, answered) = oneshot::channel();
        self.add(PendingRead { wanted, born: Instant::now(), answer });
        // The keeper is gone only when the process ends.
        answered.await.unwrap_or(Err(Unavailable::Draining))
    }

    fn add(&self, waiting: PendingRead) {
        let mut queue = self.queue.lock();
        let is_first = queue.waiting.is_empty();
        queue.waiting.push_back(waiting);
        if is_first {
            self.wanted.notify_one();
        }
    }

    /// Takes the oldest waiting reads, as many as one request has room for, if the request may
    /// leave while `unanswered` reads are in flight.
    ///
    /// # Errors
    ///
    /// When the request leaves at the latest; `None` if no read waits.
    fn take(&self, unanswered: usize) -> Result<VecDeque<PendingRead>, Option<Instant>> {
        let mut queue = self.queue.lock();
        if queue.waiting.is_empty() {
            return Err(None);
        }
        queue.pace.check(unanswered).map_err(Some)?;
        queue.pace.leave(ThreadCells::default());
        let (waiting, mut len) = (&mut queue.waiting, 0);
        let fits = waiting.iter().take_while(|waiting| {
            let is_first = len == 0;
            len +=
                waiting.wanted.iter().map(|wanted| wanted.key.len() + KEY_OVERHEAD).sum::<usize>();
            is_first || len <= REQUEST_LEN_MAX
        });
        let count = fits.count();
        Ok(waiting.drain(..count).collect())
    }

    fn put_back(&self, rest: VecDeque<PendingRead>) {
        let mut queue = self.queue.lock();
        rest.into_iter().rev().for_each(|one| queue.waiting.push_front(one));
    }
}

/// The task that sends the reads of a [`Fetcher`] to replicas.
pub(crate) struct FetchKeeper {
    fetcher: Arc<Fetcher>,
    replicas: Replicas,
}

/// The requests in flight, and the reads of large items that wait for the link.
#[derive(Default)]
struct Traffic {
    window: ByteWindow,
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
struct Round {
    reads: VecDeque<PendingRead>,
    /// The size of the item, if the request is for a large one.
    large_len: Option<usize>,
    departure: Departure,
}

impl FetchKeeper {
    pub(crate) fn new(
        fetcher: Arc<Fetcher>,
        channels: Arc<Channels>,
        leader: LeaderWatch,
        view: watch::Receiver<ClusterView>,
    ) -> Self {
        Self { fetcher, replicas: Replicas { channels, leader, view } }
    }

    /// Runs until the task is dropped.
    pub(crate) async fn run(self) {
        let Self { fetcher, replicas } = self;
        let progress = Progress::renewing(replicas.channels.timing.budget);
        let mut traffic = Traffic { progress, ..Traffic::default() };
        // The newest stream is used first, so that the others stay idle and are closed.
        let mut idle = VecDeque::<(_, Instant)>::new();
        let mut closing = interval(IDLE_MAX);
        closing.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // A new timer for each read would cost a system call.
        let mut alarms = Vec::new();
        let mut rounds = FuturesUnordered::new();
        let mut alarm = replicas.channels.alarm();
        loop {
            let held_until = loop {
                let round = match traffic.begin(&fetcher) {
                    Ok(round) => round,
                    Err(until) => break until,
                };
                let born =
                    round.reads.iter().map(|read| read.born).fold(round.departure.at, Instant::min);
                let (born, is_large) = (traffic.progress.renew(born), round.large_len.is_some());
                let stream = idle.pop_back().map(|(stream, _)| stream);
                let (request, replicas) = (traffic.request(&round), &replicas);
                let mut alarm = alarms.pop().unwrap_or_else(Alarm::coarse);
                rounds.push(async move {
                    let reply = replicas.read(request, stream, born, is_large, &mut alarm).await;
                    (round, alarm, reply.unzip())
                });
            };
            tokio::select! {
                Some((round, alarm, (stream, findings))) = rounds.next() => {
                    alarms.push(alarm);
                    idle.extend(stream.map(|stream| (stream, round.departure.at)));
                    traffic.end(round, findings, &fetcher, replicas.channels.timing.budget);
                }
                () = fetcher.wanted.notified() => {}
                () = ring(&mut alarm, held_until) => {}
                _ = closing.tick(), if 1 < idle.len() => {
                    let is_old = |(_, used_at): &mut (_, Instant)| IDLE_MAX <= used_at.elapsed();
                    while 1 < idle.len() && idle.pop_front_if(is_old).is_some() {}
                }
            }
        }
    }
}

impl Traffic {
    /// The next round that may leave; the error is that of [`Fetcher::take`].
    fn begin(&mut self, fetcher: &Fetcher) -> Result<Round, Option<Instant>> {
        // The second transfer fills the pause between two others.
        let has_room = self.large_count < 2
            || self.large_count < LARGE_ROUNDS_MAX && self.large_len < self.window.limit();
        if has_room && let Some((read, len)) = self.large.pop() {
            self.large_count += 1;
            self.large_len += len;
            let departure = self.window.depart();
            return Ok(Round { reads: [read].into(), large_len: Some(len), departure });
        }
        if ROUNDS_MAX <= self.shared_count {
            return Err(None);
        }
        let reads = fetcher.take(self.read_count)?;
        self.shared_count += 1;
        self.read_count += reads.len();
        Ok(Round { reads, large_len: None, departure: self.window.depart() })
    }

    fn request(&self, round: &Round) -> pb::ReadRequest {
        let limit = self.window.limit();
        let mut request = pb::ReadRequest { reply_len: limit as u64 / 2, ..Default::default() };
        let wanted = round.reads.iter().flat_map(|read| &read.wanted);
        for (position, Wanted { key, is_use }) in (0..).zip(wanted) {
            request.keys.push(Bytes::copy_from_slice(key));
            if !is_use {
                request.looks.push(position);
            }
        }
        if round.large_len.is_none() {
            let count = |read: &PendingRead| u32::try_from(read.wanted.len()).unwrap_or(u32::MAX);
            request.key_counts = round.reads.iter().map(count).collect();
            request.share = SMALL_LEN_MAX.max(limit / (self.read_count + self.large_count)) as u64;
        }
        request
    }

    /// Answers the reads of a round, or queues them again.
    fn end(
        &mut self,
        round: Round,
        findings: Option<Findings>,
        fetcher: &Fetcher,
        budget: Duration,
    ) {
        let Round { mut reads, large_len, departure } = round;
        let count = reads.len();
        if let Some(findings) = findings {
            self.progress.note_delivery(findings.len);
            self.window.deliver(departure, findings.len);
            self.answer(&mut reads, findings);
        } else {
            let is_late = |read: &PendingRead| budget <= self.progress.renew(read.born).elapsed();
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

/// Shared requests in flight at the same time, each on a stream of its own.
const ROUNDS_MAX: usize = 8;
const LARGE_ROUNDS_MAX: usize = 4;
/// All idle streams but one are closed after this time, because each is a connection to a node.
const IDLE_MAX: Duration = Duration::from_secs(2);
/// Limit for the keys of one request, in bytes. A node accepts twice as much.
const REQUEST_LEN_MAX: usize = 32 * 1024;
/// Tag and length of a key on the wire, and its position in `looks`.
const KEY_OVERHEAD: usize = 8;
