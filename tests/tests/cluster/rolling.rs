//! Nodes are ended and started again one after the other, as for an upgrade: clients that connect
//! elsewhere when their connection is closed see no error and a short pause.

use std::fs;
use std::iter;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{
    Agent, Cluster, ClusterOptions, Durability, Figures, TextClient, Undisturbed, Writers, alone,
    binary, count, http, newer_binary, previous_binary, wait_for,
};
use nix::sys::signal::Signal;

#[test]
fn a_rolling_restart_goes_unnoticed_with_disks() -> Result<()> {
    let same = binary()?;
    roll(Some(Durability::Fsync), &same, &rounds(|_| same.clone()))
}

/// In memory, each restart makes a new replica, which takes its predecessor's vote before it is
/// ready.
#[test]
fn a_rolling_restart_goes_unnoticed_in_memory() -> Result<()> {
    let same = binary()?;
    roll(None, &same, &rounds(|_| same.clone()))
}

#[test]
fn no_keys_move_while_a_node_or_an_agent_is_too_old() -> Result<()> {
    let _alone = alone();
    let Some(released) = previous_binary("90777c0")? else {
        println!("\nSKIPPED, NOTHING WAS PROVED: 90777c0 is not in this checkout");
        return Ok(());
    };
    let old = Cluster::start_with(ClusterOptions {
        binary: Some(released.clone()),
        ..ClusterOptions::default()
    })?;
    let (first, second) = (Cluster::start(3)?, Cluster::start(3)?);
    let admin = first.admin_port(0);
    let grow = |to: &Cluster| {
        first.run(&format!("grow --admin 127.0.0.1:{admin} --cluster {}", to.peers(3)))
    };
    grow(&old)?.check(4, "member finish-upgrade")?;
    let agent = Agent::start_as(&released, &first.peers(3), first.dir(), "")?;
    TextClient::connect(agent.port())?.set("k", 0, 0, b"v")?;
    grow(&second)?.check(4, "upgrade the agents at 127.0.0.1")?;
    [old, first, second].into_iter().try_for_each(Cluster::finish)
}

/// Method: an earlier version of the program begins; it is replaced node by node by this one, then
/// this one by the earlier one. Data directories stay; without them, each start is a new replica.
#[test]
fn a_rolling_upgrade_and_downgrade_goes_unnoticed() -> Result<()> {
    let versions = include_str!("../../versions.txt").lines();
    let versions = versions.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let all = std::env::var_os("ALL_VERSIONS").is_some();
    for version in versions.take(if all { usize::MAX } else { 1 }) {
        let mut words = version.split_whitespace();
        let (commit, name) = words.next().zip(words.next()).context("a commit and a name")?;
        let Some(old) = previous_binary(commit)? else {
            println!("\nSKIPPED, NOTHING WAS PROVED: {commit} ({name}) is not in this checkout");
            return Ok(());
        };
        println!("upgrade from {name}, {commit}, and back");
        let both_ways = [binary()?, old.clone()];
        for data in [Some(Durability::Fsync), None] {
            roll(data, &old, &both_ways).with_context(|| format!("{name}, {data:?}"))?;
        }
    }
    Ok(())
}

/// A log entry with a command that the old version does not know would stop all old nodes.
///
/// Method: a cluster of [`FIRST_RELEASE`] is upgraded to a build in which `gat` counts as a new
/// command. `gat` must be refused, with advice, until all nodes are upgraded and the operator runs
/// `finish-upgrade`. Before that step, all nodes are downgraded once, with their data directories.
/// After that step, a node with the old program must be refused, with or without its data, while
/// the others keep serving.
#[test]
fn a_new_command_waits_until_the_upgrade_is_finished() -> Result<()> {
    let _alone = alone();
    let (Some(old), Some(new)) = (previous_binary(FIRST_RELEASE)?, newer_binary()?) else {
        println!("\nSKIPPED, NOTHING WAS PROVED: {FIRST_RELEASE} is not in this checkout");
        return Ok(());
    };
    let (data, binary) = (Some(Durability::Os), Some(old.clone()));
    let cluster = Cluster::start_with(ClusterOptions { data, binary, ..Default::default() })?;
    let client = |node| TextClient::connect(cluster.client_port(node));
    let wait_reply = |node, want: &str| {
        wait_for(want, SOON, || {
            let mut client = client(node)?;
            client.send(b"gat 0 greeting\r\n")?;
            let reply = client.line()?;
            ensure!(reply.contains(want), "{}: {reply}", cluster.name(node));
            Ok(())
        })
    };
    let finish = || http::post(cluster.admin_port(0), "/v1/members/finish-upgrade");
    let all = || 0..cluster.nodes();
    client(0)?.set("greeting", 0, 0, b"hello")?;

    replace(&cluster, 0, &new)?;
    wait_reply(
        0,
        "SERVER_ERROR this command is new, and the upgrade is not finished: first upgrade n2, n3",
    )?;
    let refused = finish()?;
    ensure!(refused.code == 409 && refused.body.contains("first upgrade n2, n3"), "{refused:?}");
    replace(&cluster, 1, &new)?;
    replace(&cluster, 2, &new)?;
    all().try_for_each(|node| wait_reply(node, "first type raftcached member finish-upgrade"))?;
    let status = http::get(cluster.admin_port(1), "/v1/status")?.body;
    ensure!(status.contains("type raftcached member finish-upgrade"), "{status}");

    // An agent does not know which commands the nodes can read, so the leader must refuse.
    let agent = Agent::start_as(&new, &cluster.peers(3), cluster.dir(), "")?;
    let mut by_agent = TextClient::connect(agent.port())?;
    by_agent.send(b"gat 0 greeting\r\n")?;
    let reply = by_agent.line()?;
    ensure!(reply.starts_with("SERVER_ERROR"), "the agent: {reply}");
    by_agent.set("greeting", 0, 0, b"hello")?;

    all().try_for_each(|node| replace(&cluster, node, &old))?;
    all().try_for_each(|node| wait_reply(node, "VALUE greeting 0 5"))?;
    all().try_for_each(|node| replace(&cluster, node, &new))?;
    wait_reply(0, "first type raftcached member finish-upgrade")?;
    let finished = finish()?;
    ensure!(finished.code == 200, "{finished:?}");
    all().try_for_each(|node| wait_reply(node, "VALUE greeting 0 5"))?;
    let status = http::get(cluster.admin_port(1), "/v1/status")?.body;
    ensure!(!status.contains("upgrade"), "{status}");

    cluster.signal(2, Signal::SIGTERM)?;
    cluster.wait_exit(2, SOON)?;
    for reason in ["by this version of raftcached", "its program is too old"] {
        cluster.restart_as(2, &old)?;
        let ended = cluster.wait_exit(2, SOON)?;
        ensure!(!ended.success() && cluster.log(2).contains(reason), "{ended}, not {reason}");
        wait_reply(0, "VALUE greeting 0 5")?;
        fs::remove_dir_all(cluster.data_dir(2))?;
    }
    cluster.restart_as(2, &new)?;
    cluster.wait_equal(SOON)?;
    all().try_for_each(|node| wait_reply(node, "VALUE greeting 0 5"))?;
    cluster.finish()
}

