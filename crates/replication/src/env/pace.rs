//! Decides when waiting requests are sent together, and how many such dispatches are in flight.
//!
//! A dispatch is a batch of writes, or one question for many reads. It costs as much as dozens of
//! requests, whatever it carries, so it should carry many. But a request should not wait long for
//! the answer to others.
//!
//! Clients that have had an answer mostly ask again at once. So the next dispatch waits for them:
//!
//! - If answers come within [`NEAR`], the next dispatch leaves when each thread has passed on its
//!   answers and read its new requests (`env::rounds`). Without an answer, it leaves after 2 ms.
//! - If answers take longer, as from another machine, the next dispatch leaves when as many
//!   requests have come as were answered, provided that they usually do. Without an answer, it
//!   leaves after about a millisecond, or 5/8 of the usual answer time if that is shorter.
//!
//! An answer that takes longer than the distance explains has waited in a queue. More dispatches
//! would make the queue longer, so the pause between them grows with it.

use std::time::Duration;

use tokio::time::Instant;

use crate::env::rounds::ThreadCells;

/// The pace of one endpoint's writes, or of its reads.
#[derive(Debug)]
pub(crate) struct Pace<T> {
    /// The threads with requests in the last dispatch.
    served: ThreadCells<T>,
    left_at: Instant,
    /// Whether an answer has come since `left_at`.
    has_answer: bool,
    /// The latest time at which a held dispatch leaves.
    held_until: Option<Instant>,
    answers: AnswerTimes,
    returning: ReturningClients,
}

/// How long answers take.
#[derive(Debug, Default)]
pub(crate) struct AnswerTimes {
    usual: Duration,
    /// The shortest answer time of this period and of the previous period. Only the minimum shows
    /// the distance to the leader, because busy processors cause long times too.
    shortest: [Option<Duration>; 2],
    since: Option<Instant>,
}

/// Whether clients ask again when they have an answer.
#[derive(Debug, Default)]
struct ReturningClients {
    /// Requests so far.
    asked: u64,
    awaited: Option<AwaitedClients>,
    /// The usual share of the answered clients that ask again in time.
    share: f32,
}

/// The clients that were answered last.
#[derive(Debug)]
struct AwaitedClients {
    /// `from` is the value of `asked` when the clients were answered, and `to` its value once all
    /// have asked again.
    from: u64,
    to: u64,
    until: Instant,
}

impl<T> Pace<T> {
    /// Notes a request. Returns whether a held dispatch may leave now.
    pub(crate) fn ask(&mut self) -> bool {
        self.returning.ask() && self.held_until.is_some()
    }

    /// Checks whether a dispatch may leave while `under_way` others are unanswered. A full dispatch
    /// does not wait for more requests.
    ///
    /// # Errors
    ///
    /// The time until which the dispatch is held, unless an answer or a request releases it.
    pub(crate) fn check(&mut self, under_way: usize, is_full: bool) -> Result<(), Instant> {
        let until = if self.answers.are_near() {
            if under_way != 0 {
                Some(self.left_at + self.answers.gap().max(NEAR_GAP))
            } else if !is_full && self.served.are_in_round() {
                Some(self.held_until.unwrap_or_else(|| Instant::now() + ROUND_MAX))
            } else {
                None
            }
        } else if is_full {
            None
        } else {
            let waits = under_way != 0 && !self.has_answer;
            let next_at = waits.then(|| self.left_at + self.answers.gap());
            next_at.max(self.returning.until())
        };
        self.held_until = until.filter(|until| Instant::now() < *until);
        self.held_until.map_or(Ok(()), Err)
    }

    /// Whether a dispatch waits for the threads that were served last, and these are done.
    pub(crate) fn ends_round(&self) -> bool {
        self.held_until.is_some() && !self.served.are_in_round()
    }

    /// Notes that a dispatch leaves with requests of the threads in `served`.
    pub(crate) fn leave(&mut self, served: ThreadCells<T>) {
        self.served = served;
        (self.left_at, self.has_answer, self.held_until) = (Instant::now(), false, None);
    }

    /// Notes that a dispatch of `count` requests was answered after `took`.
    pub(crate) fn answered(&mut self, took: Duration, count: usize) {
        (self.has_answer, self.held_until) = (true, None);
        self.answers.note(took);
        if !self.answers.are_near() {
            self.returning.answered(count, self.answers.usual);
        }
    }
}

impl<T> Default for Pace<T> {
    fn default() -> Self {
        Self {
            served: ThreadCells::default(),
            left_at: Instant::now(),
            has_answer: false,
            held_until: None,
            answers: AnswerTimes::default(),
            returning: ReturningClients::default(),
        }
    }
}

impl AnswerTimes {
    pub(crate) fn note(&mut self, took: Duration) {
        self.usual = if self.usual.is_zero() { took } else { (self.usual * 7 + took) / 8 };
        let [current, before] = &mut self.shortest;
        if self.since.is_none_or(|since| PERIOD < since.elapsed()) {
            (*before, self.since) = (current.take(), Some(Instant::now()));
        }
        *current = Some(current.map_or(took, |shortest| shortest.min(took)));
    }

    /// Whether answers come from this machine, as far as is known.
    pub(crate) fn are_near(&self) -> bool {
        self.shortest().is_none_or(|shortest| shortest < NEAR)
    }

    fn shortest(&self) -> Option<Duration> {
        self.shortest.into_iter().flatten().min()
    }

