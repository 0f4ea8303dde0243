//! The simulated time and the machine at the beginning of each log line.

use std::cell::Cell;
use std::fmt;

use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

use crate::network::HostId;
use crate::plan::Name;

thread_local!(static RUNNING: Cell<(u64, HostId)> = const { Cell::new((0, 0)) });

/// The timer of a log subscriber.
pub struct LogTime;

impl LogTime {
    /// Notes that `host` runs next on this thread.
    pub(crate) fn set(now_us: u64, host: HostId) {
        RUNNING.set((now_us, host));
    }
}

impl FormatTime for LogTime {
    fn format_time(&self, out: &mut Writer<'_>) -> fmt::Result {
        let (now_us, host) = RUNNING.get();
        write!(out, "{:.3} {:?}", now_us as f64 / 1e6, Name(host))
    }
}
