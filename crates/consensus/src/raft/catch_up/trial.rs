//! Finds out whether slowing the writers speeds a copy up.
//!
//! It does if both compete for the leader's link or CPU: the copy then gains what the writers give
//! up. It does not if the follower's own link or disk is the limit. No measurement tells these apart
//! beforehand, so the leader tries. A trial that fails ends after [`TIME_MAX`], whatever the traffic
//! does, and sooner if it has cost the writers half a second.

use std::time::Duration;

use tokio::time::Instant;

use super::arrears::Totals;

#[derive(Debug, Clone, Copy, Default)]
pub(super) enum Trial {
    #[default]
    Unneeded,
    /// The copy has been falling behind since then, and no writer has been slowed.
    Watching(Mark),
    /// Writers have been slowed since `since`. `before` are the bytes per second without a limit.
    Running { since: Mark, before: Totals },
    /// Writers have been released since then.
    Failed(Instant),
}

type Mark = (Instant, Totals);

impl Trial {
    /// Notes that the copy is not behind. Rates count from here, because until now the copy may
    /// only have filled its socket's buffer.
    pub(super) fn restart(&mut self, now: Mark) {
        if !matches!(self, Self::Failed(_)) {
            *self = Self::Watching(now);
        }
    }

    /// Whether a failure is so old that it may no longer hold.
    pub(super) fn has_expired(&self, now: Instant) -> bool {
        matches!(*self, Self::Failed(at) if FAILURE_HOLDS <= now - at)
    }

    /// Whether each writer may be limited to `limit` bytes per second.
    pub(super) fn allows(&mut self, limit: u32, (now, totals): Mark) -> bool {
        let since = |(at, earlier): Mark| {
            let (written, copied) =
                (totals.written - earlier.written, totals.copied - earlier.copied);
            (now - at, Totals { written, copied })
        };
        match *self {
            Self::Unneeded | Self::Failed(_) => {}
            Self::Watching(mark) => {
                let (time, Totals { written, copied }) = since(mark);
                let rate = |bytes: u64| bytes * 1000 / millis(time).max(1);
                // A copy that competes with the writes gets about as much as they do. Up to that
                // share, a gain only shows that the follower's link is erratic.
                let copied = copied.max(written * FAIR_PERCENT / 100);
                let before = Totals { written: rate(written), copied: rate(copied) };
                // A higher limit cannot have slowed anybody.
                if u64::from(limit) < before.written {
                    *self = Self::Running { since: (now, totals), before };
                }
            }
            Self::Running { since: mark, before } => {
                let (time, Totals { written, copied }) = since(mark);
                let bytes = |rate: u64, time| rate.saturating_mul(millis(time)) / 1000;
                let unlimited = bytes(before.written, time);
                let spared = unlimited.saturating_sub(written);
                let gained = copied.saturating_sub(bytes(before.copied, time));
                let is_due = TIME_MAX <= time || bytes(before.written, COST_MAX) < spared;
                if is_due
                    && (spared < unlimited / WRITTEN_PER_SPARED
                        || gained < spared / SPARED_PER_GAINED)
                {
                    tracing::warn!(
                        spared,
                        gained,
                        "a follower's own link or disk is too slow for the writes"
                    );
                    *self = Self::Failed(now);
                }
            }
        }
        !matches!(self, Self::Failed(_))
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Most of this time may pass before anybody is slowed, because each connection begins with a burst.
const TIME_MAX: Duration = Duration::from_secs(3);
/// The trial is judged sooner if the writers have lost the work of this time.
const COST_MAX: Duration = Duration::from_millis(500);
/// A follower may recover, and a trial may err. Each wrong verdict delays a copy for this long,
/// while a follower that stays slow costs the heaviest writers one trial in each such period.
const FAILURE_HOLDS: Duration = Duration::from_secs(60);
/// The share of a competing copy, in percent of the writes, with a margin for TCP's unfairness, and
/// for the writes that had the link to themselves when the copy began.
const FAIR_PERCENT: u64 = 66;
/// A shared link passes every byte on, but TCP and the copy's throttle take a moment to use it.
const SPARED_PER_GAINED: u64 = 4;
/// A limit that takes less from the writers only delays their replies.
const WRITTEN_PER_SPARED: u64 = 16;
