//! The times at which a dispatcher must run again although nothing has happened.

use tokio::time::Instant;

/// The earliest deadline of each precision.
#[derive(Debug, Default)]
pub(super) struct Timers {
    hold: Option<Instant>,
    other: Option<Instant>,
}

impl Timers {
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// For requests that wait for more of their kind (`env::pace`), to a fraction of a millisecond.
    pub(super) fn hold_until(&mut self, at: Instant) {
        self.hold = Some(self.hold.map_or(at, |known| known.min(at)));
    }

    /// For pauses, polls and budgets, to a millisecond.
    pub(super) fn wake_at(&mut self, at: Instant) {
        self.other = Some(self.other.map_or(at, |known| known.min(at)));
    }

    /// The precise deadline, and the earliest other one.
    pub(super) fn next(&self) -> (Option<Instant>, Option<Instant>) {
        (self.hold, self.other)
    }
}
