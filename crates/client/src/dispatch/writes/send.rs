//! Chooses what the stream to the leader carries next: resent batches first, then new batches and
//! the parts of one upload side by side.

use std::sync::Arc;

use canary::Canary;
use engine::BatchBuilder;
use transport::forward::message::Request;

use super::{Batches, InFlight};
use crate::dispatch::outside::Outside;
use crate::write::proposal::Answer;
use crate::write::queue::{BATCH_BYTES_MAX, IN_FLIGHT_MAX, OpenBatch, UnderWay};

impl Batches {
    /// Sends all that may leave.
    pub(super) fn send_all(&mut self, outside: &mut Outside) {
        if self.line.open().is_some() {
            self.resend(outside);
            // Small batches go first, or they would wait for a large entry that is ready, too.
            self.send_batches(outside);
            self.upload(outside);
        }
    }

    /// Whether a new batch could be sent at once.
    fn may_number(&self) -> bool {
        self.unsent_count == 0 && !self.refusals.is_void(self.next_seq)
    }

    fn resend(&mut self, outside: &mut Outside) {
        debug_assert!(self.unsent_count <= self.in_flight.len(), "an unsent batch is missing");
        while let Some(batch) = self.in_flight.get(self.in_flight.len() - self.unsent_count) {
            if !batch.done {
                // In one message, a large batch could arrive after its deadline.
                let in_parts = 2 * BATCH_BYTES_MAX < batch.body.len();
                if in_parts && !self.uploader.advance(&batch.body, &self.line, outside) {
                    break;
                }
                self.send(batch, in_parts, outside);
            }
            self.unsent_count -= 1;
        }
    }

    fn send_batches(&mut self, outside: &mut Outside) {
        while self.may_number() {
            let under_way = self.under_way();
            // An empty batch settles earlier writes at once, so that a reader does not wait behind
            // new ones.
            let settles = self.next_seq == 1 && self.batcher.wants_settling();
            let take = || self.batcher.take(under_way, outside.now);
            match if settles { Ok(OpenBatch::new()) } else { take() } {
                Ok(batch) => self.number(batch, false, outside),
                Err(Some(until)) => return outside.timers.hold_until(until),
                Err(None) => return,
            }
            self.in_flight.back().into_iter().for_each(|batch| self.send(batch, false, outside));
        }
    }

    fn upload(&mut self, outside: &mut Outside) {
        while self.may_number() {
            let large_count = self.in_flight.iter().filter(|batch| batch.flight.is_large).count();
            if self.large.is_none() && large_count < IN_FLIGHT_MAX {
                self.large = self.batcher.take_large();
            }
            let is_there = |large: &mut OpenBatch| {
                self.uploader.advance(large.builder.body(), &self.line, outside)
            };
            let Some(large) = self.large.take_if(is_there) else { return };
            self.number(large, true, outside);
            self.in_flight.back().into_iter().for_each(|batch| self.send(batch, true, outside));
        }
    }

    fn under_way(&self) -> UnderWay {
        let batches = self.in_flight.iter().filter(|batch| !batch.flight.is_large);
        let commands = batches.clone().map(|batch| batch.flight.command_count).sum();
        UnderWay {
            batches: batches.clone().count(),
            commands,
            estimate_count: batches.clone().map(|batch| batch.estimate_count).sum(),
            cost: batches.map(|batch| batch.cost).sum(),
        }
    }

    fn send(&self, batch: &InFlight, is_uploaded: bool, outside: &mut Outside) {
        if Canary::AckBeforeQuorum.is_planted()
            && let Some(outcomes) = engine::assumed_outcomes(&batch.body)
        {
            let answer = Answer {
                outcomes: Arc::new(outcomes),
                returned: None,
                item_bytes: None,
                write_rate: None,
            };
            batch.cell.complete(Ok(answer));
        }
        let until = self.clock.at(self.batcher.progress.renew(batch.born) + outside.timing.budget);
        let request = if is_uploaded {
            Request::Uploaded { header: batch.body.slice(..BatchBuilder::HEADER_LEN), until }
        } else {
            Request::Batch { seq: batch.seq, body: batch.body.clone(), until }
        };
        self.line.send(request, outside);
    }

    /// Sends an empty batch under the number `seq` (`refusals`).
    pub(super) fn send_empty(&self, seq: u64, outside: &mut Outside) {
        let body = BatchBuilder::new().finish(self.origin, seq.max(1), 0).into();
        self.line.send(Request::Batch { seq, body, until: None }, outside);
    }
}
