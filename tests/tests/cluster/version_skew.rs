//! Nodes and agents that are too old for a command never receive it.

use std::cell::RefCell;
use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{
    Agent, Cluster, ClusterOptions, Durability, Fleet, RespClient, TextClient, alone, binary,
    free_port, http, newer_binary, previous_binary, wait_for,
};
use nix::sys::signal::Signal;

use crate::protections::{flush_cluster, flush_shards};
use crate::rolling::replace;
use crate::several_clusters::{Sharing, upgrade_two_clusters};

#[test]
#[ignore = "run by tests/run"]
fn no_keys_move_while_a_node_or_an_agent_is_too_old() -> Result<()> {
    let _alone = alone();
    let Some(released) = previous_binary(FIRST_RELEASE)? else {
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

/// The second release shares the keys by parts, without a map.
#[test]
#[ignore = "run by tests/run"]
fn clusters_that_share_the_keys_by_parts_get_a_map_after_their_upgrade() -> Result<()> {
    upgrade_two_clusters(SECOND_RELEASE, Sharing::ByParts)
}

/// A log entry with a command that the old version does not know would stop all old nodes.
///
/// Method: a cluster of [`FIRST_RELEASE`] is upgraded to a build in which `gat` counts as a new
/// command. `gat` must be refused, with advice, until all nodes are upgraded and the operator runs
/// `finish-upgrade`. Before that step, all nodes are downgraded once, with their data directories.
/// After that step, a node with the old program must be refused, with or without its data, while
/// the others keep serving.
#[test]
#[ignore = "run by tests/run"]
fn a_new_command_waits_until_the_upgrade_is_finished() -> Result<()> {
    let _alone = alone();
    let (Some(old), Some(new)) = (previous_binary(FIRST_RELEASE)?, newer_binary()?) else {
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
    ensure!(status.contains("type raftcached member finish-upgrade once all agents"), "{status}");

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

/// A node without a data directory leaves the membership when it stops, so that only new nodes are
/// left while the last old one is down.
#[test]
#[ignore = "run by tests/run"]
fn an_upgrade_waits_for_a_stopped_node_without_a_disk() -> Result<()> {
    let _alone = alone();
    let Some(old) = previous_binary(FIRST_RELEASE)? else {
        return Ok(());
    };
    let cluster = Cluster::start_with(ClusterOptions { binary: Some(old), ..Default::default() })?;
    (0..2).try_for_each(|node| replace(&cluster, node, &binary()?))?;
    cluster.signal(2, Signal::SIGTERM)?;
    cluster.wait_exit(2, SOON)?;
    let finish = |node| http::post(cluster.admin_port(node), "/v1/members/finish-upgrade");
    for node in 0..2 {
        let status = http::get(cluster.admin_port(node), "/v1/status")?.body;
        ensure!(status.contains("not finished: start n3"), "{status}");
        let refused = finish(node)?;
        ensure!(refused.code == 409 && refused.body.contains("first start n3"), "{refused:?}");
    }
    cluster.restart_as(2, &binary()?)?;
    cluster.wait_ready(2, SOON)?;
    let finished = finish(2)?;
    ensure!(finished.code == 200, "{finished:?}");
    cluster.finish()
}

#[test]
#[ignore = "run by tests/run"]
fn a_node_that_waits_for_peers_mentions_no_upgrade() -> Result<()> {
    let fleet = Fleet::new(3)?;
    fleet.start(0, &fleet.join(3))?;
    fleet.wait_log(0, "waiting for")?;
    let status = http::get(fleet.admin_port(0), "/v1/status")?.body;
    ensure!(status.contains("is waiting") && !status.contains("upgrade"), "{status}");
    fleet.member(0, "finish-upgrade")?.check(4, "there is no upgrade")?;
    fleet.finish()
}

/// A new cluster has no old version to go back to, and so needs no `finish-upgrade`.
#[test]
#[ignore = "run by tests/run"]
fn a_new_cluster_takes_every_command() -> Result<()> {
    let _alone = alone();
    let Some(new) = newer_binary()? else {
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

/// Method: a new agent has nodes of version 0.2, and an agent of that release stays to the end.
#[test]
#[ignore = "run by tests/run"]
fn new_redis_commands_wait_for_the_end_of_the_upgrade() -> Result<()> {
    let _alone = alone();
    let Some(old) = previous_binary(THIRD_RELEASE)? else { return Ok(()) };
    let options = ClusterOptions { binary: Some(old.clone()), ..ClusterOptions::default() };
    let (cluster, port) = (Cluster::start_with(options)?, free_port()?);
    let (peers, dir) = (cluster.peers(3), cluster.dir());
    let _agent = Agent::start(&peers, dir, &format!("--redis-listen 127.0.0.1:{port}"))?;
    let old_agent = Agent::start_as(&old, &peers, dir, "")?;
    let client = RefCell::new(RespClient::connect(port)?);
    let expect = |line: &str, want: &str| {
        let reply = format!("{:?}", client.borrow_mut().ask(line));
        ensure!(reply.contains(want), "{line}: {reply}");
        Ok(())
    };
    let (ok, too_new) = ("Ok(", "the upgrade is not finished");
    let steps = [
        ("HSET h f v", too_new),
        ("SET k v", ok),
        ("FLUSHDB", ok),
        ("EXISTS k", "Integer(0)"),
        ("SELECT 1", ok),
        ("SET k v", ok),
        ("FLUSHDB", too_new),
        ("SELECT 0", ok),
        ("FLUSHDB", too_new),
    ];
    steps.into_iter().try_for_each(|(line, want)| expect(line, want))?;
    (0..3).try_for_each(|node| replace(&cluster, node, &binary()?))?;
    expect("INCR n", too_new)?;
    let finish = || cluster.member(0, "finish-upgrade")?.check(0, "is finished");
    wait_for("the end of the upgrade", Duration::from_secs(30), finish)?;
    wait_for("a hash", Duration::from_secs(2), || expect("HSET h f v", "Integer(1)"))?;
    ensure!(TextClient::connect(old_agent.port())?.get("h")?.is_some(), "the old agent misses it");
    cluster.finish()
}

#[test]
#[ignore = "run by tests/run"]
fn clusters_of_the_third_release_keep_their_map_through_an_upgrade() -> Result<()> {
    upgrade_two_clusters(THIRD_RELEASE, Sharing::ByMap)
}

#[test]
#[ignore = "run by tests/run"]
fn agents_of_the_third_release_cannot_flush() -> Result<()> {
    flush_cluster(THIRD_RELEASE, "NOT_FOUND")?;
    flush_shards(THIRD_RELEASE, "SERVER_ERROR")
}

#[test]
#[ignore = "run by tests/run"]
fn a_rollback_to_the_third_release_closes_only_clients_of_other_databases() -> Result<()> {
    crate::client_states::roll_back(THIRD_RELEASE)
}

/// The oldest program that a cluster can be upgraded from.
const FIRST_RELEASE: &str = "90777c0";
const SECOND_RELEASE: &str = "9be72d5";
const THIRD_RELEASE: &str = "b937eab7";
const SOON: Duration = Duration::from_secs(30);
