//! The session stores of the part `pages`. Each has four hosts of its own: three for servers, and
//! one for the application and its agent or proxy.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result};
use cluster_tests::{Bed, BedOptions, Certificates, Hosts, Link, Process, Server};
use load::{Dialect, Items};
use nix::unistd::Pid;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

use crate::application::{self, Endpoint};
use crate::cluster::{MEMORY_MIB, NODE_COUNT, loopback};
use crate::cpu::pid;
use crate::options::Options;

/// A store that holds all sessions.
pub(crate) struct Store {
    pub(crate) ways: Vec<Way>,
    pub(super) items: Items,
    bed: Option<Bed>,
    _processes: Vec<Process>,
}

/// One way from the application to a store.
#[derive(Clone)]
pub(crate) struct Way {
    pub(crate) name: &'static str,
    pub(crate) endpoint: Endpoint,
    /// The processes whose CPU time counts.
    pub(crate) pids: Vec<Pid>,
}

/// The hosts and the files of a store other than raftcached.
struct Site<'a> {
    hosts: Hosts,
    directory: &'a Path,
    /// All servers share the certificate of this CA that is called `server`.
    tls: Option<&'a Certificates>,
    session_len: usize,
}

/// Starts all stores that are installed, and fills them.
pub(super) fn start(
    options: &Options,
    directory: &Path,
    has_tls: bool,
    session_len: usize,
) -> Result<Vec<Store>> {
    let program = options.raftcached_path()?;
    let certificates = Certificates::init_as(&program, &directory.join("certs"))?;
    let site = || {
        let hosts = Hosts::apart(NODE_COUNT + 1, Link::LAN)?;
        anyhow::Ok(Site { hosts, directory, tls: has_tls.then_some(&certificates), session_len })
    };
    let first = site()?;
    let addresses: Vec<_> =
        (0..NODE_COUNT).map(|host| first.hosts.address(host).to_string()).collect();
    certificates.issue_for("server", &addresses.join(","))?;
    let mut stores = vec![first.memcached(&options.memcached).context("starting memcached")?];
    if options.has_redis() {
        stores.push(site()?.redis(&options.redis)?);
    }
    for (name, program) in
        [(OURS, Some(program)), ("raftcached, released", options.released.clone())]
    {
        stores
            .extend(program.map(|it| raftcached(name, &it, has_tls, session_len, "")).transpose()?);
    }
    if !has_tls {
        stores.push(site()?.floor().context("starting the floor")?);
    }
    Ok(stores)
}

/// Redis and raftcached without TLS. The last way of each leads to a local Redis port.
pub(crate) fn with_redis_ports(options: &Options, directory: &Path) -> Result<[Store; 2]> {
    let (hosts, session_len) = (Hosts::apart(NODE_COUNT + 1, Link::LAN)?, application::SESSION_LEN);
    let redis = Site { hosts, directory, tls: None, session_len }.redis(&options.redis)?;
    let listen = format!("--redis-listen {}", loopback(PORT));
    let mut ours = raftcached(OURS, &options.raftcached_path()?, false, session_len, &listen)?;
    ours.ways.iter_mut().for_each(|way| way.endpoint.address = loopback(PORT));
    Ok([redis, ours])
}

/// The first words that the other systems say about their versions.
pub(super) fn versions(options: &Options) -> String {
    let programs = [
        (&*options.memcached, "--version", 2),
        (&options.redis, "--version", 3),
        (Path::new("haproxy"), "-v", 3),
    ];
    let versions = programs.into_iter().filter_map(|(program, option, words)| {
        let said =
            String::from_utf8(Command::new(program).arg(option).output().ok()?.stdout).ok()?;
        Some(said.split_whitespace().take(words).collect::<Vec<_>>().join(" "))
    });
    versions.collect::<Vec<_>>().join(", ")
}

fn raftcached(
    name: &'static str,
    program: &Path,
    has_tls: bool,
    session_len: usize,
    agent: &str,
) -> Result<Store> {
    let (server, agent) = (format!("-m {MEMORY_MIB}"), agent.to_owned());
    let options = BedOptions { has_tls, server, agent, ..BedOptions::default() };
    let bed = Bed::start(&Server::Raftcached(program.to_owned()), &options)?;
    let endpoint = Endpoint::of(&bed);
    let items = endpoint.log_in(SESSIONS, session_len)?;
    let agents = bed.agents().iter().map(|agent| agent.pid());
    let pids = agents.chain(bed.server_pids()).map(pid).collect();
    Ok(Store {
        ways: vec![Way { name, endpoint, pids }],
        items,
        bed: Some(bed),
        _processes: Vec::new(),
    })
}

impl Store {
    /// # Errors
    ///
    /// If a node or an agent has panicked.
    pub(crate) fn finish(self) -> Result<()> {
        self.bed.map_or(Ok(()), Bed::finish)
    }
}

