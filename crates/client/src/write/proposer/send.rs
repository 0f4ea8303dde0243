//! Chooses what the stream to the leader carries next: resent batches first, then new batches and
//! the parts of one upload side by side.
//!
//! Functions that return `None` have found the stream broken.

use std::sync::Arc;

use canary::Canary;
use engine::BatchBuilder;
use tokio::time::Instant;
use transport::forward::message::Request;

use super::{InFlight, Proposer};
use crate::write::proposal::Answer;
use crate::write::queue::{BATCH_BYTES_MAX, OpenBatch, UnderWay};

impl Proposer {
    /// Sends all that may leave. Returns the time until which the next batch is held, if it is.
    pub(super) fn fill(&mut self) -> Option<Instant> {
        let held_until = self.send_all();
        if held_until.is_none() {
            self.stream = None;
        }
        held_until.flatten()
    }

    fn send_all(&mut self) -> Option<Option<Instant>> {
        self.resend()?;
        // Small batches go first, or they would wait for a large entry that is ready, too.
        let held_until = self.send_batches()?;
        self.upload()?;
        Some(held_until)
    }

    /// Whether a new batch could be sent at once.
    pub(super) fn may_number(&self) -> bool {
        self.stream.is_some() && self.unsent_count == 0 && !self.refusals.is_void(self.next_seq)
    }

    fn resend(&mut self) -> Option<()> {
        let stream = self.stream.as_ref()?;
        while let Some(batch) = self.in_flight.get(self.in_flight.len() - self.unsent_count) {
            if !batch.done {
                // In one message, a large batch could arrive after its deadline.
                let in_parts = stream.takes_uploads && 2 * BATCH_BYTES_MAX < batch.body.len();
                if in_parts && !self.uploader.advance(&batch.body, stream)? {
                    break;
                }
                self.send(batch, in_parts)?;
            }
            self.unsent_count -= 1;
        }
        Some(())
    }

    fn send_batches(&mut self) -> Option<Option<Instant>> {
        while self.may_number()
            && let under_way = self.under_way()
            && under_way.batches < IN_FLIGHT_MAX
        {
            // An empty batch settles earlier writes at once, so that a reader does not wait behind
            // new ones.
            let settles = self.next_seq == 1 && self.batcher.wants_settling();
            match if settles { Ok(OpenBatch::new()) } else { self.batcher.take(under_way) } {
                Ok(batch) => self.number(batch, false),
                Err(until) => return Some(until),
            }
            self.send(self.in_flight.back()?, false)?;
        }
        Some(None)
    }

    fn upload(&mut self) -> Option<()> {
        while self.may_number() {
            let stream = self.stream.as_ref()?;
            // An older leader gets each large batch whole, when the one before has its answer.
            let in_parts = stream.takes_uploads;
            let large_count = self.in_flight.iter().filter(|batch| batch.flight.is_large).count();
            if self.large.is_none() && large_count < if in_parts { IN_FLIGHT_MAX } else { 1 } {
                self.large = self.batcher.take_large();
            }
            let Some(large) = &self.large else { break };
            if in_parts && !self.uploader.advance(large.builder.body(), stream)? {
                break;
            }
            let large = self.large.take()?;
            self.number(large, true);
            self.send(self.in_flight.back()?, in_parts)?;
        }
        Some(())
    }

    fn under_way(&self) -> UnderWay {
        let batches = self.in_flight.iter().filter(|batch| !batch.flight.is_large);
        let commands = batches.clone().map(|batch| batch.flight.command_count).sum();
        UnderWay {
            batches: batches.clone().count(),
            commands,
            cost: batches.map(|batch| batch.cost).sum(),
        }
    }

    fn send(&self, batch: &InFlight, is_uploaded: bool) -> Option<()> {
        if Canary::AckBeforeQuorum.is_planted()
            && let Some(outcomes) = engine::assumed_outcomes(&batch.body)
        {
            batch.cell.complete(Ok(Answer { outcomes: Arc::new(outcomes), returned: None }));
        }
        let (stream, budget) = (self.stream.as_ref()?, self.forward.channels.timing.budget);
        let until = stream.cluster_time(self.batcher.progress.renew(batch.born) + budget);
        let request = if is_uploaded {
            Request::Uploaded { header: batch.body.slice(..BatchBuilder::HEADER_LEN), until }
        } else {
            Request::Batch { seq: batch.seq, body: batch.body.clone(), until }
        };
        stream.send(request).then_some(())
    }

    /// Sends an empty batch under the number `seq` (`write::refusals`). `false`: the stream is broken.
    pub(super) fn send_empty(&self, seq: u64) -> bool {
        let body = BatchBuilder::new().finish(self.origin, seq.max(1), 0).into();
        self.stream.as_ref().is_some_and(|it| it.send(Request::Batch { seq, body, until: None }))
    }
}

/// The limit for unanswered batches, and for unanswered uploads.
const IN_FLIGHT_MAX: usize = 16;
