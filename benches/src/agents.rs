//! Part `agents`: what a request costs through one of many agents, and through a follower.

use anyhow::Context;
use cluster_tests::Hosts;
use load::{Operation, Work};
use nix::unistd::Pid;

use crate::cluster::{Setup, loopback};
use crate::contest::{Side, contest};
use crate::cpu;
use crate::options::Options;
use crate::table::Table;

/// Measures 30 agents of one cluster.
///
/// # Errors
///
/// If a process does not start or ends, or a reply is wrong.
pub(crate) fn run(options: &Options) -> anyhow::Result<Table> {
    let directory = tempfile::tempdir().context("creating a directory for logs")?;
    let (program, directory) = (options.raftcached_path()?, directory.path());
    let side = Side::start(&Hosts::Here, &program, directory, Setup::CACHE, options.value_len)?;
    let agents = (0..AGENT_COUNT).map(|_| side.cluster.start_agent(&program, 0));
    let agents = agents.collect::<Result<Vec<_>, _>>()?;
    let (clients, pids): (Vec<_>, Vec<_>) =
        agents.iter().map(|agent| (loopback(agent.port()), cpu::pid(agent.pid()))).unzip();

    let mut table = Table::new("the same connections through a follower and through agents");
    let count = AGENT_COUNT as f64;
    let (idle, memory) = (cpu::idle_share(&pids, options.measured())?, resident_mib(&pids)?);
    let (idle, memory) = (100.0 * idle / count, memory / count);
    table.notes.push(format!("an idle agent: {memory:.1} MiB, {idle:.2} % of a processor"));
    // The loads: one busy agent, many nearly idle agents, many busy agents, and many agents whose
    // clients pipeline the requests of many threads, as spymemcached does.
    let loads = [("1 agent", 1, 60, 1)];
    let loads = loads.into_iter().chain(
        [(60, 1), (600, 1), (600, 16)]
            .map(|(connections, depth)| ("30 agents", AGENT_COUNT, connections, depth)),
    );
    let follower =
        side.through("follower", 0, vec![side.cluster.client(side.roles.follower)?], &pids)?;
    for (name, count, connections, depth) in loads {
        let clients = clients.iter().copied().take(count).collect();
        let agents = side.through(name, 0, clients, &pids)?;
        for operation in [Operation::Get, Operation::Set] {
            let work = Work::only(operation, connections, depth);
            table.rows.extend(contest(&[&follower, &agents], work, options.bursts())?);
        }
    }
    Ok(table)
}

/// The total resident memory of the processes.
fn resident_mib(pids: &[Pid]) -> anyhow::Result<f64> {
    Ok(crate::memory::resident(pids)? as f64 / f64::from(1 << 20))
}

const AGENT_COUNT: usize = 30;
