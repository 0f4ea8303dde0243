//! Part `snapshot`: what clients notice of a snapshot that is written beside their requests.
//!
//! ```text
//!   fill ──▶ write at full speed until a snapshot is almost due ──▶ ask at a steady rate
//!                                                                              │
//!   quiet │ building: the unfinished file is there │ quiet  ◀── bursts ────────┘
//! ```
//!
//! The cluster has one node, so that no other node competes for the disk and the CPUs.

use std::fs::DirEntry;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use cluster_tests::Hosts;
use load::{Dialect, Histogram, Items, Load, Operation, Shape, Tally, Work};

use crate::cluster::{Cluster, Setup};
use crate::options::Options;
use crate::table::Table;
use crate::{cpu, interrupt};

/// Measures a node with short values, and one with long ones.
///
/// # Errors
///
/// If a node does not start, an answer is wrong, or no snapshot is written in time.
pub(crate) fn run(options: &Options) -> anyhow::Result<Table> {
    let mut table = Table::new("a snapshot beside clients: one node with --durability fsync");
    for value_len in [1024, 100] {
        measure(options, value_len, &mut table.notes)?;
    }
    Ok(table)
}

fn measure(options: &Options, value_len: usize, notes: &mut Vec<String>) -> anyhow::Result<()> {
    let (directory, bytes) = (options.scratch_directory()?, options.snapshot_bytes());
    let setup = Setup { node_count: 1, memory_mib: bytes / MIB * MEMORY_FACTOR, is_durable: true };
    let program = options.raftcached_path()?;
    let node = Cluster::start_raftcached(&Hosts::Here, &program, directory.path(), setup)?;
    let files = replica_dir(&directory.path().join("n1"))?;
    let count = usize::try_from(bytes)? / (value_len + KEY_LEN);
    eprintln!("snapshot of {count} items with values of {value_len} B");
    let shape = Shape { count, value_len: value_len..=value_len, ttl: 0 };
    let (client, mut items) = (node.client(0)?, Items::new(shape, Dialect::Text));
    load::visit(client, &mut items, Operation::Set, true, &mut |_| interrupt::check())?;
    let mut writer = Load::connect(&[client], Work::only(Operation::Set, 8, 16))?;
    come_close(&mut writer, &mut items, value_len, &files)?;

    let work = Work { gets_percent: 80, rate: Some(RATE), ..Work::only(Operation::Set, 50, 1) };
    let mut load = Load::connect(&[client], work)?;
    let [mut quiet, mut building] = [Window::new()?, Window::new()?];
    let (begun, mut built_for, mut last) = (Instant::now(), Duration::ZERO, None);
    while last.is_none_or(|last: Instant| last.elapsed() < QUIET_AFTER) {
        ensure!(begun.elapsed() < BUILT_WITHIN, "no snapshot was written in {BUILT_WITHIN:?}");
        // Grow the log towards the next snapshot.
        writer.run(&mut items, WRITE_FOR, &mut |_| interrupt::check())?;
        let (was_building, stolen) = (is_building(&files), cpu::stolen_time()?);
        let seen = load.run(&mut items, BURST, &mut |_| interrupt::check())?;
        let is_disturbed = stolen < cpu::stolen_time()?;
        if was_building || is_building(&files) {
            (built_for, last) = (built_for + seen.elapsed, Some(Instant::now()));
            building.add(&seen, is_disturbed)?;
        } else if QUIET_AFTER < begun.elapsed() {
            // By this time the disk has absorbed the writes of `come_close`.
            quiet.add(&seen, is_disturbed)?;
        }
    }
    let (mib, seconds) = (snapshot_bytes(&files)? / MIB, built_for.as_secs_f64());
    notes.push(format!("{count} items, {value_len} B values: {mib} MiB in {seconds:.1} s"));
    notes.extend(quiet.lines("no snapshot"));
    notes.extend(building.lines("a snapshot"));
    Ok(())
}

