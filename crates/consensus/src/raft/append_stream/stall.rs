//! Notices an append stream that makes no progress, so that openraft opens another one.
//!
//! Keep-alives reveal a dead peer, but not a connection that is stuck towards a live one, as TCP's
//! backoff leaves it for seconds after heavy packet loss. A new connection has no backoff.
//!
//! The wait starts anew with each reply and each sign of progress. A stream that is given up in
//! error, because the follower's disk is slow, costs one window of appends that is sent again.

use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Interval, MissedTickBehavior, interval};

/// How long a follower has been silent about the oldest unanswered append.
pub(super) struct Stall {
    /// Ticks are counted, so that a pause of this process is not held against the follower.
    ticks: Interval,
    waited: Duration,
    limit: Duration,
}

impl Stall {
    pub(super) fn new(limit: Duration) -> Self {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { ticks, waited: Duration::ZERO, limit }
    }

    /// Notes a reply, or a sign of progress.
    pub(super) fn note_progress(&mut self) {
        self.waited = Duration::ZERO;
    }

    /// Ready when the stream is to be given up. `oldest` is the size of the oldest unanswered append.
    pub(super) fn poll(&mut self, oldest: Option<usize>, context: &mut Context<'_>) -> Poll<()> {
        while self.ticks.poll_tick(context).is_ready() {
            self.waited = oldest.map_or(Duration::ZERO, |_| self.waited + TICK);
            let work = oldest.unwrap_or(0) as u64 / DISK_RATE_MIN;
            if self.limit + Duration::from_secs(work) < self.waited {
                return Poll::Ready(());
            }
        }
        Poll::Pending
    }
}

/// The cause with which a stream is given up.
#[derive(Debug, thiserror::Error)]
#[error("the follower does not answer appends")]
pub(super) struct Stalled;

const TICK: Duration = Duration::from_secs(1);
/// The slowest disk for which an append is never given up, in bytes per second.
const DISK_RATE_MIN: u64 = 4_000_000;

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::time::{Instant, timeout};

    use super::*;

    const LIMIT: Duration = Duration::from_secs(3);

    async fn seconds_until_given_up(stall: &mut Stall, oldest: Option<usize>, most: u64) -> u64 {
        let begun = Instant::now();
        let _ = timeout(Duration::from_secs(most), poll_fn(|it| stall.poll(oldest, it))).await;
        begun.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn only_silent_work_on_a_large_append_gets_more_time() {
        let cases = [
            ("idle", None, 3600),
            ("small", Some(100), 3),
            ("a full message", Some(1 << 20), 3),
            ("a large item on a slow disk", Some(100_000_000), 28),
        ];
        for (case, oldest, want) in cases {
            let mut stall = Stall::new(LIMIT);
            assert_eq!(seconds_until_given_up(&mut stall, oldest, 3600).await, want, "{case}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn progress_restarts_the_wait() {
        let mut stall = Stall::new(LIMIT);
        for _ in 0..10 {
            assert_eq!(seconds_until_given_up(&mut stall, Some(100), 2).await, 2);
            stall.note_progress();
        }
        assert_eq!(seconds_until_given_up(&mut stall, Some(100), 3600).await, 4);
    }
}
