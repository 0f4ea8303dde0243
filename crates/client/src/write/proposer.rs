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
//!
//! A batch fails when a budget has passed since its birth, and since the last progress of the bytes
//! that it waits for.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use canary::Canary;
use engine::{Origin, Outcome, Unavailable};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use rand::RngExt;
use tokio::time::{Duration, Instant, Sleep};
use transport::env::alarm::ring;
use transport::env::random;
use transport::forward::copy::OwnCopy;
use transport::forward::message::{Reply, Verdict};
use transport::forward::stream::{Forward, Stream};
use transport::peer::identity::Identity;
use transport::peer::leader::Leader;

use crate::write::batcher::{Batcher, Flight};
use crate::write::proposal::{Answer, BatchCell, Returned};
use crate::write::queue::OpenBatch;
use crate::write::refusals::Refusals;
use crate::write::upload::Uploader;

mod send;

/// The task that owns all batches in flight.
pub struct Proposer {
    batcher: Arc<Batcher>,
    forward: Forward,
    /// The index up to which this node has applied the log, and the outcomes; an agent has none.
    copy: Option<Arc<dyn OwnCopy>>,
    origin: Origin,
    next_seq: u64,
    refusals: Refusals,
    /// The batches in flight, with consecutive numbers, oldest in front.
    in_flight: VecDeque<InFlight>,
    /// The batches at the back of `in_flight` that the current stream has yet to carry.
    unsent_count: usize,
    /// The batch that is being uploaded, and has no number yet.
    large: Option<OpenBatch>,
    uploader: Uploader,
    /// The stream to the leader. `None`: opened again after a moment, or when the leader changes.
    stream: Option<Stream>,
    /// The leader at the other end of `stream`.
    routed_to: Leader,
    /// Outcomes that are looked for in this node's own copy.
    finding: FuturesUnordered<BoxFuture<'static, (u64, Verdict)>>,
    /// When the newest batch was numbered, and for which cluster.
    numbered_at: Instant,
    numbered_for: u64,
    /// Whether the last tick had nothing to do. The next one then comes later.
    rests: bool,
    /// The attempts to open a stream that have failed since the leader last changed or answered.
    failure_count: u32,
}

struct InFlight {
    seq: u64,
    body: Bytes,
    cell: Arc<BatchCell>,
    flight: Flight,
    cost: u64,
    born: Instant,
    done: bool,
}

/// The event that woke the proposer.
enum Event {
    Filled,
    LeaderChanged,
    Verdict { seq: u64, verdict: Verdict },
    PartReceived,
    StreamBroken,
    Tick,
}

