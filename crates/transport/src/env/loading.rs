//! The progress of a node that loads its items, from its disk or from the leader.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Shows the progress of a long load. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Loading(Arc<Mutex<Option<Load>>>);

#[derive(Debug)]
struct Load {
    what: &'static str,
    begun: Instant,
    logged: Instant,
    done: u64,
    total: u64,
}

/// A load that is under way until this value is dropped.
#[derive(Debug)]
pub struct Step(Loading);

impl Loading {
    /// The progress, in words that follow "is"; `None` unless a load has lasted for a second.
    pub fn report(&self) -> Option<String> {
        self.0.lock().as_ref().filter(|load| SHOWN_AFTER <= load.begun.elapsed()).map(Load::text)
    }

    /// The units that the present load has finished; 0 if there is none.
    pub fn done(&self) -> u64 {
        self.0.lock().as_ref().map_or(0, |load| load.done)
    }

    /// Begins to report on `what`.
    pub fn begin(&self, what: &'static str) -> Step {
        let begun = Instant::now();
        *self.0.lock() = Some(Load { what, begun, logged: begun, done: 0, total: 0 });
        Step(self.clone())
    }

    /// Notes that `done` of `total` units are loaded, and logs that every few seconds.
    pub fn advance(&self, done: u64, total: u64) {
        let mut load = self.0.lock();
        let Some(load) = load.as_mut() else { return };
        (load.done, load.total) = (done.min(total), total);
        if LOG_EVERY <= load.logged.elapsed() {
            load.logged = Instant::now();
            tracing::info!("{}", load.text());
        }
    }
}

impl Load {
    fn text(&self) -> String {
        let Self { what, begun, done, total, .. } = *self;
        if done == 0 {
            return what.to_owned();
        }
        let left_ms = begun.elapsed().as_millis() * u128::from(total - done) / u128::from(done);
        let percent = (u128::from(done) * 100 / u128::from(total)).min(99);
        format!("{what}: {percent} %, about {} s left", left_ms / 1000 + 1)
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        *self.0.0.lock() = None;
    }
}

const SHOWN_AFTER: Duration = Duration::from_secs(1);
const LOG_EVERY: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_long_load_tells_the_time_that_is_left() {
        let loading = Loading::default();
        let step = loading.begin("loading");
        assert_eq!(loading.report(), None, "most loads end at once");
        tokio::time::advance(Duration::from_millis(3100)).await;
        assert_eq!(loading.report().unwrap(), "loading");
        loading.advance(250, 1000);
        assert_eq!(loading.report().unwrap(), "loading: 25 %, about 10 s left");
        loading.advance(7, 0);
        assert_eq!(loading.report().unwrap(), "loading", "the total is not known");
        drop(step);
        assert_eq!(loading.report(), None);
    }
}
