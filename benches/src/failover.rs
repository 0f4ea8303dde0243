//! The pause that clients see when the leader is killed, stopped or transferred.

use std::fmt;
use std::time::Duration;

use anyhow::Result;
use cluster_tests::{Figures, Fleet, Hosts, Writers};
use nix::sys::signal::Signal;
use serde::Serialize;

use crate::interrupt;
use crate::options::Options;

/// One row for each way in which the leader changes.
#[derive(Debug, Serialize)]
pub(crate) struct Pauses(Vec<Pause>);

#[derive(Debug, Serialize)]
struct Pause {
    event: &'static str,
    p50_ms: f64,
    p99_ms: f64,
    p50_max_ms: f64,
}

/// Changes the leader again and again, while open-loop clients use every node.
pub(crate) fn run(options: &Options) -> Result<Pauses> {
    let fleet = Fleet::on(&Hosts::Here, &options.raftcached_path()?, NODES.len())?;
    fleet.form(NODES.len())?;
    let writers = Writers::new(NODES.map(|node| fleet.client_port(node)).to_vec());
    let measure = |(event, signal, p50_max_ms)| {
        let mut pauses = Figures::default();
        for _ in 0..if options.quick { 5 } else { 100 } {
            interrupt::check()?;
            pauses.push(change_leader(&fleet, &writers, signal)?);
        }
        let [p50_ms, p99_ms] = [50, 99].map(|at| pauses.percentile(at).as_secs_f64() * 1000.0);
        Ok(Pause { event, p50_ms, p99_ms, p50_max_ms })
    };
    let pauses = writers.during("w", || EVENTS.into_iter().map(measure).collect())?;
    writers.verify()?;
    fleet.finish()?;
    Ok(Pauses(pauses))
}

/// Ends the leader with `signal`, or else transfers leadership. Returns the longest request.
fn change_leader(fleet: &Fleet, writers: &Writers, signal: Option<Signal>) -> Result<Duration> {
    writers.wait_more(WRITES)?;
    let leader = fleet.leader(0)?;
    writers.journal.take_longest();
    if let Some(signal) = signal {
        writers.liveness.down(leader);
        fleet.signal(leader, signal)?;
        fleet.wait_exit(leader, SOON)?;
    } else {
        fleet.move_leader(leader, (leader + 1) % NODES.len())?;
    }
    writers.wait_more(WRITES)?;
    let pause = writers.journal.take_longest();
    if signal.is_some() {
        fleet.start(leader, &fleet.join(NODES.len()))?;
        fleet.wait_members(&NODES, SOON)?;
        writers.liveness.up(leader);
    }
    Ok(pause)
}

impl Pauses {
    pub(crate) fn are_within_limits(&self) -> bool {
        self.0.iter().all(|pause| pause.p50_ms <= pause.p50_max_ms && pause.p99_ms <= P99_MAX_MS)
    }
}

impl fmt::Display for Pauses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "longest request per leader change, in ms")?;
        self.0.iter().try_for_each(|Pause { event, p50_ms, p99_ms, p50_max_ms }| {
            write!(f, "{event:10} p50 {p50_ms:6.1} (limit {p50_max_ms:3})")?;
            writeln!(f, "  p99 {p99_ms:6.1} (limit {P99_MAX_MS})")
        })
    }
}

/// The name of each event, its signal, and the limit of its median pause in milliseconds.
const EVENTS: [(&str, Option<Signal>, f64); 3] = [
    ("kill -9", Some(Signal::SIGKILL), 100.0),
    ("SIGTERM", Some(Signal::SIGTERM), 30.0),
    ("transfer", None, 25.0),
];
const P99_MAX_MS: f64 = 250.0;
const NODES: [usize; 3] = [0, 1, 2];
/// The writes before and after each event: enough to include those that the event has delayed.
const WRITES: u64 = 200;
const SOON: Duration = Duration::from_secs(30);
