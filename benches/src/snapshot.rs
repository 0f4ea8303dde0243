//! Part `snapshot`: Rails pages on network disks while each node writes a snapshot, and while one
//! is sent to an empty node.
//!
//! The pages alone would cause a snapshot every half hour, so other users write 4 MB/s.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{cmp, fmt, fs};

use anyhow::{Result, ensure};
use cluster_tests::{Bed, Link, run_tool, wait_for};
use serde::Serialize;

use crate::application::Endpoint;
use crate::interrupt;
use crate::network_disk::NetworkDisk;
use crate::options::Options;
use crate::pages::crowd::{Crowd, Latency, View};
use crate::pages::page::Page;
use crate::pages::stores::{Deployment, Durability, ROUND_TRIP, SYNC};

#[derive(Debug, Default, Serialize)]
pub(crate) struct Snapshots(Vec<Row>);

#[derive(Debug, Serialize)]
struct Row {
    case: &'static str,
    build: &'static str,
    calm: Latency,
    /// The p99 of the 5 s that begin at each second.
    windows_ms: Vec<f64>,
    /// The seconds for which several nodes wrote a snapshot or prepared a segment.
    overlap_s: Option<f64>,
    /// The bytes that a disk wrote per byte of a session: with the load, for `write`, and with
    /// calm pages alone, for `send`.
    amplification: f64,
}

/// Measures each case that `--case` selects. The table is empty without root.
///
/// # Errors
///
/// If a process does not start or ends, a reply is wrong, or no snapshot is written in time.
pub(crate) fn run(options: &Options) -> Result<Snapshots> {
    let mut rows = Vec::new();
    for build in options.builds()?.iter().filter(|_| Bed::is_possible()) {
        let deployment = Deployment::start(build, Durability::Fsync, 1, "")?;
        let crowd = Crowd::new(Page::RAILS, options.rate, 0);
        deployment.set_sync(Duration::ZERO);
        let count = usize::try_from(options.snapshot_bytes())? / (crowd.session_len + OVERHEAD);
        Endpoint::of(&deployment.bed).log_in(count, crowd.session_len)?;
        wait_idle(&deployment)?;
        deployment.set_sync(SYNC);
        if options.selects("write") {
            rows.push(write(&deployment, crowd)?);
        }
        if options.selects("send") {
            rows.push(send(&deployment, crowd)?);
        }
        deployment.finish()?;
    }
    Ok(Snapshots(rows))
}

/// Calm pages are those during which no node had background work.
fn write(deployment: &Deployment, crowd: Crowd) -> Result<Row> {
    let Deployment { way, disks, .. } = deployment;
    let before: Vec<_> = disks.iter().map(files).collect::<Result<_>>()?;
    let mut looks = Vec::new();
    let watch = || {
        let (begun, written_before) = (Instant::now(), written(disks));
        loop {
            ensure!(begun.elapsed() < PATIENCE, "not all nodes have written a snapshot");
            interrupt::sleep(LOOK_EVERY)?;
            let now: Vec<_> = disks.iter().map(files).collect::<Result<_>>()?;
            looks.push((Instant::now(), now.iter().filter(|names| is_busy(names)).count()));
            // Removing the old snapshot is part of the work.
            let mut kept = now.iter().zip(&before).flat_map(|(now, old)| now.intersection(old));
            if WINDOW < begun.elapsed() && !kept.any(|name| name.starts_with("snapshot-")) {
                return Ok(written(disks) - written_before);
            }
        }
    };
    let (bulk, (views, written)) = BULK.during(way, || crowd.during(way, watch))?;
    let is_calm = |view: &&View| {
        let next = looks.partition_point(|(at, _)| *at < view.arrived);
        looks.iter().skip(next.saturating_sub(1)).take(2).all(|(_, busy)| *busy == 0)
    };
    let calm: Vec<_> = views.iter().filter(is_calm).cloned().collect();
    let overlaps = looks.iter().filter(|(_, busy)| 1 < *busy).count();
    let stored = bulk.len() * BULK.session_len + views.len() * crowd.session_len;
    Ok(Row {
        case: "write",
        build: way.name,
        calm: Latency::of(&calm),
        windows_ms: windows(&views),
        overlap_s: Some(overlaps as f64 * LOOK_EVERY.as_secs_f64()),
        amplification: written / stored as f64,
    })
}

