//! Part `compare`: the cost of a write in raftcached and in its alternatives.
//!
//! All systems run at the same time and are measured in turn. The option `--results` writes the
//! table and a picture.

use std::fmt::{self, Write as _};
use std::fs;
use std::path::Path;

use anyhow::Context;
use cluster_tests::Hosts;
use load::{Dialect, Operation, Work};
use serde::Serialize;

use crate::cluster::{Cluster, MEMORY_MIB, Setup, System};
use crate::contest::{Side, VALUE_LEN, contest};
use crate::java::Java;
use crate::options::Options;
use crate::summary::Row;
use crate::{cpu, etcd, network, redis};

/// The results of all systems, ordered by the number of copies that they keep.
#[derive(Debug, Serialize)]
pub(crate) struct CompareReport {
    machine: String,
    date: String,
    rivals: Vec<Measured>,
    /// Sets where each copy is on a machine of its own.
    between_machines: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Measured {
    /// The durability that a write has when it is acknowledged.
    promise: &'static str,
    set: Row,
    /// Gets are not measured with etcd, whose clients read by another protocol.
    get: Option<Row>,
}

/// Measures all systems that are installed, and writes the results where the options say.
///
/// # Errors
///
/// If a process does not start or ends, or a reply is wrong.
pub(crate) fn run(options: &Options) -> anyhow::Result<CompareReport> {
    let (directory, disk) = (tempfile::tempdir()?, options.scratch_directory()?);
    let directory = directory.path();
    let (on_one, on_two) = ("one copy, gone with its machine", "two of three copies");
    let (no_failover_loses, on_disks) =
        ("two of three copies, none lost in a failover", "two of three disks");
    // The servers run until these vectors are dropped.
    let (mut sides, mut rivals) = (Vec::new(), Vec::new());
    let mut add = |name, promise, side: Side, rests: bool| {
        let way = side.leader(name)?;
        rivals.push((promise, if rests { way.rest()? } else { way }));
        sides.push(side);
        anyhow::Ok(())
    };
    let memcached =
        Cluster::start_memcached(&options.memcached, "memcached", directory, MEMORY_MIB)?;
    add("memcached", on_one, Side::fill(memcached, VALUE_LEN, Dialect::Text)?, false)?;
    if let Some(redis) = redis::start(&Hosts::Here, options, directory)? {
        add(redis::NAME, on_two, redis, false)?;
    }
    if let Some(java) = Java::fetch(directory)? {
        add("Hazelcast", on_two, java.start(System::Hazelcast)?, true)?;
        add("Infinispan", on_two, java.start(System::Infinispan)?, true)?;
    }
    let program = options.raftcached_path()?;
    let ours = |directory, setup| Side::start(&Hosts::Here, &program, directory, setup, VALUE_LEN);
    add(OURS, no_failover_loses, ours(directory, Setup::CACHE)?, false)?;
    add("raftcached, on disk", on_disks, ours(disk.path(), Setup::DURABLE)?, false)?;
    let etcd = etcd::start(&options.etcd, disk.path(), VALUE_LEN)?;
    rivals.extend(etcd.map(|etcd| (on_disks, etcd)));

    let measure = |operation| {
        let is_asked = |name| operation == Operation::Set || name != "etcd";
        let ways = rivals.iter().map(|(_, way)| way).filter(|way| is_asked(way.name));
        let work = Work::only(operation, CONNECTION_COUNT, 1);
        contest(&ways.collect::<Vec<_>>(), work, options.rounds())
    };
    let (sets, mut gets) = (measure(Operation::Set)?, measure(Operation::Get)?);
    let measured = rivals.iter().zip(sets).map(|((promise, _), set)| {
        let get = gets.iter().position(|get| get.name == set.name);
        Measured { promise, get: get.map(|at| gets.remove(at)), set }
    });
    let measured: Vec<_> = measured.collect();
    // Stop the servers, which would take CPU time from the next measurement.
    drop((rivals, sides));
    let between_machines = network::sets(options, CONNECTION_COUNT)?;
    let (machine, date) = (cpu::machine()?, cpu::date()?);
    let report = CompareReport { machine, date, rivals: measured, between_machines };
    options.results.as_ref().map_or(Ok(()), |directory| report.write(directory))?;
    Ok(report)
}

impl CompareReport {
    /// Writes `compare.md` and `compare.svg` into `directory`.
    fn write(&self, directory: &Path) -> anyhow::Result<()> {
        fs::create_dir_all(directory).context("creating a directory for the results")?;
        let write = |name: &str, text: String| {
            let path = directory.join(name);
            fs::write(&path, text).with_context(|| format!("writing {}", path.display()))
        };
        write("compare.md", self.markdown())?;
        write("compare.svg", self.picture())
    }