/// Writes until the next snapshot is almost due. A snapshot is due when the log has grown by the
/// size of the last snapshot.
fn come_close(
    writer: &mut Load,
    items: &mut Items,
    value_len: usize,
    files: &Path,
) -> anyhow::Result<()> {
    let mut written = 0;
    loop {
        if is_building(files) {
            interrupt::check()?;
            std::thread::sleep(BURST);
            written = 0;
            continue;
        }
        let next = snapshot_bytes(files)?.max(SNAPSHOT_BYTES_MIN) as f64;
        if next * CLOSE <= written as f64 {
            return Ok(());
        }
        let seen = writer.run(items, BURST, &mut |_| interrupt::check())?;
        written += seen.counts.stored * (value_len + KEY_LEN + COMMAND_OVERHEAD) as u64;
    }
}

/// Reply times during snapshots, or between them.
struct Window {
    gets: Histogram<u64>,
    sets: Histogram<u64>,
    /// The longest get and set, in nanoseconds, of the bursts without steal time.
    undisturbed: [u64; 2],
}

impl Window {
    fn new() -> anyhow::Result<Self> {
        let empty = Histogram::new(3).context("histogram")?;
        Ok(Self { gets: empty.clone(), sets: empty, undisturbed: [0; 2] })
    }

    fn add(&mut self, seen: &Tally, is_disturbed: bool) -> anyhow::Result<()> {
        self.gets.add(&seen.get_ns)?;
        self.sets.add(&seen.set_ns)?;
        if !is_disturbed {
            let [get, set] = self.undisturbed;
            self.undisturbed = [get.max(seen.get_ns.max()), set.max(seen.set_ns.max())];
        }
        Ok(())
    }

    fn lines(&self, when: &str) -> [String; 2] {
        let [get, set] = self.undisturbed;
        [("get", &self.gets, get), ("set", &self.sets, set)].map(|(operation, took, undisturbed)| {
            let ms = |ns: u64| ns as f64 / 1e6;
            let [p50, p999] = [0.5, 0.999].map(|quantile| ms(took.value_at_quantile(quantile)));
            let (count, max, undisturbed) = (took.len(), ms(took.max()), ms(undisturbed));
            format!(
                "{when:<11} {operation}: {count:>6} answers, ms: p50 {p50:.2}, p99.9 {p999:.2}, \
                 max {max:.2}, {undisturbed:.2} while the host took no time"
            )
        })
    }
}

fn is_building(files: &Path) -> bool {
    files.join("snapshot.tmp").exists()
}

/// Bytes of the newest snapshot, 0 without one.
fn snapshot_bytes(files: &Path) -> anyhow::Result<u64> {
    let snapshots = entries(files, "snapshot-")?;
    // A snapshot may have been replaced since the directory was listed.
    let lens = snapshots.iter().map(|entry| entry.metadata().map_or(0, |file| file.len()));
    Ok(lens.max().unwrap_or(0))
}

fn replica_dir(data_dir: &Path) -> anyhow::Result<PathBuf> {
    let replicas = entries(data_dir, "replica-")?;
    Ok(replicas.first().context("no replica")?.path())
}

fn entries(dir: &Path, prefix: &str) -> anyhow::Result<Vec<DirEntry>> {
    let mut entries = std::fs::read_dir(dir)?.collect::<Result<Vec<_>, _>>()?;
    entries.retain(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    Ok(entries)
}

const MIB: u64 = 1024 * 1024;
/// `-m` in multiples of what is stored; short values take three times their length.
const MEMORY_FACTOR: u64 = 4;
/// A node writes no snapshot before its log has grown by this much.
const SNAPSHOT_BYTES_MIN: u64 = 64 * MIB;
/// The share of the log between two snapshots that is written at full speed.
const CLOSE: f64 = 0.93;
const KEY_LEN: usize = 14;
const COMMAND_OVERHEAD: usize = 24;
/// Measured requests per second.
const RATE: f64 = 2000.0;
const BURST: Duration = Duration::from_millis(50);
/// The time of unmeasured writes between two bursts.
const WRITE_FOR: Duration = Duration::from_millis(3);
const BUILT_WITHIN: Duration = Duration::from_secs(180);
const QUIET_AFTER: Duration = Duration::from_secs(2);
