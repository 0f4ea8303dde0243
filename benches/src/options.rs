//! The command line.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use clap::{Parser, ValueEnum};
use tempfile::TempDir;

use crate::contest::{Turns, VALUE_LEN};
use crate::hits::workload::Workload;
use crate::pages::stores::{OURS, RELEASED};

/// What is measured; each part starts and stops its own processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Part {
    /// Real pages between zones, beside Redis and memcached
    Pages,
    /// The pause and the lost writes when the leader fails, beside Redis with Sentinel
    Losses,
    /// The most pages a second of a connection, an agent and a shard
    Ceiling,
    /// The round trips of a large get through an agent
    MultiGet,
    /// Real pages at round trips and syncs from 0.1 to 20 ms
    Sweep,
    /// A PHP page with the leader in the application's zone, and elsewhere
    Zones,
    /// Get and set beside a stock memcached, without a disk
    Cache,
    /// The pause when the leader is killed, stopped or transferred
    Failover,
    /// Sets that are on disk before they are answered, beside etcd
    Durable,
    /// Real pages while snapshots are written and sent; needs 16 GiB
    Snapshot,
    /// Get and set through thirty agents, beside the same through a follower
    Agents,
    /// Sets beside those of a Redis with two replicas and `WAIT 1`
    Redis,
    /// Scans, flushes, hashes, counters, backups and imports, beside Redis and its tools
    Bulk,
    /// Sets and gets between machines, beside a Redis with two replicas and `WAIT 1`
    Network,
    /// Reads that a full cache answers, beside a memcached with the same memory
    Hits,
    /// Instructions of a command in a full cache; needs valgrind
    Instructions,
    /// Resident memory of a small item, beside memcached; needs 5 GiB
    Memory,
    /// Keys that move to a second cluster and back, beside clients of other keys
    Growth,
    /// Three times the load that a link or the CPUs carry, through an agent
    Overload,
    /// Page views while a node is alive, but slow
    Sick,
    /// Page views while an empty node catches up over a limited link
    Rejoin,
    /// The time that a large node takes to come back, beside Redis; needs 16 GiB
    Restart,
    /// Sets and gets of memcached, Redis, etcd and raftcached in one table
    Compare,
}

/// Side-by-side figures of raftcached, stock memcached and etcd.
#[derive(Debug, Parser)]
#[command(version, about)]
pub(crate) struct Options {
    /// Measure this part; may be repeated [default: every part]
    #[arg(long = "part", value_enum, value_name = "PART", conflicts_with = "control")]
    parts: Vec<Part>,

    /// Measured seconds per case and endpoint, shared by all rounds
    #[arg(long, value_name = "N", default_value_t = 3.0, value_parser = seconds)]
    pub(crate) seconds: f64,

    /// One second per case and endpoint: shows that everything runs, and roughly how fast
    #[arg(long, conflicts_with = "seconds")]
    pub(crate) quick: bool,

    /// Seed of the first trace of part `hits`
    #[arg(long, value_name = "SEED", default_value_t = 1000)]
    pub(crate) first_seed: u64,

