//! Starts the servers that are measured: raftcached, memcached, Redis, Hazelcast and Infinispan.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};
use cluster_tests::{Status, http};
use nix::unistd::Pid;

use crate::hosts::{Hosts, NODE_COUNT};
use crate::node_process::{NodeProcess, free_addresses};

/// Processes that are measured together, and the addresses that clients use.
#[derive(Debug)]
pub(crate) struct Cluster {
    nodes: Vec<Node>,
    pub(crate) hosts: Hosts,
}

#[derive(Debug)]
struct Node {
    name: String,
    process: NodeProcess,
    client: SocketAddr,
    /// Only a node of raftcached has an admin address and a peer address.
    admin: Option<SocketAddr>,
    peer: Option<SocketAddr>,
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
        let mut process = NodeProcess::start(name, &mut command, directory)?;
        process.wait_until("listening", || TcpStream::connect(client).is_ok())?;
        let node = Node { name: name.to_owned(), process, client, admin: None, peer: None };
        Ok(Self { nodes: vec![node], hosts: Hosts::Here })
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
            let name = format!("redis{}", index + 1);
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
            let process = hosts.at(index, || NodeProcess::start(&name, &mut command, directory))?;
            nodes.push(Node { name, process, client: *client, admin: None, peer: None });
        }
        let first = nodes.first_mut().context("three nodes")?;
        let client = first.client;
        hosts.at(0, || {
            first.process.wait_until("followed by two replicas", || {
                let mut reply = [0; 2];
                let asked = TcpStream::connect(client).and_then(|mut stream| {
                    stream.write_all(b"WAIT 2 100\r\n")?;
                    stream.read_exact(&mut reply)
                });
                asked.is_ok() && reply == *b":2"
            })
        })?;
        Ok(Self { nodes, hosts: hosts.clone() })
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
            let name = format!("{}{}", system.name(), index + 1);
            let mut command = Command::new("java");
            command.current_dir(directory).args(["-Xmx1g", "-cp", "lib/*", "Rival.java"]);
            command.args([system.name(), &client.port().to_string(), &member.port().to_string()]);
            let others = members.iter().filter(|other| *other != member);
            command.args(others.map(|other| other.port().to_string()));
            let process = NodeProcess::start(&name, &mut command, directory)?;
            let client = if system == System::Hazelcast { *member } else { *client };
            nodes.push(Node { name, process, client, admin: None, peer: None });
        }
        for node in &mut nodes {
            node.process.wait_until_it_says("ready")?;
        }
        Ok(Self { nodes, hosts: Hosts::Here })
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
        let node_count = setup.node_count;
        let clients = free_addresses(3 * node_count)?;
        let (clients, others) = clients.split_at(node_count);
        let (peers, admins) = others.split_at(node_count);
        let ports = peers.iter().map(SocketAddr::port);
        let peers = (0..).zip(ports).map(|(index, port)| (hosts.address(index), port).into());
        let peers: Vec<SocketAddr> = peers.collect();
        let join: Vec<String> = peers.iter().map(SocketAddr::to_string).collect();
        let mut nodes = Vec::new();
        for (index, ((client, peer), admin)) in clients.iter().zip(&peers).zip(admins).enumerate() {
            let name = format!("n{}", index + 1);
            let mut command = Command::new(program);
            command.args(["server", "--name", &name, "-l", "127.0.0.1", "-t", "1"]);
            command.args(["-m", &setup.memory_mib.to_string()]);
            command.args(["-p", &client.port().to_string()]);
            command.args(["--peer-listen", &peer.to_string()]);
            command.args(["--admin-listen", &admin.to_string()]);
            command.args(["--join", &join.join(",")]);
            command.args(["--bootstrap-expect", &node_count.to_string()]);
            if setup.is_durable {
                command.arg("--data-dir").arg(directory.join(&name));
                command.args(["--durability", "fsync"]);
            }
            command.args(hosts.peer_options());
            let process = hosts.at(index, || NodeProcess::start(&name, &mut command, directory))?;
            nodes.push(Node {
                name,
                process,
                client: *client,
                admin: Some(*admin),
                peer: Some(*peer),
            });
        }
        let mut cluster = Self { nodes, hosts: hosts.clone() };
        cluster.wait_until_settled()?;
        Ok(cluster)
    }

    /// Waits until every node serves, and all of them name the same leader.
    ///
    /// # Errors
    ///
    /// If a node ends, or the wait times out.
    pub(crate) fn wait_until_settled(&mut self) -> anyhow::Result<()> {
        let admins: Vec<SocketAddr> = self.nodes.iter().filter_map(|node| node.admin).collect();
        let (can_lose, hosts) = (self.can_lose(), self.hosts.clone());
        let settled_leader = |(index, admin): (usize, &SocketAddr)| {
            hosts.at(index, || settled_leader(*admin, can_lose)).ok()
        };
        for (index, node) in self.nodes.iter_mut().enumerate() {
            let Some(admin) = node.admin else { continue };
            let readiness = || hosts.at(index, || http::get(admin.port(), "/readyz"));
            node.process
                .wait_until("ready", || readiness().is_ok_and(|reply| reply.code == 200))?;
            node.process.wait_until("one of a settled cluster", || {
                let leader = settled_leader((index, &admin));
                leader.is_some()
                    && admins.iter().enumerate().all(|other| settled_leader(other) == leader)
            })?;
        }
        Ok(())
    }

    /// Finds the leader and a follower. In other systems, the first node counts as the leader.
    ///
    /// # Errors
    ///
    /// If the first node knows no leader, or reports a degraded cluster.
    pub(crate) fn roles(&self) -> anyhow::Result<Roles> {
        let first = self.nodes.first().context("a cluster without nodes")?;
        let leader = match first.admin {
            None => 0,
            Some(admin) => {
                let name = self.hosts.at(0, || settled_leader(admin, self.can_lose()))?;
                let leader = self.nodes.iter().position(|node| node.name == name);
                leader.with_context(|| format!("the leader \"{name}\" is none of our nodes"))?
            }
        };
        let others = self.nodes.len().saturating_sub(1);
        Ok(Roles { leader, follower: usize::from(leader == 0).min(others) })
    }

    /// How many nodes may be lost while all of them run.
    fn can_lose(&self) -> usize {
        self.nodes.len().saturating_sub(1) / 2
    }

    /// The client address of the node at `index`.
    ///
    /// # Errors
    ///
    /// If there is no such node.
    pub(crate) fn client(&self, index: usize) -> anyhow::Result<SocketAddr> {
        let node = self.nodes.get(index).with_context(|| format!("no node {index}"))?;
        Ok(node.client)
    }

    /// The peer addresses, separated by commas as in `--cluster`.
    ///
    /// # Errors
    ///
    /// If the servers are not nodes of raftcached.
    pub(crate) fn peers(&self) -> anyhow::Result<String> {
        let peers = self.nodes.iter().map(|node| node.peer.map(|peer| peer.to_string()));
        let peers: Option<Vec<_>> = peers.collect();
        Ok(peers.context("memcached has no peers")?.join(","))
    }

    /// The admin address of the first node.
    pub(crate) fn admin(&self) -> anyhow::Result<SocketAddr> {
        self.nodes.first().and_then(|node| node.admin).context("an admin address")
    }

    /// The client addresses at which all items must be readable, in the order of their machines.
    /// Other systems than raftcached are checked at their first node only.
    pub(crate) fn holders(&self) -> Vec<SocketAddr> {
        let nodes = self.nodes.iter().enumerate();
        let holds = |(index, node): &(usize, &Node)| *index == 0 || node.admin.is_some();
        nodes.filter(holds).map(|(_, node)| node.client).collect()
    }

    /// All processes, for their CPU clocks.
    ///
    /// # Errors
    ///
    /// Never on Linux.
    pub(crate) fn pids(&self) -> anyhow::Result<Vec<Pid>> {
        self.nodes.iter().map(|node| node.process.pid()).collect()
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

/// The leader that the node at `admin` names. Fails until the cluster tolerates `can_lose`
/// failures.
fn settled_leader(admin: SocketAddr, can_lose: usize) -> anyhow::Result<String> {
    let status = Status::parse(&http::get(admin.port(), "/v1/status")?.body)?;
    ensure!(status.quorum && can_lose <= status.can_lose, "{}", status.verdict);
    Ok(status.leader().context("no node leads")?.to_owned())
}

/// The `-m` of most parts, which is more than their items need.
pub(crate) const MEMORY_MIB: u64 = 1024;
