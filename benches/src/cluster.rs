//! Starts the servers that are measured: raftcached, memcached, Redis, Hazelcast and Infinispan.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use cluster_tests::{Agent, Fleet, Hosts, Process, free_addresses};
use nix::unistd::Pid;

use crate::cpu::pid;

/// Processes that are measured together, and the addresses that clients use.
#[derive(Debug)]
pub(crate) struct Cluster {
    /// The nodes, if the system is raftcached.
    fleet: Option<Fleet>,
    /// The processes of any other system.
    others: Vec<Process>,
    clients: Vec<SocketAddr>,
    pub(crate) hosts: Hosts,
}

/// The indices of the leader and of one follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Roles {
    pub(crate) leader: usize,
    /// The first node that does not lead; the leader itself if there is only one node.
    pub(crate) follower: usize,
}

/// How nodes of raftcached are started.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setup {
    /// 1 to 3.
    pub(crate) node_count: usize,
    /// The `-m` of each node.
    pub(crate) memory_mib: u64,
    /// Whether each node has a data directory, named after the node, and replies after an fsync.
    pub(crate) is_durable: bool,
}

impl Setup {
    /// Three nodes in memory.
    pub(crate) const CACHE: Self =
        Self { node_count: NODE_COUNT, memory_mib: MEMORY_MIB, is_durable: false };
    /// Three nodes that write to the disk before they answer.
    pub(crate) const DURABLE: Self = Self { is_durable: true, ..Self::CACHE };
}

/// A cache in Java, beside which clusters are measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum System {
    Hazelcast,
    Infinispan,
}

impl Cluster {
    /// Starts a stock memcached.
    ///
    /// # Errors
    ///
    /// If it does not accept connections in time.
    pub(crate) fn start_memcached(
        program: &Path,
        name: &str,
        directory: &Path,
        memory_mib: u64,
    ) -> anyhow::Result<Self> {
        let client = free_addresses(1)?.pop().context("an address")?;
        let mut command = Command::new(program);
        command.args(["-u", "nobody", "-l", "127.0.0.1", "-t", "1"]);
        command.args(["-m", &memory_mib.to_string()]);
        command.arg("-p").arg(client.port().to_string());
        let mut process = Process::launch(&command, &directory.join(format!("{name}.log")))?;
        let listening = process.wait_until("listening", |_| TcpStream::connect(client).is_ok());
        listening.context("starting memcached")?;
        Ok(Self { fleet: None, others: vec![process], clients: vec![client], hosts: Hosts::Here })
    }

    /// Starts a Redis with two replicas, all in memory, and waits until both follow it.
    ///
    /// # Errors
    ///
    /// If the replicas do not follow in time.
    pub(crate) fn start_redis(
        hosts: &Hosts,
        program: &Path,
        directory: &Path,
    ) -> anyhow::Result<Self> {
        let clients = free_addresses(NODE_COUNT)?;
        let mut nodes = Vec::new();
        for (index, client) in clients.iter().enumerate() {
            let log = directory.join(format!("redis{}.log", index + 1));
            let mut command = Command::new(program);
            command.args(["--bind", "127.0.0.1"]);
            if hosts.address(index) != Ipv4Addr::LOCALHOST {
                command.arg(hosts.address(index).to_string()).args(["--protected-mode", "no"]);
            }
            command.args(["--port", &client.port().to_string()]);
            command.args(["--save", "", "--appendonly", "no", "--repl-diskless-sync-delay", "0"]);
            command.arg("--dir").arg(directory);
            if let Some(first) = clients.first().filter(|first| *first != client) {
                command.args(["--replicaof", &format!("{} {}", hosts.address(0), first.port())]);
            }
            nodes.push(hosts.at(index, || Process::launch(&command, &log))?);
        }
        let (first, client) = nodes.first_mut().zip(clients.first()).context("three nodes")?;
        hosts.at(0, || {
            first.wait_until("followed by two replicas", |_| {
                let mut reply = [0; 2];
                let asked = TcpStream::connect(client).and_then(|mut stream| {
                    stream.write_all(b"WAIT 2 100\r\n")?;
                    stream.read_exact(&mut reply)
                });
                asked.is_ok() && reply == *b":2"
            })
        })?;
        Ok(Self { fleet: None, others: nodes, clients, hosts: hosts.clone() })
    }

    /// Starts three members of a cache in Java, and waits until they know each other.
    ///
    /// # Errors
    ///
    /// If the members do not form a cluster in time.
    pub(crate) fn start_java(system: System, directory: &Path) -> anyhow::Result<Self> {
        let addresses = free_addresses(2 * NODE_COUNT)?;
        let (clients, members) = addresses.split_at(NODE_COUNT);
        let mut nodes = Vec::new();
        for (index, (client, member)) in clients.iter().zip(members).enumerate() {
            let log = directory.join(format!("{}{}.log", system.name(), index + 1));
            let mut command = Command::new("java");
            command.current_dir(directory).args(["-Xmx1g", "-cp", "lib/*", "Rival.java"]);
            command.args([system.name(), &client.port().to_string(), &member.port().to_string()]);
            let others = members.iter().filter(|other| *other != member);
            command.args(others.map(|other| other.port().to_string()));
            nodes.push(Process::launch(&command, &log)?);
        }
        for node in &mut nodes {
            node.wait_until("ready", |node| {
                node.output().is_ok_and(|log| log.lines().any(|line| line == "ready"))
            })?;
        }
        let clients = if system == System::Hazelcast { members } else { clients }.to_vec();
        Ok(Self { fleet: None, others: nodes, clients, hosts: Hosts::Here })
    }

