//! The time that appends take to become durable.

use tokio::time::{Duration, Instant};

/// Running totals.
#[derive(Debug, Clone, Copy, Default)]
pub struct Writes {
    begun: u64,
    ended: u64,
    total: Duration,
    last: Duration,
    /// Since when the disk has had work, and has finished none.
    silent_since: Option<Instant>,
}

impl Writes {
    pub(super) fn begin(&mut self, now: Instant) {
        self.begun += 1;
        self.silent_since.get_or_insert(now);
    }

    pub(super) fn end(&mut self, begun: Instant) {
        let now = Instant::now();
        (self.ended, self.total) = (self.ended + 1, self.total + (now - begun));
        self.last = now - begun;
        self.silent_since = (self.ended < self.begun).then_some(now);
    }

    /// The mean time of the appends that have ended since `before`. If there are none, the time for
    /// which the disk has been stuck, if it is.
    pub fn mean_since(&self, before: &Self) -> Option<Duration> {
        let count = u32::try_from(self.ended - before.ended).unwrap_or(u32::MAX);
        (self.total - before.total).checked_div(count).or_else(|| self.silent_for())
    }

    /// The time that the last append has taken, or for which the disk is silent, if that is longer.
    pub fn latest(&self) -> Duration {
        self.last.max(self.silent_for().unwrap_or_default())
    }

    pub(super) fn silent_for(&self) -> Option<Duration> {
        self.silent_since.map(|since| since.elapsed())
    }
}
