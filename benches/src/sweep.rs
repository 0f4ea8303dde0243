//! Part `sweep`: pages at short and long round trips and syncs. A wait of raftcached's own shows as
//! a cliff in the time above the limit.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_tests::{Bed, Link};
use serde::Serialize;

use crate::options::Options;
use crate::pages::crowd::{Crowd, Latency};
use crate::pages::page::Page;
use crate::pages::stores::{Deployment, Durability};

#[derive(Debug, Default, Serialize)]
pub(crate) struct Sweep(Vec<Row>);

#[derive(Debug, Serialize)]
struct Row {
    case: String,
    build: &'static str,
    page: Page,
    round_trip_ms: f64,
    sync_ms: f64,
    latency: Latency,
}

/// Measures each case that `--case` selects. The table is empty without root.
///
/// # Errors
///
/// If a process does not start or ends, or a reply is wrong.
pub(crate) fn run(options: &Options) -> Result<Sweep> {
    let mut rows = Vec::new();
    for agents in [1, 30].into_iter().filter(|_| Bed::is_possible()) {
        let name = |(page, round_trip_ms, sync_ms): &(Page, f64, f64)| {
            format!("{}-agents{agents}-rtt{round_trip_ms}-sync{sync_ms}", page.name.to_lowercase())
        };
        let points: Vec<_> = points().filter(|point| options.selects(&name(point))).collect();
        if points.is_empty() {
            continue;
        }
        let start = |build| Deployment::start(&build, Durability::Fsync, agents, "");
        let all = options.builds()?.into_iter().map(start).collect::<Result<Vec<_>>>()?;
        for point @ (page, round_trip_ms, sync_ms) in points {
            for deployment in &all {
                let round_trip = Duration::from_secs_f64(round_trip_ms / 1e3);
                deployment.set_links(Link::with_round_trip(round_trip))?;
                deployment.set_sync(Duration::from_secs_f64(sync_ms / 1e3));
                let (case, way) = (name(&point), &deployment.way);
                let crowd = Crowd::new(page, options.rate, 0);
                let latency = crowd.measure(way, options.measured()).context(case.clone())?;
                rows.push(Row { case, build: way.name, page, round_trip_ms, sync_ms, latency });
            }
        }
        all.into_iter().try_for_each(Deployment::finish)?;
    }
    Ok(Sweep(rows))
}

/// PHP has the most writes, and Spring the most reads.
fn points() -> impl Iterator<Item = (Page, f64, f64)> {
    let steps = [1.0, 2.0, 5.0, 10.0, 20.0];
    let round_trips = steps.map(|ms| (Page::PHP, ms, 0.1));
    let syncs = steps.map(|ms| (Page::PHP, 0.1, ms));
    let both = [(Page::PHP, 20.0, 20.0), (Page::SPRING, 5.0, 0.1), (Page::SPRING, 20.0, 0.1)];
    [(Page::PHP, 0.1, 0.1)].into_iter().chain(syncs).chain(round_trips).chain(both)
}

impl fmt::Display for Sweep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:52}  limit     p50    mean     p99  above  syncs", "sweep, ms")?;
        for Row { case, build, page, round_trip_ms, sync_ms, latency } in &self.0 {
            let Latency { p50_ms, mean_ms, p99_ms, .. } = latency;
            let limit = page.limit_ms(*round_trip_ms, *sync_ms);
            write!(f, "{case:30} {build:21} {limit:6.1} {p50_ms:7.1} {mean_ms:7.1} {p99_ms:7.1}")?;
            write!(f, " {:6.1}", p50_ms - limit)?;
            // Beside long syncs, other delays hardly count.
            if 10.0 <= *sync_ms {
                let waited = mean_ms - page.limit_ms(*round_trip_ms, 0.0);
                write!(f, " {:6.2}", waited / page.limit_ms(0.0, *sync_ms))?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}
