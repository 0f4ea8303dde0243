//! Nodes are ended and started again one after the other, as for an upgrade: clients that connect
//! elsewhere when their connection is closed see no error.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use cluster_tests::{
    Agent, Cluster, ClusterOptions, Durability, Figures, Item, TextClient, Undisturbed, Writers,
    alone, binary, count, last_release, previous_binary,
};
use nix::sys::signal::Signal;

#[test]
#[ignore = "run by tests/run"]
fn a_rolling_restart_goes_unnoticed_with_disks() -> Result<()> {
    let same = binary()?;
    roll(Some(Durability::Fsync), &same, &rounds(|_| same.clone()))
}

/// In memory, each restart makes a new replica, which takes its predecessor's vote before it is
/// ready.
#[test]
#[ignore = "run by tests/run"]
fn a_rolling_restart_goes_unnoticed_in_memory() -> Result<()> {
    let same = binary()?;
    roll(None, &same, &rounds(|_| same.clone()))
}

/// Method: the last release begins; it is replaced node by node by this build, then this build by
/// the release. Data directories stay; without them, each start is a new replica.
#[test]
#[ignore = "run by tests/run"]
fn a_rolling_upgrade_and_downgrade_goes_unnoticed() -> Result<()> {
    let Some(old) = previous_binary(last_release())? else { return Ok(()) };
    let both_ways = [binary()?, old.clone()];
    roll(Some(Durability::Fsync), &old, &both_ways).context("with disks")?;
    roll(None, &old, &both_ways).context("in memory")
}

/// Method: an agent of the last release asks nodes of this build, and the reverse. A client counts
/// up on one connection while the leader is killed.
#[test]
#[ignore = "run by tests/run"]
fn agents_and_nodes_of_different_releases_work_together() -> Result<()> {
    let _alone = alone();
    let Some(old) = previous_binary(last_release())? else { return Ok(()) };
    count_through_a_kill(&old, &binary()?).context("the agent is old")?;
    count_through_a_kill(&binary()?, &old).context("the nodes are old")
}

fn count_through_a_kill(agent: &Path, nodes: &Path) -> Result<()> {
    let binary = Some(nodes.to_owned());
    let cluster = Cluster::start_with(ClusterOptions { binary, ..ClusterOptions::default() })?;
    let agent = Agent::start_as(agent, &cluster.peers(3), cluster.dir(), "")?;
    let stored = store_items(agent.port())?;
    let (mut client, leader) = (TextClient::connect(agent.port())?, cluster.leader()?);
    client.set("clicks", 0, 0, b"0")?;
    thread::scope(|scope| {
        let mut killed = None;
        for want in 1..=400 {
            if want == 100 {
                killed = Some(scope.spawn(|| cluster.kill(leader)));
            }
            if let Some(killed) = killed.take_if(|_| want == 300) {
                killed.join().map_err(|_| anyhow!("the kill panicked"))??;
            }
            let have = client.incr("clicks", 1)?;
            ensure!(have == Some(want), "click {want} counts as {have:?}");
        }
        Ok(())
    })?;
    check_items(agent.port(), &stored)?;
    cluster.finish()
}

fn rounds(binary: impl Fn(u64) -> PathBuf) -> Vec<PathBuf> {
    (0..count("ROUNDS", 3, 1)).map(binary).collect()
}

/// Method: two roaming clients per node make sets and gets. In each round every node in
/// turn gets SIGTERM and restarts with the round's binary. The next node follows once the restarted
/// one is ready and some writes have been acknowledged. Any error or disorderly close fails the
/// test. Items from before the first restart must be unchanged on each restarted node. At the end
/// every write is read through every node.
fn roll(data: Option<Durability>, first: &Path, rounds: &[PathBuf]) -> Result<()> {
    let _alone = alone();
    let binary = Some(first.to_owned());
    let cluster = Cluster::start_with(ClusterOptions { data, binary, ..Default::default() })?;
    let writers = Writers::roaming(cluster.client_ports());
    let Writers { journal, partings, .. } = &writers;
    let mut pauses = Figures::default();
    let stored = store_items(cluster.client_port(0))?;
    let steady = Undisturbed::now();
    writers.during("w", || {
        writers.wait_more(200)?;
        rounds.iter().try_for_each(|binary| {
            (0..cluster.nodes()).try_for_each(|node| {
                journal.take_longest();
                replace(&cluster, node, binary)?;
                writers.wait_more(200)?;
                pauses.push(journal.take_longest());
                check_items(cluster.client_port(node), &stored)
            })
        })
    })?;
    cluster.wait_equal(SOON)?;
    writers.verify()?;
    println!("{data:?}: longest pause of each restart: {pauses}");
    let (closed, crossed) = (partings.closed(), partings.crossed());
    println!("acknowledged: {}, {closed} closes, {crossed} crossed", journal.acknowledged());
    ensure!(pauses.count() as u64 <= closed, "clients were not at every node");
    // A stalled client sends long after it saw the connection open, and crosses closes.
    if 2.max(closed / 10) < crossed {
        steady.excuse(&format!("{crossed} of {closed} closes crossed a request"))?;
    }
    cluster.finish()
}

/// Stores items of 1 byte to 512 KiB, half of them with a TTL, and returns them as they are read.
fn store_items(port: u16) -> Result<Vec<(String, Item)>> {
    let mut client = TextClient::connect(port)?;
    let store = |number: u8| {
        let (key, exptime) = (format!("stored-{number}"), i32::from(number % 2) * 3600);
        client.set(&key, number.into(), exptime, &vec![number; 1 << number])?;
        let item = client.gets(&key)?.context("a false miss")?;
        Ok((key, item))
    };
    (0..20).map(store).collect()
}

fn check_items(port: u16, stored: &[(String, Item)]) -> Result<()> {
    let mut client = TextClient::connect(port)?;
    for (key, item) in stored {
        let found = client.gets(key)?.with_context(|| format!("{key} is gone"))?;
        ensure!(found == *item, "the value, flags or cas unique of {key} have changed");
    }
    Ok(())
}

pub(crate) fn replace(cluster: &Cluster, node: usize, binary: &Path) -> Result<()> {
    cluster.signal(node, Signal::SIGTERM)?;
    let ended = cluster.wait_exit(node, SOON)?;
    ensure!(ended.code() == Some(0), "{}: {ended}", cluster.name(node));
    cluster.restart_as(node, binary)?;
    cluster.wait_ready(node, SOON)
}

const SOON: Duration = Duration::from_secs(30);
