//! Sends an endpoint's batches to the leader until each has an outcome.
//!
//! Batches are numbered; the state machine applies each number of an origin once and in order
//! (crate `engine`, invariants). So everything in flight is simply sent again when the leader
//! changes, a stream breaks, or an answer says `Retry` or `Gap`.
//!
//! A batch fails when a budget has passed since its birth, and since the last progress of the bytes
//! that it waits for.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use canary::Canary;
use engine::{Origin, Outcome, Unavailable};
use rand::RngExt;
use tokio::time::{Duration, Instant};
use transport::env::random;
use transport::forward::copy::OwnCopy;
use transport::forward::message::{Reply, Verdict};
use transport::peer::identity::Identity;

use self::clock::LeaderClock;
use self::refusals::Refusals;
use self::upload::Uploader;
use super::line::Line;
use super::outside::Outside;
use super::{Action, StreamEvent};
use crate::write::batcher::{Batcher, Flight};
use crate::write::proposal::{Answer, BatchCell, Returned};
use crate::write::queue::{BATCH_COST_MAX, OpenBatch};

mod clock;
mod refusals;
mod send;
mod upload;

/// All batches in flight.
pub(super) struct Batches {
    pub(super) batcher: Arc<Batcher>,
    /// This node's replica; an agent has none.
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
    pub(super) line: Line,
    /// The clock of the leader at the other end of `line`.
    clock: LeaderClock,
    /// When the newest batch was numbered, and for which cluster.
    numbered_at: Instant,
    numbered_for: u64,
    /// Since when batches have waited for a stream.
    blocked_since: Option<Instant>,
    /// When unsent batches were last logged as failed, which happens once per budget at most.
    expiry_logged_at: Option<Instant>,
    /// The epoch and the number of the newest batch.
    last_numbered: (u64, u64),
    /// The limit that the newest reply has named: see [`Answer::write_rate`].
    write_rate: Arc<AtomicU32>,
}

struct InFlight {
    seq: u64,
    body: Bytes,
    cell: Arc<BatchCell>,
    flight: Flight,
    cost: u64,
    estimate_count: usize,
    born: Instant,
    done: bool,
}

impl Batches {
    /// Starts a new epoch.
    pub(super) fn new(
        batcher: Arc<Batcher>,
        identity: &Identity,
        copy: Option<Arc<dyn OwnCopy>>,
        now: Instant,
    ) -> Self {
        let Identity { id, boots, .. } = *identity;
        // The epoch must exceed all epochs of earlier starts. Its low bits are random, because a
        // restored image of the data directory repeats the same `boots`.
        let is_planted = Canary::OldImageTrusted.is_planted();
        let drawn = if is_planted { 0 } else { u64::from(random::rng().random::<u32>() >> 1) };
        let origin = Origin { node: id, epoch: (boots << 32) + drawn };
        Self {
            batcher,
            copy,
            origin,
            next_seq: 1,
            refusals: Refusals::default(),
            in_flight: VecDeque::new(),
            unsent_count: 0,
            large: None,
            uploader: Uploader::default(),
            line: Line::default(),
            clock: LeaderClock::default(),
            numbered_at: now,
            numbered_for: 0,
            blocked_since: None,
            expiry_logged_at: None,
            write_rate: Arc::default(),
            last_numbered: (0, 0),
        }
    }

    pub(super) fn handle(&mut self, event: StreamEvent, outside: &mut Outside) {
        let now = outside.now;
        match event {
            StreamEvent::Opened(greeting) => {
                // Expired batches must not be resent: after a stall of many minutes, the cluster has
                // forgotten that it applied them.
                self.expire(outside);
                self.line.note_opened();
                self.refusals.note_resending(self.next_seq);
                // Each batch gets one verdict, and only after this stream has carried all of it.
                (self.uploader, self.clock) = Default::default();
                self.unsent_count = self.in_flight.len();
                greeting.clock.into_iter().for_each(|said| self.clock.hear(said, now));
            }
            StreamEvent::Reply(Reply::Batch { seq, verdict, item_bytes, write_rate }) => {
                self.on_verdict(seq, verdict, item_bytes, write_rate, outside);
            }
            StreamEvent::Reply(Reply::PartReceived) => {
                self.uploader.confirm(&self.batcher.progress, now);
            }
            StreamEvent::Reply(Reply::Progress) => self.batcher.progress.note(now),
            StreamEvent::Reply(Reply::Clock(said)) => self.clock.hear(said, now),
            // Only an endpoint with a `Lookout` stays long enough to need a failover.
            StreamEvent::Reply(Reply::Probe(_)) => {}
            StreamEvent::Reply(Reply::Barrier { .. })
            | StreamEvent::Found(_)
            | StreamEvent::Broken => {
                self.line.fail("the connection broke", self.is_idle(), outside)
            }
        }
    }

