//! Part `redis`: a replicated set beside that of a Redis with two replicas.
//!
//! Redis answers a `SET` at once, and a following `WAIT 1` when one replica has the value. The pair
//! is the closest equivalent of a set in raftcached.

use std::path::Path;

use anyhow::Context;
use cluster_tests::Hosts;
use load::{Dialect, Operation, Work};

use crate::cluster::{Cluster, Setup};
use crate::contest::{Side, contest};
use crate::options::Options;
use crate::table::Table;

/// Measures sets on Redis and on raftcached. The table is empty if Redis is not installed.
///
/// # Errors
///
/// If a process does not start or ends, or a reply is wrong.
pub(crate) fn run(options: &Options) -> anyhow::Result<Table> {
    let directory = tempfile::tempdir().context("creating a directory for logs")?;
    let mut table = Table::new("beside Redis with two replicas");
    let Some(redis) = start(&Hosts::Here, options, directory.path())? else { return Ok(table) };
    let program = options.raftcached_path()?;
    let raftcached =
        Side::start(&Hosts::Here, &program, directory.path(), Setup::CACHE, options.value_len)?;
    let contenders = [&redis.leader(NAME)?, &raftcached.leader("raftcached")?];
    for connections in [1, 50, 200] {
        let work = Work::only(Operation::Set, connections, 1);
        table.rows.extend(contest(&contenders, work, options.bursts())?);
    }
    raftcached.check_roles()?;
    Ok(table)
}

/// Starts a Redis with two replicas, and stores all items; `None` if Redis is not installed.
///
/// # Errors
///
/// If a process does not start.
pub(crate) fn start(
    hosts: &Hosts,
    options: &Options,
    directory: &Path,
) -> anyhow::Result<Option<Side>> {
    if !options.has_redis() {
        return Ok(None);
    }
    let cluster = Cluster::start_redis(hosts, &options.redis, directory)?;
    Side::fill(cluster, options.value_len, Dialect::Redis).map(Some)
}

/// The name of Redis in the tables.
pub(crate) const NAME: &str = "Redis, WAIT 1";
