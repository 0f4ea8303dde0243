//! Part `sentinel`: failover beside Redis with Sentinel, for a client that does not send `WAIT`.
//!
//! Each of three hosts has a server, and for Redis a Sentinel. The same client writes to both
//! systems in the Redis protocol, and finds its server through its own host.

mod systems;

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use cluster_tests::{Figures, Partitions, RespClient, RespValue, Rule, pause, wait_for};
use serde::Serialize;

use self::systems::{HOST_COUNT, Raftcached, Sentinel, System};
use crate::interrupt;
use crate::options::Options;

/// One row for each system.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Failovers(Vec<Row>);

#[derive(Debug, Serialize)]
struct Row {
    system: String,
    /// The median of the longest time without an acknowledged write, after `kill -9` of the leader.
    pause_ms: f64,
    /// Writes that the leader's host acknowledged before and during the partitions.
    acknowledged: usize,
    /// The acknowledged writes that were missing afterwards.
    lost: usize,
}

/// Measures both systems. The table is empty without root, which partitions need, or without Redis.
///
/// # Errors
///
/// If a system does not start or recover, or raftcached loses a write.
pub(crate) fn run(options: &Options) -> Result<Failovers> {
    let has_redis = std::process::Command::new(&options.redis).arg("--version").output().is_ok();
    if !has_redis || !nix::unistd::geteuid().is_root() {
        eprintln!("part sentinel left out: it needs root and {}", options.redis.display());
        return Ok(Failovers::default());
    }
    // The network namespace ends with this thread.
    let measured = thread::scope(|scope| scope.spawn(|| measure_all(options)).join());
    measured.map_err(|_| anyhow!("the measurement panicked"))?
}

fn measure_all(options: &Options) -> Result<Failovers> {
    let (partitions, program) = (Partitions::prepare(HOST_COUNT)?, options.raftcached_path()?);
    let rounds = if options.quick { 1 } else { options.rounds };
    let ours = measure("raftcached", rounds, &partitions, || Raftcached::start(&program))?;
    ensure!(ours.lost == 0, "raftcached has lost {} acknowledged writes", ours.lost);
    let mut rows = vec![ours];
    for (name, down_after_ms, server_options) in SETTINGS {
        if options.quick && 1000 < down_after_ms {
            continue;
        }
        let start = || Sentinel::start(&options.redis, down_after_ms, server_options);
        rows.push(measure(name, rounds, &partitions, start)?);
    }
    Ok(Failovers(rows))
}

/// Each kill and each partition gets a new deployment.
fn measure<S: System>(
    name: &str,
    rounds: u32,
    partitions: &Partitions,
    start: impl Fn() -> Result<S>,
) -> Result<Row> {
    let (mut pauses, mut acknowledged, mut lost) = (Figures::default(), 0, 0);
    for _ in 0..rounds {
        interrupt::check()?;
        let system = start()?;
        pauses.push(pause_after_kill(&system).with_context(|| format!("{name}: kill"))?);
        system.finish()?;
        let system = start()?;
        let counts = loss_in_partition(&system, partitions);
        let (written, missing) = counts.with_context(|| format!("{name}: partition"))?;
        system.finish()?;
        (acknowledged, lost) = (acknowledged + written, lost + missing);
    }
    let pause_ms = pauses.percentile(50).as_secs_f64() * 1000.0;
    Ok(Row { system: name.to_owned(), pause_ms, acknowledged, lost })
}

fn pause_after_kill(system: &impl System) -> Result<Duration> {
    let leader = system.leader(0)?;
    let writes = write_during(system, (leader + 1) % HOST_COUNT, |wait_for_writes| {
        wait_for_writes()?;
        system.kill(leader)?;
        wait_for_writes()
    })?;
    let gaps = writes.iter().zip(writes.iter().skip(1)).map(|(one, next)| next.1 - one.1);
    gaps.max().context("no writes")
}

