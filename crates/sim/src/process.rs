//! Simulated processes: each has a runtime whose clock advances only when the simulation says so.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, advance, sleep_until};

/// A runtime with a paused clock, for a node or an agent.
pub struct Process {
    /// The runtime; `None` only while it is dropped.
    runtime: Option<Runtime>,
    begun: Instant,
    /// Milliseconds on the process's clock since its start.
    elapsed_ms: u64,
    countdown: Arc<Countdown>,
}

/// Counts the polls of tasks until the process freezes.
#[derive(Default)]
struct Countdown {
    /// One more than the polls that are left; 0 if the process is not to freeze.
    polls: AtomicU32,
    ended: Notify,
}

impl Countdown {
    fn has_ended(&self) -> bool {
        self.polls.load(Ordering::Relaxed) == 1
    }

    fn count(&self) {
        if 1 < self.polls.load(Ordering::Relaxed) && self.polls.fetch_sub(1, Ordering::Relaxed) == 2
        {
            self.ended.notify_waiters();
        }
    }
}

impl Process {
    /// Starts a process that does nothing yet. With `may_freeze`, its runtime can stop after any
    /// poll, which costs time.
    ///
    /// # Errors
    ///
    /// If the runtime cannot be built.
    pub fn start(seed: u64, may_freeze: bool) -> std::io::Result<Self> {
        let mut builder = Builder::new_current_thread();
        builder.enable_time().start_paused(true);
        let countdown = Arc::default();
        instrument(&mut builder, seed, may_freeze.then(|| Arc::clone(&countdown)));
        let runtime = builder.build()?;
        let begun = runtime.block_on(async { Instant::now() });
        Ok(Self { runtime: Some(runtime), begun, elapsed_ms: 0, countdown })
    }

    /// Runs until the process's clock shows `until_ms` since its start, or the process freezes.
    pub fn run(&mut self, until_ms: u64) {
        if let Some(runtime) = &self.runtime
            && self.elapsed_ms < until_ms
            && !self.is_frozen()
        {
            let until = self.begun + Duration::from_millis(until_ms);
            let elapsed = runtime.block_on(async {
                tokio::select! {
                    biased;
                    () = self.countdown.ended.notified() => {}
                    () = sleep_until(until) => {}
                }
                self.begun.elapsed()
            });
            self.elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX).min(until_ms);
        }
    }

    /// Freezes the process after so many more polls, with whatever tasks are runnable then.
    pub fn freeze_after(&self, polls: u32) {
        self.countdown.polls.store(polls.saturating_add(1), Ordering::Relaxed);
    }

    /// Whether the polls of [`Process::freeze_after`] are used up.
    pub fn is_frozen(&self) -> bool {
        self.countdown.has_ended()
    }

    /// Ends or cancels a freeze.
    pub fn thaw(&self) {
        self.countdown.polls.store(0, Ordering::Relaxed);
    }

    /// Moves the clock to `until_ms` in one jump, as a process sees it after a pause.
    pub fn skip(&mut self, until_ms: u64) {
        if let Some(runtime) = &self.runtime
            && self.elapsed_ms < until_ms
        {
            let pause = Duration::from_millis(until_ms - self.elapsed_ms);
            runtime.block_on(async move { advance(pause).await });
            self.elapsed_ms = until_ms;
        }
    }

    /// Calls `begin` in the context of the process's runtime.
    pub fn within<T>(&self, begin: impl FnOnce() -> T) -> T {
        let _runtime = self.runtime.as_ref().map(Runtime::enter);
        begin()
    }

    /// Spawns `work` as a task that dies with the process.
    pub fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<JoinHandle<T>> {
        self.runtime.as_ref().map(|runtime| runtime.spawn(work))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// The result of a task: `None` if it is still under way; `Some(None)` if it died.
pub fn poll_task<T>(task: &mut JoinHandle<T>) -> Option<Option<T>> {
    if !task.is_finished() {
        return None;
    }
    task.now_or_never().map(Result::ok)
}

#[cfg(tokio_unstable)]
fn instrument(builder: &mut Builder, seed: u64, countdown: Option<Arc<Countdown>>) {
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    if let Some(countdown) = countdown {
        // `block_on` then looks at its own future after each task.
        builder.event_interval(1).on_after_task_poll(move |_| countdown.count());
    }
}

/// Without `--cfg tokio_unstable` runs are not repeatable, and processes freeze only when idle.
#[cfg(not(tokio_unstable))]
fn instrument(_builder: &mut Builder, _seed: u64, _countdown: Option<Arc<Countdown>>) {}
