//! The reference deployment, which README recommends, as a test bed.
//!
//! ```text
//!   application 0 ─▶ agent ── link ──┐              ┌── link ── n1, n2, n3, each on its own host
//!   application 1 ─▶ agent ── link ──┴─ mutual TLS ─┴── link ── n4, n5, n6 (optional)
//! ```
//!
//! For comparison, one stock memcached can take the place of n1. Applications then connect to it
//! over their links, without agents and TLS.
//!
//! A [`Site`] is a bed with name servers and a shell on each host, for the commands of the manual.

use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

pub use self::names::{Dns, Names};
pub use self::shell::Shell;
pub use self::site::Site;
use crate::client::connect_to;
use crate::{
    Agent, Certificates, Fleet, Hosts, Link, Process, SlowSyncs, TextClient, binary, skip, wait_for,
};

mod names;
mod shell;
mod site;

/// The server that a bed runs, and the path of its binary.
#[derive(Debug, Clone)]
pub enum Server {
    /// Any build of raftcached.
    Raftcached(PathBuf),
    /// A stock memcached.
    Memcached(PathBuf),
}

/// The shape of a bed.
#[derive(Debug, Clone)]
pub struct BedOptions {
    /// The number of application hosts.
    pub applications: usize,
    /// The number of three-node clusters. The first holds all keys until [`Bed::grow`].
    pub clusters: usize,
    /// Whether nodes have data directories.
    pub has_disks: bool,
    /// Whether [`Bed::delay_syncs`] works, which needs a C compiler.
    pub has_slow_disks: bool,
    /// Whether nodes and agents speak mutual TLS.
    pub has_tls: bool,
    /// The initial link of each host.
    pub link: Link,
    /// Further options of each node, or of memcached.
    pub server: String,
    /// Further options of single nodes, beginning with n1.
    pub by_node: Vec<String>,
    /// Further options of each agent.
    pub agent: String,
}

/// A running deployment. Node `n` runs on host `n`; the hosts of applications follow.
#[derive(Debug)]
pub struct Bed {
    agents: Vec<Agent>,
    memcached: Option<Process>,
    /// The options of each node; on a site, its whole command.
    words: Vec<String>,
    syncs: Vec<SlowSyncs>,
    /// The shell of each host of a site.
    shells: Vec<Shell>,
    /// The host names of a site.
    pub names: Names,
    /// The hosts and their links.
    pub hosts: Hosts,
    /// The nodes. None of them runs on a bed of memcached.
    pub nodes: Fleet,
}

impl Server {
    /// The given build, or a stock memcached if `BED=memcached` asks for a control run.
    ///
    /// # Errors
    ///
    /// When `BED` has another value.
    pub fn raftcached_or_control(binary: PathBuf) -> Result<Self> {
        let Some(name) = std::env::var_os("BED") else { return Ok(Self::Raftcached(binary)) };
        ensure!(name == "memcached", "BED is {name:?}: set it to memcached, or unset it");
        Ok(Self::Memcached(name.into()))
    }
}

impl Default for BedOptions {
    fn default() -> Self {
        let (server, agent) = (String::new(), String::new());
        Self {
            applications: 1,
            clusters: 1,
            has_disks: false,
            has_slow_disks: false,
            has_tls: true,
            link: Link::LAN,
            server,
            by_node: Vec::new(),
            agent,
        }
    }
}

impl Bed {
    /// Starts the binary under test, or its [control](Server::raftcached_or_control).
    /// Reports a skipped test and returns `None` if this machine cannot create hosts.
    ///
    /// # Errors
    ///
    /// As [`Self::start`].
    pub fn start_if_possible(options: &BedOptions) -> Result<Option<Self>> {
        let server = Server::raftcached_or_control(binary()?)?;
        Self::is_possible().then(|| Self::start(&server, options)).transpose()
    }

    /// Whether this machine can create hosts. Reports a skipped test if not.
    pub fn is_possible() -> bool {
        let probe = Hosts::apart(1, Link::LAN);
        probe.inspect_err(|why| skip(format_args!("cannot create hosts: {why:#}"))).is_ok()
    }

