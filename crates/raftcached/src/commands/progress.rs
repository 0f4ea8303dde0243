//! Progress of long commands on standard error, and Ctrl-C, which ends them with a partial result.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use tokio::signal::unix::{SignalKind, signal};

use crate::streams::print_error;

/// Counts items that are done, and shows the count on standard error every two seconds.
pub(crate) struct Progress {
    done: u64,
    total: u64,
    /// The word after the number, such as "copied".
    what: &'static str,
    shown: Instant,
}

impl Progress {
    pub(crate) fn new(total: usize, what: &'static str) -> Self {
        Self { done: 0, total: total as u64, what, shown: Instant::now() }
    }

    /// Counts `count` more items as done.
    pub(crate) fn add(&mut self, count: usize) {
        self.done += count as u64;
        if SHOWN_EVERY <= self.shown.elapsed() {
            let Self { done, total, what, .. } = self;
            print_error(format_args!("{done} of {total} items {what}"));
            self.shown = Instant::now();
        }
    }
}

/// From now on the first Ctrl-C changes only [`is_interrupted`]. The second one ends the process.
///
/// # Errors
///
/// If the signal handler cannot be installed.
pub(crate) fn catch_interrupt() -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let interrupt = || signal(SignalKind::interrupt());
    let mut interrupts = runtime.block_on(async { interrupt() }).context("SIGINT")?;
    thread::spawn(move || {
        runtime.block_on(async {
            interrupts.recv().await;
            INTERRUPTED.store(true, Ordering::Relaxed);
            interrupts.recv().await;
            std::process::exit(EXIT_INTERRUPTED.into());
        });
    });
    Ok(())
}

/// Whether Ctrl-C was pressed.
pub(crate) fn is_interrupted() -> bool {
    INTERRUPTED.load(Ordering::Relaxed)
}

/// Sleeps for `time`, or until Ctrl-C.
pub(crate) fn sleep_unless_interrupted(time: Duration) {
    let until = Instant::now() + time;
    while !is_interrupted() && Instant::now() < until {
        thread::sleep(LOOK_EVERY.min(until.saturating_duration_since(Instant::now())));
    }
}

static INTERRUPTED: AtomicBool = AtomicBool::new(false);
/// The exit status of a command that Ctrl-C has ended, as a shell shows it.
pub(crate) const EXIT_INTERRUPTED: u8 = 130;
const SHOWN_EVERY: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(50);
