//! The session stores that serve pages. Each has hosts of its own, 1 ms RTT apart: three for
//! servers, and one for each application with its agent or proxy.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_tests::{
    Bed, BedOptions, Certificates, Hosts, Link, Process, RespClient, RespValue, Server,
};
use nix::unistd::Pid;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use serde::Serialize;

use super::page::{Page, Protocol, Step};
use crate::cluster::{MEMORY_MIB, NODE_COUNT, loopback};
use crate::cpu::pid;
use crate::network_disk::NetworkDisk;
use crate::options::Options;

/// The storage that a write reaches before it is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) enum Durability {
    Fsync,
    Os,
    Memory,
}

/// One way from the applications to a store.
#[derive(Clone)]
pub(crate) struct Way {
    pub(crate) name: &'static str,
    pub(crate) hosts: Hosts,
    ports: Vec<Port>,
    pub(super) tls: Option<Arc<ClientConfig>>,
    /// Whether connections are kept, also by pages that usually open their own.
    pub(super) is_pooled: bool,
    /// The processes whose CPU time counts.
    pub(crate) pids: Vec<Pid>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Port {
    /// The host of the application.
    pub(crate) host: usize,
    pub(crate) address: SocketAddr,
    pub(crate) protocol: Protocol,
}

/// The deployment of README.
pub(crate) struct Deployment {
    pub(crate) way: Way,
    pub(crate) bed: Bed,
    pub(crate) disks: Vec<NetworkDisk>,
}

/// Another system.
pub(crate) struct Rival {
    pub(crate) ways: Vec<Way>,
    _processes: Vec<Process>,
    _disks: Vec<NetworkDisk>,
}

impl Way {
    fn plain(name: &'static str, hosts: &Hosts, ports: Vec<Port>, pids: Vec<Pid>) -> Self {
        Self { name, hosts: hosts.clone(), ports, tls: None, is_pooled: false, pids }
    }

    /// Whether this way can serve `page`, and does so differently from the other ways.
    pub(super) fn suits(&self, page: Page) -> bool {
        let differs = self.name != UNPOOLED_VALKEY || page.steps.contains(&Step::Connect);
        differs && self.ports_for(page).next().is_some()
    }

    /// Spring needs the Redis protocol. The others speak memcached's if the store does.
    pub(crate) fn ports_for(&self, page: Page) -> impl Iterator<Item = Port> + Clone {
        let is_text = |port: &Port| port.protocol == Protocol::Text;
        let speaks_text = page != Page::SPRING && self.ports.iter().any(is_text);
        self.ports.iter().copied().filter(move |port| is_text(port) == speaks_text)
    }
}

impl Durability {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Fsync => "fsync",
            Self::Os => "os",
            Self::Memory => "memory",
        }
    }

    fn disks(self) -> Result<Vec<NetworkDisk>> {
        let count = if self == Self::Memory { 0 } else { NODE_COUNT };
        (0..count).map(|_| NetworkDisk::create()).collect()
    }
}

impl Deployment {
    /// Starts `program` with a number of applications. `first` are further options of n1.
    pub(crate) fn start(
        (name, program): &(&'static str, impl AsRef<Path>),
        durability: Durability,
        applications: usize,
        first: &str,
    ) -> Result<Self> {
        let disks = durability.disks()?;
        let own_options = |node: usize| {
            let storage = disks.get(node).map(|disk| {
                let path = disk.data_dir();
                format!("--data-dir {} --durability {}", path.display(), durability.name())
            });
            format!("{} {}", storage.unwrap_or_default(), if node == 0 { first } else { "" })
        };
        // Earlier releases lack the option.
        let reserve = if *name == OURS { "--session-reserve 50%" } else { "" };
        let shape = BedOptions {
            applications,
            link: Link::with_round_trip(ROUND_TRIP),
            server: format!("-m {MEMORY_MIB} {reserve}"),
            by_node: (0..NODE_COUNT).map(own_options).collect(),
            agent: format!("--redis-listen {}", loopback(PORT)),
            ..BedOptions::default()
        };
        let bed = Bed::start(&Server::Raftcached(program.as_ref().to_owned()), &shape)?;
        let ports = (0..applications).flat_map(|application| {
            let host = bed.host_of(application);
            [(bed.endpoint(application), Protocol::Text), (loopback(PORT), Protocol::Redis)]
                .map(|(address, protocol)| Port { host, address, protocol })
        });
        let agents = bed.agents().iter().map(|agent| agent.pid());
        let pids = agents.chain(bed.server_pids()).map(pid).collect();
        let way = Way::plain(name, &bed.hosts, ports.collect(), pids);
        let deployment = Self { way, bed, disks };
        deployment.set_sync(SYNC);
        Ok(deployment)
    }

    pub(crate) fn set_sync(&self, latency: Duration) {
        self.disks.iter().for_each(|disk| disk.set_latency(latency));
    }

    pub(crate) fn set_links(&self, link: Link) -> Result<()> {
        let mut hosts = 0..self.bed.host_of(self.bed.agents().len());
        hosts.try_for_each(|host| self.bed.hosts.set_link(host, link))
    }

    /// # Errors
    ///
    /// If a node or an agent has panicked.
    pub(crate) fn finish(self) -> Result<()> {
        self.bed.finish()
    }
}

impl Rival {
    /// One memcached as it is usually run: without TLS, a replica or a proxy.
    pub(super) fn memcached(options: &Options, directory: &Path) -> Result<Self> {
        let hosts = Hosts::apart(2, Link::with_round_trip(ROUND_TRIP))?;
        let words = format!("{} -u root -p {PORT} -m {MEMORY_MIB}", options.memcached.display());
        let server = launch(&hosts, 0, &words, &directory.join("memcached.log"))?;
        let address = (hosts.address(0), PORT).into();
        let port = Port { host: 1, address, protocol: Protocol::Text };
        let ways = vec![Way::plain(MEMCACHED, &hosts, vec![port], vec![pid(server.id())])];
        Ok(Self { ways, _processes: vec![server], _disks: Vec::new() })
    }