impl Site<'_> {
    fn memcached(&self, program: &Path) -> Result<Store> {
        let tls = self.files().map(|[_, certificate, key]| {
            format!("-Z -o ssl_chain_cert={certificate},ssl_key={key}")
        });
        let words = format!(
            "{} -u root -p {PORT} -m {MEMORY_MIB} {}",
            program.display(),
            tls.unwrap_or_default()
        );
        let servers = vec![self.launch(0, &words, "memcached")?];
        self.store(servers, ["memcached", "memcached, HAProxy"], Dialect::Text)
    }

    /// A primary and two replicas, all in memory.
    fn redis(&self, program: &Path) -> Result<Store> {
        let port = self.files().map_or(format!("--port {PORT}"), |[ca, certificate, key]| {
            format!(
                "--port 0 --tls-port {PORT} --tls-ca-cert-file {ca} --tls-cert-file {certificate} \
                 --tls-key-file {key} --tls-auth-clients optional --tls-replication yes"
            )
        });
        let words = format!(
            "{} {port} --protected-mode no --save 999999 1 --repl-diskless-sync-delay 0 --dir {}",
            program.display(),
            self.directory.display()
        );
        let servers = (0..NODE_COUNT).map(|host| {
            let primary = format!("--replicaof {} {PORT}", self.hosts.address(0));
            let words = format!(
                "{words} --dbfilename {host}.rdb {}",
                if host == 0 { "" } else { &primary }
            );
            self.launch(host, &words, &format!("redis{host}"))
        });
        self.store(servers.collect::<Result<_>>()?, [REDIS, PROXIED_REDIS], Dialect::Redis)
    }

    /// The skeleton of `floor`: two followers, a leader and an agent.
    fn floor(&self) -> Result<Store> {
        let program = std::env::current_exe().context("finding this program")?;
        let launch = |(host, peers): (usize, &[usize])| {
            let peers = peers.iter().map(|peer| format!(" {}", self.hosts.address(*peer)));
            let words = format!("{} --floor{}", program.display(), peers.collect::<String>());
            self.launch(host, &words, &format!("floor{host}"))
        };
        let hosts: [(usize, &[usize]); 4] = [(2, &[]), (1, &[]), (0, &[1, 2]), (NODE_COUNT, &[0])];
        let processes = hosts.into_iter().map(launch).collect::<Result<Vec<_>>>()?;
        let (hosts, address) = (self.hosts.clone(), loopback(PORT));
        let endpoint = Endpoint { hosts, host: NODE_COUNT, address, tls: None };
        let sessions = application::sessions(Dialect::Text, SESSIONS, self.session_len);
        let items = endpoint.store(sessions, 1)?;
        let pids = processes.iter().rev().map(|it| pid(it.id())).collect();
        let ways = vec![Way { name: "floor", endpoint, pids }];
        Ok(Store { ways, items, bed: None, _processes: processes })
    }

    /// Puts a HAProxy beside the application, and fills the store through it.
    fn store(
        &self,
        mut processes: Vec<Process>,
        [direct, proxied]: [&'static str; 2],
        dialect: Dialect,
    ) -> Result<Store> {
        let server = SocketAddr::from((self.hosts.address(0), PORT));
        let tls = self.files().map(|[ca, ..]| format!("ssl verify required ca-file {ca}"));
        let file = self.directory.join(format!("haproxy-{dialect:?}.cfg"));
        fs::write(
            &file,
            format!(
                "global\n maxconn 1000\nlisten store\n mode tcp\n bind 127.0.0.1:{PORT}\n timeout connect 5s\n \
             timeout client 1h\n timeout server 1h\n server only {server} {}\n",
                tls.unwrap_or_default()
            ),
        )?;
        let mut pids: Vec<_> = processes.iter().map(|it| pid(it.id())).collect();
        let mut proxy =
            self.launch(NODE_COUNT, &format!("haproxy -db -f {}", file.display()), "haproxy")?;
        self.hosts.at(NODE_COUNT, || proxy.wait_until("served", |_| is_served(dialect)))?;
        let local = Endpoint {
            hosts: self.hosts.clone(),
            host: NODE_COUNT,
            address: loopback(PORT),
            tls: None,
        };
        // With TLS, memcached 1.6.18 may stall on a pipeline.
        let items = local.store(application::sessions(dialect, SESSIONS, self.session_len), 1)?;
        let remote =
            Endpoint { address: server, tls: self.tls.map(trust).transpose()?, ..local.clone() };
        let direct = Way { name: direct, endpoint: remote, pids: pids.clone() };
        pids.push(pid(proxy.id()));
        processes.push(proxy);
        let ways = vec![direct, Way { name: proxied, endpoint: local, pids }];
        Ok(Store { ways, items, bed: None, _processes: processes })
    }

    /// Starts a process that listens at [`PORT`] of `host`.
    fn launch(&self, host: usize, words: &str, name: &str) -> Result<Process> {
        self.hosts.at(host, || {
            let mut process = Process::start(words, &self.directory.join(format!("{name}.log")))?;
            process.wait_until("listening", |_| TcpStream::connect(loopback(PORT)).is_ok())?;
            Ok(process)
        })
    }

    /// The paths of the CA, and of the servers' certificate and key.
    fn files(&self) -> Option<[String; 3]> {
        let (tls, files) = (self.tls?, [("ca", "crt"), ("server", "crt"), ("server", "key")]);
        Some(files.map(|(name, kind)| tls.path(name, kind).display().to_string()))
    }
}

/// Whether the local proxy leads to a memcached, or to a Redis that two replicas follow.
fn is_served(dialect: Dialect) -> bool {
    let (request, want) =
        if dialect == Dialect::Redis { ("WAIT 2 100\r\n", b":2") } else { ("version\r\n", b"VE") };
    let mut reply = [0; 2];
    let asked = TcpStream::connect(loopback(PORT)).and_then(|mut stream| {
        stream.write_all(request.as_bytes())?;
        stream.read_exact(&mut reply)
    });
    asked.is_ok() && reply == *want
}

fn trust(certificates: &Certificates) -> Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(certificates.path("ca", "crt")).context("the CA")?)?;
    Ok(Arc::new(ClientConfig::builder().with_root_certificates(roots).with_no_client_auth()))
}

pub(super) const OURS: &str = "raftcached, agent";
pub(super) const REDIS: &str = crate::redis::NAME;
pub(crate) const PROXIED_REDIS: &str = "Redis, WAIT 1, HAProxy";
pub(super) const PORT: u16 = 11211;
const SESSIONS: usize = 4000;
