//! Decides when waiting requests are sent together.
//!
//! A dispatch is a batch of writes, or one question for many reads. It costs as much as dozens of
//! requests, whatever it carries. The rule: up to 2,000 requests a second, or while few requests are
//! unanswered, a dispatch leaves at once. Otherwise it waits for their answers, but no longer than a
//! millisecond after the last one. A long round trip alone therefore holds nothing back.
//!
//! Clients that have had an answer mostly ask again at once. So the next dispatch also waits until
//! each thread has passed on its answers and read its new requests (`env::rounds`).

use std::time::Duration;

use tokio::time::Instant;

use crate::env::rounds::ThreadCells;

/// The pace of one endpoint's writes, or of its reads.
#[derive(Debug)]
pub struct Pace<T> {
    /// The threads with requests in the last dispatch.
    served: ThreadCells<T>,
    left_at: Instant,
    /// When the requests so far would have left at [`REQUEST_EVERY`]: a leaky bucket.
    drained_at: Instant,
    /// Until when a dispatch waits for `served` at most, if it does.
    round_until: Option<Instant>,
}

impl<T> Pace<T> {
    /// Checks whether a dispatch may leave while `unanswered` requests are in flight.
    ///
    /// # Errors
    ///
    /// The time until which the dispatch is held, unless an answer or the end of a round releases it.
    pub fn check(&mut self, unanswered: usize, now: Instant) -> Result<(), Instant> {
        let until = match unanswered {
            0 if self.served.are_in_round() => *self.round_until.get_or_insert(now + WAIT_MAX),
            ..FEW => return Ok(()),
            _ if self.drained_at < now + BURST => return Ok(()),
            _ => self.left_at + WAIT_MAX,
        };
        if now < until { Err(until) } else { Ok(()) }
    }

    /// Whether a dispatch waits for the threads that were served last, and these are done.
    pub fn ends_round(&self) -> bool {
        self.round_until.is_some() && !self.served.are_in_round()
    }

    /// Notes that a dispatch leaves with `count` requests of the threads in `served`.
    pub fn leave(&mut self, count: usize, served: ThreadCells<T>, now: Instant) {
        let added = REQUEST_EVERY * u32::try_from(count).unwrap_or(u32::MAX);
        let drained_at = (self.drained_at.max(now) + added).min(now + 4 * BURST);
        *self = Self { served, left_at: now, drained_at, round_until: None };
    }
}

impl<T> Default for Pace<T> {
    fn default() -> Self {
        let now = Instant::now();
        Self { served: ThreadCells::default(), left_at: now, drained_at: now, round_until: None }
    }
}

/// Below this many requests in flight, waiting costs more latency than sharing a dispatch saves.
const FEW: usize = 8;
/// A dispatch a millisecond costs each node a tenth of a processor.
const WAIT_MAX: Duration = Duration::from_millis(1);
/// At a lower rate, a wait would gather hardly any request.
pub(super) const REQUEST_EVERY: Duration = Duration::from_micros(500);
/// The time of [`FEW`] requests.
const BURST: Duration = Duration::from_millis(4);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_long_round_trip_alone_holds_nothing_back() {
        let mut pace = Pace::<()>::default();
        for unanswered in 0..300 {
            assert_eq!(pace.check(unanswered, Instant::now()), Ok(()), "{unanswered}");
            pace.leave(1, ThreadCells::default(), Instant::now());
            if unanswered % 3 == 0 {
                tokio::time::advance(2 * WAIT_MAX).await;
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_many_unanswered_requests_hold_a_dispatch_and_not_for_long() {
        let mut pace = Pace::<()>::default();
        tokio::time::advance(Duration::from_secs(1)).await;
        pace.leave(1000, ThreadCells::default(), Instant::now());
        let held = Err(Instant::now() + WAIT_MAX);
        assert_eq!(
            [0, FEW - 1, FEW, 1000].map(|count| pace.check(count, Instant::now())),
            [Ok(()), Ok(()), held, held]
        );
        tokio::time::advance(WAIT_MAX).await;
        assert_eq!(pace.check(1000, Instant::now()), Ok(()));
    }
}
