//! The times at which a dispatcher must run again although nothing has happened.

use tokio::time::Instant;

/// A reason to run again.
#[derive(Debug, Clone, Copy)]
pub(super) enum Timer {
    /// Requests that wait for more of their kind must leave (`env::pace`).
    Hold,
    /// A node may be tried again.
    Backoff,
    /// A request may have used up its budget.
    Expiry,
    /// A request that has no reply yet is sent again, or to another replica.
    Resend,
    /// A node is to be polled.
    Poll,
    /// An unused stream is closed.
    Idle,
}

/// The earliest deadline for each reason.
#[derive(Debug, Default)]
pub(super) struct Timers([Option<Instant>; Timer::Idle as usize + 1]);

impl Timers {
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Has `timer` fire no later than `at`.
    pub(super) fn set(&mut self, timer: Timer, at: Instant) {
        if let Some(known) = self.0.get_mut(timer as usize) {
            *known = Some(known.map_or(at, |known| known.min(at)));
        }
    }

    /// The deadline that must be met to a fraction of a millisecond, and the earliest other one.
    pub(super) fn next(&self) -> (Option<Instant>, Option<Instant>) {
        let [hold, others @ ..] = self.0;
        (hold, others.into_iter().flatten().min())
    }
}