    /// Starts nodes of raftcached, and waits until all of them serve and know one leader.
    ///
    /// # Errors
    ///
    /// If the nodes do not form a cluster in time.
    pub(crate) fn start_raftcached(
        hosts: &Hosts,
        program: &Path,
        directory: &Path,
        setup: Setup,
    ) -> anyhow::Result<Self> {
        let Setup { node_count, memory_mib, is_durable } = setup;
        let fleet = Fleet::on(hosts, program, node_count)?;
        for node in fleet.all() {
            let mut options =
                format!("{} -m {memory_mib} {}", common_options(hosts), fleet.join(node_count));
            if is_durable {
                options += &format!(" --data-dir {}", directory.join(fleet.name(node)).display());
            }
            fleet.start(node, &options)?;
        }
        fleet.wait_members(&fleet.all(), SETTLED_WITHIN)?;
        let clients = fleet.client_ports().into_iter().map(loopback).collect();
        Ok(Self { fleet: Some(fleet), others: Vec::new(), clients, hosts: hosts.clone() })
    }

    /// Starts an agent of these nodes on `host`.
    pub(crate) fn start_agent(&self, program: &Path, host: usize) -> anyhow::Result<Agent> {
        let (peers, directory) = (self.peers()?, self.fleet()?.dir());
        self.hosts
            .at(host, || Agent::start_as(program, &peers, directory, common_options(&self.hosts)))
    }

    /// Finds the leader and a follower. In other systems, the first node counts as the leader.
    ///
    /// # Errors
    ///
    /// If the first node knows no leader, or reports a degraded cluster.
    pub(crate) fn roles(&self) -> anyhow::Result<Roles> {
        let others = self.clients.len().saturating_sub(1);
        let leader = match &self.fleet {
            None => 0,
            Some(fleet) => {
                let status = fleet.status(0)?;
                ensure!(status.quorum && others / 2 <= status.can_lose, "{}", status.verdict);
                fleet.seen_leader(0)?
            }
        };
        Ok(Roles { leader, follower: usize::from(leader == 0).min(others) })
    }

    /// The client address of the node at `index`.
    pub(crate) fn client(&self, index: usize) -> anyhow::Result<SocketAddr> {
        self.clients.get(index).copied().with_context(|| format!("no node {index}"))
    }

    /// The peer addresses, separated by commas as in `--cluster`.
    pub(crate) fn peers(&self) -> anyhow::Result<String> {
        Ok(self.fleet()?.peers(self.clients.len()))
    }

    /// The admin address of the first node.
    pub(crate) fn admin(&self) -> anyhow::Result<SocketAddr> {
        Ok(loopback(self.fleet()?.admin_port(0)))
    }

    /// The client addresses at which all items must be readable, in the order of their machines.
    /// Other systems than raftcached are checked at their first node only.
    pub(crate) fn holders(&self) -> Vec<SocketAddr> {
        self.clients.iter().copied().take(self.fleet.as_ref().map_or(1, Fleet::nodes)).collect()
    }

    /// All processes, for their CPU clocks.
    pub(crate) fn pids(&self) -> anyhow::Result<Vec<Pid>> {
        match &self.fleet {
            Some(fleet) => fleet.all().into_iter().map(|node| fleet.pid(node).map(pid)).collect(),
            None => Ok(self.others.iter().map(Process::id).map(pid).collect()),
        }
    }

    fn fleet(&self) -> anyhow::Result<&Fleet> {
        self.fleet.as_ref().context("the servers are not nodes of raftcached")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.fleet.take().map(Fleet::finish) {
            eprintln!("error: {error:#}");
        }
    }
}

impl System {
    /// The name of the system in the arguments of `Rival.java` and in the names of log files.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Hazelcast => "hazelcast",
            Self::Infinispan => "infinispan",
        }
    }
}

pub(crate) fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// The options of both nodes and agents. They use no TLS, like the systems beside them.
fn common_options(hosts: &Hosts) -> &'static str {
    match hosts {
        Hosts::Here => "-t 1",
        Hosts::Apart(_) => "-t 1 --insecure-peers",
    }
}

/// The smallest cluster that tolerates a failure.
pub(crate) const NODE_COUNT: usize = 3;
const SETTLED_WITHIN: Duration = Duration::from_secs(30);
/// The `-m` of most parts, which is more than their items need.
pub(crate) const MEMORY_MIB: u64 = 1024;
