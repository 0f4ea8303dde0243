//! Part `pages`: the latency and the CPU time of real pages in README's deployment, beside Valkey
//! and memcached.

pub(crate) mod crowd;
pub(crate) mod page;
mod report;
pub(crate) mod stores;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::Bed;
use serde::Serialize;

use self::crowd::{Crowd, Latency};
use self::page::Page;
use self::stores::{Deployment, Durability, Rival, Way};
use crate::options::Options;
use crate::summary::median;
use crate::{cpu, interrupt};

/// The figures of all cases.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Pages {
    machine: String,
    date: String,
    /// The versions of the other systems.
    versions: String,
    rate: u32,
    cases: Vec<Case>,
}

#[derive(Debug, Serialize)]
struct Case {
    durability: Durability,
    page: Page,
    /// raftcached comes first.
    rows: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    way: &'static str,
    rounds: Vec<Round>,
}

#[derive(Debug, Serialize)]
struct Round {
    latency: Latency,
    /// CPU time of all processes but the application, per page.
    cpu_us: f64,
    /// How often the threads of each process have been woken, per page.
    wake_ups: Vec<f64>,
}

/// Measures each case that `--case` selects, and writes the results where the options say.
///
/// # Errors
///
/// If no case matches, a process does not start or ends, or a reply is wrong.
pub(crate) fn run(options: &Options) -> Result<Pages> {
    if !Bed::is_possible() {
        ensure!(!options.assert, "the part pages needs root");
        return Ok(Pages::default());
    }
    let mut cases = Vec::new();
    for durability in [Durability::Fsync, Durability::Os, Durability::Memory] {
        let name = |page: &Page| format!("{}-{}", durability.name(), page.name.to_lowercase());
        let pages: Vec<_> = Page::ALL.into_iter().filter(|it| options.selects(&name(it))).collect();
        if pages.is_empty() {
            continue;
        }
        let directory = tempfile::tempdir().context("creating a directory for logs")?;
        let start = |build| Deployment::start(&build, durability, 1, "");
        let ours = options.builds()?.into_iter().map(start).collect::<Result<Vec<_>>>()?;
        let mut rivals = Vec::new();
        if options.has_valkey() {
            rivals.push(Rival::valkey(options, &options.valkey, directory.path(), durability)?);
        }
        if durability == Durability::Memory {
            rivals.push(Rival::memcached(options, directory.path()).context("starting memcached")?);
        }
        for page in pages {
            eprintln!("{}", name(&page));
            let ways = ours.iter().map(|it| &it.way).chain(rivals.iter().flat_map(|it| &it.ways));
            let ways: Vec<_> = ways.filter(|way| way.suits(page)).collect();
            let rows = alternate(options, &ways, page).with_context(|| name(&page))?;
            cases.push(Case { durability, page, rows });
        }
        ours.into_iter().try_for_each(Deployment::finish)?;
    }
    ensure!(!cases.is_empty(), "no case matches {:?}: try fsync-php or memory", options.cases);
    let pages = Pages {
        machine: cpu::machine()?,
        date: cpu::date()?,
        versions: versions(options),
        rate: options.rate,
        cases,
    };
    options.results.as_ref().map_or(Ok(()), |directory| pages.write(directory))?;
    Ok(pages)
}

fn alternate(options: &Options, ways: &[&Way], page: Page) -> Result<Vec<Row>> {
    let mut rows: Vec<_> = ways.iter().map(|it| Row { way: it.name, rounds: Vec::new() }).collect();
    for round in 0..options.rounds {
        for (way, row) in ways.iter().zip(&mut rows) {
            let crowd = Crowd::new(page, options.rate, round);
            row.rounds.push(measure(way, crowd, options.rounds().length).context(way.name)?);
        }
    }
    Ok(rows)
}

fn measure(way: &Way, crowd: Crowd, length: Duration) -> Result<Round> {
    let woken = || way.pids.iter().map(|pid| cpu::wake_ups(*pid)).collect::<Result<Vec<_>>>();
    let (views, (used, woken)) = crowd.during(way, || {
        let woken_before = woken()?;
        let before = cpu::cpu_time(&way.pids)?;
        interrupt::sleep(length)?;
        let used = cpu::cpu_time(&way.pids)?.saturating_sub(before);
        Ok((used, woken()?.into_iter().zip(woken_before)))
    })?;
    let count = views.len().max(1) as f64;
    let wake_ups = woken.map(|(after, before)| after.saturating_sub(before) as f64 / count);
    let cpu_us = used.as_secs_f64() * 1e6 / count;
    Ok(Round { latency: Latency::of(&views), cpu_us, wake_ups: wake_ups.collect() })
}

/// The first words that the other systems say about their versions.
fn versions(options: &Options) -> String {
    let programs = [
        (&*options.valkey, "--version", 3),
        (Path::new("haproxy"), "-v", 3),
        (&options.memcached, "--version", 2),
    ];
    let versions = programs.into_iter().filter_map(|(program, option, words)| {
        let said =
            String::from_utf8(Command::new(program).arg(option).output().ok()?.stdout).ok()?;
        Some(said.split_whitespace().take(words).collect::<Vec<_>>().join(" "))
    });
    versions.collect::<Vec<_>>().join(", ")
}

impl Row {
    /// The median of a figure over all rounds.
    fn median(&self, figure: impl Fn(&Round) -> f64) -> f64 {
        median(self.rounds.iter().map(figure).collect())
    }
}
