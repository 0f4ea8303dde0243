//! The part of the operation budget that a request has spent before it reaches the front of its
//! connection.
//!
//! Time behind requests that succeed is free, so that a pipeline of any length passes a healthy
//! cluster. Time behind a request that fails is charged to every request that had arrived by then,
//! so that an outage fails a whole pipeline within one budget.
//!
//! A waiting connection reads up to 16 KiB ahead, to learn when requests arrive. Input
//! that had to stay in the socket counts as old as the last input that was read.

use std::collections::VecDeque;
use std::time::Duration;

use engine::Unavailable;
use tokio::time::Instant;

/// The arrival times of one connection's unexecuted input.
#[derive(Debug)]
pub(crate) struct Deadlines {
    budget: Duration,
    /// The arrival of the request at the front of the input.
    front: Arrival,
    /// Later arrivals, oldest first.
    later: VecDeque<Arrival>,
    /// Bytes read from the socket so far.
    read_len: u64,
    /// Whether the socket was found empty after the last read, so that the next input is new.
    is_drained: bool,
    /// The start of the time that the next failure charges.
    waits_since: Instant,
    /// When the connection last began to execute requests.
    executes_since: Instant,
    /// When the request at the front began, if it asks the cluster several times.
    steps_since: Option<Instant>,
    /// The error for requests whose budget is spent.
    cause: Unavailable,
}

/// The input from `offset` up to the next arrival.
#[derive(Debug, Clone, Copy, Default)]
struct Arrival {
    offset: u64,
    /// `None` if no other request was waiting.
    at: Option<Instant>,
    spent: Duration,
}

impl Deadlines {
    pub(crate) fn new(budget: Duration) -> Self {
        Self {
            budget,
            front: Arrival::default(),
            later: VecDeque::new(),
            read_len: 0,
            is_drained: true,
            waits_since: Instant::now(),
            executes_since: Instant::now(),
            steps_since: None,
            cause: Unavailable::Timeout,
        }
    }

    /// Notes that the client has no backlog.
    pub(crate) fn note_drained(&mut self) {
        self.is_drained = true;
    }

    /// Notes input that was read when no complete request was left.
    pub(crate) fn note_read(&mut self, len: usize) {
        let backlog = self.later.drain(..).next_back().unwrap_or(self.front);
        let is_new = self.is_drained
            || backlog.spent.is_zero()
            || BACKLOG_LEN_MAX < self.read_len - backlog.offset;
        let new = Arrival { offset: self.read_len, ..Arrival::default() };
        self.front = if is_new { new } else { backlog };
        (self.read_len, self.is_drained) = (self.read_len + len as u64, false);
    }

    /// Notes input that was read while an earlier request waits.
    pub(crate) fn note_read_ahead(&mut self, len: usize) {
        let now = Instant::now();
        let last = self.later.back().and_then(|last| last.at);
        if self.is_drained && last.is_none_or(|last| last + self.budget / STEP_COUNT <= now) {
            let offset = self.read_len;
            self.later.push_back(Arrival { offset, at: Some(now), spent: Duration::ZERO });
        }
        (self.read_len, self.is_drained) = (self.read_len + len as u64, false);
    }

    /// Moves on to the request that begins `input_len` bytes before the end of the input.
    #[inline]
    pub(crate) fn advance(&mut self, input_len: usize) {
        let offset = self.read_len.saturating_sub(input_len as u64);
        while let Some(next) = self.later.pop_front_if(|next| next.offset <= offset) {
            self.front = next;
        }
    }

    /// Notes that the connection begins to execute requests at `now`.
    pub(crate) fn begin_execution(&mut self, now: Instant) {
        self.executes_since = now;
    }

    /// Notes that a new wait for the cluster began at `now`.
    pub(crate) fn begin_wait(&mut self, now: Instant) {
        self.waits_since = now;
    }

    /// Whether the wait that began at `since`, or begins now, is too short to count against a budget.
    pub(crate) fn is_recent(&self, since: &mut Option<Instant>) -> bool {
        self.executes_since <= *since.get_or_insert(self.executes_since) + self.budget / STEP_COUNT
    }

    /// Makes all waits of the request at the front share one budget, until `end_steps`.
    pub(crate) fn begin_steps(&mut self) {
        self.steps_since.get_or_insert_with(Instant::now);
    }

    pub(crate) fn end_steps(&mut self) {
        self.steps_since = None;
    }

    /// Charges the last wait, which has ended with `error`, to the input behind it.
    pub(crate) fn charge(&mut self, error: Unavailable) {
        if let Unavailable::NoSpace | Unavailable::TooNew(_) = error {
            // The cluster has answered, and goes on serving reads.
            return;
        }
        let is_unknown = error == Unavailable::OutcomeUnknown;
        self.cause = if is_unknown { Unavailable::Timeout } else { error };
        let now = Instant::now();
        let since = std::mem::replace(&mut self.waits_since, now);
        for arrival in self.later.iter_mut().chain([&mut self.front]) {
            arrival.spent += now - arrival.at.map_or(since, |at| at.max(since));
        }
    }

    /// The time that the request at the front has spent.
    ///
    /// # Errors
    ///
    /// The reply, if less than an eighth of the budget is left: a write that is sent so late would
    /// likely end with an unknown outcome, for its whole batch.
    pub(crate) fn spent(&self) -> Result<Duration, Unavailable> {
        let spent = self.front.spent;
        let spent = self.steps_since.map_or(spent, |since| spent + since.elapsed());
        if spent.is_zero() || spent < self.budget * 7 / 8 { Ok(spent) } else { Err(self.cause) }
    }

    /// The time from which the budget of the request at the front counts. It does not depend on the
    /// present, so that a process that stands still within a request cannot renew the budget.
    ///
    /// # Errors
    ///
    /// As [`Deadlines::spent`].
    pub(crate) fn budget_start(&self) -> Result<std::time::Instant, Unavailable> {
        self.spent()?;
        let began = self.steps_since.map_or(self.executes_since, |it| it.min(self.executes_since));
        Ok(began.checked_sub(self.front.spent).unwrap_or(began).into_std())
    }

    /// Whether the socket may hold requests that have waited behind a failure.
    pub(crate) fn has_old_backlog(&self) -> bool {
        self.is_charged() && !self.is_drained
    }

    /// Whether the request at the front has waited behind a failure.
    pub(crate) fn is_charged(&self) -> bool {
        !self.front.spent.is_zero()
    }
}

/// The resolution of arrival times, in steps per budget.
const STEP_COUNT: u32 = 32;
/// More than Linux buffers at both ends of a connection. A client that never lets its socket run
/// empty has sent later input after the failure.
pub(crate) const BACKLOG_LEN_MAX: u64 = 16 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_standstill_within_a_request_does_not_renew_its_budget() {
        let mut deadlines = Deadlines::new(Duration::from_secs(2));
        tokio::time::advance(Duration::from_secs(1)).await;
        let began = Instant::now();
        deadlines.begin_execution(began);
        tokio::time::advance(Duration::from_secs(6)).await;
        assert_eq!(deadlines.budget_start(), Ok(began.into_std()));
    }
}