    fn markdown(&self) -> String {
        let Self { machine, date, rivals, between_machines } = self;
        let mut out = format!(
            "# raftcached beside others\n\n\
             {CONNECTION_COUNT} connections, one request at a time, values of {VALUE_LEN} bytes. All systems and \
             the clients shared one machine: {machine}. Measured on {date} with \
             `cluster-benches --part compare --results benches/results`.\n\n\
             | System | A write is answered with | Sets per second | p50 | p99 | CPU per set | Gets per second |\n\
             |---|---|---|---|---|---|---|\n"
        );
        for Measured { promise, set, get } in rivals {
            let gets = get.as_ref().map_or_else(
                || "-".to_owned(),
                |row| thousands(row.median(|sample| sample.operations_per_s)),
            );
            // Writing to a string does not fail.
            let _ = writeln!(out, "| {} | {promise} | {} | {gets} |", set.name, cells(set));
        }
        if !between_machines.is_empty() {
            out += "\nThe same with each copy on a machine of its own, a millisecond there and back \
                    (network namespaces):\n\n\
                    | System | Sets per second | p50 | p99 | CPU per set |\n|---|---|---|---|---|\n";
        }
        for set in between_machines {
            let _ = writeln!(out, "| {} | {} |", set.name, cells(set));
        }
        out
    }

    /// Draws an SVG chart with a bar for each system.
    fn picture(&self) -> String {
        let speed = |set: &Row| set.median(|sample| sample.operations_per_s);
        let here = self.rivals.iter().map(|rival| (&rival.set, rival.promise));
        let apart = self.between_machines.iter().map(|set| (set, "on machines 1 ms apart"));
        let bars: Vec<_> = here.chain(apart).collect();
        let most = bars.iter().map(|(set, _)| speed(set)).fold(1.0, f64::max);
        let height = TOP + ROW_HEIGHT * bars.len() + 16;
        let mut out = format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"760\" height=\"{height}\" \
             font-family=\"system-ui, sans-serif\" font-size=\"14\">\n\
             <style>text {{ fill: #24292f }} .why {{ fill: #57606a; font-size: 12px }}\n\
             @media (prefers-color-scheme: dark) {{ text {{ fill: #e6edf3 }} .why {{ fill: #9198a1 }} }}</style>\n\
             <text x=\"0\" y=\"18\" font-weight=\"600\">Writes per second on one small machine, \
             and when each is answered</text>\n"
        );
        for (position, (set, promise)) in bars.into_iter().enumerate() {
            let y = TOP + ROW_HEIGHT * position;
            let width = (BAR_WIDTH * speed(set) / most).max(2.0);
            let color = if set.name.starts_with(OURS) { "#1a7f37" } else { "#8c959f" };
            let (name, speed) = (set.name, thousands(speed(set)));
            // Writing to a string does not fail.
            let _ = writeln!(
                out,
                "<text x=\"0\" y=\"{}\">{name}</text><text class=\"why\" x=\"0\" y=\"{}\">{promise}</text>\n\
                 <rect x=\"270\" y=\"{y}\" width=\"{width:.0}\" height=\"26\" rx=\"3\" fill=\"{color}\"/>\
                 <text x=\"{:.0}\" y=\"{}\">{speed}</text>",
                y + 12,
                y + 28,
                278.0 + width,
                y + 18,
            );
        }
        out + "</svg>\n"
    }
}

impl fmt::Display for CompareReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.markdown())
    }
}

/// Rate, p50, p99 and processor time of one row, as cells of a table.
fn cells(row: &Row) -> String {
    format!(
        "{} | {:.2} ms | {:.2} ms | {:.0} us",
        thousands(row.median(|sample| sample.operations_per_s)),
        row.median(|sample| sample.latency_us_p50) / 1e3,
        row.median(|sample| sample.latency_us_p99) / 1e3,
        row.median(|sample| sample.cpu_us),
    )
}

/// A whole number with commas.
fn thousands(number: f64) -> String {
    let digits = format!("{number:.0}");
    let mut out = String::new();
    for (position, digit) in digits.chars().enumerate() {
        if 0 < position && (digits.len() - position).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

const OURS: &str = "raftcached";
const CONNECTION_COUNT: usize = 50;
const TOP: usize = 40;
const ROW_HEIGHT: usize = 44;
const BAR_WIDTH: f64 = 400.0;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_commas() {
        let cases = [(7.4, "7"), (999.0, "999"), (1000.0, "1,000"), (1_234_567.8, "1,234,568")];
        for (number, want) in cases {
            assert_eq!(thousands(number), want);
        }
    }
}
