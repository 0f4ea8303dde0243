//! Part `agents`: what a request costs through one of many agents, and through a follower.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use load::{Operation, Work};
use nix::unistd::Pid;

use crate::cluster::Setup;
use crate::contest::{Side, contest};
use crate::cpu;
use crate::hosts::Hosts;
use crate::node_process::{NodeProcess, free_addresses};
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
    let (peers, clients) = (side.cluster.peers()?, free_addresses(AGENT_COUNT)?);
    let start = |(index, client): (usize, &SocketAddr)| {
        start(&Hosts::Here, &program, directory, index, *client, &peers)
    };
    let agents = clients.iter().enumerate().map(start).collect::<Result<Vec<_>, _>>()?;
    let pids = agents.iter().map(NodeProcess::pid).collect::<Result<Vec<_>, _>>()?;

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

/// Starts an agent of the nodes at `peers`, and waits until it takes clients.
///
/// # Errors
///
/// If the agent does not accept connections in time.
pub(crate) fn start(
    hosts: &Hosts,
    program: &Path,
    directory: &Path,
    index: usize,
    client: SocketAddr,
    peers: &str,
) -> anyhow::Result<NodeProcess> {
    let mut command = Command::new(program);
    command.args(["agent", "-l", "127.0.0.1", "-t", "1", "--cluster", peers]);
    command.args(hosts.peer_options()).arg("-p").arg(client.port().to_string());
    let mut agent = NodeProcess::start(&format!("agent{}", index + 1), &mut command, directory)?;
    agent.wait_until("listening", || TcpStream::connect(client).is_ok())?;
    Ok(agent)
}

/// The total resident memory of the processes.
fn resident_mib(pids: &[Pid]) -> anyhow::Result<f64> {
    Ok(crate::memory::resident(pids)? as f64 / f64::from(1 << 20))
}

const AGENT_COUNT: usize = 30;