    /// Starts all processes, and waits until each application is served.
    ///
    /// # Errors
    ///
    /// When hosts cannot be created, or the servers do not serve within a minute.
    pub fn start(server: &Server, options: &BedOptions) -> Result<Self> {
        let node_count = options.clusters * CLUSTER_SIZE;
        let hosts = Hosts::apart(node_count + options.applications, options.link)?;
        let (Server::Raftcached(binary) | Server::Memcached(binary)) = server;
        let nodes = Fleet::on(&hosts, binary, node_count)?;
        let (agents, words, syncs, shells, names) = Default::default();
        let mut bed = Self { agents, memcached: None, words, syncs, shells, names, hosts, nodes };
        match server {
            Server::Raftcached(_) => bed.start_raftcached(binary, options)?,
            Server::Memcached(_) => bed.start_memcached(binary, &options.server)?,
        }
        (0..options.applications).try_for_each(|application| bed.wait_served(application))?;
        Ok(bed)
    }

    fn start_raftcached(&mut self, binary: &Path, options: &BedOptions) -> Result<()> {
        let dir = &self.nodes.dir().to_owned();
        let certificates = Certificates::init_as(binary, &dir.join("certs"))?;
        let security = |name: &str| match options.has_tls {
            true => certificates.options(name),
            false => "--insecure-peers".to_owned(),
        };
        for node in self.nodes.all() {
            let (name, peers) = (self.nodes.name(node), self.peers(node / CLUSTER_SIZE));
            certificates.issue_for(name, &self.hosts.address(node).to_string())?;
            let mut words = format!("--join {peers} {} {}", security(name), options.server);
            if let Some(own) = options.by_node.get(node) {
                words += &format!(" {own}");
            }
            if options.has_disks {
                words += &format!(" --data-dir {}", dir.join(name).display());
            }
            if options.has_slow_disks {
                let syncs = SlowSyncs::build(dir, &format!("{name}-syncs"))?;
                self.nodes.wrap(node, &syncs.words());
                self.syncs.push(syncs);
            }
            self.words.push(words);
            self.start_node(node)?;
        }
        for cluster in self.nodes.all().chunks(CLUSTER_SIZE) {
            self.nodes.wait_members(cluster, PATIENCE)?;
        }
        for application in 0..options.applications {
            let name = format!("app{application}");
            certificates.issue_to_agent(&name)?;
            let words = format!("{} {}", security(&name), options.agent);
            let start = || Agent::start_as(binary, &self.peers(0), dir, &words);
            self.agents.push(self.hosts.at(self.host_of(application), start)?);
        }
        Ok(())
    }

    fn start_memcached(&mut self, binary: &Path, options: &str) -> Result<()> {
        // Another user than root would clear the parent-death signal.
        let command = format!("{} -u root -p {MEMCACHED_PORT} {options}", binary.display());
        let log = self.nodes.dir().join("n1.log");
        self.memcached = Some(self.hosts.at(0, || Process::start(&command, &log))?);
        Ok(())
    }

    /// Starts a node that is down, with the options of the bed.
    ///
    /// # Errors
    ///
    /// When the node is up, or cannot be started.
    pub fn start_node(&self, node: usize) -> Result<()> {
        let words = self.words.get(node).context("no such node")?;
        match self.shells.is_empty() {
            true => self.nodes.start(node, words),
            false => self.start_in_shell(node, words),
        }
    }

    /// Delays each later sync of a node by `delay`.
    ///
    /// # Errors
    ///
    /// When the bed was started without [`BedOptions::has_slow_disks`].
    pub fn delay_syncs(&self, node: usize, delay: Duration) -> Result<()> {
        self.syncs.get(node).context("the disks of this bed cannot be slowed")?.set(delay)
    }

