//! An application whose users view pages: each view reads a session, and then writes it.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{Bed, Hosts};
use load::{Dialect, Items, Load, Operation, Shape, Work};
use serde::Serialize;

use crate::interrupt;

/// The way from an application to its session store.
#[derive(Debug, Clone)]
pub(crate) struct Endpoint {
    pub(crate) hosts: Hosts,
    /// The host of the application.
    pub(crate) host: usize,
    pub(crate) address: SocketAddr,
}

/// What the users of one run have seen. Latencies count from the arrival of a page view.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub(crate) struct Views {
    pub(crate) count: u64,
    pub(crate) per_second: f64,
    pub(crate) errors: u64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) max_ms: f64,
}

impl Endpoint {
    /// The agent of the first application.
    pub(crate) fn of(bed: &Bed) -> Self {
        Self { hosts: bed.hosts.clone(), host: bed.host_of(0), address: bed.endpoint(0) }
    }

    /// Stores `count` sessions of `len` random bytes in the text protocol.
    pub(crate) fn log_in(&self, count: usize, len: usize) -> Result<Items> {
        let mut items = Items::new(Shape { count, value_len: len..=len, ttl: TTL }, Dialect::Text);
        let mut look = |_| interrupt::check();
        let fill = || load::visit(self.address, &mut items, Operation::Set, true, &mut look);
        self.hosts.at(self.host, fill)?;
        Ok(items)
    }

    /// Views `rate` pages a second for `length`.
    pub(crate) fn view(&self, items: &mut Items, rate: f64, length: Duration) -> Result<Views> {
        let work = Work::page_views(CONNECTIONS, rate);
        self.open(work, |load| run(load, items, length))
    }

    /// Opens the connections of `work`, for as long as `use_them` takes.
    pub(crate) fn open<T>(
        &self,
        work: Work,
        use_them: impl FnOnce(&mut Load) -> Result<T>,
    ) -> Result<T> {
        self.hosts.at(self.host, || use_them(&mut Load::connect(&[self.address], work)?))
    }
}

/// Runs a load of page views.
///
/// # Errors
///
/// If a session is lost, or older than its last write.
pub(crate) fn run(load: &mut Load, items: &mut Items, length: Duration) -> Result<Views> {
    Views::of(&load.run(items, length, &mut |_| interrupt::check())?)
}

impl Views {
    /// # Errors
    ///
    /// If a session is lost, or older than its last write.
    pub(crate) fn of(seen: &load::Tally) -> Result<Self> {
        let load::Counts { lost, stale, errors, stored, .. } = seen.counts;
        ensure!(lost + stale == 0, "{lost} sessions were lost, and {stale} were stale");
        let [p50_ms, p99_ms, max_ms] =
            [0.5, 0.99, 1.0].map(|at| seen.set_ns.value_at_quantile(at) as f64 / 1e6);
        let per_second = stored as f64 / seen.elapsed.as_secs_f64();
        Ok(Self { count: stored, per_second, errors, p50_ms, p99_ms, max_ms })
    }

    /// p50 and p99, for a table.
    pub(crate) fn cell(&self) -> String {
        format!("{:.1}/{:.1}", self.p50_ms, self.p99_ms)
    }
}

pub(crate) const CONNECTIONS: usize = 200;
pub(crate) const SESSION_LEN: usize = 4000;
const TTL: u32 = 7200;
