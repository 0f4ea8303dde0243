//! Delays answers to writers while the log in memory is near its limit: first briefly, then until
//! there is room.
//!
//! A follower that stands still for some hundred milliseconds is healthy. Its processor was busy
//! with other programs. It must not lose the log over that, because a snapshot of everything would
//! cost both sides far more memory than the log. An endpoint sends nothing while its window of batches
//! is full.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

/// Whether answers to writers are delayed.
#[derive(Debug)]
pub struct Backpressure(watch::Sender<Throttle>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Throttle {
    Free,
    Slow,
    Stopped,
}

impl Default for Backpressure {
    fn default() -> Self {
        Self(watch::Sender::new(Throttle::Free))
    }
}

impl Backpressure {
    /// Delays each answer by `MOMENT`, until the guard is dropped.
    pub fn slow_down(&self) -> BackpressureGuard<'_> {
        self.0.send_replace(Throttle::Slow);
        BackpressureGuard(self)
    }

    /// Holds all answers back until the guard is dropped.
    pub fn stop(&self, _hold: &BackpressureGuard<'_>) {
        self.0.send_replace(Throttle::Stopped);
    }

    /// Waits until an answer may be sent.
    pub(crate) async fn passed(&self) {
        if *self.0.borrow() == Throttle::Free {
            return;
        }
        let mut pace = self.0.subscribe();
        // Neither `wait_for` can fail, because `self` owns the sender.
        let _ = timeout(MOMENT, pace.wait_for(|pace| *pace != Throttle::Slow)).await;
        let _ = pace.wait_for(|pace| *pace != Throttle::Stopped).await;
    }
}

/// A guard that ends the backpressure when dropped.
pub struct BackpressureGuard<'a>(&'a Backpressure);

impl Drop for BackpressureGuard<'_> {
    fn drop(&mut self) {
        self.0.0.send_replace(Throttle::Free);
    }
}

/// This delay soon limits each node to about thirty batches a second, which adds a few megabytes to
/// the log while a follower stalls or catches up.
const MOMENT: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn answers_are_slowed_down_and_then_stopped() {
        let backpressure = Backpressure::default();
        assert!(backpressure.passed().now_or_never().is_some());
        let hold = backpressure.slow_down();
        let begun = tokio::time::Instant::now();
        backpressure.passed().await;
        assert_eq!(begun.elapsed(), MOMENT);
        backpressure.stop(&hold);
        let mut waiting = Box::pin(backpressure.passed());
        assert!((&mut waiting).now_or_never().is_none());
        drop(hold);
        assert!(waiting.now_or_never().is_some());
    }
}
