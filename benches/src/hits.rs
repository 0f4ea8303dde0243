//! Part `hits`: how many reads a full cache answers, beside memcached with the same `-m`.
//!
//! The client reads keys and stores each miss, as an application does in front of a database. The
//! traces are patterns at which other eviction policies are known to be good or bad.

use std::collections::BTreeMap;
use std::fmt;
use std::io::Write as _;
use std::net::SocketAddr;

use anyhow::{Context, ensure};
use cluster_tests::{Hosts, TextClient};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde::Serialize;

use crate::cluster::{Cluster, Setup};
use crate::options::Options;

/// The hit ratio of each server for each trace.
#[derive(Debug, Serialize)]
pub(crate) struct Hits(Vec<TraceHits>);

#[derive(Debug, Serialize)]
struct TraceHits {
    trace: &'static str,
    memcached: f64,
    raftcached: f64,
}

/// Runs all traces on memcached and on raftcached.
///
/// # Errors
///
/// If a process does not start or ends, or a reply is wrong.
pub(crate) fn run(options: &Options) -> anyhow::Result<Hits> {
    let directory = tempfile::tempdir().context("creating a directory for logs")?;
    let (program, directory) = (options.raftcached_path()?, directory.path());
    let memcached =
        Cluster::start_memcached(&options.memcached, "memcached", directory, MEMORY_MIB)?;
    let setup = Setup { memory_mib: MEMORY_MIB, ..Setup::CACHE };
    let raftcached = Cluster::start_raftcached(&Hosts::Here, &program, directory, setup)?;
    let hits = Trace::ALL.into_iter().map(|trace| {
        eprintln!("{}", trace.name());
        let keys = trace.keys(if options.quick { READS / 10 } else { READS });
        let share = |cluster: &Cluster| read_through(&cluster.holders(), &keys);
        let (memcached, raftcached) = (share(&memcached)?, share(&raftcached)?);
        Ok(TraceHits { trace: trace.name(), memcached, raftcached })
    });
    hits.collect::<anyhow::Result<_>>().map(Hits)
}

impl fmt::Display for Hits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\nhits of a full cache\n{:<22} {:>10} {:>10}", "", "memcached", "raftcached")?;
        for TraceHits { trace, memcached, raftcached } in &self.0 {
            writeln!(f, "{trace:<22} {memcached:>10.3} {raftcached:>10.3}")?;
        }
        Ok(())
    }
}

/// An order in which keys are read.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Trace {
    /// Keys by Zipf's law with this exponent.
    Zipf(f64),
    /// Zipf's law with exponent 0.9, interrupted by scans of keys that are read once.
    Scans,
    /// Zipf's law with exponent 0.9, while the set of frequent keys shifts.
    Drift,
    /// All keys in turn, a few more than there is room for.
    Loop,
}

impl Trace {
    const ALL: [Self; 6] =
        [Self::Zipf(0.7), Self::Zipf(0.9), Self::Zipf(1.1), Self::Scans, Self::Drift, Self::Loop];

    fn name(self) -> &'static str {
        match self {
            Self::Zipf(0.7) => "Zipf 0.7",
            Self::Zipf(0.9) => "Zipf 0.9",
            Self::Zipf(_) => "Zipf 1.1",
            Self::Scans => "Zipf 0.9 and scans",
            Self::Drift => "Zipf 0.9, keys drift",
            Self::Loop => "loop",
        }
    }

    /// The keys, as numbers.
    fn keys(self, count: usize) -> Vec<usize> {
        let mut rng = StdRng::seed_from_u64(1);
        let exponent = if let Self::Zipf(exponent) = self { exponent } else { 0.9 };
        let mut sum = 0.0;
        let sums = (1..=KEYS).map(|rank| {
            sum += (rank as f64).powf(-exponent);
            sum
        });
        let sums: Vec<f64> = sums.collect();
        let mut by_rank = || {
            let drawn = rng.random_range(0.0..sum);
            sums.partition_point(|sum| *sum < drawn)
        };
        let key = |at: usize| match self {
            Self::Zipf(_) => by_rank(),
            Self::Scans if at % SCAN_EVERY < SCAN_LEN => KEYS + at,
            Self::Scans => by_rank(),
            Self::Drift => by_rank() + at / 30,
            Self::Loop => at % LOOP_LEN,
        };
        (0..count).map(key).collect()
    }
}

/// Begins with an empty cache, reads the keys through all servers in turn, and stores those that
/// are missing. Returns the share of hits after the first third.
fn read_through(servers: &[SocketAddr], keys: &[usize]) -> anyhow::Result<f64> {
    let ports = servers.iter().map(SocketAddr::port);
    let mut clients = ports.map(TextClient::connect).collect::<Result<Vec<_>, _>>()?;
    let first = clients.first_mut().context("a client")?;
    first.send(b"flush_all\r\n")?;
    ensure!(first.line()? == "OK", "flush_all was refused");
    let (mut reads, mut hits) = (0, 0);
    for (at, chunk) in keys.chunks(READS_AT_ONCE).enumerate() {
        let client = at % clients.len();
        let client = clients.get_mut(client).context("a client")?;
        let names: Vec<_> = chunk.iter().map(|key| format!("item:{key}")).collect();
        let found = client.get_many(&names.iter().map(String::as_str).collect::<Vec<_>>())?;
        let is_missing = |(name, _): &(&String, _)| !found.contains_key(*name);
        let missing: BTreeMap<_, _> = names.iter().zip(chunk).filter(is_missing).collect();
        store(client, &missing)?;
        if keys.len() / 3 < at * READS_AT_ONCE {
            reads += chunk.len();
            hits += names.iter().filter(|name| found.contains_key(*name)).count();
        }
    }
    Ok(hits as f64 / reads as f64)
}

/// Stores a value for each key, whose length depends on its number.
fn store(client: &mut TextClient, keys: &BTreeMap<&String, &usize>) -> anyhow::Result<()> {
    let mut request = Vec::new();
    for (key, number) in keys {
        // Values of one length would suit one of the allocators, and so decide the result.
        let len = 200 + number.wrapping_mul(2_654_435_761) / 256 % 1600;
        write!(request, "set {key} 0 0 {len}\r\n")?;
        request.resize(request.len() + len, b'v');
        request.extend_from_slice(b"\r\n");
    }
    client.send(&request)?;
    for _ in keys {
        let reply = client.line()?;
        // memcached has no room for an item while none of its size can be evicted.
        ensure!(["STORED", NO_ROOM].contains(&&*reply), "{reply}");
    }
    Ok(())
}

const NO_ROOM: &str = "SERVER_ERROR out of memory storing object";
/// Room for about a quarter of the keys.
const MEMORY_MIB: u64 = 64;
const KEYS: usize = 200_000;
const READS: usize = 800_000;
const READS_AT_ONCE: usize = 32;
const SCAN_EVERY: usize = 160_000;
const SCAN_LEN: usize = 60_000;
/// The loop has about 15 % more keys than the cache can hold.
const LOOP_LEN: usize = 63_250;
