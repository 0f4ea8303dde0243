//! Part `ceiling`: the most pages a second that README's deployment serves with a p99 under 100 ms.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::Bed;
use serde::Serialize;

use crate::options::Options;
use crate::pages::crowd::{Crowd, Latency};
use crate::pages::page::Page;
use crate::pages::stores::{Deployment, Durability};
use crate::summary::Spread;
use crate::{cpu, interrupt};

#[derive(Debug, Default, Serialize)]
pub(crate) struct Ceilings(Vec<Row>);

#[derive(Debug, Serialize)]
struct Row {
    case: &'static str,
    build: &'static str,
    /// The fastest probe of each search that has met the limit.
    rounds: Vec<Probe>,
}

#[derive(Debug, Serialize)]
struct Probe {
    rate: u32,
    latency: Latency,
    /// The cores that all agents have used together.
    agent_cores: f64,
    leader_cores: f64,
}

/// Measures each case that `--case` selects. The table is empty without root.
///
/// # Errors
///
/// If a process does not start or ends, a reply is wrong, or no rate meets the limit.
pub(crate) fn run(options: &Options) -> Result<Ceilings> {
    let mut ceilings = Ceilings::default();
    let cases = CASES.into_iter().filter(|it| options.selects(it.0) && Bed::is_possible());
    for (case, page, connections, agents) in cases {
        let start = |build| Deployment::start(&build, Durability::Fsync, agents, "");
        let all = options.builds()?.into_iter().map(start).collect::<Result<Vec<_>>>()?;
        let mut rows: Vec<_> =
            all.iter().map(|it| Row { case, build: it.way.name, rounds: Vec::new() }).collect();
        for seed in 0..options.rounds.into() {
            for (deployment, row) in all.iter().zip(&mut rows) {
                let first = row.rounds.last().map_or(options.shared_rate, |last| last.rate);
                let best = search(first, |rate| {
                    let crowd = Crowd { seed, ..Crowd::working(page, rate, Some(connections)) };
                    let probe = probe(deployment, crowd, options.rounds().length)?;
                    let Latency { p50_ms, p99_ms, .. } = probe.latency;
                    eprintln!("{case}, {}, {rate}/s: {p50_ms:.1}/{p99_ms:.1} ms", row.build);
                    Ok((p99_ms < P99_MAX_MS).then_some(probe))
                });
                row.rounds.push(best.context(case)?);
            }
        }
        ceilings.0.extend(rows);
        all.into_iter().try_for_each(Deployment::finish)?;
    }
    Ok(ceilings)
}

/// Returns the result of the highest rate for which `attempt` has one, to within an eighth.
fn search<T>(mut rate: u32, mut attempt: impl FnMut(u32) -> Result<Option<T>>) -> Result<T> {
    let (mut met, mut missed) = (None, None);
    loop {
        ensure!(RATE_MIN <= rate, "no rate has a p99 under {P99_MAX_MS} ms");
        match attempt(rate)? {
            Some(result) => met = Some((rate, result)),
            None => missed = Some(rate),
        }
        rate = match (met.as_ref().map(|it| it.0), missed) {
            (None, _) => rate / 2,
            (Some(low), None) => low * 2,
            (Some(low), Some(high)) if low.div_ceil(8) < high - low => low.midpoint(high),
            (Some(_), Some(_)) => return Ok(met.context("no result")?.1),
        };
    }
}

fn probe(
    Deployment { way, bed, .. }: &Deployment,
    crowd: Crowd,
    length: Duration,
) -> Result<Probe> {
    let agents: Vec<_> = bed.agents().iter().map(|agent| cpu::pid(agent.pid())).collect();
    let leader = [cpu::pid(bed.nodes.pid(bed.nodes.leader(0)?)?)];
    let (views, used) = crowd.during(way, || {
        let before = (cpu::cpu_time(&agents)?, cpu::cpu_time(&leader)?);
        interrupt::sleep(length)?;
        Ok([cpu::cpu_time(&agents)? - before.0, cpu::cpu_time(&leader)? - before.1])
    })?;
    let [agent_cores, leader_cores] = used.map(|used| used.div_duration_f64(length));
    Ok(Probe { rate: crowd.rate, latency: Latency::of(&views), agent_cores, leader_cores })
}

impl fmt::Display for Ceilings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:35}  p50 ms  cores: agents leader  pages a second", "ceiling")?;
        self.0.iter().try_for_each(|Row { case, build, rounds }| {
            let figures: [fn(&Probe) -> f64; 3] =
                [|it| it.latency.p50_ms, |it| it.agent_cores, |it| it.leader_cores];
            let [p50, agents, leader] = figures.map(|figure| Spread::of(rounds, figure).median);
            let rate = Spread::of(rounds, |it| it.rate.into());
            writeln!(f, "{case:13} {build:21} {p50:7.1} {agents:14.2} {leader:6.2}  {rate:.0}")
        })
    }
}

/// The name of each case, its page, and its numbers of connections and of agents.
const CASES: [(&str, Page, usize, usize); 5] = [
    ("connection", Page::EXPRESS, 1, 1),
    ("agent", Page::EXPRESS, 100, 1),
    ("shard", Page::EXPRESS, 100, 4),
    ("transaction", Page::TRANSACTION, 1, 1),
    ("lock-script", Page::LOCK_SCRIPT, 1, 1),
];
const P99_MAX_MS: f64 = 100.0;
const RATE_MIN: u32 = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_ends_just_below_the_ceiling() {
        let find = |ceiling| search(500, |rate| Ok((rate <= ceiling).then_some(rate)));
        for ceiling in [20, 260, 499, 500, 999, 23_456] {
            let found = find(ceiling).unwrap();
            assert!((found..found + found.div_ceil(8)).contains(&ceiling), "{found} of {ceiling}");
        }
        assert!(find(0).is_err());
    }
}