    /// Traces in the part `hits`; --quick takes two
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) traces: u64,

    /// Make the part `hits` compare the engine with that of the last release
    #[arg(long = "workload", value_enum, value_name = "NAME,...", value_delimiter = ',')]
    pub(crate) workloads: Vec<Workload>,

    /// Interleaved repetitions; the median is reported
    #[arg(long, value_name = "N", default_value_t = 3,
          value_parser = clap::value_parser!(u32).range(1..=99))]
    pub(crate) rounds: u32,

    /// Bytes of each value, in the parts `cache`, `redis`, `network` and `agents`, and with `--beside`
    #[arg(long, value_name = "BYTES", default_value_t = VALUE_LEN, conflicts_with = "assert",
          value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) value_len: u16,

    /// Keep the load generator on the last CPU and all measured processes on the others
    #[arg(long)]
    pub(crate) pin: bool,

    /// Write all figures, every round included, to FILE
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,

    /// Write the results of the parts `pages` and `compare` into DIR
    #[arg(long, value_name = "DIR")]
    pub(crate) results: Option<PathBuf>,

    /// Exit 1 unless every bar is met
    #[arg(long)]
    pub(crate) assert: bool,

    /// Two more memcacheds in the cluster's place: every ratio should be 1, and how far
    /// it is from 1 is the error of the method on this machine
    #[arg(long, conflicts_with = "assert")]
    pub(crate) control: bool,

    /// The raftcached binary [default: raftcached beside this program]
    #[arg(long, value_name = "FILE", env = "RAFTCACHED_BIN")]
    pub(crate) raftcached: Option<PathBuf>,

    /// Measure this build beside another one, and nothing else: ratios right to some percent
    #[arg(long, value_name = "FILE", conflicts_with_all = ["parts", "control", "assert", "pin"])]
    pub(crate) beside: Option<PathBuf>,

    /// Round-trip times in the part `network`; --quick takes 1 ms
    #[arg(
        long = "round-trip",
        value_name = "MS",
        value_delimiter = ',',
        default_value = "0.3,1,5",
        default_value_if("quick", "true", "1")
    )]
    pub(crate) round_trips: Vec<f64>,

    /// Measure only the cases whose name contains TEXT; may be repeated
    #[arg(long = "case", value_name = "TEXT")]
    pub(crate) cases: Vec<String>,

    /// Pages per second in the parts `pages`, `sweep`, `zones` and `snapshot`
    #[arg(long, value_name = "N", default_value_t = 300, value_parser = clap::value_parser!(u32).range(10..))]
    pub(crate) rate: u32,

    /// Pages per second on shared connections; the part `ceiling` begins its search there
    #[arg(long, value_name = "N", default_value_t = 500,
          value_parser = clap::value_parser!(u32).range(10..=1_000_000))]
    pub(crate) shared_rate: u32,

    /// Items in the parts `restart` and `instructions`; --quick takes fewer
    #[arg(long, value_name = "N", default_value_t = 10_000_000)]
    pub(crate) items: usize,

    /// A released build of raftcached, which the parts `pages`, `losses`, `ceiling`, `multi-get`,
    /// `sweep`, `snapshot`, `bulk`, `restart` and `instructions` measure too
    #[arg(long, value_name = "FILE")]
    pub(crate) released: Option<PathBuf>,

    /// The memcached binary
    #[arg(long, value_name = "FILE", env = "MEMCACHED_BIN", default_value = "memcached")]
    pub(crate) memcached: PathBuf,

    /// The redis-server or valkey-server binary; where there is none, Redis is left out
    #[arg(long, value_name = "FILE", env = "REDIS_BIN", default_value = "redis-server")]
    pub(crate) redis: PathBuf,

    /// The etcd binary; where there is none, raftcached's durable sets are measured alone
    #[arg(long, value_name = "FILE", env = "ETCD_BIN", default_value = "etcd")]
    pub(crate) etcd: PathBuf,

    /// Where the disk is that durable sets are measured on [default: the directory
    /// for temporary files]
    #[arg(long, value_name = "DIR")]
    pub(crate) disk: Option<PathBuf>,

    /// The size of snapshots in the part `snapshot` [default: 600, and 128 with --quick]
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u64).range(128..=700))]
    pub(crate) snapshot_mib: Option<u64>,
}

impl Options {
    /// Whether `part` is to be measured. `--control` measures only [`Part::Cache`].
    pub(crate) fn has(&self, part: Part) -> bool {
        if self.beside.is_some() {
            return false;
        }
        if self.control {
            return part == Part::Cache;
        }
        self.parts.is_empty() || self.parts.contains(&part)
    }

    /// Whether `--case` selects the case of this name.
    pub(crate) fn selects(&self, case: &str) -> bool {
        self.cases.is_empty() || self.cases.iter().any(|text| case.contains(text))
    }

    /// Whether Redis is installed. Says so if it is not.
    pub(crate) fn has_redis(&self) -> bool {
        is_installed("Redis", &self.redis)
    }

    /// The client that is installed beside `--redis`.
    pub(crate) fn redis_cli(&self) -> PathBuf {
        self.redis.with_file_name("redis-cli")
    }

    /// This build and that of `--released`, with their names in tables.
    pub(crate) fn builds(&self) -> anyhow::Result<Vec<(&'static str, PathBuf)>> {
        let released = self.released.clone().map(|path| (RELEASED, path));
        Ok([(OURS, self.raftcached_path()?)].into_iter().chain(released).collect())
    }

