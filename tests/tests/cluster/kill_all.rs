//! All nodes are killed at the same instant: with a data directory each, nothing acknowledged is
//! lost, and time has gone on meanwhile.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::{
    Cluster, ClusterOptions, Durability, Figures, LoopDisk, Rng, Store, TextClient, Writers, alone,
    count, millis, quick, seed, wait_for,
};

/// An item with a short life; memcached's seconds are whole, so its end is known to a second.
struct Mortal {
    key: String,
    issued_at: Instant,
    acknowledged_at: Instant,
    seen_dead: bool,
}

#[test]
#[ignore = "run by tests/run"]
fn nothing_acknowledged_is_lost_with_fsync() -> Result<()> {
    let _alone = alone();
    kill_all_again_and_again(Durability::Fsync, &[], count("ROUNDS", 8, 3))
}

#[test]
#[ignore = "run by tests/run"]
fn nothing_acknowledged_is_lost_with_os() -> Result<()> {
    let _alone = alone();
    kill_all_again_and_again(Durability::Os, &[], count("ROUNDS", 8, 3))
}

/// Method: in each round all nodes get SIGKILL at once, under write load. After the restart, and
/// before writes resume, every acknowledged write of all rounds is read through every node, and the
/// digests must agree. A cas unique from before the kill must be good for exactly one `cas`.
/// Short-lived items of all rounds must expire on time. Any `disks` lose power at each kill.
pub(crate) fn kill_all_again_and_again(
    durability: Durability,
    disks: &[LoopDisk],
    rounds: u64,
) -> Result<()> {
    let mut rng = Rng::new(seed());
    let cluster = start_on(durability, disks)?;
    let writers = Writers::new(cluster.client_ports());
    let mut mortals = Vec::new();
    let (mut serving, mut keys) = (Figures::default(), 0);
    for round in 0..rounds {
        let via = rng.index(cluster.nodes());
        let mut client = TextClient::connect(cluster.client_port(via))?;
        let versioned = format!("versioned-{round}");
        client.set(&versioned, 0, 0, b"before")?;
        let version = client.gets(&versioned)?.context("just set")?.cas_unique;
        writers.during(&format!("r{round}"), || {
            writers.wait_more(400)?;
            mortals.push(Mortal::store(&mut client, format!("mortal-{round}"))?);
            writers.wait_more(rng.below(200))?;
            writers.all_down();
            cluster.kill_all()?;
            disks.iter().try_for_each(LoopDisk::cut)
        })?;
        disks.iter().try_for_each(LoopDisk::power_up)?;

        let restarted_at = Instant::now();
        restart_and_wait(&cluster)?;
        serving.push(restarted_at.elapsed());
        writers.all_up();
        cluster.wait_healthy(HEALTHY_WITHIN)?;
        keys = writers.verify().with_context(|| format!("round {round}"))?;
        cluster.wait_equal(HEALTHY_WITHIN).with_context(|| format!("round {round}"))?;
        for node in 0..cluster.nodes() {
            let mut client = TextClient::connect(cluster.client_port(node))?;
            check_versions(&mut client, &versioned, version, node == 0)?;
            mortals.iter_mut().try_for_each(|mortal| mortal.check(&mut client))?;
        }
    }
    println!("{durability:?}: {rounds} rounds, restart to serving: {serving}");
    println!("{keys} keys read through every node, none lost");
    println!(
        "acknowledged: {}, unknown: {}",
        writers.journal.acknowledged(),
        writers.journal.unknown()
    );
    // The rounds may take less time than an item has to live.
    let mut client = TextClient::connect(cluster.client_port(0))?;
    wait_for("all items with a short life to die", HEALTHY_WITHIN, || {
        mortals.iter_mut().try_for_each(|mortal| mortal.check(&mut client))?;
        ensure!(mortals.iter().all(|mortal| mortal.seen_dead), "one is alive");
        Ok(())
    })?;
    cluster.finish()
}

/// Checks that a cas unique from before the kill is good for exactly one `cas`.
fn check_versions(client: &mut TextClient, key: &str, version: u64, first: bool) -> Result<()> {
    if first {
        let have = client.gets(key)?.with_context(|| format!("{key} is gone"))?;
        ensure!(have.cas_unique == version, "{key}: {version} became {}", have.cas_unique);
        let stored = client.cas(key, b"after", version)?;
        ensure!(stored == Store::Stored, "{key}: {stored:?} with its own version");
    }
    let again = client.cas(key, b"again", version)?;
    ensure!(again == Store::Exists, "{key}: {again:?} with a version that was used");
    Ok(())
}

impl Mortal {
    fn store(client: &mut TextClient, key: String) -> Result<Self> {
        let issued_at = Instant::now();
        client.set(&key, 0, MORTAL_S, b"alive")?;
        Ok(Self { key, issued_at, acknowledged_at: Instant::now(), seen_dead: false })
    }

    /// Checks that the item exists before its deadline, is gone afterwards, and never reappears.
    fn check(&mut self, client: &mut TextClient) -> Result<()> {
        let Self { key, seen_dead, .. } = self;
        let life = Duration::from_secs(MORTAL_S.unsigned_abs().into());
        let over = life + TTL_GRAIN < self.acknowledged_at.elapsed();
        let found = client.get(key)?.is_some();
        let running = self.issued_at.elapsed() < life.saturating_sub(TTL_GRAIN);
        ensure!(!found || !over, "{key} outlives its time");
        ensure!(!found || !*seen_dead, "{key} has risen from the dead");
        ensure!(found || !running, "{key} died before its time");
        *seen_dead |= !found;
        Ok(())
    }
}

