//! Several clusters behind one agent share the keys, and no cluster answers for another's keys.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use cluster_tests::{Agent, Cluster, Process, TextClient, alone, binary, free_port, wait_for};

/// The output of an agent that refuses these clusters.
fn refusal(first: &Cluster, clusters: &[&Cluster]) -> Result<String> {
    let log = first.dir().join("refused.log");
    let lists = clusters.iter().map(|cluster| format!(" --cluster {}", cluster.peers(1)));
    let words = format!("agent -l 127.0.0.1 -p {}{}", free_port()?, lists.collect::<String>());
    let status = Process::spawn(binary()?, words.split(' '), &log)?.wait(SOON)?;
    ensure!(!status.success(), "it has ended well");
    Ok(std::fs::read_to_string(log)?)
}

/// Method: an agent of two clusters writes forty items. Both clusters must have some; a node must
/// answer with an error for the other cluster's keys, and agents with another list must not start.
/// Then one cluster dies with all its items. Only its keys may fail, and they must work again after
/// its restart.
#[test]
#[ignore = "run by tests/run"]
fn two_clusters_share_the_keys() -> Result<()> {
    let _alone = alone();
    let (first, second) = (Cluster::start(3)?, Cluster::start(3)?);
    // Repeating `--cluster` for one cluster by mistake must not split that cluster's keys.
    let said = refusal(&first, &[&first, &first])?;
    ensure!(said.contains("is named twice"), "{said}");
    let agent = Agent::start(&format!("{};{}", first.peers(1), second.peers(1)), first.dir(), "")?;
    let mut client = TextClient::connect(agent.port())?;
    let keys: Vec<_> = (0..40).map(|number| format!("session-{number}")).collect();
    let names: Vec<_> = keys.iter().map(String::as_str).collect();
    for key in &names {
        client.set(key, 0, 0, key.as_bytes())?;
    }
    ensure!(client.get_many(&names)?.len() == names.len(), "a false miss");

    let mut node = TextClient::connect(first.client_port(0))?;
    let (mut here, mut there) = (Vec::new(), Vec::new());
    for key in &names {
        match node.get(key) {
            Ok(Some(_)) => here.push(*key),
            Ok(None) => return Err(anyhow!("a node calls {key} a miss")),
            Err(why) if why.to_string().contains("another cluster holds this key") => {
                there.push(*key);
            }
            Err(why) => return Err(why.into()),
        }
    }
    ensure!(10 < here.len() && 10 < there.len(), "{} and {} keys", here.len(), there.len());
    ensure!(node.set(there[0], 0, 0, b"lost").is_err() && node.delete(there[0]).is_err());

    for clusters in [&[&second, &first][..], &[&first], &[&second], &[&first, &second, &first]] {
        let said = refusal(&first, clusters)?;
        ensure!(said.contains("every agent needs all 2 clusters"), "{said}");
    }

    second.kill_all()?;
    for key in &here {
        ensure!(client.get(key)?.is_some(), "a false miss");
        client.set(key, 0, 0, b"again")?;
    }
    ensure!(client.get(there[0]).is_err() && client.get_many(&names).is_err());
    client.send(format!("get {} {}\r\n", here[0], there[0]).as_bytes())?;
    let reply = client.line()?;
    ensure!(reply.starts_with("SERVER_ERROR"), "a part of the items would look like all: {reply}");
    ensure!(client.get(here[0])?.is_some(), "the connection goes on");

    second.restart_all()?;
    wait_for("the second cluster, with no items", SOON, || {
        Ok(client.set(there[0], 0, 0, b"back")?)
    })?;
    ensure!(client.get_many(&names)?.len() == here.len() + 1);
    client.send(b"flush_all\r\n")?;
    ensure!(client.line()? == "OK");
    ensure!(client.get_many(&names)?.is_empty(), "both are flushed");
    first.finish()?;
    second.finish()
}

/// Method: one of two clusters restarts empty, and a new agent starts at the same moment. The agent
/// must always serve the other cluster's keys, and soon the empty cluster's too, because an older
/// agent knows both. Then both clusters restart empty, and the agents must agree on where the keys
/// are. Finally there is no older agent: a new one cannot tell whether an empty cluster belongs to
/// the other, and must serve only the other cluster's keys.
#[test]
#[ignore = "run by tests/run"]
fn a_new_agent_starts_while_a_cluster_comes_back_empty() -> Result<()> {
    let _alone = alone();
    let (first, second) = (Cluster::start(1)?, Cluster::start(1)?);
    let lists = format!("{};{}", first.peers(1), second.peers(1));
    let start = || Agent::start(&lists, first.dir(), "");
    // `here` belongs to the first cluster, `there` to the second.
    let (here, there) = ("session:2", "session:1");
    let old = start()?;
    let mut old_client = TextClient::connect(old.port())?;
    old_client.set(here, 0, 0, b"here")?;
    old_client.set(there, 0, 0, b"there")?;

    second.kill_all()?;
    second.restart_all()?;
    let new = start()?;
    let mut client = TextClient::connect(new.port())?;
    let mut failures = 0;
    wait_for("the lost cluster", SOON, || {
        failures += u32::from(!matches!(client.get(here), Ok(Some(_))));
        let mut other = TextClient::connect(new.port())?;
        Ok(other.set(there, 0, 0, b"again")?)
    })?;
    ensure!(failures == 0, "{failures} errors or misses for an item of the other cluster");
    wait_for("the older agent", SOON, || Ok(old_client.get(there)?.map(drop)))?;

    for cluster in [&first, &second] {
        cluster.kill_all()?;
    }
    for cluster in [&first, &second] {
        cluster.restart_all()?;
    }
    for key in [here, there] {
        wait_for("both clusters, with no items", SOON, || Ok(client.set(key, 0, 0, b"new")?))?;
        wait_for("the older agent", SOON, || {
            old_client.get(key)?.context("the agents ask different clusters")
        })?;
    }

    drop((old, new));
    second.kill_all()?;
    second.restart_all()?;
    second.wait_ready(0, SOON)?;
    let alone = start()?;
    let mut client = TextClient::connect(alone.port())?;
    ensure!(client.get(there).is_err(), "it may be the wrong cluster");
    ensure!(client.get(here)?.is_some(), "a false miss");
    first.finish()?;
    second.finish()
}

const SOON: Duration = Duration::from_secs(40);
