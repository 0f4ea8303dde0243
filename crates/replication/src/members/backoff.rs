//! Spaces out the transfers that a leader makes by choice, so that leadership always settles.

use std::time::Duration;

use tokio::time::Instant;

/// A rest that doubles while transfers for one reason follow each other.
#[derive(Debug)]
pub(crate) struct Backoff {
    /// The time that the reason takes to arise again, if it keeps doing so.
    relapse: Duration,
    /// The last transfer, and the rest after it.
    last: Option<(Instant, Duration)>,
}

impl Backoff {
    pub(crate) fn new(relapse: Duration) -> Self {
        Self { relapse, last: None }
    }

    /// The rest that the last transfer has earned; zero if that transfer is long ago.
    pub(crate) fn rest(&self, now: Instant) -> Duration {
        let recent = self.last.filter(|(at, rest)| now < *at + 2 * (*rest + self.relapse));
        recent.map_or(Duration::ZERO, |(_, rest)| rest)
    }

    /// Counts a transfer, whether or not it succeeds, and returns the rest after it.
    pub(crate) fn note_transfer(&mut self, now: Instant) -> Duration {
        let rest = (2 * self.rest(now)).clamp(REST_MIN, REST_MAX);
        self.last = Some((now, rest));
        rest
    }
}

pub(crate) const REST_MIN: Duration = Duration::from_secs(10);
const REST_MAX: Duration = Duration::from_secs(3600);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_leaves_again_and_again_does_so_ever_more_seldom() {
        let (mut backoff, begun) = (Backoff::new(REST_MIN), Instant::now());
        let (mut rest, mut transfers, mut now) = (backoff.note_transfer(begun), 1, begun);
        while now < begun + Duration::from_secs(3600) {
            // The two other nodes lead for some seconds each.
            now += rest + Duration::from_secs(12);
            (rest, transfers) = (backoff.note_transfer(now), transfers + 1);
        }
        assert_eq!((transfers, rest), (10, REST_MAX));
        assert_eq!(backoff.note_transfer(now + 3 * REST_MAX), REST_MIN);
    }
}
