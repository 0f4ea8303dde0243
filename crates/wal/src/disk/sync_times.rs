//! A histogram of the time that syncs of the real disk take. A process has one log, and so one
//! histogram.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The syncs of log files since the start of this process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SyncTimes {
    /// The syncs in each range of [`SyncTimes::BOUNDS_US`], and then those that took longer.
    pub counts: [u64; BUCKET_COUNT],
    /// The time of all syncs, in microseconds.
    pub sum_us: u64,
}

impl SyncTimes {
    /// The upper bounds of the ranges, in microseconds.
    pub const BOUNDS_US: [u64; BUCKET_COUNT - 1] = [
        100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
        1_000_000, 2_500_000, 10_000_000,
    ];

    /// Reads the histogram.
    pub fn now() -> Self {
        let counts = COUNTS.each_ref().map(|count| count.load(Ordering::Relaxed));
        Self { counts, sum_us: SUM_US.load(Ordering::Relaxed) }
    }

    pub(super) fn note(took: Duration) {
        let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        if let Some(count) = COUNTS.get(Self::BOUNDS_US.partition_point(|bound| *bound < us)) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        SUM_US.fetch_add(us, Ordering::Relaxed);
    }
}

const BUCKET_COUNT: usize = 16;
static COUNTS: [AtomicU64; BUCKET_COUNT] = [const { AtomicU64::new(0) }; BUCKET_COUNT];
static SUM_US: AtomicU64 = AtomicU64::new(0);
