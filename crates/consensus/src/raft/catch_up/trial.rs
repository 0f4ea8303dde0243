//! Finds out whether slowing the writers speeds a copy up.
//!
//! It does if both compete for the leader's link or CPU: the copy then gains what the writers give
//! up. It does not if the follower's own link or disk is the limit. No measurement tells these apart
//! beforehand, so the leader tries. A trial that fails has cost the writers half a second.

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
    /// Writers are no longer slowed for this copy.
    Failed,
}

type Mark = (Instant, Totals);

impl Trial {
    /// Notes that the copy is not behind. Rates count from here, because until now the copy may
    /// only have filled its socket's buffer.
    pub(super) fn restart(&mut self, now: Mark) {
        if !matches!(self, Self::Failed) {
            *self = Self::Watching(now);
        }
    }

    /// Whether each writer may be limited to `limit` bytes per second.
    pub(super) fn allows(&mut self, limit: u32, (now, totals): Mark) -> bool {
        let since = |(at, earlier): Mark| {
            let (written, copied) =
                (totals.written - earlier.written, totals.copied - earlier.copied);
            (now - at, Totals { written, copied })
        };
        match *self {
            Self::Unneeded | Self::Failed => {}
            Self::Watching(mark) => {
                let (time, Totals { written, copied }) = since(mark);
                let rate = |bytes: u64| bytes * 1000 / millis(time).max(1);
                let before = Totals { written: rate(written), copied: rate(copied) };
                // A higher limit cannot have slowed anybody.
                if u64::from(limit) < before.written {
                    *self = Self::Running { since: (now, totals), before };
                }
            }
            Self::Running { since: mark, before } => {
                let (time, Totals { written, copied }) = since(mark);
                let bytes = |rate: u64, time| rate.saturating_mul(millis(time)) / 1000;
                let spared = bytes(before.written, time).saturating_sub(written);
                let gained = copied.saturating_sub(bytes(before.copied, time));
                if bytes(before.written, COST_MAX) < spared && gained < spared / SPARED_PER_GAINED {
                    tracing::warn!("a follower's own link or disk is too slow for the writes");
                    *self = Self::Failed;
                }
            }
        }
        !matches!(self, Self::Failed)
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The trial is judged once the writers have lost the work of this time. Pages wait no longer.
const COST_MAX: Duration = Duration::from_millis(500);
/// A shared link passes every byte on, but TCP and the copy's throttle take a moment to use it.
const SPARED_PER_GAINED: u64 = 4;
