//! Sends this node's batches to the leader until each has an outcome.
//!
//! ```text
//!  connections ──▶ Batcher ──▶ Proposer ──▶ stream to the leader
//!                                 └── in flight, by number, until answered
//! ```
//!
//! Batches are numbered; the state machine applies each number of an origin once and in order
//! (crate `engine`, invariants). So everything in flight is simply sent again when the leader
//! changes, a stream breaks, or an answer says `Retry` or `Gap`.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use canary::Canary;
use engine::{BatchBuilder, Origin, Outcome, Unavailable};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use rand::RngExt;
use tokio::time::{Duration, Instant, Sleep};

use crate::apply::applied::AppliedIndex;
use crate::env::alarm::ring;
use crate::env::random;
use crate::forward::message::{Reply, Request, Verdict};
use crate::forward::stream::{Forward, Stream};
use crate::peer::identity::Identity;
use crate::peer::leader::Leader;
use crate::write::batcher::{Answer, BatchCell, Batcher, OpenBatch, Returned, UnderWay};
use crate::write::refusals::Refusals;

/// The task that owns all batches in flight.
pub(crate) struct Proposer {
    batcher: Arc<Batcher>,
    forward: Forward,
    /// The index up to which this node has applied the log, and the outcomes; an agent has none.
    copy: Option<Arc<AppliedIndex>>,
    origin: Origin,
    next_seq: u64,
    refusals: Refusals,
    /// The batches in flight, with consecutive numbers, oldest in front.
    in_flight: VecDeque<InFlight>,
    /// The stream to the leader. `None`: opened again after a moment, or when the leader changes.
    stream: Option<Stream>,
    /// The leader at the other end of `stream`.
    routed_to: Leader,
    /// Outcomes that are looked for in this node's own copy.
    finding: FuturesUnordered<BoxFuture<'static, (u64, Verdict)>>,
    /// When the newest batch was numbered.
    numbered_at: Instant,
    /// Whether the last tick had nothing to do. The next one then comes later.
    rests: bool,
}

struct InFlight {
    seq: u64,
    body: Bytes,
    cell: Arc<BatchCell>,
    command_count: usize,
    cost: u64,
    born: Instant,
    sent_at: Instant,
    done: bool,
}

/// The event that woke the proposer.
enum Event {
    Filled,
    LeaderChanged,
    Verdict { seq: u64, verdict: Verdict },
    StreamBroken,
    Tick,
}

impl Proposer {
    pub(crate) fn new(
        batcher: Arc<Batcher>,
        forward: Forward,
        copy: Option<Arc<AppliedIndex>>,
    ) -> Self {
        let Identity { id, boots, .. } = *forward.channels.identity;
        // The epoch must exceed all epochs of earlier starts. Its low bits are random, because a
        // restored image of the data directory repeats the same `boots`.
        let is_planted = Canary::OldImageTrusted.is_planted();
        let drawn = if is_planted { 0 } else { u64::from(random::rng().random::<u32>() >> 1) };
        let origin = Origin { node: id, epoch: (boots << 32) + drawn };
        Self {
            batcher,
            forward,
            copy,
            origin,
            next_seq: 1,
            refusals: Refusals::default(),
            in_flight: VecDeque::new(),
            stream: None,
            routed_to: Leader::Nobody,
            finding: FuturesUnordered::new(),
            numbered_at: Instant::now(),
            rests: false,
        }
    }

    /// Runs until the task is dropped.
    pub(crate) async fn run(mut self) {
        let tick = tokio::time::sleep(Duration::ZERO);
        tokio::pin!(tick);
        let mut alarm = self.forward.channels.alarm();
        loop {
            let held_until = self.fill();
            if self.rests && !self.is_idle() {
                self.rests = false;
                tick.as_mut().reset(Instant::now() + EXPIRE_EVERY);
            }
            match self.next_event(tick.as_mut(), ring(&mut alarm, held_until)).await {
                Event::Filled => {}
                Event::LeaderChanged => self.follow_leader().await,
                Event::StreamBroken => self.break_stream(tick.as_mut()),
                Event::Verdict { seq, verdict } => {
                    if self.on_verdict(seq, verdict) {
                        self.break_stream(tick.as_mut());
                    }
                }
                Event::Tick => {
                    self.expire();
                    if self.stream.is_none() {
                        self.find_leader().await;
                    }
                    self.rests = self.is_idle() && self.stream.is_some();
                    let pause = self.tick_after();
                    tick.as_mut().reset(Instant::now() + pause);
                }
            }
        }
    }

