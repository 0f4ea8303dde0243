//! Part `memory`: the resident memory of a small item, beside memcached.

use std::fmt;
use std::io::Write as _;

use anyhow::{Context, ensure};
use cluster_tests::{Hosts, Resources, TextClient};
use nix::unistd::Pid;
use serde::Serialize;

use crate::cluster::{Cluster, Setup};
use crate::options::Options;

/// Bytes per item, at each number of items.
#[derive(Debug, Serialize)]
pub(crate) struct Memory {
    items: &'static [u64],
    memcached: Vec<f64>,
    raftcached: Vec<f64>,
}

/// Fills a memcached, and then one node.
///
/// # Errors
///
/// If a process does not start, or does not hold all items.
pub(crate) fn run(options: &Options) -> anyhow::Result<Memory> {
    let directory = tempfile::tempdir().context("creating a directory for logs")?;
    let (program, directory) = (options.raftcached_path()?, directory.path());
    let items: &[u64] =
        if options.quick { &[1_000_000] } else { &[1_000_000, 10_000_000, 20_000_000] };
    let server = Cluster::start_memcached(&options.memcached, "memcached", directory, MEMORY_MIB)?;
    let memcached = fill(server, items)?;
    let setup = Setup { node_count: 1, memory_mib: MEMORY_MIB, ..Setup::CACHE };
    let server = Cluster::start_raftcached(&Hosts::Here, &program, directory, setup)?;
    Ok(Memory { items, memcached, raftcached: fill(server, items)? })
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\nresident bytes per item\n     items  memcached raftcached")?;
        let bytes = self.memcached.iter().zip(&self.raftcached);
        for (items, (memcached, raftcached)) in self.items.iter().zip(bytes) {
            writeln!(f, "{items:>10} {memcached:>10.1} {raftcached:>10.1}")?;
        }
        Ok(())
    }
}

/// Returns the growth of the server's resident memory per item, at each of `counts`.
fn fill(server: Cluster, counts: &[u64]) -> anyhow::Result<Vec<f64>> {
    let mut client = TextClient::connect(server.client(0)?.port())?;
    // Buffers and the log reach their usual size first, because they do not grow with the items.
    store(&mut client, std::iter::repeat_n(0, WARM_UP_SETS))?;
    let (before, mut stored) = (resident(&server.pids()?)?, 0);
    let measure = |count: &u64| {
        store(&mut client, std::mem::replace(&mut stored, *count)..*count)?;
        Ok(resident(&server.pids()?)?.saturating_sub(before) as f64 / *count as f64)
    };
    counts.iter().map(measure).collect()
}

/// Stores items with a key of 32 bytes, a value of 100 bytes, and a lifetime.
fn store(client: &mut TextClient, mut keys: impl Iterator<Item = u64>) -> anyhow::Result<()> {
    loop {
        let (mut request, mut count) = (Vec::new(), 0);
        for key in keys.by_ref().take(SETS_AT_ONCE) {
            write!(request, "set {key:032} 0 {} 100\r\n{key:0100}\r\n", 3600 + key % 3600)?;
            count += 1;
        }
        if count == 0 {
            return Ok(());
        }
        client.send(&request)?;
        for _ in 0..count {
            let reply = client.line()?;
            ensure!(reply == "STORED", "{reply}");
        }
    }
}

/// The resident bytes of these processes together.
pub(crate) fn resident(pids: &[Pid]) -> anyhow::Result<u64> {
    pids.iter().map(|pid| Ok(Resources::of(pid.as_raw().cast_unsigned())?.resident)).sum()
}

/// Room for all items, so that no item is evicted.
const MEMORY_MIB: u64 = 8192;
const WARM_UP_SETS: usize = 500_000;
const SETS_AT_ONCE: usize = 1000;
