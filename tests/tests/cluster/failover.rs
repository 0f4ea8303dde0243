//! Clients of a surviving node see no error when the leader is killed, or leadership is
//! transferred. Their pauses are printed.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use cluster_tests::{
    Cluster, Figures, TextClient, Undisturbed, Writers, alone, count, pause, wait_for,
};
use nix::sys::signal::Signal;

/// Method: open-loop writers at each node, so that the load does not slow down with the cluster.
/// In each round the leader is killed with SIGKILL, and the time is taken from before the kill to
/// the first acknowledgement of a write that was *issued* after the leader was gone, so that no
/// reply already under way counts. At the end every acknowledged write is read through every node.
#[test]
#[ignore = "run by tests/run"]
fn a_killed_leader_loses_no_write() -> Result<()> {
    lose_leaders(count("ROUNDS", 100, 10), Loss::Killed)
}

/// Method: the same, but the leader gets SIGSTOP, so that no closed connection gives its end away.
#[test]
#[ignore = "run by tests/run"]
fn a_silent_leader_loses_no_write() -> Result<()> {
    lose_leaders(count("ROUNDS", 100, 3), Loss::Silent)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Loss {
    Killed,
    Silent,
}

fn lose_leaders(rounds: u64, loss: Loss) -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::start(3)?;
    let writers = Writers::new(cluster.client_ports());
    let journal = &writers.journal;
    let started = Instant::now();
    let (figures, pauses, returns) =
        writers.during("w", || kill_leaders(&cluster, rounds, loss, &writers))?;

    let rate = journal.acknowledged() as f64 / started.elapsed().as_secs_f64();
    println!("kill to first write:       {figures}, p95 {:.1?}", figures.percentile(95));
    println!("longest write per round:   {pauses}");
    println!("restart to healthy:        {returns}");
    println!("acknowledged: {} ({rate:.0}/s)", journal.acknowledged());
    println!("unknown, through the killed nodes: {}", journal.unknown());
    cluster.wait_equal(Duration::from_secs(30))?;
    println!("{} keys read through every node, none lost", writers.verify()?);
    cluster.finish()
}

fn kill_leaders(
    cluster: &Cluster,
    rounds: u64,
    loss: Loss,
    writers: &Writers,
) -> Result<(Figures, Figures, Figures)> {
    let Writers { journal, liveness, violations, .. } = writers;
    let (mut figures, mut pauses, mut returns) = <(Figures, Figures, Figures)>::default();
    for round in 0..rounds {
        let leader = cluster.leader()?;
        journal.take_longest();
        liveness.down(leader);
        let killed_at = Instant::now();
        match loss {
            Loss::Killed => cluster.kill(leader)?,
            Loss::Silent => cluster.signal(leader, Signal::SIGSTOP)?,
        }
        journal.watch();
        let first = wait_for("the first write after the kill", Duration::from_secs(20), || {
            let first = journal.watched();
            // A violation stops its writer, so a write may never come.
            ensure!(first.is_some() || !violations.none(), "round {round}: none acknowledged");
            Ok(first)
        })?;
        violations.check()?;
        figures.push(first.context("none acknowledged")? - killed_at);
        if loss == Loss::Silent {
            cluster.kill(leader)?;
        }

        let restarted_at = Instant::now();
        cluster.restart(leader)?;
        cluster.wait_ready(leader, HEALTHY_WITHIN)?;
        liveness.up(leader);
        cluster.wait_healthy(HEALTHY_WITHIN).with_context(|| format!("round {round}"))?;
        returns.push(restarted_at.elapsed());
        pauses.push(journal.take_longest());
        violations.check()?;
    }
    Ok((figures, pauses, returns))
}

/// Method: a writer in a tight loop, each time through the next node; the gap of a round is the
/// longest time between two acknowledgements that touches the move.
#[test]
#[ignore = "run by tests/run"]
fn a_planned_move_fails_no_write() -> Result<()> {
    let _alone = alone();
    let rounds = count("MOVES", 20, 5);
    let cluster = Cluster::start(3)?;
    let (mut gaps, mut quiet) = <(Figures, Figures)>::default();
    for round in 0..rounds {
        let steady = Undisturbed::now();
        let leader = cluster.leader()?;
        let target = (leader + 1) % cluster.nodes();
        let via = usize::try_from(round)? % cluster.nodes();
        let acknowledged = AtomicU64::new(0);
        let stop = AtomicBool::new(false);
        let (instants, moved) = thread::scope(|scope| -> Result<_> {
            let port = cluster.client_port(via);
            let (stop, acknowledged) = (&stop, &acknowledged);
            let writer = scope.spawn(move || write_until(stop, port, acknowledged));
            let moved = move_leader(&cluster, target, acknowledged);
            stop.store(true, Ordering::SeqCst);
            let instants = writer.join().map_err(|_| anyhow!("the writer panicked"))?;
            // Report the writer's error first, because it makes the transfer look stalled.
            Ok((instants?, moved?))
        })?;
        if cluster.leader()? != target {
            steady.excuse(&format!("round {round}: {target} does not lead"))?;
        }
        let pairs = || instants.iter().zip(instants.iter().skip(1));
        let gap = |(before, after): (&Instant, &Instant)| *after - *before;
        let touching = pairs().filter(|(before, after)| **before <= moved.1 && moved.0 <= **after);
        gaps.push(touching.map(gap).max().context("no write beside the move")?);
        let before = pairs().filter(|(_, after)| **after < moved.0);
        quiet.push(before.map(gap).max().unwrap_or_default());
        cluster.wait_healthy(HEALTHY_WITHIN)?;
    }
    println!("gap at a planned move:     {gaps}");
    println!("longest gap before it:     {quiet}");
    cluster.finish()
}

/// Moves leadership amid acknowledged writes; returns when the move began and ended.
fn move_leader(
    cluster: &Cluster,
    target: usize,
    acknowledged: &AtomicU64,
) -> Result<(Instant, Instant)> {
    wait_count(acknowledged, 200)?;
    let began = Instant::now();
    cluster.move_leader(target)?;
    let ended = Instant::now();
    wait_count(acknowledged, acknowledged.load(Ordering::SeqCst) + 200)?;
    Ok((began, ended))
}

fn write_until(stop: &AtomicBool, port: u16, acknowledged: &AtomicU64) -> Result<Vec<Instant>> {
    let mut client = TextClient::connect(port)?;
    let mut instants = Vec::new();
    while !stop.load(Ordering::SeqCst) {
        client.set(&format!("tight-{}", instants.len() % 100), 0, 0, b"value")?;
        instants.push(Instant::now());
        acknowledged.fetch_add(1, Ordering::SeqCst);
    }
    Ok(instants)
}

fn wait_count(acknowledged: &AtomicU64, wanted: u64) -> Result<()> {
    let deadline = Instant::now() + Duration::from_secs(10);
    while acknowledged.load(Ordering::SeqCst) < wanted {
        ensure!(Instant::now() < deadline, "the writer stalled");
        pause();
    }
    Ok(())
}

const HEALTHY_WITHIN: Duration = Duration::from_secs(30);
