//! Part `pages`: the latency and the CPU time of a page view in the reference deployment, beside
//! memcached and Redis, at rising rates.

pub(crate) mod floor;
mod report;
pub(crate) mod stores;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::Bed;
use load::{Items, Operation, Work};
use serde::Serialize;

use self::stores::{Store, Way};
use crate::application::{self, CONNECTIONS, Views};
use crate::cpu;
use crate::options::Options;

/// The figures of all cases.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Pages {
    machine: String,
    date: String,
    /// The versions of the other systems.
    versions: String,
    rows: Vec<Row>,
}

/// One way to a store, under one load.
#[derive(Debug, Serialize)]
struct Row {
    case: Case,
    rate: u32,
    way: &'static str,
    rounds: Vec<Round>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
struct Case {
    has_tls: bool,
    kilobytes: usize,
    write: Operation,
}

#[derive(Debug, Clone, Serialize)]
struct Round {
    views: Views,
    /// CPU time of all processes but the application, per page view.
    cpu_us: f64,
    /// How often the threads of each process have been woken, per page view.
    wake_ups: Vec<f64>,
}

/// Measures each case that `--case` selects, and writes the results where the options say.
///
/// # Errors
///
/// If no case matches, a process does not start or ends, or a session is lost.
pub(crate) fn run(options: &Options) -> Result<Pages> {
    if !Bed::is_possible() {
        ensure!(!options.assert, "the part pages needs root");
        return Ok(Pages::default());
    }
    let mut rows = Vec::new();
    for has_tls in [false, true] {
        for kilobytes in [4, 1, 20] {
            let cases =
                [Operation::Set, Operation::Touch].map(|write| Case { has_tls, kilobytes, write });
            let cases: Vec<_> =
                cases.into_iter().filter(|it| options.selects(&it.name())).collect();
            if cases.is_empty() {
                continue;
            }
            let directory = tempfile::tempdir().context("creating a directory for logs")?;
            let mut stores = stores::start(options, directory.path(), has_tls, kilobytes * 1000)?;
            for case in cases {
                eprintln!("{}", case.name());
                rows.extend(sweep(options, &mut stores, case).with_context(|| case.name())?);
            }
            stores.into_iter().try_for_each(Store::finish)?;
        }
    }
    ensure!(
        !rows.is_empty(),
        "no case matches {:?}: try plain-4k-set, tls or touch",
        options.cases
    );
    let (machine, date, versions) = (cpu::machine()?, cpu::date()?, stores::versions(options));
    let pages = Pages { machine, date, versions, rows };
    options.results.as_ref().map_or(Ok(()), |directory| pages.write(directory))?;
    Ok(pages)
}

/// Measures all ways in turn at each rate. A way that is saturated gets no higher rate.
fn sweep(options: &Options, stores: &mut [Store], case: Case) -> Result<Vec<Row>> {
    let (mut rows, turns) = (Vec::<Row>::new(), options.rounds());
    for &rate in &options.rates {
        let first = rows.len();
        for _ in 0..turns.count {
            for Store { ways, items, .. } in &mut *stores {
                for way in &*ways {
                    if rows.iter().take(first).any(|row| row.way == way.name && row.is_saturated())
                    {
                        continue;
                    }
                    let round =
                        measure(way, items, case.write, rate, turns.length).context(way.name)?;
                    match rows.iter_mut().skip(first).find(|row| row.way == way.name) {
                        Some(row) => row.rounds.push(round),
                        None => rows.push(Row { case, rate, way: way.name, rounds: vec![round] }),
                    }
                }
            }
        }
    }
    Ok(rows)
}

fn measure(
    way: &Way,
    items: &mut Items,
    write: Operation,
    rate: u32,
    length: Duration,
) -> Result<Round> {
    way.endpoint.open(Work::page_views(write, CONNECTIONS, rate.into()), |load| {
        // Each connection is used before the clock starts.
        let warm_up = Duration::from_secs(CONNECTIONS as u64 + 20) / rate;
        application::run(load, items, warm_up)?;
        let woken = || way.pids.iter().map(|pid| cpu::wake_ups(*pid)).collect::<Result<Vec<_>>>();
        let (woken_before, before) = (woken()?, cpu::cpu_time(&way.pids)?);
        let views = application::run(load, items, length)?;
        let used = cpu::cpu_time(&way.pids)?.saturating_sub(before);
        let count = views.count.max(1) as f64;
        let per_view = |(after, before): (u64, u64)| after.saturating_sub(before) as f64 / count;
        let wake_ups = woken()?.into_iter().zip(woken_before).map(per_view).collect();
        Ok(Round { views, cpu_us: used.as_secs_f64() * 1e6 / count, wake_ups })
    })
}

impl Case {
    fn name(self) -> String {
        let security = if self.has_tls { "tls" } else { "plain" };
        format!("{security}-{}k-{}", self.kilobytes, self.write.name())
    }
}

impl Row {
    /// The median of a figure over all rounds.
    fn median(&self, figure: impl Fn(&Round) -> f64) -> f64 {
        let mut figures: Vec<_> = self.rounds.iter().map(figure).collect();
        figures.sort_by(f64::total_cmp);
        figures.get(figures.len() / 2).copied().unwrap_or(f64::NAN)
    }

    /// p50 and p99 in milliseconds, and CPU time in microseconds.
    fn figures(&self) -> [f64; 3] {
        let figures: [fn(&Round) -> f64; 3] =
            [|it| it.views.p50_ms, |it| it.views.p99_ms, |it| it.cpu_us];
        figures.map(|figure| self.median(figure))
    }

    fn is_saturated(&self) -> bool {
        SATURATED_MS < self.median(|round| round.views.p50_ms)
            || self.rounds.iter().any(|round| round.views.errors != 0)
    }
}

/// A median above this shows a queue that grows for as long as the run lasts.
const SATURATED_MS: f64 = 50.0;
