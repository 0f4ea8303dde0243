//! Part `network`: sets and gets between machines, beside a Redis with two replicas.
//!
//! Each node has a machine of its own. Clients run on the machine of their node or agent.

use std::time::Duration;

use anyhow::Context;
use cluster_tests::{Hosts, Link};
use load::{Operation, Work};

use crate::cluster::{NODE_COUNT, Setup, loopback};
use crate::contest::{Side, contest};
use crate::options::Options;
use crate::summary::Row;
use crate::table::Table;
use crate::{cpu, redis};

/// Measures at each round-trip time. Returns no table without root, which namespaces need.
///
/// # Errors
///
/// If a process does not start or ends, or a reply is wrong.
pub(crate) fn run(options: &Options) -> anyhow::Result<Vec<Table>> {
    if !nix::unistd::geteuid().is_root() {
        eprintln!("part network left out: only root makes network namespaces");
        return Ok(Vec::new());
    }
    let at =
        |ms: &f64| measure(options, *ms).with_context(|| format!("at a round trip of {ms} ms"));
    options.round_trips.iter().map(at).collect()
}

fn measure(options: &Options, round_trip_ms: f64) -> anyhow::Result<Table> {
    let hosts = apart(Duration::from_secs_f64(round_trip_ms / 1000.0))?;
    let directory = tempfile::tempdir().context("creating a directory for logs")?;
    let program = options.raftcached_path()?;
    let side = Side::start(&hosts, &program, directory.path(), Setup::CACHE, options.value_len)?;
    let beside = side.roles.follower;
    let agent = side.cluster.start_agent(&program, beside)?;
    let redis = redis::start(&hosts, options, directory.path())?;
    let redis = redis.map(|side| side.leader(redis::NAME).map(|way| (way, side))).transpose()?;
    let ours = [
        side.leader("leader")?,
        side.follower("follower")?,
        side.through("agent", beside, vec![loopback(agent.port())], &[cpu::pid(agent.pid())])?,
    ];
    let mut table = Table::new(format!("between machines, {round_trip_ms} ms there and back"));
    let counts: &[usize] = if options.quick { &[1, 50] } else { &[1, 2, 4, 10, 25, 50, 200] };
    for gets_percent in [0, 100, 50] {
        let busy = counts.iter().map(|count| (*count, None));
        for (connections, rate) in busy.chain([(50, Some(CALM_RATE))]) {
            let work = Work { gets_percent, rate, ..Work::only(Operation::Set, connections, 1) };
            if !options.selects(&format!("gets{gets_percent}-{connections}c")) {
                continue;
            }
            let redis = redis.iter().map(|(way, _)| way).filter(|_| gets_percent == 0);
            let contenders: Vec<_> = redis.chain(&ours).collect();
            table.rows.extend(contest(&contenders, work, options.rounds())?);
        }
    }
    Ok(table)
}

/// Measures sets on Redis and on the leader, at a round-trip time of 1 ms. Returns no rows without
/// root, which namespaces need.
///
/// # Errors
///
/// If a process does not start or ends, or a reply is wrong.
pub(crate) fn sets(options: &Options, connections: usize) -> anyhow::Result<Vec<Row>> {
    if !nix::unistd::geteuid().is_root() {
        return Ok(Vec::new());
    }
    let (hosts, directory) = (apart(Duration::from_millis(1))?, tempfile::tempdir()?);
    let (directory, program) = (directory.path(), options.raftcached_path()?);
    let side = Side::start(&hosts, &program, directory, Setup::CACHE, options.value_len)?;
    let redis = redis::start(&hosts, options, directory)?;
    let redis = redis.as_ref().map(|side| side.leader(redis::NAME)).transpose()?;
    let ours = side.leader("raftcached")?;
    let contenders: Vec<_> = redis.iter().chain([&ours]).collect();
    contest(&contenders, Work::only(Operation::Set, connections, 1), options.rounds())
}

fn apart(round_trip: Duration) -> anyhow::Result<Hosts> {
    Hosts::apart(NODE_COUNT, Link::with_round_trip(round_trip))
}

/// Requests per second of the load whose clients pause between requests.
const CALM_RATE: f64 = 2000.0;
