//! Part `pages`: the latency and the CPU time of real pages in README's deployment, beside Redis
//! and memcached.

mod browser;
mod cases;
pub(crate) mod crowd;
pub(crate) mod page;
mod program;
mod report;
pub(crate) mod rivals;
pub(crate) mod stores;

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::Bed;
use serde::Serialize;

use self::cases::Load;
use self::crowd::{Crowd, Latency};
use self::rivals::{Redis, Rival};
use self::stores::{Deployment, Durability, Way};
use crate::options::Options;
use crate::{cpu, interrupt};

/// The figures of all cases.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Pages {
    machine: String,
    date: String,
    /// The versions of the other systems.
    versions: String,
    tables: Vec<(Durability, Vec<Row>)>,
}

#[derive(Debug, Serialize)]
struct Row {
    load: String,
    rate: u32,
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
    let mut tables = Vec::new();
    for durability in [Durability::Fsync, Durability::Os, Durability::Memory] {
        let cases = cases::selected(options, durability);
        if cases.is_empty() {
            continue;
        }
        let start = |build| Deployment::start(&build, durability, 1, "");
        let ours = options.builds()?.into_iter().map(start).collect::<Result<Vec<_>>>()?;
        // Beside an earlier build, other systems would only lengthen the time between turns.
        let rivals =
            if options.released.is_some() { Vec::new() } else { rivals(options, durability)? };
        let ways = ours.iter().map(|it| &it.way).chain(rivals.iter().map(|it| &it.way));
        let (ways, mut rows) = (ways.collect::<Vec<_>>(), Vec::new());
        for case in cases {
            eprintln!("{}", case.name);
            rows.extend(alternate(options, &ways, &case.loads).context(case.name)?);
        }
        tables.push((durability, rows));
        ours.into_iter().try_for_each(Deployment::finish)?;
    }
    ensure!(!tables.is_empty(), "no case matches {:?}: try fsync-php or memory", options.cases);
    let (machine, date) = (cpu::machine()?, cpu::date()?);
    let pages = Pages { machine, date, versions: versions(options), tables };
    options.results.as_ref().map_or(Ok(()), |directory| pages.write(directory))?;
    Ok(pages)
}

fn rivals(options: &Options, durability: Durability) -> Result<Vec<Rival>> {
    let like =
        Redis::ALL.into_iter().filter(|it| it.durability == durability && options.has_redis());
    let memcached = (durability == Durability::Memory).then(|| Rival::memcached(options));
    like.map(|redis| Rival::redis(&options.redis, redis)).chain(memcached).collect()
}

fn alternate(options: &Options, ways: &[&Way], loads: &[Load]) -> Result<Vec<Row>> {
    let (mut turns, length) = (Vec::new(), options.rounds().length);
    for load @ Load { title, crowd, program, .. } in loads {
        for way in ways.iter().filter(|way| load.suits(way)) {
            let running = program.map(|program| program.start(*crowd, way)).transpose()?;
            let row = Row { load: title.clone(), rate: crowd.rate, way: way.name, rounds: vec![] };
            turns.push((load, *way, running, row));
        }
    }
    for seed in 0..options.rounds.into() {
        for (load, store, running, row) in &mut turns {
            let (crowd, way) =
                running.as_ref().map_or((load.crowd, *store), |it| (it.crowd, &it.way));
            let turn = || measure(way, Crowd { seed, ..crowd }, length).context(way.name);
            row.rounds.push(match load.neighbours {
                None => turn()?,
                Some(others) => {
                    let round = others.during(store, turn)?.1;
                    let share = f64::from(crowd.rate) / f64::from(crowd.rate + others.rate);
                    Round { cpu_us: share * round.cpu_us, ..round }
                }
            });
        }
    }
    Ok(turns.into_iter().map(|(.., row)| row).collect())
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
    let programs = [(&options.redis, 3), (&options.memcached, 2)];
    let versions = programs.into_iter().filter_map(|(program, words)| {
        let said =
            String::from_utf8(Command::new(program).arg("--version").output().ok()?.stdout).ok()?;
        Some(said.split_whitespace().take(words).collect::<Vec<_>>().join(" "))
    });
    versions.collect::<Vec<_>>().join(", ")
}
