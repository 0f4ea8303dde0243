//! A node gets its copy although a bulk writer fills the network, and sessions do not pay for it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::{
    Bed, BedOptions, Figures, Link, Rng, alone, in_parallel, wait_every, while_clicking,
};

use crate::catch_up::status;
use crate::stops::CALM;

#[test]
#[ignore = "run by tests/run"]
fn a_copy_completes_while_a_writer_fills_the_link_of_the_leader() -> Result<()> {
    restart_under_flood(LEADER, 100, 4).map(drop)
}

#[test]
#[ignore = "run by tests/run"]
fn a_writer_that_outruns_a_copy_is_slowed_and_status_says_so() -> Result<()> {
    let is_shown = restart_under_flood(FOLLOWER, 50, 1)?;
    ensure!(is_shown != Some(false), "status has never said {SLOWED:?}");
    Ok(())
}

/// Method: users log in while the follower receives a snapshot, which lacks their sessions.
#[test]
#[ignore = "run by tests/run"]
fn sessions_survive_the_leader_while_a_writer_has_outrun_a_follower() -> Result<()> {
    let _alone = alone();
    let Some(bed) = start_filled()? else { return Ok(()) };
    let (nodes, mut client) = (&bed.nodes, bed.client(0)?);
    // On a link of 50 Mbit/s, backpressure alone keeps the follower within the log.
    bed.hosts.set_link(FOLLOWER, Link::with_mbit(25))?;
    let sessions: Vec<_> = (0..200).map(|user| format!("session:{user}")).collect();
    while_flooding(&bed, 1, || {
        wait_every(LOOK_EVERY, "status to warn of the follower", SOON, || {
            let said = status(&bed, 1)?;
            ensure!(said.contains(SLOWED) && said.starts_with("DEGRADED"), "{said}");
            Ok(())
        })?;
        Ok(sessions.iter().try_for_each(|key| client.set(key, 0, 0, key.as_bytes()))?)
    })?;
    ensure!(!nodes.log(FOLLOWER).contains("snapshot received"), "the copy has ended too soon");
    nodes.kill(LEADER)?;
    let killed = Instant::now();
    bed.wait_served(0)?;
    println!("service after {:.1?}", killed.elapsed());
    for key in sessions {
        let item = client.get(&key)?.with_context(|| format!("{key} is lost"))?;
        ensure!(item.value == key.as_bytes(), "{key} has changed");
    }
    bed.finish()
}

/// Restarts a diskless follower of a filled cluster, while the link of `narrow` has `mbit`. One
/// agent serves a session and a bulk writer with `connections`. Returns whether `status`
/// has said that the writer is slowed, or `None` if the test is skipped.
fn restart_under_flood(narrow: usize, mbit: u32, connections: usize) -> Result<Option<bool>> {
    let _alone = alone();
    let Some(bed) = start_filled()? else { return Ok(None) };
    let (nodes, client) = (&bed.nodes, bed.client(0)?);
    nodes.kill(FOLLOWER)?;
    bed.hosts.set_link(narrow, Link::with_mbit(mbit))?;
    let is_shown =
        while_flooding(&bed, connections, || while_clicking([client], || rejoin(&bed, narrow)))?;
    bed.hosts.set_link(narrow, Link::LAN)?;
    nodes.wait_equal(&nodes.all(), SOON)?;
    wait_every(LOOK_EVERY, "the note to go", SOON, || {
        ensure!(!says_slowed(&bed)?, "{SLOWED}");
        Ok(())
    })?;
    bed.finish().map(|()| Some(is_shown))
}

/// Starts a diskless cluster that holds 56 MB; `None` if the test is skipped.
fn start_filled() -> Result<Option<Bed>> {
    let options = BedOptions { server: format!("-m 64 {CALM}"), ..BedOptions::default() };
    let Some(bed) = Bed::start_if_possible(&options)? else { return Ok(None) };
    let (mut client, mut rng) = (bed.client(0)?, Rng::new(1));
    bed.nodes.move_leader(1, LEADER)?;
    (0..560).try_for_each(|key| client.set(&format!("page:{key}"), 0, 0, &rng.bytes(VALUE_LEN)))?;
    Ok(Some(bed))
}

/// Runs `work` beside a bulk writer with `connections`.
fn while_flooding<T>(bed: &Bed, connections: usize, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let runs = AtomicBool::new(true);
    thread::scope(|scope| {
        let writer = scope.spawn(|| in_parallel(connections, |_| flood(bed, &runs)));
        let worked = work();
        runs.store(false, Ordering::Relaxed);
        writer.join().ok().context("the writer has panicked")?.context("a bulk write").and(worked)
    })
}

/// Starts the follower, and returns whether writers were slowed before it was ready.
fn rejoin(bed: &Bed, narrow: usize) -> Result<bool> {
    let times_ready = || bed.nodes.log(FOLLOWER).matches("ready for clients").count();
    let before = times_ready();
    let (began, mut is_shown) = (Instant::now(), false);
    bed.start_node(FOLLOWER)?;
    let ready = wait_every(LOOK_EVERY, "the follower to be ready", SOON, || {
        is_shown = is_shown || says_slowed(bed)?;
        // The writer outruns a narrow follower again after the catch-up, as guarantees.md states,
        // so a poll can miss the time in which it is ready.
        if narrow == FOLLOWER && before < times_ready() {
            return Ok(());
        }
        bed.nodes.check_ready(FOLLOWER)
    });
    let snapshots = bed.nodes.log(FOLLOWER).matches("snapshot received").count();
    println!("{snapshots} snapshots in {:.1?}; writers slowed: {is_shown}", began.elapsed());
    ready?;
    ensure!(snapshots <= 1, "the follower has needed {snapshots} snapshots");
    Ok(is_shown)
}

/// Writes as fast as the replies come.
fn flood(bed: &Bed, runs: &AtomicBool) -> Result<()> {
    let (mut client, mut waits, mut rng) = (bed.client(0)?, Figures::default(), Rng::new(2));
    let mut pipeline = Vec::new();
    for key in 0..DEPTH {
        pipeline.extend(format!("set page:{key} 0 0 {VALUE_LEN}\r\n").bytes());
        pipeline.extend(rng.bytes(VALUE_LEN).into_iter().chain(*b"\r\n"));
    }
    while runs.load(Ordering::Relaxed) {
        let began = Instant::now();
        client.send(&pipeline).and_then(|()| client.all_stored(DEPTH))?;
        waits.push(began.elapsed());
    }
    println!("bulk writes: {waits}");
    Ok(())
}

fn says_slowed(bed: &Bed) -> Result<bool> {
    Ok(status(bed, 1)?.contains(SLOWED))
}

const LEADER: usize = 0;
const FOLLOWER: usize = 2;
const SLOWED: &str = "bulk writers are slowed";
/// The writes in one pipeline.
const DEPTH: usize = 4;
const VALUE_LEN: usize = 100_000;
const LOOK_EVERY: Duration = Duration::from_millis(500);
const SOON: Duration = Duration::from_secs(60);
