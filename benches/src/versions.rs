//! Two builds of raftcached beside each other: what a change costs.

use std::path::Path;

use anyhow::Context;
use cluster_tests::Hosts;

use crate::cache::loads;
use crate::cluster::Setup;
use crate::contest::{Side, contest};
use crate::options::Options;
use crate::table::Table;

/// Measures every load on both builds.
///
/// # Errors
///
/// If a node does not start or ends, a reply is wrong, or a leader changes.
pub(crate) fn run(options: &Options, other: &Path) -> anyhow::Result<Table> {
    let directory = tempfile::tempdir().context("creating a directory for logs")?;
    let start = |program: &Path, name: &str| {
        let directory = directory.path().join(name);
        std::fs::create_dir(&directory).context("creating a directory for logs")?;
        Side::start(&Hosts::Here, program, &directory, Setup::CACHE, options.value_len)
    };
    let (other, this) = (start(other, "other")?, start(&options.raftcached_path()?, "this")?);
    let leaders = [&other.leader("other leader")?, &this.leader("leader")?];
    let followers = [&other.follower("other follower")?, &this.follower("follower")?];
    let mut table = Table::new("beside another build");
    for work in loads() {
        for contenders in [leaders, followers] {
            // The other build comes first in each pair, so that it is the base of the ratios.
            table.rows.extend(contest(&contenders, work, options.bursts())?);
        }
    }
    other.check_roles()?;
    this.check_roles()?;
    Ok(table)
}
