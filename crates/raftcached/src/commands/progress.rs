//! Progress of long commands on standard error, and signals, which end them with a partial result.

use std::sync::OnceLock;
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
    catch(&[SIGINT])
}

/// As [`catch_interrupt`], and also for SIGTERM, and for SIGHUP unless `nohup` has disabled it.
pub(crate) fn catch_termination() -> anyhow::Result<()> {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    let hears_hangup = ignored.is_some_and(|mask| mask & 1 == 0);
    catch(if hears_hangup { &[SIGINT, SIGTERM, SIGHUP] } else { &[SIGINT, SIGTERM] })
}

fn catch(numbers: &[u8]) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    for &number in numbers {
        let signals = runtime.block_on(async { signal(SignalKind::from_raw(number.into())) });
        let mut signals = signals.with_context(|| format!("cannot handle signal {number}"))?;
        runtime.spawn(async move {
            while signals.recv().await.is_some() {
                let is_second = is_interrupted();
                let (_, first_at) = FIRST_SIGNAL.get_or_init(|| (number, Instant::now()));
                if is_second && (number == SIGINT || REPEATED_WITHIN < first_at.elapsed()) {
                    std::process::exit((EXIT_SIGNALLED + number).into());
                }
            }
        });
    }
    thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
    Ok(())
}

/// Whether a signal was caught.
pub(crate) fn is_interrupted() -> bool {
    FIRST_SIGNAL.get().is_some()
}

/// The exit status that a shell shows for the signal that was caught, if any.
pub(crate) fn signal_status() -> Option<u8> {
    FIRST_SIGNAL.get().map(|(number, _)| EXIT_SIGNALLED + number)
}

/// Sleeps for `time`, or until Ctrl-C.
pub(crate) fn sleep_unless_interrupted(time: Duration) {
    let until = Instant::now() + time;
    while !is_interrupted() && Instant::now() < until {
        thread::sleep(LOOK_EVERY.min(until.saturating_duration_since(Instant::now())));
    }
}

static FIRST_SIGNAL: OnceLock<(u8, Instant)> = OnceLock::new();
const SIGHUP: u8 = 1;
const SIGINT: u8 = 2;
const SIGTERM: u8 = 15;
const EXIT_SIGNALLED: u8 = 128;
/// `timeout` and a closing terminal send their signal twice.
const REPEATED_WITHIN: Duration = Duration::from_secs(1);
/// The exit status of a command that Ctrl-C has ended, as a shell shows it.
pub(crate) const EXIT_INTERRUPTED: u8 = EXIT_SIGNALLED + SIGINT;
const SHOWN_EVERY: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(50);
