//! Waiting for a condition, never for a time.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

/// Calls `probe` until it succeeds or `within` has passed.
///
/// # Errors
///
/// The last error of `probe`, with `what` as context.
pub fn wait_for<T>(what: &str, within: Duration, probe: impl FnMut() -> Result<T>) -> Result<T> {
    wait_every(PAUSE, what, within, probe)
}

/// [`wait_for`] with a given polling interval, for probes that put load on the nodes.
///
/// # Errors
///
/// The last error of `probe`, with `what` as context.
pub fn wait_every<T>(
    pause: Duration,
    what: &str,
    within: Duration,
    mut probe: impl FnMut() -> Result<T>,
) -> Result<T> {
    let deadline = Instant::now() + within;
    loop {
        match probe() {
            Ok(value) => return Ok(value),
            Err(error) if deadline <= Instant::now() => {
                return Err(error).with_context(|| format!("waited {within:?} for {what}"));
            }
            Err(_) => thread::sleep(pause),
        }
    }
}

/// Waits until the text that `read` returns contains `part`.
///
/// # Errors
///
/// The last text, or the last error of `read`.
pub fn wait_text(
    part: &str,
    within: Duration,
    mut read: impl FnMut() -> Result<String>,
) -> Result<()> {
    wait_for(&format!("{part:?}"), within, || {
        let text = read()?;
        ensure!(text.contains(part), "{text}");
        Ok(())
    })
}

/// Sleeps for one polling interval. The caller must check its condition again afterwards.
pub fn pause() {
    thread::sleep(PAUSE);
}

/// The polling interval: well below the tightest time limit (10 ms), yet long enough to leave the
/// processor to the nodes.
const PAUSE: Duration = Duration::from_millis(2);
