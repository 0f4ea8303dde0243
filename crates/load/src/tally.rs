//! Counts and latencies of the replies.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Serialize;

use crate::Operation;

/// The replies of one run.
#[derive(Debug, Clone)]
pub struct Tally {
    /// Numbers of replies of each kind.
    pub counts: Counts,
    /// From the first request to the last reply.
    pub elapsed: Duration,
    /// The longest time without a hit, a miss or an acknowledged set.
    pub gap: Duration,
    /// Latencies of gets: nanoseconds from the time a request was due to the end of its reply.
    pub get_ns: Histogram<u64>,
    /// Latencies of writes: nanoseconds from the time a request was due to the end of its reply.
    pub set_ns: Histogram<u64>,
}

/// Numbers of replies of each kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Counts {
    /// Gets that found their item.
    pub hits: u64,
    /// Gets that found nothing.
    pub misses: u64,
    /// Writes that were acknowledged.
    pub stored: u64,
    /// Requests that were answered with an error, or not at all.
    pub errors: u64,
    /// Misses of items that had been acknowledged. They may have been evicted, or have expired.
    pub lost: u64,
    /// Gets that found an older version than had been acknowledged.
    pub stale: u64,
}

impl Tally {
    /// A run without replies.
    ///
    /// # Errors
    ///
    /// Never: the bounds of the histograms are right.
    pub(crate) fn new() -> anyhow::Result<Self> {
        let histogram = Histogram::new_with_bounds(1, LATENCY_NS_MAX, 3)?;
        let (get_ns, set_ns) = (histogram.clone(), histogram);
        let (counts, elapsed, gap) = (Counts::default(), Duration::ZERO, Duration::ZERO);
        Ok(Self { counts, elapsed, gap, get_ns, set_ns })
    }

    /// The number of hits, misses and acknowledged sets.
    pub fn replies(&self) -> u64 {
        self.counts.hits + self.counts.misses + self.counts.stored
    }

    /// Hits, misses and acknowledged sets per second.
    #[expect(clippy::cast_precision_loss, reason = "a rate")]
    pub fn per_second(&self) -> f64 {
        self.replies() as f64 / self.elapsed.as_secs_f64().max(f64::MIN_POSITIVE)
    }

    /// Latencies of both operations.
    pub fn latency_ns(&self) -> Histogram<u64> {
        let mut both = self.get_ns.clone();
        // Adding cannot fail, because both histograms have the same bounds.
        let _ = both.add(&self.set_ns);
        both
    }

    pub(crate) fn took(&mut self, operation: Operation, latency: Duration) {
        let latency = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
        let histogram = match operation {
            Operation::Get => &mut self.get_ns,
            Operation::Set | Operation::Touch => &mut self.set_ns,
        };
        histogram.saturating_record(latency);
    }
}

const LATENCY_NS_MAX: u64 = 60_000_000_000;
