//! The clocks of an endpoint.

use std::time::{Duration, SystemTime};

use engine::UnixMillis;
use nix::time::{ClockId, clock_gettime};

/// Reads a monotonic clock in milliseconds, with a resolution of a few milliseconds.
///
/// The clock suits timeouts measured in seconds. A reading only copies a number, so a connection
/// can afford one whenever it is served.
pub(crate) fn coarse_ms() -> u64 {
    read_ms(ClockId::CLOCK_MONOTONIC_COARSE)
}

/// Reads the wall clock, as cheaply as [`coarse_ms`]. This clock advances while the machine is
/// suspended, and may jump.
pub(crate) fn coarse_wall_ms() -> u64 {
    read_ms(ClockId::CLOCK_REALTIME_COARSE)
}

/// Milliseconds since boot. This clock advances while the machine is suspended, and never jumps.
pub(crate) fn boot_ms() -> u64 {
    read_ms(ClockId::CLOCK_BOOTTIME)
}

fn read_ms(clock: ClockId) -> u64 {
    // The call fails only for a clock that does not exist.
    let now = clock_gettime(clock).map_or(Duration::ZERO, Duration::from);
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}

/// Reads the wall clock, to which the absolute exptimes of clients refer.
pub(crate) fn wall_clock() -> UnixMillis {
    if let Ok(now) = WALL_CLOCK.try_with(|now| *now) {
        return now;
    }
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    UnixMillis(u64::try_from(now.as_millis()).unwrap_or(u64::MAX))
}

tokio::task_local! {
    /// The wall clock of the calling task, if the task serves a simulated connection.
    pub(crate) static WALL_CLOCK: UnixMillis;
}
