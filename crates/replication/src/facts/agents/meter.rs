//! Turns counters into recent counts, which compare the traffic of endpoints at different times.

use std::time::Duration;

use tokio::time::Instant;

/// The growth of a counter, of which each part fades by a factor of e in [`FADES_IN`].
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Meter {
    total: Option<u64>,
    recent: f64,
    grown_at: Option<Instant>,
}

impl Meter {
    /// Takes the counter's value. The first value, and one after a reset, add nothing.
    pub(super) fn note(&mut self, total: u64) {
        let growth = total.saturating_sub(self.total.replace(total).unwrap_or(total));
        if growth != 0 {
            (self.recent, self.grown_at) = (self.recent() + growth as f64, Some(Instant::now()));
        }
    }

    pub(super) fn has_grown_within(&self, time: Duration) -> bool {
        self.grown_at.is_some_and(|at| at.elapsed() < time)
    }

    pub(super) fn recent(&self) -> f64 {
        let fading = |at: Instant| (-at.elapsed().div_duration_f64(FADES_IN)).exp();
        self.recent * self.grown_at.map_or(0.0, fading)
    }
}

/// Traffic that moves to another endpoint is half counted there when its agent counts as silent.
const FADES_IN: Duration = Duration::from_secs(15);
