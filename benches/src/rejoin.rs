//! Part `rejoin`: page views while an empty node copies all items over a limited link.

use std::fmt;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use cluster_tests::{Bed, BedOptions, Link, Server, wait_for};
use load::Work;
use serde::Serialize;

use crate::application::{CONNECTIONS, Endpoint, SESSION_LEN, Views};
use crate::interrupt;
use crate::options::Options;

/// The figures of all cases.
#[derive(Debug, Serialize)]
pub(crate) struct Rejoin(Vec<Row>);

#[derive(Debug, Serialize)]
struct Row {
    case: Case,
    calm: Views,
    during: Views,
    /// Seconds until the node is ready, and for its items alone on an idle link.
    ready_s: f64,
    wire_s: f64,
    elections: u64,
    /// The longest page view around a `kill -9` of the leader, before and just after the catch-up.
    failover_ms: [f64; 2],
}

#[derive(Debug, Clone, Copy, Serialize)]
struct Case {
    name: &'static str,
    has_disks: bool,
    megabytes: usize,
    mbit: u32,
    rate: f64,
}

/// Measures each case that `--case` selects on a new bed.
///
/// # Errors
///
/// If no case matches, a process does not start or ends, or a session is lost.
pub(crate) fn run(options: &Options) -> Result<Rejoin> {
    if !Bed::is_possible() {
        ensure!(!options.assert, "the part rejoin needs root");
        return Ok(Rejoin(Vec::new()));
    }
    let cases = CASES.into_iter().filter(|case| options.selects(case.name));
    let rows: Vec<_> =
        cases.map(|case| measure(options, case).context(case.name)).collect::<Result<_>>()?;
    ensure!(!rows.is_empty(), "no case matches {:?}: try memory or disk", options.cases);
    Ok(Rejoin(rows))
}

fn measure(options: &Options, case: Case) -> Result<Row> {
    let Case { has_disks, mbit, rate, .. } = case;
    let megabytes = if options.quick { case.megabytes / 4 } else { case.megabytes };
    let server = format!("-m {}", megabytes * 6 / 5);
    let shape = BedOptions { has_disks, server, ..BedOptions::default() };
    let bed = Bed::start(&Server::Raftcached(options.raftcached_path()?), &shape)?;
    let endpoint = Endpoint::of(&bed);
    let mut items = endpoint.log_in(megabytes * 1_000_000 / SESSION_LEN, SESSION_LEN)?;
    bed.nodes.wait_equal(&bed.nodes.all(), PATIENCE)?;
    (0..bed.host_of(1)).try_for_each(|host| bed.hosts.set_link(host, Link::with_mbit(mbit)))?;
    // The first run lets snapshots of the filled cache end.
    endpoint.view(&mut items, rate, options.measured())?;
    let calm = endpoint.view(&mut items, rate, options.measured())?;
    let node = bed.nodes.leader(0)?;
    let kill_leader = || {
        thread::sleep(AROUND_KILL);
        bed.nodes.kill(bed.nodes.leader(node)?)?;
        thread::sleep(3 * AROUND_KILL);
        Ok(())
    };
    let mut beside = |event: &(dyn Fn() -> Result<()> + Sync)| {
        thread::scope(|scope| {
            let (event, mut seen) = (scope.spawn(event), None);
            let mut look = |tally: &load::Tally| {
                seen = event.is_finished().then(|| tally.clone());
                ensure!(seen.is_none(), "the event is over");
                interrupt::check()
            };
            let work = Work::page_views(CONNECTIONS, rate);
            let ran = endpoint.open(work, |load| load.run(&mut items, 2 * PATIENCE, &mut look));
            event.join().map_err(|_| anyhow!("the event has panicked"))??;
            Views::of(&seen.map_or(ran, Ok)?)
        })
    };
    let first_failover = beside(&kill_leader)?;
    if has_disks {
        std::fs::remove_dir_all(bed.nodes.dir().join(bed.nodes.name(node)))?;
    }
    let term = bed.nodes.status(usize::from(node == 0))?.terms().pop().context("no term")?;
    let begun = Instant::now();
    let during = beside(&|| {
        bed.start_node(node)?;
        wait_for("the node to be ready", PATIENCE, || {
            thread::sleep(LOOK_EVERY);
            bed.nodes.check_ready(node)
        })
    })?;
    let (ready_s, elections) = (begun.elapsed().as_secs_f64(), bed.term()?.saturating_sub(term));
    let failover_ms = [first_failover.max_ms, beside(&kill_leader)?.max_ms];
    bed.finish()?;
    let wire_s = 8.0 * megabytes as f64 / f64::from(mbit);
    Ok(Row { case, calm, during, ready_s, wire_s, elections, failover_ms })
}

impl Rejoin {
    pub(crate) fn meets_goals(&self) -> bool {
        self.0.iter().all(|row| row.missed_goals().is_empty())
    }
}

impl Row {
    fn missed_goals(&self) -> Vec<&'static str> {
        // The clients of the busy case leave less than half of the link.
        let is_light = self.case.rate <= MEMORY.rate;
        let [_, after] = self.failover_ms;
        let goals = [
            ("p99", !is_light || self.during.p99_ms <= 3.0 * self.calm.p99_ms),
            ("time", !is_light || self.ready_s <= 2.0 * self.wire_s),
            ("errors", self.during.errors == 0),
            ("elections", self.elections == 0),
            ("failover", after <= 250.0),
        ];
        goals.into_iter().filter(|(_, is_met)| !is_met).map(|(name, _)| name).collect()
    }
}

impl fmt::Display for Rejoin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEADER}")?;
        for row @ Row { case, during, ready_s, wire_s, elections, failover_ms, .. } in &self.0 {
            write!(f, "{:8} {:>10} {:>14} ", case.name, row.calm.cell(), during.cell())?;
            write!(f, "{:6} {ready_s:7.1} {wire_s:6.1} {elections:9} ", during.errors)?;
            let [before, after] = failover_ms;
            writeln!(f, "{before:5.0}/{after:<5.0}  {}", row.missed_goals().join(", "))?;
        }
        Ok(())
    }
}

const HEADER: &str = "\
rejoin   page views, p50/p99 in ms
case           calm         during errors ready s wire s elections failover ms  missed goals";
const MEMORY: Case =
    Case { name: "memory", has_disks: false, megabytes: 300, mbit: 200, rate: 300.0 };
const CASES: [Case; 4] = [
    MEMORY,
    Case { name: "disk", has_disks: true, ..MEMORY },
    Case { name: "gigabit", megabytes: 1000, mbit: 1000, ..MEMORY },
    Case { name: "busy", rate: 1500.0, ..MEMORY },
];
const PATIENCE: Duration = Duration::from_secs(180);
const LOOK_EVERY: Duration = Duration::from_millis(100);
const AROUND_KILL: Duration = Duration::from_millis(500);