/// Method: one item expires while all nodes are down, and a second one later. The first must be
/// gone when the nodes answer again. The second must expire at its deadline: not at the restart,
/// and not delayed by the outage.
#[test]
#[ignore = "run by tests/run"]
fn a_ttl_goes_on_while_all_are_down() -> Result<()> {
    let _alone = alone();
    let both = [Durability::Fsync, Durability::Os];
    for durability in both.into_iter().take(if quick() { 1 } else { 2 }) {
        let cluster = start_on(durability, &[])?;
        let mut client = TextClient::connect(cluster.client_port(0))?;
        let issued_at = Instant::now();
        client.set("dies-meanwhile", 0, 2, b"x")?;
        client.set("dies-later", 0, 12, b"x")?;
        let stored_at = Instant::now();
        client.set("lives", 0, 3600, b"x")?;
        cluster.kill_all()?;
        // The outage itself is what is tested: it must outlast the first item.
        std::thread::sleep(Duration::from_secs(4).saturating_sub(stored_at.elapsed()));
        restart_and_wait(&cluster)?;
        for node in 0..cluster.nodes() {
            let mut client = TextClient::connect(cluster.client_port(node))?;
            ensure!(client.get("dies-meanwhile")?.is_none(), "outlived the outage");
            ensure!(client.get("lives")?.is_some(), "an hour is not over");
        }
        let mut client = TextClient::connect(cluster.client_port(1))?;
        // A late request or reply widens these bounds, and so cannot fail the test.
        let mut alive_after = Duration::ZERO;
        let died_after = wait_for("the later item to die", HEALTHY_WITHIN, || {
            let asked_after = stored_at.elapsed();
            if client.get("dies-later")?.is_some() {
                alive_after = asked_after;
                bail!("still there");
            }
            Ok(issued_at.elapsed())
        })?;
        println!("{durability:?}: an item of 12 s died after {}", millis(died_after));
        ensure!(Duration::from_secs(11) <= died_after, "died before its time");
        ensure!(alive_after <= Duration::from_secs(13), "the outage has made it older");
        cluster.finish()?;
    }
    Ok(())
}

/// Method: all nodes are killed while they hold 100 MB of items. The time runs from the restart
/// until every node is ready, and has served a write and a read of old data.
#[test]
#[ignore = "run by tests/run"]
fn a_hundred_megabytes_are_served_after_a_restart() -> Result<()> {
    let _alone = alone();
    let mut figures = Figures::default();
    let (data, args) = (Some(Durability::Fsync), "-m 400".to_owned());
    let cluster = Cluster::start_with(ClusterOptions { data, args, ..Default::default() })?;
    fill(cluster.client_port(0))?;
    cluster.wait_equal(HEALTHY_WITHIN)?;
    for round in 0..count("RESTARTS", 3, 1) {
        cluster.kill_all()?;
        let restarted_at = Instant::now();
        restart_and_wait(&cluster)?;
        for node in 0..cluster.nodes() {
            let mut client = TextClient::connect(cluster.client_port(node))?;
            client.set(&format!("after-{round}"), 0, 0, b"serving")?;
            let old = client.get(&name(usize::try_from(round)?))?.context("an old item is gone")?;
            ensure!(old.value.len() == ITEM_LEN, "an old item has another length");
        }
        figures.push(restarted_at.elapsed());
        cluster.wait_healthy(HEALTHY_WITHIN)?;
    }
    println!("100 MB, killed, restart to a write through each node: {figures}");
    cluster.wait_equal(HEALTHY_WITHIN)?;
    cluster.finish()
}

/// Stores the items, and retries on errors, so that a slow disk does not fail the setup.
fn fill(port: u16) -> Result<()> {
    let value = vec![b'v'; ITEM_LEN];
    for first in (0..ITEMS).step_by(PIPELINE) {
        let mut request = Vec::new();
        for item in first..first + PIPELINE {
            request.extend(format!("set {} 0 0 {ITEM_LEN}\r\n", name(item)).bytes());
            request.extend_from_slice(&value);
            request.extend(b"\r\n");
        }
        wait_for("items to be stored", HEALTHY_WITHIN, || {
            let mut client = TextClient::connect(port)?;
            client.send(&request)?;
            Ok(client.all_stored(PIPELINE)?)
        })?;
    }
    Ok(())
}

fn name(item: usize) -> String {
    format!("item-{item}")
}

/// Starts three nodes, the first of which have their data directories on `disks`.
pub(crate) fn start_on(durability: Durability, disks: &[LoopDisk]) -> Result<Cluster> {
    let data_dirs = disks.iter().map(|disk| disk.path().join("data")).collect();
    Cluster::start_with(ClusterOptions { data: Some(durability), data_dirs, ..Default::default() })
}

fn restart_and_wait(cluster: &Cluster) -> Result<()> {
    cluster.restart_all()?;
    (0..cluster.nodes()).try_for_each(|node| cluster.wait_ready(node, HEALTHY_WITHIN))
}

const HEALTHY_WITHIN: Duration = Duration::from_secs(30);
const MORTAL_S: i32 = 2;
/// memcached counts time in whole seconds.
const TTL_GRAIN: Duration = Duration::from_secs(1);
const ITEMS: usize = 10_000;
const ITEM_LEN: usize = 10_000;
const PIPELINE: usize = 50;
