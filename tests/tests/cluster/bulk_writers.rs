//! Writers are slowed while that speeds a copy up, and not for a follower that is slow by itself.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::{
    Bed, BedOptions, Figures, Link, Rng, TextClient, alone, count, in_parallel, wait_every,
    while_clicking,
};

use crate::catch_up::status;
use crate::stops::CALM;

/// Method: a diskless follower of a filled cluster restarts. One agent serves a session and a bulk
/// writer with four connections.
#[test]
#[ignore = "run by tests/run"]
fn a_copy_completes_while_a_writer_fills_the_link_of_the_leader() -> Result<()> {
    let _alone = alone();
    let Some(bed) = start_filled()? else { return Ok(()) };
    let (nodes, client) = (&bed.nodes, bed.client(0)?);
    nodes.kill(FOLLOWER)?;
    bed.hosts.set_link(LEADER, Link::with_mbit(100))?;
    while_flooding(&bed, 4, || while_clicking([client], || rejoin(&bed)))?;
    bed.hosts.set_link(LEADER, Link::LAN)?;
    nodes.wait_equal(&nodes.all(), SOON)?;
    wait_every(LOOK_EVERY, "the note to go", SOON, || {
        ensure!(!says_slowed(&bed)?, "{SLOWED}");
        Ok(())
    })?;
    bed.finish()
}

/// Method: as above, but the follower's own link is the limit until the leader has noticed that.
#[test]
#[ignore = "run by tests/run"]
fn a_copy_completes_after_the_link_of_the_follower_has_recovered() -> Result<()> {
    let _alone = alone();
    let Some(bed) = start_filled()? else { return Ok(()) };
    bed.nodes.kill(FOLLOWER)?;
    bed.hosts.set_link(LEADER, Link::with_mbit(100))?;
    bed.hosts.set_link(FOLLOWER, Link::with_mbit(20))?;
    while_flooding(&bed, 4, || {
        bed.start_node(FOLLOWER)?;
        wait_every(LOOK_EVERY, "the writers to be released", SOON, || {
            let log = bed.nodes.log(LEADER);
            ensure!(log.contains("is too slow"), "{log}");
            Ok(())
        })?;
        bed.hosts.set_link(FOLLOWER, Link::LAN)?;
        // The leader's verdict holds for a minute.
        let is_ready = || bed.nodes.check_ready(FOLLOWER);
        wait_every(LOOK_EVERY, "the follower to be ready", 2 * SOON, is_ready)
    })?;
    bed.finish()
}

/// Method: 4 Mbit/s of sessions share one connection. The follower's link has 3 Mbit/s, and breaks
/// for 6 s.
#[test]
#[ignore = "run by tests/run"]
fn a_follower_that_falls_behind_costs_no_page() -> Result<()> {
    let _alone = alone();
    for has_disks in [true, false] {
        let options = BedOptions { has_disks, server: CALM.to_owned(), ..BedOptions::default() };
        let Some(bed) = Bed::start_if_possible(&options)? else { return Ok(()) };
        bed.nodes.move_leader(1, LEADER)?;
        bed.hosts.set_link(FOLLOWER, Link::CUT)?;
        let (mend_after, total) = (Duration::from_secs(6), count("SECONDS", 60, 30));
        let waits = share_connection(&bed, Duration::from_secs(total), mend_after, || {
            bed.hosts.set_link(FOLLOWER, Link::with_mbit(3))
        })?;
        println!("disks {has_disks}: pages take {waits}");
        ensure!(waits.percentile(100) < PAGE_TIMEOUT, "pages have timed out");
        let said = status(&bed, 1)?;
        ensure!(said.starts_with("DEGRADED"), "{said}");
        bed.hosts.set_link(FOLLOWER, Link::LAN)?;
        bed.nodes.wait_equal(&bed.nodes.all(), SOON)?;
        bed.finish()?;
    }
    Ok(())
}

/// Method: users log in while a bulk writer has outrun the follower, which lacks their sessions.
#[test]
#[ignore = "run by tests/run"]
fn a_follower_that_stays_slow_holds_up_no_writer_and_loses_no_session() -> Result<()> {
    let _alone = alone();
    let Some(bed) = start_filled()? else { return Ok(()) };
    let (nodes, mut client) = (&bed.nodes, bed.client(0)?);
    bed.hosts.set_link(FOLLOWER, Link::with_mbit(50))?;
    let sessions: Vec<_> = (0..200).map(|user| format!("session:{user}")).collect();
    while_flooding(&bed, 1, || {
        wait_every(LOOK_EVERY, "the writer to outrun the follower", SOON, || {
            let log = nodes.log(LEADER);
            ensure!(log.contains("sending a snapshot") && log.contains("is too slow"), "{log}");
            let said = status(&bed, 1)?;
            ensure!(said.starts_with("DEGRADED") && !said.contains(SLOWED), "{said}");
            Ok(())
        })?;
        Ok(sessions.iter().try_for_each(|key| client.set(key, 0, 0, key.as_bytes()))?)
    })?;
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

/// Stores sessions on one connection for `time`, each when it is due, whether or not the earlier
/// ones are answered. Runs `event` after `event_after`. Returns the time that each has taken.
fn share_connection(
    bed: &Bed,
    time: Duration,
    event_after: Duration,
    event: impl FnOnce() -> Result<()>,
) -> Result<Figures> {
    let socket = bed.connect(0)?;
    let [mut requests, mut replies] = [socket.try_clone()?, socket].map(TextClient::from);
    let (began, mut event) = (Instant::now(), Some(event));
    let due = || (0..).map(|page| PAGE_EVERY * page).take_while(|due| *due < time);
    thread::scope(|scope| {
        let sender = scope.spawn(move || {
            let mut rng = Rng::new(3);
            due().zip((0..500).cycle()).try_for_each(|(due, user)| {
                thread::sleep(due.saturating_sub(began.elapsed()));
                let head = format!("set session:{user} 0 0 {SESSION_LEN}\r\n").into_bytes();
                requests.send(&[head, rng.bytes(SESSION_LEN), b"\r\n".to_vec()].concat())
            })
        });
        let mut waits = Figures::default();
        for due in due() {
            replies.all_stored(1)?;
            waits.push(began.elapsed().saturating_sub(due));
            event.take_if(|_| event_after <= due).map_or(Ok(()), |event| event())?;
        }
        sender.join().ok().context("the sender has panicked")??;
        Ok(waits)
    })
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

/// Starts the follower, which must get ready with one snapshot.
fn rejoin(bed: &Bed) -> Result<()> {
    let (began, mut is_shown) = (Instant::now(), false);
    bed.start_node(FOLLOWER)?;
    let ready = wait_every(LOOK_EVERY, "the follower to be ready", SOON, || {
        is_shown = is_shown || says_slowed(bed)?;
        bed.nodes.check_ready(FOLLOWER)
    });
    let snapshots = bed.nodes.log(FOLLOWER).matches("snapshot received").count();
    println!("{snapshots} snapshots in {:.1?}; writers slowed: {is_shown}", began.elapsed());
    ready?;
    ensure!(snapshots <= 1, "the follower has needed {snapshots} snapshots");
    Ok(())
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
const SESSION_LEN: usize = 10_000;
const PAGE_EVERY: Duration = Duration::from_millis(20);
/// That of spymemcached.
const PAGE_TIMEOUT: Duration = Duration::from_millis(2500);
const LOOK_EVERY: Duration = Duration::from_millis(500);
const SOON: Duration = Duration::from_secs(60);