    /// `is_busy` is the opposite of [`Batches::is_idle`].
    pub(super) fn advance(&mut self, is_busy: bool, outside: &mut Outside) {
        // After a pause of the process, this comes before anything is sent.
        if is_busy {
            self.expire(outside);
        }
        self.line.follow_leader(!is_busy, outside).into_iter().for_each(|it| outside.attempt(it));
        let is_blocked = is_busy && self.line.open().is_none();
        self.blocked_since = is_blocked.then(|| self.blocked_since.unwrap_or(outside.now));
        if is_busy {
            self.send_all(outside);
            self.batcher
                .check_totals(self.in_flight.iter().filter(|it| !it.done).map(|it| it.flight));
            let deadline = self.next_deadline(outside.timing.budget);
            deadline.into_iter().for_each(|at| outside.timers.wake_at(at));
        }
    }

    /// Since when the oldest batch has waited without progress, or for a stream.
    pub(super) fn waiting_since(&self) -> Option<Instant> {
        let oldest = self.in_flight.front().map(|it| it.born);
        let oldest = oldest.or(self.large.as_ref().map(|it| it.born));
        oldest.map(|born| self.batcher.progress.renew(born)).or(self.blocked_since)
    }

    fn number(&mut self, batch: OpenBatch, is_large: bool, outside: &Outside) {
        let silence = outside.now - std::mem::replace(&mut self.numbered_at, outside.now);
        // A cluster that has come back empty does not know the earlier numbers either.
        let cluster = outside.identity.cluster();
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
        debug_assert!(self.last_numbered < (self.origin.epoch, seq), "a number is used twice");
        debug_assert!(
            self.in_flight.back().is_none_or(|last| last.seq + 1 == seq),
            "a number is skipped"
        );
        debug_assert_eq!(self.unsent_count, 0, "a new batch overtakes one that is to be resent");
        self.last_numbered = (self.origin.epoch, seq);
        let acked = self.in_flight.front().map_or(seq, |oldest| oldest.seq) - 1;
        let flight = self.batcher.depart(&batch, is_large, outside.now);
        let body = Bytes::from(batch.builder.finish(self.origin, seq, acked));
        self.in_flight.push_back(InFlight {
            seq,
            body,
            cell: batch.cell,
            flight,
            cost: batch.cost,
            estimate_count: batch.estimate_count,
            born: batch.born,
            done: false,
        });
    }

    fn on_verdict(
        &mut self,
        seq: u64,
        verdict: Verdict,
        item_bytes: Vec<u64>,
        write_rate: u32,
        outside: &mut Outside,
    ) {
        if let Verdict::NoSpace = verdict {
            self.refusals.note_refusal(seq);
        }
        let result = match verdict {
            _ if self.refusals.is_void(seq) => Err(Unavailable::NoSpace),
            Verdict::NoSpace => return self.send_empty(seq, outside),
            Verdict::Done(outcomes) => {
                self.batcher.settle();
                self.line.served(outside);
                Ok(outcomes)
            }
            Verdict::ReadLocally { index } if self.copy.is_some() => {
                let origin = self.origin;
                let find = |stream| Action::Find { stream, index, origin, seq, write_rate };
                return outside.actions.extend(self.line.open().map(find));
            }
            Verdict::Forgotten | Verdict::ReadLocally { .. } => Err(Unavailable::OutcomeUnknown),
            Verdict::Gap { next_seq } => {
                let oldest = self.in_flight.front().map_or(self.next_seq, |batch| batch.seq);
                self.line.fail("it refused a batch or misses an earlier one", false, outside);
                if next_seq < oldest {
                    // The cluster has forgotten this origin, so the fate of its batches is unknown.
                    self.abandon("the leader does not continue this epoch", outside);
                }
                return;
            }
            Verdict::Retry => return self.line.fail("it could not commit a batch", false, outside),
        };
        if let Some(batch) = self.in_flight.iter_mut().find(|batch| batch.seq == seq && !batch.done)
        {
            batch.done = true;
            let received = result.as_deref().ok().filter(|_| self.copy.is_none());
            self.batcher.answered(batch.flight, received, outside.now);
            let item_bytes = (!item_bytes.is_empty()).then(|| Arc::new(item_bytes));
            if result
                .as_ref()
                .is_ok_and(|it| item_bytes.is_some() || BATCH_COST_MAX / 2 <= it.item_bytes())
            {
                // Large items were rewritten or returned, which explains the wait of later batches.
                self.batcher.progress.note(outside.now);
            }
            let is_emptied = result.as_ref().is_ok_and(|it| it.as_slice().is_empty())
                && batch.flight.command_count != 0;
            let result = if is_emptied { Err(Unavailable::NoSpace) } else { result };
            self.write_rate.store(write_rate, Ordering::Relaxed);
            let write_rate = (write_rate != 0).then(|| Arc::clone(&self.write_rate));
            batch.cell.complete(result.map(|outcomes| {
                let is_returned =
                    outcomes.as_slice().iter().any(|it| matches!(it, Outcome::Elsewhere));
                let returned = || {
                    Box::new(Returned {
                        body: batch.body.clone(),
                        born: self.batcher.progress.renew(batch.born),
                    })
                };
                Answer { outcomes, returned: is_returned.then(returned), item_bytes, write_rate }
            }));
        }
        while self.in_flight.front().is_some_and(|batch| batch.done) {
            self.in_flight.pop_front();
        }
        self.unsent_count = self.unsent_count.min(self.in_flight.len());
        if self.in_flight.is_empty() && self.refusals.is_void(self.next_seq) {
            self.begin_epoch();
        }
    }

