//! The one formula for pauses between attempts: half of the time for which the trouble has lasted.
//!
//! So a pause prolongs an outage by half at most, and never by more than [`PAUSE_MAX`]. News of a
//! node, such as its election, ends the pause at once.
//!
//! All requests to a node share its pause. A node retries its writes together with its read
//! barriers, because reads may be waiting for a write.

use std::time::Duration;

use tokio::time::Instant;

/// The failures of one node since it last served a request.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Backoff(Option<Failures>);

#[derive(Debug, Clone, Copy)]
struct Failures {
    first: Instant,
    /// The last failure or attempt.
    last: Instant,
}

/// The limits of the pauses of one endpoint towards one node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pauses {
    pub(super) longest: Duration,
    /// An endpoint at which no request waits leaves the nodes to the others.
    pub(super) is_idle: bool,
}

impl Pauses {
    /// The earliest time after an attempt at `last`, in trouble that began at `since`.
    pub(super) fn after(self, last: Instant, since: Instant) -> Instant {
        let pause = if self.is_idle { self.longest } else { (last - since) / 2 };
        last + pause.clamp(PAUSE_MIN, self.longest)
    }
}

impl Backoff {
    pub(super) fn fail(&mut self, now: Instant) {
        // A node that has not been needed for a while gets a fresh start.
        let earlier = self.0.filter(|failures| now < failures.last + FORGOTTEN_AFTER);
        self.0 = Some(Failures { first: earlier.map_or(now, |it| it.first), last: now });
    }

    /// Notes an attempt, so that all requests together make one for each pause.
    pub(super) fn attempt(&mut self, now: Instant) {
        self.0 = self.0.filter(|failures| now < failures.last + FORGOTTEN_AFTER);
        self.0.iter_mut().for_each(|failures| failures.last = now);
    }

    pub(super) fn reset(&mut self) {
        self.0 = None;
    }

    /// When the next attempt may begin; `None`: at any time.
    pub(super) fn due(self, pauses: Pauses) -> Option<Instant> {
        self.0.map(|failures| pauses.after(failures.last, failures.first))
    }
}

/// The longest pause of the endpoint `id`. It differs between endpoints, so that those which have
/// failed together do not try again together.
pub(super) fn longest_pause(id: u64) -> Duration {
    PAUSE_MAX - PAUSE_MAX * 3 / 8 * u32::from(id.to_le_bytes()[0]) / 255
}

pub(super) const PAUSE_MIN: Duration = Duration::from_millis(4);
pub(super) const PAUSE_MAX: Duration = Duration::from_millis(800);
/// Shorter than `Timing::listening`, so that a shard that comes back empty is called before it
/// serves.
pub(super) const PAUSE_MAX_OF_SHARDS: Duration = Duration::from_millis(400);
/// Longer than the longest pause, and than an attempt with the default timeouts.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(5);