/// A new cluster has no old version to go back to, and so needs no `finish-upgrade`.
#[test]
fn a_new_cluster_takes_every_command() -> Result<()> {
    let _alone = alone();
    let Some(new) = newer_binary()? else {
        println!("\nSKIPPED, NOTHING WAS PROVED: there is no git here");
        return Ok(());
    };
    let cluster = Cluster::start_with(ClusterOptions { binary: Some(new), ..Default::default() })?;
    // A follower learns a moment later than the leader that the new command is enabled.
    wait_for("the new command", SOON, || {
        let mut client = TextClient::connect(cluster.client_port(1))?;
        client.send(b"gat 0 greeting\r\n")?;
        let reply = client.line()?;
        ensure!(reply == "END", "{reply}");
        Ok(())
    })?;
    cluster.finish()
}

fn rounds(binary: impl Fn(u64) -> PathBuf) -> Vec<PathBuf> {
    (0..count("ROUNDS", 3, 1)).map(binary).collect()
}

/// Method: two roaming clients per node make open-loop sets and gets. In each round every node in
/// turn gets SIGTERM and restarts with the round's binary. The next node follows once the restarted
/// one is ready and some writes have been acknowledged. Any error or disorderly close fails the
/// test. At the end every write is read through every node.
fn roll(data: Option<Durability>, first: &PathBuf, rounds: &[PathBuf]) -> Result<()> {
    let _alone = alone();
    let tested = &binary()?;
    let binary = Some(first.to_owned());
    let cluster = Cluster::start_with(ClusterOptions { data, binary, ..Default::default() })?;
    let writers = Writers::roaming(cluster.client_ports());
    let Writers { journal, partings, forgiving, .. } = &writers;
    let mut pauses = Figures::default();
    // These counts cover only restarts during which no time was stolen.
    let (mut closed, mut crossed) = (0, 0);
    writers.during("w", || {
        writers.wait_more(200)?;
        let runs = iter::once(first).chain(rounds);
        runs.zip(rounds).try_for_each(|(runs, binary)| {
            (0..cluster.nodes()).try_for_each(|node| {
                let steady = Undisturbed::now();
                let before = (partings.closed(), partings.crossed());
                journal.take_longest();
                // Failures are tolerated while an earlier version stops, which is not under test.
                forgiving.store(*runs != *tested, Ordering::SeqCst);
                replace(&cluster, node, binary)?;
                writers.wait_more(200)?;
                forgiving.store(false, Ordering::SeqCst);
                pauses.push_undisturbed(journal.take_longest(), steady);
                // A stalled client sends long after it saw the connection open, and crosses closes.
                if steady.holds() {
                    closed += partings.closed() - before.0;
                    crossed += partings.crossed() - before.1;
                }
                Ok(())
            })
        })
    })?;
    cluster.wait_equal(SOON)?;
    writers.verify()?;
    println!("{data:?}: longest pause of each restart: {pauses}");
    println!(
        "acknowledged: {}, {} closes, {} crossed, {crossed} of {closed} in calm",
        journal.acknowledged(),
        partings.closed(),
        partings.crossed(),
    );
    println!("not in good order: {} ends of the previous version", partings.failed());
    let ended = partings.closed() + partings.failed();
    ensure!(pauses.attempts() as u64 <= ended, "clients were not at every node");
    ensure!(crossed <= 2.max(closed / 10), "{crossed} of {closed} closes crossed a request");
    pauses.judge(100, PAUSE_MAX)?;
    cluster.finish()
}

fn replace(cluster: &Cluster, node: usize, binary: &Path) -> Result<()> {
    cluster.signal(node, Signal::SIGTERM)?;
    let ended = cluster.wait_exit(node, SOON)?;
    ensure!(ended.code() == Some(0), "{}: {ended}", cluster.name(node));
    cluster.restart_as(node, binary)?;
    cluster.wait_ready(node, SOON)
}

/// The oldest program that a cluster can be upgraded from.
const FIRST_RELEASE: &str = "90777c0";
const PAUSE_MAX: Duration = Duration::from_millis(300);
const SOON: Duration = Duration::from_secs(30);