    /// When the budget of the oldest batch without an answer runs out.
    fn next_deadline(&self, budget: Duration) -> Option<Instant> {
        let unanswered = self.in_flight.iter().filter(|batch| !batch.done).map(|batch| batch.born);
        let unnumbered = self.large.iter().map(|batch| batch.born).chain(self.batcher.oldest());
        unanswered.chain(unnumbered).min().map(|born| self.batcher.progress.renew(born) + budget)
    }

    /// Fails all batches that have used up their budget.
    fn expire(&mut self, outside: &mut Outside) {
        let (now, budget) = (outside.now, outside.timing.budget);
        if self.next_deadline(budget).is_none_or(|deadline| now < deadline) {
            return;
        }
        let is_late = |born| self.batcher.progress.renew(born) + budget <= now;
        // Batches without a number have had no effect.
        let batches = self.batcher.expire(is_late);
        if batches != 0 && self.expiry_logged_at.is_none_or(|at| at + budget <= now) {
            self.expiry_logged_at = Some(now);
            let why = match (self.line.open(), outside.nodes.leader_node()) {
                (Some(_), _) => "earlier batches have no outcome yet",
                (None, Some(_)) => "no stream to the leader is open",
                (None, None) => "no leader is known",
            };
            tracing::info!(target: "details", batches, "writes timed out before they were sent: {why}");
        }
        if let Some(large) = self.large.take_if(|large| is_late(large.born)) {
            // The leader drops the parts together with the stream.
            self.line.discard("an upload timed out", outside);
            self.batcher.note_failure();
            large.cell.complete(Err(Unavailable::Timeout));
        }
        if self.in_flight.iter().any(|batch| !batch.done && is_late(batch.born)) {
            self.abandon("no outcome within the operation budget", outside);
        }
    }

    /// Gives up all batches in flight. Once a batch of the new epoch is applied, no leader accepts
    /// a batch of the old epoch; until then, reads have to wait (`Batcher::read`).
    ///
    /// The stream is dropped, because numbers restart with the epoch: a late answer would be taken
    /// for the answer to the new batch of the same number.
    fn abandon(&mut self, why: &str, outside: &mut Outside) {
        let unanswered = self.in_flight.iter().filter(|batch| !batch.done);
        let commands: usize = unanswered.map(|batch| batch.flight.command_count).sum();
        let epoch = self.origin.epoch;
        tracing::info!(target: "details", epoch, commands, "epoch abandoned, so its writes fail with an unknown outcome: {why}");
        self.line.discard("its epoch was abandoned", outside);
        self.batcher.unsettle();
        for batch in self.in_flight.drain(..) {
            batch.cell.complete(Err(Unavailable::OutcomeUnknown));
        }
        self.begin_epoch();
    }

    fn begin_epoch(&mut self) {
        debug_assert!(self.in_flight.is_empty(), "an epoch ends with batches in flight");
        self.origin.epoch += 1;
        self.next_seq = 1;
        self.refusals = Refusals::default();
    }

    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
            && self.large.is_none()
            && self.batcher.is_empty()
            && !self.batcher.wants_settling()
    }
}

/// After this much silence, a new epoch begins. The cluster forgets an origin, and which of its
/// batches were applied, after twice as long. Only agents are silent for so long.
const SILENCE_MAX: Duration = Duration::from_secs(300);