    /// The peer addresses of a cluster, as in `--cluster`.
    pub fn peers(&self, cluster: usize) -> String {
        let nodes = cluster * CLUSTER_SIZE..(cluster + 1) * CLUSTER_SIZE;
        nodes.map(|node| self.nodes.peer(node)).collect::<Vec<_>>().join(",")
    }

    /// The host of an application and its agent.
    pub fn host_of(&self, application: usize) -> usize {
        self.nodes.nodes() + application
    }

    /// The agents, by application. A bed of memcached has none.
    pub fn agents(&self) -> &[Agent] {
        &self.agents
    }

    /// The process ids of the nodes that are up, or that of memcached.
    pub fn server_pids(&self) -> Vec<u32> {
        let nodes = self.nodes.all().into_iter().filter_map(|node| self.nodes.pid(node).ok());
        nodes.chain(self.memcached.as_ref().map(Process::id)).collect()
    }

    /// Connects an application to its agent, or to memcached. Timeouts are one minute.
    ///
    /// # Errors
    ///
    /// When the connection is refused.
    pub fn connect(&self, application: usize) -> Result<TcpStream> {
        self.connect_to(application, self.endpoint(application))
    }

    /// As [`Self::connect`], to any server.
    ///
    /// # Errors
    ///
    /// When the connection is refused.
    pub fn connect_to(&self, application: usize, address: SocketAddr) -> Result<TcpStream> {
        self.hosts.at(self.host_of(application), || Ok(connect_to(address, PATIENCE)?))
    }

    /// The address that an application uses on its host.
    pub fn endpoint(&self, application: usize) -> SocketAddr {
        match self.agents.get(application) {
            Some(agent) => SocketAddr::from((Ipv4Addr::LOCALHOST, agent.port())),
            None => SocketAddr::from((self.hosts.address(0), MEMCACHED_PORT)),
        }
    }

    /// A text client on a connection of [`Self::connect`].
    ///
    /// # Errors
    ///
    /// When the connection is refused.
    pub fn client(&self, application: usize) -> Result<TextClient> {
        self.connect(application).map(TextClient::from)
    }

    /// Waits until a write and a read of an application succeed. Neither leaves an item.
    ///
    /// # Errors
    ///
    /// When they still fail after a minute.
    pub fn wait_served(&self, application: usize) -> Result<()> {
        wait_for("the application to be served", PATIENCE, || {
            let mut client = self.client(application)?;
            client.delete("bed:probe")?;
            Ok(client.get("bed:probe").map(drop)?)
        })
    }

    /// Runs `raftcached grow` on n1, which gives `cluster` its share of the keys.
    ///
    /// # Errors
    ///
    /// When the command fails.
    pub fn grow(&self, cluster: usize) -> Result<()> {
        let (peers, admin) = (self.peers(cluster), self.nodes.admin_port(0));
        let words = format!("grow --cluster {peers} --admin 127.0.0.1:{admin}");
        self.hosts.at(0, || self.nodes.run(&words))?.check(0, "done")
    }

    /// The Raft term of the first cluster, which each election raises; 0 for memcached.
    ///
    /// # Errors
    ///
    /// When n1 does not answer for a minute.
    pub fn term(&self) -> Result<u64> {
        if self.memcached.is_some() {
            return Ok(0);
        }
        wait_for("the term", PATIENCE, || self.nodes.status(0)?.terms().pop().context("no shard"))
    }

    /// Ends a run that passed. A bed that is dropped without this call prints the nodes' logs.
    ///
    /// # Errors
    ///
    /// When a node or an agent has panicked.
    pub fn finish(self) -> Result<()> {
        for agent in &self.agents {
            let log = agent.log()?;
            ensure!(!log.contains("panicked at"), "an agent has panicked: {log}");
        }
        self.nodes.finish()
    }
}

const CLUSTER_SIZE: usize = 3;
const MEMCACHED_PORT: u16 = 11211;
/// Ends a wait that hangs. It is far above any latency, so that a busy machine fails no test.
const PATIENCE: Duration = Duration::from_secs(60);