    /// Sends new batches while the window has room. Returns the time until which the next batch is
    /// held, if it is.
    fn fill(&mut self) -> Option<Instant> {
        while self.has_room() {
            // An empty batch settles earlier writes at once, so that a reader does not wait behind
            // new ones.
            let settles = self.next_seq == 1 && self.batcher.wants_settling();
            let taken =
                if settles { Ok(OpenBatch::new()) } else { self.batcher.take(self.under_way()) };
            let batch = match taken {
                Ok(batch) => batch,
                Err(until) => return until,
            };
            self.number(batch);
            let last = self.in_flight.len() - 1;
            if !self.send_from(last) {
                self.stream = None;
            }
        }
        None
    }

    fn under_way(&self) -> UnderWay {
        let cost = self.in_flight.iter().map(|batch| batch.cost).sum();
        UnderWay { batches: self.in_flight.len(), cost }
    }

    fn has_room(&self) -> bool {
        self.in_flight.len() < IN_FLIGHT_MAX
            && self.stream.is_some()
            && !self.refusals.is_void(self.next_seq)
    }

    async fn next_event(
        &mut self,
        tick: std::pin::Pin<&mut Sleep>,
        held: impl Future<Output = ()>,
    ) -> Event {
        let has_room = self.has_room();
        let stream = &mut self.stream;
        let reply = async {
            match stream {
                Some(stream) => stream.next().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            Some((seq, verdict)) = self.finding.next() => Event::Verdict { seq, verdict },
            reply = reply => match reply {
                Some(Reply::Batch { seq, verdict }) => Event::Verdict { seq, verdict },
                Some(Reply::Barrier { .. }) | None => Event::StreamBroken,
            },
            () = self.forward.leader.changed() => Event::LeaderChanged,
            () = self.batcher.filled(), if has_room => Event::Filled,
            () = held => Event::Filled,
            () = tick => Event::Tick,
        }
    }

    fn number(&mut self, batch: OpenBatch) {
        let silence = std::mem::replace(&mut self.numbered_at, Instant::now()).elapsed();
        if SILENCE_MAX <= silence && self.in_flight.is_empty() {
            self.begin_epoch();
        }
        if self.next_seq == 1 && !Canary::OldImageTrusted.is_planted() {
            // A restored image of the data directory does not know the epochs that came after it.
            let newest = self.copy.as_ref().and_then(|copy| copy.newest_epoch(self.origin.node));
            self.origin.epoch = self.origin.epoch.max(newest.map_or(0, |newest| newest + 1));
        }
        let seq = self.next_seq;
        self.next_seq += 1;
        let acked = self.in_flight.front().map_or(seq, |oldest| oldest.seq) - 1;
        let command_count = batch.builder.command_count();
        let body = Bytes::from(batch.builder.finish(self.origin, seq, acked));
        self.in_flight.push_back(InFlight {
            seq,
            body,
            cell: batch.cell,
            command_count,
            cost: batch.cost,
            born: batch.born,
            sent_at: self.numbered_at,
            done: false,
        });
    }

    /// Sends everything in flight from `position` on, in order. `false`: the stream is broken.
    fn send_from(&self, position: usize) -> bool {
        let Some(stream) = &self.stream else { return false };
        let budget = self.forward.channels.timing.budget;
        self.in_flight.range(position..).filter(|batch| !batch.done).all(|batch| {
            if Canary::AckBeforeQuorum.is_planted()
                && let Some(outcomes) = engine::assumed_outcomes(&batch.body)
            {
                batch.cell.complete(Ok(Answer { outcomes: Arc::new(outcomes), returned: None }));
            }
            let until = stream.cluster_time(batch.born + budget);
            stream.send(Request::Batch { seq: batch.seq, body: batch.body.clone(), until })
        })
    }

    async fn follow_leader(&mut self) {
        if self.stream.is_none() || self.forward.leader.current() != self.routed_to {
            self.find_leader().await;
        }
    }

    /// Opens a stream to the leader of this moment, and sends everything in flight on it.
    async fn find_leader(&mut self) {
        // Expired batches must not be resent: after a stall of many minutes, the cluster has
        // forgotten that it applied them.
        self.expire();
        let mut leader = self.forward.leader.fresh();
        self.routed_to = self.forward.leader.current();
        self.stream = tokio::select! {
            stream = self.forward.open(&self.routed_to) => stream,
            // A stream to the old leader is of no use any more.
            () = leader.changed() => None,
        };
        self.refusals.note_resending(self.next_seq);
        if !self.send_from(0) {
            self.stream = None;
            self.forward.leader.doubt();
        }
    }

    fn break_stream(&mut self, tick: std::pin::Pin<&mut Sleep>) {
        self.stream = None;
        self.forward.leader.doubt();
        tick.reset(Instant::now() + RETRY_AFTER);
    }

    /// Returns whether all batches in flight must be sent again.
    fn on_verdict(&mut self, seq: u64, verdict: Verdict) -> bool {
        if let Verdict::NoSpace = verdict {
            self.refusals.note_refusal(seq);
        }
        let result = match verdict {
            _ if self.refusals.is_void(seq) => Err(Unavailable::NoSpace),
            Verdict::NoSpace => return !self.send_empty(seq),
            Verdict::Done(outcomes) => {
                self.batcher.settle();
                Ok(outcomes)
            }
            Verdict::Forgotten => Err(Unavailable::OutcomeUnknown),
            Verdict::Gap { next_seq } => {
                let oldest = self.in_flight.front().map_or(self.next_seq, |batch| batch.seq);
                if next_seq < oldest {
                    // The cluster has forgotten this origin, so the fate of its batches is unknown.
                    self.abandon();
                }
                return true;
            }
            Verdict::ReadLocally { index } => {
                let (copy, origin) = (self.copy.clone(), self.origin);
                self.finding.push(Box::pin(async move {
                    let found = match copy {
                        Some(copy) => copy.outcomes(index, origin, seq).await,
                        None => None,
                    };
                    (seq, found.map_or(Verdict::Forgotten, Verdict::Done))
                }));
                return false;
            }
            Verdict::Retry => return true,
        };
        if let Some(batch) = self.in_flight.iter_mut().find(|batch| batch.seq == seq) {
            batch.done = true;
            self.batcher.answered(batch.sent_at.elapsed(), batch.command_count);
            let is_emptied = result.as_ref().is_ok_and(|it| it.as_slice().is_empty())
                && batch.command_count != 0;
            let result = if is_emptied { Err(Unavailable::NoSpace) } else { result };
            batch.cell.complete(result.map(|outcomes| {
                let is_returned =
                    outcomes.as_slice().iter().any(|it| matches!(it, Outcome::Elsewhere));
                let returned = || Box::new(Returned { body: batch.body.clone(), born: batch.born });
                Answer { outcomes, returned: is_returned.then(returned) }
            }));
        }
        while self.in_flight.front().is_some_and(|batch| batch.done) {
            self.in_flight.pop_front();
        }
        if self.in_flight.is_empty() && self.refusals.is_void(self.next_seq) {
            self.begin_epoch();
        }
        false
    }

    /// Sends an empty batch under the number `seq`: see [`Refusals`]. `false`: the stream is broken.
    fn send_empty(&self, seq: u64) -> bool {
        let body = BatchBuilder::new().finish(self.origin, seq.max(1), 0).into();
        self.stream.as_ref().is_some_and(|it| it.send(Request::Batch { seq, body, until: None }))
    }

    /// Fails all batches that have waited longer than the budget.
    fn expire(&mut self) {
        let budget = self.forward.channels.timing.budget;
        let waits = self.in_flight.front().map(|batch| batch.born.elapsed());
        if waits.is_some_and(|waits| DOUBT_AFTER <= waits) {
            self.forward.leader.doubt();
        }
        let Some(before) = Instant::now().checked_sub(budget) else { return };
        self.batcher.expire(before);
        if self.in_flight.iter().any(|batch| !batch.done && batch.born < before) {
            self.abandon();
        }
    }

    /// Gives up all batches in flight. Once a batch of the new epoch is applied, no leader accepts
    /// a batch of the old epoch; until then, reads have to wait (`Batcher::read`).
    ///
    /// The stream is dropped, because numbers restart with the epoch: a late answer would be taken
    /// for the answer to the new batch of the same number.
    fn abandon(&mut self) {
        self.stream = None;
        self.finding = FuturesUnordered::new();
        self.batcher.unsettle();
        for batch in self.in_flight.drain(..) {
            batch.cell.complete(Err(Unavailable::OutcomeUnknown));
        }
        self.begin_epoch();
    }

    fn begin_epoch(&mut self) {
        self.origin.epoch += 1;
        self.next_seq = 1;
        self.refusals = Refusals::default();
    }

    fn tick_after(&self) -> Duration {
        match self.stream {
            None if !self.is_idle() => RETRY_AFTER,
            None => IDLE_RETRY_AFTER,
            Some(_) if self.rests => REST,
            Some(_) => EXPIRE_EVERY,
        }
    }

    fn is_idle(&self) -> bool {
        self.in_flight.is_empty() && self.batcher.is_empty()
    }
}

/// The limit for unanswered batches. With full batches, an endpoint writes 4 MiB per round trip.
const IN_FLIGHT_MAX: usize = 16;

/// After this much silence, a new epoch begins. The cluster forgets an origin, and which of its
/// batches were applied, after twice as long. Only agents are silent for so long.
const SILENCE_MAX: Duration = Duration::from_secs(300);
/// The leader is doubted when a batch has waited this long, because a healthy leader answers
/// sooner.
const DOUBT_AFTER: Duration = Duration::from_millis(100);

const RETRY_AFTER: Duration = Duration::from_millis(1);
const IDLE_RETRY_AFTER: Duration = Duration::from_millis(20);
const EXPIRE_EVERY: Duration = Duration::from_millis(50);
/// The time between two ticks while there is nothing to send.
const REST: Duration = Duration::from_secs(1);
