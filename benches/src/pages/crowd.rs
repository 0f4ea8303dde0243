//! Users who request pages at random times (open loop), each with a session.

mod connection;
mod visits;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use serde::Serialize;

use self::visits::Visits;
use super::page::Page;
use super::stores::Way;
use crate::interrupt;

/// A load of pages.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Crowd {
    pub(crate) page: Page,
    /// Pages per second.
    pub(crate) rate: u32,
    pub(crate) session_len: usize,
    /// Crowds with one seed arrive at the same times.
    pub(crate) seed: u64,
    /// The number of connections that all users share; `None` gives each user one.
    pub(crate) shared: Option<usize>,
    /// A page waits for a random time up to this between its read and its write.
    pub(crate) work_max: Duration,
}

/// One page that has been served.
#[derive(Debug, Clone)]
pub(crate) struct View {
    pub(crate) arrived: Instant,
    /// Includes the wait for a free user, but not the page's own work.
    ms: f64,
}

#[derive(Debug, Clone, Serialize)]
pub(crate) struct Latency {
    pub(crate) count: usize,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) mean_ms: f64,
}

impl Crowd {
    /// Users with sessions of the median size of real applications.
    pub(crate) const fn new(page: Page, rate: u32, seed: u32) -> Self {
        let (seed, work_max) = (seed as u64, Duration::ZERO);
        Self { page, rate, session_len: 700, seed, shared: None, work_max }
    }

    /// Pages that work between their read and their write. Without that wait, the writes of a
    /// shared connection would arrive in runs, and each run would share one commit.
    pub(crate) fn working(page: Page, rate: u32, shared: Option<usize>) -> Self {
        Self { shared, work_max: WORK_MAX, ..Self::new(page, rate, 0) }
    }

    /// Returns the pages that arrive while `event` runs, and its result. Others arrive before, so
    /// that all of them meet a steady load.
    ///
    /// # Errors
    ///
    /// If any reply is an error, a miss or stale.
    pub(crate) fn during<T>(
        self,
        way: &Way,
        event: impl FnOnce() -> Result<T>,
    ) -> Result<(Vec<View>, T)> {
        let (visits, is_over) = (Visits::log_in(self, way)?, AtomicBool::new(false));
        thread::scope(|scope| {
            let users = scope.spawn(|| visits.run(&is_over));
            thread::sleep(WARM_UP);
            let begun = Instant::now();
            let result = event();
            let measured = begun..Instant::now();
            is_over.store(true, Ordering::Relaxed);
            let mut views = users.join().map_err(|_| anyhow!("the users have panicked"))??;
            views.retain(|view| measured.contains(&view.arrived));
            views.sort_by_key(|view| view.arrived);
            Ok((views, result?))
        })
    }

    pub(crate) fn measure(self, way: &Way, length: Duration) -> Result<Latency> {
        Ok(Latency::of(&self.during(way, || interrupt::sleep(length))?.0))
    }

    /// Enough users for pages that take a fifth of a second.
    fn user_count(self) -> usize {
        (self.rate as usize / 5).max(USER_COUNT_MIN)
    }
}

impl Latency {
    pub(crate) fn of(views: &[View]) -> Self {
        let mut all: Vec<_> = views.iter().map(|view| view.ms).collect();
        all.sort_by(f64::total_cmp);
        let count = all.len();
        let [p50_ms, p99_ms] =
            [50, 99].map(|percent| all.get(count * percent / 100).copied().unwrap_or(f64::NAN));
        Self { count, p50_ms, p99_ms, mean_ms: all.iter().sum::<f64>() / count as f64 }
    }
}

const USER_COUNT_MIN: usize = 120;
const WARM_UP: Duration = Duration::from_millis(250);
const WORK_MAX: Duration = Duration::from_millis(20);