/// Cuts off the leader's host with its client, until the other hosts have had a leader for
/// `CUT_AFTER_FAILOVER`. Returns the numbers of acknowledged and of lost writes.
fn loss_in_partition(system: &impl System, partitions: &Partitions) -> Result<(usize, usize)> {
    let old = system.leader(0)?;
    let other = (old + 1) % HOST_COUNT;
    let writes = write_during(system, old, |wait_for_writes| {
        wait_for_writes()?;
        Rule::isolate(old).iter().try_for_each(|rule| partitions.begin(rule))?;
        wait_for("a new leader", WITHIN, || {
            ensure!(system.leader(other)? != old, "no failover yet");
            Ok(())
        })?;
        thread::sleep(CUT_AFTER_FAILOVER);
        Ok(())
    })?;
    partitions.heal()?;
    wait_for("the old leader to follow", WITHIN, || system.check_follows(old))?;
    let mut client = RespClient::connect(system.port_for(other)?)?;
    let mut lost = 0;
    for (number, _) in &writes {
        lost += usize::from(client.ask(&format!("GET key{number}"))? == RespValue::Nil);
    }
    Ok((writes.len(), lost))
}

/// Lets a client on `host` write new keys while `work` runs. `work` gets a function that waits for
/// more writes. Returns the number and the time of each acknowledged write.
fn write_during(
    system: &impl System,
    host: usize,
    work: impl FnOnce(&dyn Fn() -> Result<()>) -> Result<()>,
) -> Result<Vec<(u64, Instant)>> {
    let (stop, count) = (AtomicBool::new(false), AtomicUsize::new(0));
    let write = || {
        let (mut writes, mut connection) = (Vec::new(), None);
        for number in (0..).take_while(|_| !stop.load(Ordering::SeqCst)) {
            let connect = || RespClient::connect(system.port_for(host).ok()?).ok();
            connection = connection.or_else(connect).and_then(|mut client| {
                client.ask(&format!("SET key{number} value")).ok()?;
                writes.push((number, Instant::now()));
                count.fetch_add(1, Ordering::SeqCst);
                Some(client)
            });
            // Limits the rate to about 400 writes a second.
            pause();
        }
        writes
    };
    let wait_for_writes = || {
        let goal = count.load(Ordering::SeqCst) + 100;
        wait_for("more writes", WITHIN, || {
            ensure!(goal <= count.load(Ordering::SeqCst), "the client is not served");
            Ok(())
        })
    };
    thread::scope(|scope| {
        let client = scope.spawn(write);
        let worked = work(&wait_for_writes);
        stop.store(true, Ordering::SeqCst);
        worked.and(client.join().map_err(|_| anyhow!("the client panicked")))
    })
}

impl fmt::Display for Failovers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\nbeside Redis with Sentinel: kill -9 of the leader, and a partition")?;
        let (pause, ratio, writes) = ("pause ms", "pause x", "acknowledged");
        writeln!(f, "{:<44} {pause:>9} {ratio:>8} {writes:>13} {:>7}", "system", "lost")?;
        self.0.iter().try_for_each(|Row { system, pause_ms, acknowledged, lost }| {
            let ratio = self.0.first().map_or(1.0, |ours| pause_ms / ours.pause_ms);
            writeln!(f, "{system:<44} {pause_ms:>9.0} {ratio:>8.1} {acknowledged:>13} {lost:>7}")
        })
    }
}

/// The name of a row, Sentinel's `down-after-milliseconds`, and options of the Redis servers.
const SETTINGS: [(&str, u32, &str); 3] = [
    ("Sentinel, down after 30 s (default)", 30_000, ""),
    ("Sentinel, down after 1 s", 1000, ""),
    ("Sentinel, down after 1 s, one replica needed", 1000, NEEDS_REPLICA),
];
const NEEDS_REPLICA: &str = "min-replicas-to-write 1\nmin-replicas-max-lag 1";
const CUT_AFTER_FAILOVER: Duration = Duration::from_secs(3);
const WITHIN: Duration = Duration::from_secs(90);
