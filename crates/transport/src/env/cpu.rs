//! The share of a CPU that this process gets.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::time::{Instant, sleep};

use crate::env::low_priority::{self, BESIDE_CLIENTS};
use crate::env::world::Offload;

/// Measures the CPU time of all threads from its creation on.
pub struct CpuMeter<'a> {
    offload: &'a Offload,
    begun: Instant,
    used: Duration,
}

impl<'a> CpuMeter<'a> {
    /// Starts to measure.
    pub fn new(offload: &'a Offload) -> Self {
        Self { offload, begun: Instant::now(), used: used() }
    }

    /// The share of one CPU. A simulated process uses all that it may.
    pub fn percent(&self) -> u32 {
        if let Offload::Inline(effort) = self.offload {
            return effort.cpu_percent();
        }
        let share = used().saturating_sub(self.used).as_micros() * 100;
        u32::try_from(share / self.begun.elapsed().as_micros().max(1)).unwrap_or(u32::MAX)
    }
}

/// The share of one CPU that the process gets while one more thread spins for `length`. No figure
/// of the system tells that: quotas, other programs and other guests all take their part.
pub async fn spin(offload: &Offload, length: Duration) -> u32 {
    let meter = CpuMeter::new(offload);
    if let Offload::Threads = offload {
        let end = std::time::Instant::now() + length;
        let spin = move || {
            while std::time::Instant::now() < end {
                std::hint::spin_loop();
            }
        };
        // Without the thread, the share is too low, and leadership stays where it is.
        let _ = low_priority::run("trial", BESIDE_CLIENTS, spin).await;
    } else {
        sleep(length).await;
    }
    meter.percent()
}

fn used() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}
