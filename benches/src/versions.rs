//! Two builds of raftcached beside each other: what a change costs.

use std::path::Path;

use anyhow::Context;
use cluster_tests::{Agent, Hosts};
use load::{Operation, Work};

use crate::cache::loads;
use crate::cluster::{Setup, loopback};
use crate::contest::{Side, contest};
use crate::cpu;
use crate::options::Options;
use crate::table::Table;

/// Measures each load that `--case` selects on both builds.
///
/// # Errors
///
/// If a node does not start or ends, a reply is wrong, or a leader changes.
pub(crate) fn run(options: &Options, other: &Path) -> anyhow::Result<Table> {
    let directory = tempfile::tempdir().context("creating a directory for logs")?;
    let start = |program: &Path, name: &str| {
        let directory = directory.path().join(name);
        std::fs::create_dir(&directory).context("creating a directory for logs")?;
        let side = Side::start(&Hosts::Here, program, &directory, Setup::CACHE, options.value_len)?;
        let agent = side.cluster.start_agent(program, 0)?;
        anyhow::Ok((side, agent))
    };
    let (other, other_agent) = start(other, "other")?;
    let (this, agent) = start(&options.raftcached_path()?, "this")?;
    let through = |side: &Side, name, agent: &Agent| {
        side.through(name, 0, vec![loopback(agent.port())], &[cpu::pid(agent.pid())])
    };
    let agents =
        [&through(&other, "other agent", &other_agent)?, &through(&this, "agent", &agent)?];
    let leaders = [&other.leader("other leader")?, &this.leader("leader")?];
    let followers = [&other.follower("other follower")?, &this.follower("follower")?];
    let mut table = Table::new("beside another build");
    // In a pipeline with writes, reads may go through the log.
    let mostly_reads = Work { gets_percent: 90, ..Work::only(Operation::Get, 50, 16) };
    let name = |work: &Work| format!("gets{}-{}c", work.gets_percent, work.connections);
    for work in loads().chain([mostly_reads]).filter(|work| options.selects(&name(work))) {
        for contenders in [leaders, followers, agents] {
            // The other build comes first in each pair, so that it is the base of the ratios.
            table.rows.extend(contest(&contenders, work, options.bursts())?);
        }
    }
    other.check_roles()?;
    this.check_roles()?;
    Ok(table)
}
