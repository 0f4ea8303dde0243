//! Part `durable`: sets that are on the disks of a majority before they are answered, beside etcd.

use std::io::Write as _;
use std::path::Path;
use std::time::Instant;

use anyhow::Context;
use cluster_tests::Hosts;
use load::{Dialect, Operation, Work};

use crate::cluster::{Cluster, Setup};
use crate::contest::{Side, contest};
use crate::etcd;
use crate::options::Options;
use crate::table::Table;

/// Starts both clusters on one disk, and measures them; raftcached alone where there is no etcd.
///
/// # Errors
///
/// If a process does not start or ends, or a write is refused or cannot be read back.
pub(crate) fn run(options: &Options) -> anyhow::Result<Table> {
    let directory = options.scratch_directory()?;
    let disk_sync_us = disk_sync_us(directory.path())?;
    let program = options.raftcached_path()?;
    let cluster =
        Cluster::start_raftcached(&Hosts::Here, &program, directory.path(), Setup::DURABLE)?;
    let side = Side::fill(cluster, VALUE_LEN, Dialect::Text)?;
    let etcd = etcd::start(&options.etcd, directory.path(), VALUE_LEN)?;
    let ours = side.leader("raftcached")?;
    let contenders: Vec<_> = etcd.iter().chain([&ours]).collect();
    let mut table = Table::new(format!("on three disks that are one, values of {VALUE_LEN} B"));
    for connections in [1, 64, 512] {
        let work = Work::only(Operation::Set, connections, 1);
        table.rows.extend(contest(&contenders, work, options.rounds())?);
    }
    side.check_roles()?;
    table.notes.push(format!("an append with fdatasync alone takes {disk_sync_us:.0} us here"));
    Ok(table)
}

/// The median time of one durable write to this disk, which is the floor of a set's latency.
fn disk_sync_us(directory: &Path) -> anyhow::Result<f64> {
    let mut file = std::fs::File::create(directory.join("sync")).context("creating a file")?;
    let mut took_us = Vec::new();
    for _ in 0..DISK_SYNC_COUNT {
        let begun = Instant::now();
        file.write_all(&[1; VALUE_LEN as usize]).context("writing")?;
        file.sync_data().context("making it durable")?;
        took_us.push(begun.elapsed().as_secs_f64() * 1e6);
    }
    took_us.sort_by(f64::total_cmp);
    took_us.get(DISK_SYNC_COUNT / 2).copied().context("no sync was timed")
}

/// Bytes of every value of this part.
const VALUE_LEN: u16 = 1024;
const DISK_SYNC_COUNT: usize = 101;