    /// A directory on the disk to measure, removed when it is dropped.
    ///
    /// # Errors
    ///
    /// If the directory cannot be created.
    pub(crate) fn scratch_directory(&self) -> anyhow::Result<TempDir> {
        let made = match &self.disk {
            None => tempfile::tempdir(),
            Some(disk) => tempfile::tempdir_in(disk),
        };
        made.context("creating a directory on the disk to measure")
    }

    /// Bytes of keys and values that each node holds in the part `snapshot`.
    pub(crate) fn snapshot_bytes(&self) -> u64 {
        let usual = if self.quick { QUICK_SNAPSHOT_MIB } else { SNAPSHOT_MIB };
        self.snapshot_mib.unwrap_or(usual) * 1024 * 1024
    }

    /// How long each server is under each load, and the idle cluster watched.
    pub(crate) fn measured(&self) -> Duration {
        Duration::from_secs_f64(if self.quick { QUICK_SECONDS } else { self.seconds })
    }

    /// The turns that `--rounds` asks for.
    pub(crate) fn rounds(&self) -> Turns {
        Turns { count: self.rounds, length: self.measured() / self.rounds }
    }

    /// Turns that are so short that all contenders meet the same background load.
    pub(crate) fn bursts(&self) -> Turns {
        let count = self.measured().as_millis().div_ceil(BURST.as_millis());
        Turns { count: u32::try_from(count).unwrap_or(u32::MAX), length: BURST }
    }

    /// The raftcached binary to measure: a release build, unless the caller named another.
    ///
    /// # Errors
    ///
    /// If there is no such file.
    pub(crate) fn raftcached_path(&self) -> anyhow::Result<PathBuf> {
        let path = match &self.raftcached {
            Some(path) => path.clone(),
            None => {
                let this = std::env::current_exe().context("finding this program's own path")?;
                this.with_file_name("raftcached")
            }
        };
        anyhow::ensure!(
            path.is_file(),
            "no raftcached at {}: build it with `cargo build --profile dist -p raftcached`, \
             or set RAFTCACHED_BIN",
            path.display()
        );
        Ok(path)
    }
}

fn is_installed(name: &str, program: &Path) -> bool {
    let found = Command::new(program).arg("--version").output();
    found.inspect_err(|_| eprintln!("{name} left out: there is no {}", program.display())).is_ok()
}

/// Parses `--seconds`, within bounds that fit a `Duration` and are practical to wait for.
fn seconds(text: &str) -> Result<f64, String> {
    let seconds: f64 = text.parse().map_err(|_| "not a number".to_owned())?;
    if (SECONDS_MIN..=SECONDS_MAX).contains(&seconds) {
        Ok(seconds)
    } else {
        Err(format!("not between {SECONDS_MIN} and {SECONDS_MAX}"))
    }
}

const BURST: Duration = Duration::from_millis(50);
const QUICK_SECONDS: f64 = 1.0;
const SECONDS_MIN: f64 = 0.01;
const SECONDS_MAX: f64 = 3600.0;
const SNAPSHOT_MIB: u64 = 600;
const QUICK_SNAPSHOT_MIB: u64 = 128;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_lines() {
        let cases: &[(&str, &[&str], bool)] = &[
            ("nothing", &[], true),
            ("all", &["--seconds", "0.5", "--rounds", "5", "--pin", "--assert"], true),
            ("quick or seconds", &["--quick", "--seconds", "2"], false),
            ("two parts", &["--part", "durable", "--part", "snapshot"], true),
            ("no such part", &["--part", "disk"], false),
            ("a control has one part", &["--control", "--part", "durable"], false),
            ("no bars for a control", &["--control", "--assert"], false),
            ("another build has one part", &["--beside", "old", "--part", "cache"], false),
            ("no rounds", &["--rounds", "0"], false),
            ("no time", &["--seconds", "0"], false),
            ("time runs back", &["--seconds=-1"], false),
            ("not a time", &["--seconds", "NaN"], false),
        ];
        for (name, arguments, want) in cases {
            let line = std::iter::once(&"cluster-benches").chain(*arguments);
            assert_eq!(Options::try_parse_from(line).is_ok(), *want, "case: {name}");
        }
    }

    #[test]
    fn rounds_share_the_seconds() {
        let options = Options::parse_from(["cluster-benches", "--seconds", "6", "--rounds", "4"]);
        assert_eq!(options.rounds().length, Duration::from_millis(1500));
    }
}