/// A follower loses its disk, and copies the items at 200 Mbit/s.
fn send(deployment: &Deployment, crowd: Crowd) -> Result<Row> {
    let Deployment { way, bed, disks } = deployment;
    wait_idle(deployment)?;
    deployment.set_links(Link { mbit: Some(200), ..Link::with_round_trip(ROUND_TRIP) })?;
    let measure = || {
        crowd.during(way, || {
            let before = written(disks);
            interrupt::sleep(WINDOW)?;
            Ok(written(disks) - before)
        })
    };
    // A node may prepare a segment meanwhile, which would flatter the ratio.
    let (calm, written) = cmp::min_by(measure()?, measure()?, |a, b| a.1.total_cmp(&b.1));
    let node = usize::from(bed.nodes.leader(0)? == 0);
    bed.nodes.kill(node)?;
    let lost = disks.get(node).map(NetworkDisk::data_dir);
    run_tool(Command::new("rm").arg("-r").args(lost))?;
    let (views, ()) = crowd.during(way, || {
        let begun = Instant::now();
        bed.start_node(node)?;
        while bed.nodes.check_ready(node).is_err() {
            ensure!(begun.elapsed() < PATIENCE, "the node has not become ready");
            interrupt::sleep(LOOK_EVERY)?;
        }
        Ok(())
    })?;
    Ok(Row {
        case: "send",
        build: way.name,
        calm: Latency::of(&calm),
        windows_ms: windows(&views),
        overlap_s: None,
        amplification: written / (calm.len() * crowd.session_len) as f64,
    })
}

fn wait_idle(deployment: &Deployment) -> Result<()> {
    wait_for("background work to end", PATIENCE, || {
        // One snapshot may follow another after a short gap.
        for _ in 0..10 {
            std::thread::sleep(LOOK_EVERY);
            for disk in &deployment.disks {
                ensure!(!is_busy(&files(disk)?), "a file is unfinished");
            }
        }
        Ok(())
    })
}

/// The names of the files of a node's replica.
fn files(disk: &NetworkDisk) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for entry in fs::read_dir(disk.data_dir())? {
        let path = entry?.path();
        if path.is_dir() {
            for file in fs::read_dir(path)? {
                names.insert(file?.file_name().to_string_lossy().into_owned());
            }
        }
    }
    Ok(names)
}

fn is_busy(names: &BTreeSet<String>) -> bool {
    names.iter().any(|name| name.ends_with(".tmp"))
}

/// The mean of the bytes that each disk has written.
fn written(disks: &[NetworkDisk]) -> f64 {
    disks.iter().map(NetworkDisk::written).sum::<u64>() as f64 / disks.len() as f64
}

fn windows(mut views: &[View]) -> Vec<f64> {
    let mut all = Vec::new();
    while let Some(first) = views.first() {
        let split = |length| {
            views.split_at(views.partition_point(|view| view.arrived < first.arrived + length))
        };
        let (window, later) = split(WINDOW);
        all.push(Latency::of(window).p99_ms);
        views = if later.is_empty() { later } else { split(Duration::from_secs(1)).1 };
    }
    all
}

impl fmt::Display for Snapshots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:27} calm p99 worst p99     x overlap s bytes per byte", "snapshot, ms")?;
        for Row { case, build, calm, windows_ms, overlap_s, amplification } in &self.0 {
            let worst = windows_ms.iter().copied().fold(f64::NAN, f64::max);
            let overlap = overlap_s.map_or("-".to_owned(), |seconds| format!("{seconds:.1}"));
            write!(f, "{case:5} {build:21} {:8.1} {worst:9.1}", calm.p99_ms)?;
            writeln!(f, " {:5.1} {overlap:>9} {amplification:14.1}", worst / calm.p99_ms)?;
        }
        Ok(())
    }
}

const BULK: Crowd = Crowd { session_len: 20_000, ..Crowd::new(Page::RAILS, 200, 1) };
/// About the bytes of an item in a snapshot, beside its value.
const OVERHEAD: usize = 50;
const WINDOW: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(300);