    /// The pause between two dispatches without an answer.
    fn gap(&self) -> Duration {
        let queue = self.usual.saturating_sub(self.shortest().unwrap_or_default());
        (GAP + queue).min(self.usual * 5 / 8).max(GAP_MIN)
    }
}

impl ReturningClients {
    /// Notes a request; says whether it is the last one that was awaited.
    fn ask(&mut self) -> bool {
        if self.awaited.as_ref().is_some_and(|awaited| awaited.until < Instant::now()) {
            self.conclude();
        }
        self.asked += 1;
        self.awaited.as_ref().is_some_and(|awaited| awaited.to == self.asked)
    }

    fn answered(&mut self, count: usize, usual: Duration) {
        self.conclude();
        let (from, count) = (self.asked, u32::try_from(count).unwrap_or(u32::MAX));
        let time = BACK_WITHIN + BACK_WITHIN_EACH.saturating_mul(count);
        let until = Instant::now() + time.min(usual / 2);
        if count != 0 {
            self.awaited = Some(AwaitedClients { from, to: from + u64::from(count), until });
        }
    }

    /// Until when a dispatch waits for the clients that were answered last.
    fn until(&self) -> Option<Instant> {
        let awaited = self.awaited.as_ref().filter(|_| USUAL_SHARE <= self.share)?;
        (self.asked < awaited.to).then_some(awaited.until)
    }

    /// Updates `share` by the clients that were awaited.
    #[expect(clippy::cast_precision_loss, reason = "some hundred")]
    fn conclude(&mut self) {
        if let Some(AwaitedClients { from, to, .. }) = self.awaited.take() {
            let back = (self.asked - from).min(to - from) as f32 / (to - from) as f32;
            self.share = (self.share * 3.0 + back) / 4.0;
        }
    }
}

/// An answer that comes sooner has not been to another machine.
const NEAR: Duration = Duration::from_micros(400);
/// How long the shortest answer counts: one or two periods.
const PERIOD: Duration = Duration::from_secs(5);
/// An answer of this machine that takes longer is held up by something else.
const NEAR_GAP: Duration = Duration::from_millis(2);
/// The longest time for which a stalled thread delays the requests of other threads.
const ROUND_MAX: Duration = Duration::from_millis(1);
/// A dispatch a millisecond costs each node a tenth of a processor.
const GAP: Duration = Duration::from_millis(1);
/// About the processor time needed to answer one dispatch.
const GAP_MIN: Duration = Duration::from_micros(150);
/// Clients that ask again do so within this time, plus `BACK_WITHIN_EACH` per client.
const BACK_WITHIN: Duration = Duration::from_micros(400);
const BACK_WITHIN_EACH: Duration = Duration::from_micros(20);
/// A dispatch waits for answered clients if at least this share usually asks again. Clients that
/// ask at random times reach about two thirds of the threshold.
const USUAL_SHARE: f32 = 0.85;

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const DISTANCE: Duration = Duration::from_millis(5);

    /// Sends a dispatch of `count` requests that is answered after `time`.
    async fn exchange(pace: &mut Pace<()>, count: usize, time: Duration) {
        for _ in 0..count {
            pace.ask();
        }
        pace.leave(ThreadCells::default());
        advance(time).await;
        pace.answered(time, count);
    }

    #[tokio::test(start_paused = true)]
    async fn one_dispatch_is_under_way_to_a_near_leader() {
        let mut pace = Pace::default();
        exchange(&mut pace, 1, NEAR / 2).await;
        pace.leave(ThreadCells::default());
        assert!(pace.check(1, false).is_err() && pace.check(1, true).is_err());
        assert_eq!(pace.check(0, false), Ok(()), "it has been answered");
        advance(NEAR_GAP).await;
        assert_eq!(pace.check(1, false), Ok(()), "the answer does not come");
    }

    #[tokio::test(start_paused = true)]
    async fn several_are_under_way_to_a_distant_leader() {
        let mut pace = Pace::default();
        exchange(&mut pace, 1, DISTANCE).await;
        pace.leave(ThreadCells::default());
        let left_at = Instant::now();
        assert_eq!(pace.check(1, true), Ok(()), "a full one does not wait");
        assert_eq!(pace.check(1, false), Err(left_at + GAP));
        advance(GAP).await;
        assert_eq!(pace.check(1, false), Ok(()));
        // Answers that take longer come from a queue.
        pace.answered(DISTANCE * 9, 1);
        pace.leave(ThreadCells::default());
        assert_eq!(pace.check(1, false), Err(Instant::now() + GAP + DISTANCE));
    }

    #[tokio::test(start_paused = true)]
    async fn a_dispatch_waits_for_clients_that_usually_ask_again() {
        let mut pace = Pace::default();
        exchange(&mut pace, 2, DISTANCE).await;
        assert_eq!(pace.check(0, false), Ok(()), "it is not known yet that they do");
        for _ in 0..9 {
            exchange(&mut pace, 2, DISTANCE).await;
        }
        assert!(!pace.ask() && pace.check(0, false).is_err());
        assert!(pace.ask(), "the last one is back");
        assert_eq!(pace.check(0, false), Ok(()));

        for _ in 0..9 {
            exchange(&mut pace, 2, DISTANCE).await;
            advance(DISTANCE).await;
        }
        assert!(!pace.ask());
        assert_eq!(pace.check(0, false), Ok(()), "they think for a while");
    }
}