    /// A primary and two replicas of Valkey or Redis, with TLS. The first way leads through a local
    /// HAProxy, and the others are direct.
    pub(crate) fn valkey(
        options: &Options,
        program: &Path,
        directory: &Path,
        durability: Durability,
    ) -> Result<Self> {
        let hosts = Hosts::apart(NODE_COUNT + 1, Link::with_round_trip(ROUND_TRIP))?;
        let primary = hosts.address(0);
        let tls = Certificates::init_as(&options.raftcached_path()?, &directory.join("certs"))?;
        tls.issue_for("server", &primary.to_string())?;
        let [ca, certificate, key] = [("ca", "crt"), ("server", "crt"), ("server", "key")]
            .map(|(name, kind)| tls.path(name, kind).display().to_string());
        let (storage, protocol) = match durability {
            Durability::Fsync => ("appendonly yes\nappendfsync always", Protocol::WaitAof),
            Durability::Os => ("appendonly yes\nappendfsync everysec", Protocol::Wait),
            Durability::Memory => ("", Protocol::Wait),
        };
        let disks = durability.disks()?;
        let mut processes = Vec::new();
        for host in 0..NODE_COUNT {
            let name = directory.join(format!("valkey{host}"));
            let data = disks.get(host).map_or(name.clone(), NetworkDisk::data_dir);
            fs::create_dir(&data)?;
            let role =
                if host == 0 { String::new() } else { format!("replicaof {primary} {PORT}") };
            let settings = format!(
                "port 0\ntls-port {PORT}\ntls-ca-cert-file {ca}\ntls-cert-file {certificate}\n\
                 tls-key-file {key}\ntls-auth-clients optional\ntls-replication yes\n\
                 protected-mode no\nsave \"\"\nrepl-diskless-sync-delay 0\ndir {}\n{storage}\n{role}\n",
                data.display()
            );
            fs::write(name.with_extension("conf"), settings)?;
            let words = format!("{} {}.conf", program.display(), name.display());
            processes.push(launch(&hosts, host, &words, &name.with_extension("log"))?);
        }
        let pids = |all: &[Process]| all.iter().map(|it| pid(it.id())).collect();
        let address = (primary, PORT).into();
        let port = Port { host: NODE_COUNT, address, protocol: Protocol::Wait };
        let direct = Way::plain(DIRECT_VALKEY, &hosts, vec![port], pids(&processes));
        let direct = Way { tls: Some(trust(&ca)?), is_pooled: true, ..direct };
        processes.push(haproxy(&hosts, address, &ca, directory)?);
        let port = Port { address: loopback(PORT), protocol, ..port };
        let proxied = Way::plain(VALKEY, &hosts, vec![port], pids(&processes));
        let unpooled = Way { name: UNPOOLED_VALKEY, is_pooled: false, ..direct.clone() };
        let ways = vec![Way { is_pooled: true, ..proxied }, direct, unpooled];
        disks.iter().for_each(|disk| disk.set_latency(SYNC));
        Ok(Self { ways, _processes: processes, _disks: disks })
    }
}

/// Starts the application's proxy, and waits until two replicas follow the primary behind it.
fn haproxy(hosts: &Hosts, primary: SocketAddr, ca: &str, directory: &Path) -> Result<Process> {
    let file = directory.join("haproxy.cfg");
    let settings = format!(
        "global\n maxconn 1000\nlisten store\n mode tcp\n bind 127.0.0.1:{PORT}\n \
         timeout connect 5s\n timeout client 1h\n timeout server 1h\n \
         server only {primary} ssl verify required ca-file {ca}\n"
    );
    fs::write(&file, settings)?;
    let words = format!("haproxy -db -f {}", file.display());
    let mut proxy = launch(hosts, NODE_COUNT, &words, &file.with_extension("log"))?;
    let replicas = || {
        let mut client = RespClient::connect(PORT)?;
        client.ask("SET probe 1")?;
        client.ask("WAIT 2 100")
    };
    hosts.at(NODE_COUNT, || {
        proxy.wait_until("served", |_| matches!(replicas(), Ok(RespValue::Integer(2))))
    })?;
    Ok(proxy)
}

/// Starts a process that listens at [`PORT`] of `host`.
fn launch(hosts: &Hosts, host: usize, words: &str, log: &Path) -> Result<Process> {
    hosts.at(host, || {
        let mut process = Process::start(words, log)?;
        process.wait_until("listening", |_| TcpStream::connect(loopback(PORT)).is_ok())?;
        Ok(process)
    })
}

fn trust(ca: &str) -> Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca).context("the CA")?)?;
    Ok(Arc::new(ClientConfig::builder().with_root_certificates(roots).with_no_client_auth()))
}

pub(crate) const OURS: &str = "raftcached";
pub(crate) const RELEASED: &str = "raftcached, released";
pub(super) const VALKEY: &str = "Valkey, HAProxy";
const DIRECT_VALKEY: &str = "Valkey, direct";
const UNPOOLED_VALKEY: &str = "Valkey, direct, no pool";
const MEMCACHED: &str = "memcached";
pub(crate) const ROUND_TRIP: Duration = Duration::from_millis(1);
pub(crate) const SYNC: Duration = Duration::from_millis(1);
const PORT: u16 = 6379;
