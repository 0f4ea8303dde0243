//! The rate limit of a copy.

use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use crate::commands::progress::sleep_unless_interrupted;

/// Spreads bytes over time. The default has no limit.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Pace {
    mib_per_s: Option<NonZeroU32>,
    /// The time at which the bytes so far are due.
    due: Option<Instant>,
}

impl Pace {
    pub(super) fn new(mib_per_s: Option<NonZeroU32>) -> Self {
        Self { mib_per_s, due: None }
    }

    /// Waits until `len` more bytes are within the limit.
    pub(super) fn pass(&mut self, len: usize) {
        let delay = self.delay(len, Instant::now());
        if SLACK < delay {
            sleep_unless_interrupted(delay);
        }
    }

    fn delay(&mut self, len: usize, now: Instant) -> Duration {
        let Some(rate) = self.mib_per_s else { return Duration::ZERO };
        let time = Duration::from_secs(len as u64) / (1 << 20) / rate.get();
        // Idle time earns no credit, because a burst would follow it.
        let due = (self.due.unwrap_or(now) + time).max(now);
        *self.due.insert(due) - now
    }
}

/// Shorter delays add up, so that small items cost no system call each.
const SLACK: Duration = Duration::from_millis(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_counts_towards_the_delay_and_idle_time_does_not() {
        let (mut pace, began) = (Pace::new(NonZeroU32::new(10)), Instant::now());
        let delay_at = |ms| pace.delay(1 << 20, began + Duration::from_millis(ms)).as_millis();
        assert_eq!([0, 130, 9000, 9000].map(delay_at), [100, 70, 0, 100]);
    }
}
