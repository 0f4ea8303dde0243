//! Part `cache`: gets and sets beside a stock memcached, without a disk.

use std::time::{Duration, Instant};

use anyhow::Context;
use cluster_tests::Hosts;
use load::{Dialect, Operation, Work};
use nix::unistd::Pid;

use crate::cluster::{Cluster, MEMORY_MIB, Setup};
use crate::contest::{Side, contest, title};
use crate::cpu::{self, Pinning};
use crate::options::Options;
use crate::table::Table;

/// Starts everything, measures every load, stops everything.
///
/// # Errors
///
/// If a process does not start or ends, a reply is wrong, or the leader changes.
pub(crate) fn run(options: &Options) -> anyhow::Result<Table> {
    let directory = tempfile::tempdir().context("creating a directory for logs")?;
    let directory = directory.path();
    let pinning = if options.pin { Some(Pinning::split()?) } else { None };
    if let Some(pinning) = &pinning {
        pinning.enter_measured()?;
    }
    let memcached = |name| {
        let cluster = Cluster::start_memcached(&options.memcached, name, directory, MEMORY_MIB)?;
        Side::fill(cluster, options.value_len, Dialect::Text)
    };
    let mut sides = vec![memcached("memcached")?];
    if options.control {
        sides.extend([memcached("control1")?, memcached("control2")?]);
    } else {
        let program = options.raftcached_path()?;
        sides.push(Side::start(
            &Hosts::Here,
            &program,
            directory,
            Setup::CACHE,
            options.value_len,
        )?);
    }
    if let Some(pinning) = &pinning {
        pinning.enter_generator()?;
    }
    let (first, ours) = sides.split_first().context("memcached")?;
    let (leader, follower) = ours.first().zip(ours.last()).context("a cluster")?;
    let contenders =
        [first.leader("memcached")?, leader.leader("leader")?, follower.follower("follower")?];

    let idle = || {
        let pids = ours.iter().map(|side| side.cluster.pids()).collect::<Result<Vec<_>, _>>()?;
        Ok::<_, anyhow::Error>(100.0 * cpu::idle_share(&pids.concat(), options.measured())?)
    };
    let pids = sides.iter().map(|side| side.cluster.pids()).collect::<Result<Vec<_>, _>>()?;
    let pids = pids.concat();
    let start = Clocks::read(&pids)?;
    let mut table = Table::new(if options.control {
        "CONTROL: \"leader\" and \"follower\" are memcacheds, ratios should be 1"
    } else {
        "beside memcached, in memory"
    });
    eprintln!("idle");
    let before = idle()?;
    for work in loads() {
        let contenders: Vec<_> = contenders.iter().collect();
        table.rows.extend(contest(&contenders, work, options.rounds())?);
    }
    let after = idle()?;
    sides.iter().try_for_each(Side::check_roles)?;
    let foreign = start.foreign_cpus()?;
    table.notes = vec![
        format!("idle cluster: {before:.2} % of a processor before the load, {after:.2} % after"),
        format!("other programs used {foreign:.2} processors during the run"),
        format!("machine: {}", cpu::machine()?),
    ];
    Ok(table)
}

/// Every load of this part.
pub(crate) fn loads() -> impl Iterator<Item = Work> {
    let shapes = [(1, 1), (1, 16), (50, 1), (50, 16)];
    let of = move |operation| shapes.map(|(count, depth)| Work::only(operation, count, depth));
    let mixed = Work { gets_percent: 50, ..Work::only(Operation::Set, 50, 1) };
    [Operation::Get, Operation::Set].into_iter().flat_map(of).chain([mixed])
}

/// Checks CPU time through the leader. Returns a line for each limit, and whether all are met.
pub(crate) fn judge(table: &Table) -> (String, bool) {
    let (mut lines, mut met) = (String::new(), true);
    for (operation, depth, limit) in
        [(Operation::Get, 1, 1.3), (Operation::Set, 1, 4.0), (Operation::Set, 16, 4.0)]
    {
        let work = Work::only(operation, 50, depth);
        let find = |name| table.rows.iter().find(|row| row.work == work && row.name == name);
        let rows = find("leader").zip(find("memcached"));
        let ratio = rows.map_or(f64::NAN, |(row, base)| row.ratio(base, |sample| sample.cpu_us));
        // A figure that is missing is over the limit.
        let is_within = ratio <= limit;
        met &= is_within;
        let (title, verdict) = (title(work), if is_within { "met" } else { "MISSED" });
        lines += &format!("limit of {limit} x memcached's CPU, {title}: {ratio:.2}, {verdict}\n");
    }
    (lines, met)
}

/// CPU time of the whole machine, and of this benchmark with its child processes.
#[derive(Debug)]
struct Clocks<'a> {
    pids: &'a [Pid],
    at: Instant,
    machine: Duration,
    ours: Duration,
}

impl<'a> Clocks<'a> {
    fn read(pids: &'a [Pid]) -> anyhow::Result<Self> {
        let ours = cpu::cpu_time(pids)? + cpu::own_cpu_time()?;
        Ok(Self { pids, at: Instant::now(), machine: cpu::machine_busy_time()?, ours })
    }

    /// The average number of CPUs that other programs have used since these clocks were read.
    fn foreign_cpus(&self) -> anyhow::Result<f64> {
        let now = Self::read(self.pids)?;
        let machine = now.machine.saturating_sub(self.machine);
        let ours = now.ours.saturating_sub(self.ours);
        Ok(machine.saturating_sub(ours).as_secs_f64() / (now.at - self.at).as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::summary::{Row, Sample};

    #[test]
    fn limits() {
        let cases: &[(&str, f64, f64, bool)] = &[
            ("at the limits", 1.3, 4.0, true),
            ("get too dear", 1.31, 1.0, false),
            ("set too dear", 1.0, 4.01, false),
            ("no figure", f64::NAN, 1.0, false),
        ];
        for (name, get, set, want) in cases {
            let mut table = Table::new("");
            for work in loads() {
                let ratio = match work.gets_percent {
                    // With one connection, a ratio means little.
                    _ if work.connections == 1 => 100.0,
                    100 if work.depth == 16 => 100.0,
                    100 => *get,
                    _ => *set,
                };
                for (name, cpu_us) in [("memcached", 1.0), ("leader", ratio), ("follower", 100.0)] {
                    let mut row = Row::new(work, name);
                    row.samples.push(Sample {
                        operations_per_s: 1.0,
                        cpu_us,
                        latency_us_p50: 1.0,
                        latency_us_p99: 1.0,
                        generator_cpus: 1.0,
                        operation_count: 1,
                    });
                    table.rows.push(row);
                }
            }
            let (lines, met) = judge(&table);
            assert_eq!((met, lines.contains("MISSED")), (*want, !want), "{name}: {lines}");
        }
    }
}