impl Proposer {
    /// Starts a new epoch. `copy` is this node's replica; an agent has none.
    pub fn new(batcher: Arc<Batcher>, forward: Forward, copy: Option<Arc<dyn OwnCopy>>) -> Self {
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
            unsent_count: 0,
            large: None,
            uploader: Uploader::default(),
            stream: None,
            routed_to: Leader::Nobody,
            finding: FuturesUnordered::new(),
            numbered_at: Instant::now(),
            numbered_for: 0,
            rests: false,
            failure_count: 0,
        }
    }

    /// Runs until the task is dropped.
    pub async fn run(mut self) {
        let tick = tokio::time::sleep(Duration::ZERO);
        tokio::pin!(tick);
        let mut alarm = self.forward.channels.alarm();
        loop {
            if tick.deadline() < Instant::now() {
                // After a pause of the process, other events may come before the tick.
                self.expire_unsent();
            }
            let held_until = self.fill();
            if self.rests && !self.is_idle() {
                self.failure_count = 0;
                self.schedule(tick.as_mut());
            }
            match self.next_event(tick.as_mut(), ring(&mut alarm, held_until)).await {
                Event::Filled => {}
                Event::PartReceived => self.uploader.confirm(&self.batcher.progress),
                Event::LeaderChanged => self.follow_leader(tick.as_mut()).await,
                Event::StreamBroken => self.break_stream(tick.as_mut()),
                Event::Verdict { seq, verdict } => {
                    if self.on_verdict(seq, verdict) {
                        self.break_stream(tick.as_mut());
                    }
                }
                Event::Tick => {
                    self.expire();
                    // Only a new stream ends the trouble, and a node in trouble gets no clients.
                    let link = &self.forward.channels.leader_link;
                    if self.stream.is_none() || self.is_idle() && link.trouble().is_some() {
                        self.find_leader().await;
                    }
                    self.schedule(tick.as_mut());
                }
            }
        }
    }

    async fn next_event(
        &mut self,
        tick: std::pin::Pin<&mut Sleep>,
        held: impl Future<Output = ()>,
    ) -> Event {
        let takes_work = self.may_number() || self.rests;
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
                Some(Reply::PartReceived) => Event::PartReceived,
                Some(Reply::Barrier { .. } | Reply::Progress) | None => Event::StreamBroken,
            },
            () = self.forward.leader.changed() => Event::LeaderChanged,
            () = self.batcher.filled(), if takes_work => Event::Filled,
            () = held => Event::Filled,
            () = tick => Event::Tick,
        }
    }

    fn number(&mut self, batch: OpenBatch, is_large: bool) {
        let silence = std::mem::replace(&mut self.numbered_at, Instant::now()).elapsed();
        // A cluster that has come back empty does not know the earlier numbers either.
        let cluster = self.forward.channels.identity.cluster();
        let is_other =
            std::mem::replace(&mut self.numbered_for, cluster) != cluster && self.next_seq != 1;
        if (SILENCE_MAX <= silence || is_other) && self.in_flight.is_empty() {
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
        let flight = self.batcher.depart(&batch.builder, is_large);
        let body = Bytes::from(batch.builder.finish(self.origin, seq, acked));
        self.in_flight.push_back(InFlight {
            seq,
            body,
            cell: batch.cell,
            flight,
            cost: batch.cost,
            born: batch.born,
            done: false,
        });
    }

    async fn follow_leader(&mut self, tick: std::pin::Pin<&mut Sleep>) {
        if self.stream.is_none() || self.forward.leader.current() != self.routed_to {
            self.find_leader().await;
            if self.stream.is_none() {
                self.schedule(tick);
            }
        }
    }

    /// Opens a stream to the leader of this moment, which has to carry all batches in flight.
    async fn find_leader(&mut self) {
        // Expired batches must not be resent: after a stall of many minutes, the cluster has
        // forgotten that it applied them.
        self.expire();
        let mut leader = self.forward.leader.fresh();
        let tried = std::mem::replace(&mut self.routed_to, self.forward.leader.current());
        if tried != self.routed_to {
            self.failure_count = 0;
        }
        let (forward, to) = (self.forward.clone(), self.routed_to.clone());
        let progress = Arc::clone(&self.batcher.progress);
        let mut opening = std::pin::pin!(forward.open(&to, &progress));
        self.stream = loop {
            tokio::select! {
                stream = &mut opening => break stream,
                // A stream to the old leader is of no use any more.
                () = leader.changed() => break None,
                () = tokio::time::sleep(EXPIRE_EVERY) => self.expire(),
            }
        };
        if self.stream.is_none() {
            self.failure_count = self.failure_count.saturating_add(1);
            return self.doubt_leader();
        }
        self.failure_count = 0;
        self.refusals.note_resending(self.next_seq);
        // Each batch gets one verdict, and only after this stream has carried all of it.
        (self.finding, self.uploader) = Default::default();
        self.unsent_count = self.in_flight.len();
    }

    fn break_stream(&mut self, tick: std::pin::Pin<&mut Sleep>) {
        self.stream = None;
        self.doubt_leader();
        self.schedule(tick);
    }

    fn schedule(&mut self, tick: std::pin::Pin<&mut Sleep>) {
        self.rests = self.is_idle();
        tick.reset(Instant::now() + self.tick_after());
    }

    /// An idle agent leaves the nodes to the busy ones, and finds the new leader with its next
    /// report or request.
    fn doubt_leader(&self) {
        if !self.is_idle() || self.forward.leader.is_vigilant() {
            self.forward.leader.doubt();
        }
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
                self.finding.push(match self.copy.clone() {
                    Some(copy) => copy.find(index, self.origin, seq),
                    None => Box::pin(std::future::ready((seq, Verdict::Forgotten))),
                });
                return false;
            }
            Verdict::Retry => return true,
        };
        if let Some(batch) = self.in_flight.iter_mut().find(|batch| batch.seq == seq && !batch.done)
        {
            batch.done = true;
            let received = result.as_deref().ok().filter(|_| self.copy.is_none());
            self.batcher.answered(batch.flight, received);
            let is_emptied = result.as_ref().is_ok_and(|it| it.as_slice().is_empty())
                && batch.flight.command_count != 0;
            let result = if is_emptied { Err(Unavailable::NoSpace) } else { result };
            batch.cell.complete(result.map(|outcomes| {
                let is_returned =
                    outcomes.as_slice().iter().any(|it| matches!(it, Outcome::Elsewhere));
                let returned = || {
                    Box::new(Returned {
                        body: batch.body.clone(),
                        born: self.batcher.progress.renew(batch.born),
                    })
                };
                Answer { outcomes, returned: is_returned.then(returned) }
            }));
        }
        while self.in_flight.front().is_some_and(|batch| batch.done) {
            self.in_flight.pop_front();
        }
        self.unsent_count = self.unsent_count.min(self.in_flight.len());
        if self.in_flight.is_empty() && self.refusals.is_void(self.next_seq) {
            self.begin_epoch();
        }
        false
    }

    /// The part of its budget that a batch has spent.
    fn spent(&self, born: Instant) -> Duration {
        self.batcher.progress.renew(born).elapsed()
    }

    fn is_late(&self, born: Instant) -> bool {
        self.forward.channels.timing.budget < self.spent(born)
    }

    /// Fails all batches that have waited longer than the budget.
    fn expire(&mut self) {
        let oldest =
            self.in_flight.front().map(|it| it.born).or(self.large.as_ref().map(|it| it.born));
        if oldest.is_some_and(|born| DOUBT_AFTER <= self.spent(born)) {
            self.forward.leader.doubt();
        }
        self.expire_unsent();
        if self.in_flight.iter().any(|batch| !batch.done && self.is_late(batch.born)) {
            self.abandon();
        }
    }

    /// Fails the late batches that have no number yet, and so have had no effect.
    fn expire_unsent(&mut self) {
        self.batcher.expire(|born| self.is_late(born));
        let is_late = self.large.as_ref().is_some_and(|large| self.is_late(large.born));
        if let Some(large) = self.large.take_if(|_| is_late) {
            // The leader drops the parts together with the stream.
            self.stream = None;
            self.batcher.note_failure();
            large.cell.complete(Err(Unavailable::Timeout));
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
        if self.is_idle() {
            let is_urgent = self.stream.is_none() && self.forward.leader.is_vigilant();
            if is_urgent { VIGILANT_RETRY_AFTER } else { REST }
        } else if self.stream.is_some() {
            EXPIRE_EVERY
        } else {
            // Hundreds of agents may be trying, and a new leader ends the pause at once.
            let factor = 4_u32.saturating_pow(self.failure_count.saturating_sub(1));
            RETRY_AFTER.saturating_mul(factor).min(EXPIRE_EVERY)
        }
    }

    fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
            && self.large.is_none()
            && self.batcher.is_empty()
            && !self.batcher.wants_settling()
    }
}

/// After this much silence, a new epoch begins. The cluster forgets an origin, and which of its
/// batches were applied, after twice as long. Only agents are silent for so long.
const SILENCE_MAX: Duration = Duration::from_secs(300);
/// The leader is doubted when a batch has waited this long, because a healthy leader answers
/// sooner.
const DOUBT_AFTER: Duration = Duration::from_millis(100);

const RETRY_AFTER: Duration = Duration::from_millis(1);
const VIGILANT_RETRY_AFTER: Duration = Duration::from_millis(20);
const EXPIRE_EVERY: Duration = Duration::from_millis(50);
/// The time between two ticks while there is nothing to send.
const REST: Duration = Duration::from_secs(1);
