//! The systems that people would run in raftcached's place. They have neither TLS nor a proxy,
//! which favours them.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::{Hosts, Link, Process, RespClient, RespValue, wait_every};
use tempfile::TempDir;

use super::page::Protocol;
use super::stores::{Durability, PORT, Port, ROUND_TRIP, SYNC, Way, launch};
use crate::cluster::{MEMORY_MIB, NODE_COUNT};
use crate::cpu::pid;
use crate::network_disk::{FileSystem, NetworkDisk};
use crate::options::Options;

/// Another system, whose first process is its primary, on host 0.
pub(crate) struct Rival {
    pub(crate) way: Way,
    processes: Vec<Process>,
    disks: Vec<NetworkDisk>,
    directory: TempDir,
}

/// A way to run a Redis primary with two replicas and three Sentinels.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Redis {
    pub(crate) name: &'static str,
    pub(crate) durability: Durability,
    protocol: Protocol,
    /// Lines of the configuration files.
    primary: &'static str,
    replicas: &'static str,
}

impl Redis {
    const ASYNCHRONOUS: Self = Self {
        name: "Redis, asynchronous",
        durability: Durability::Memory,
        protocol: Protocol::Redis,
        primary: "",
        replicas: "",
    };
    pub(crate) const WAITING: Self =
        Self { name: "Redis, WAIT 1", protocol: Protocol::Wait(1), ..Self::ASYNCHRONOUS };
    const SYNCED: Self = Self {
        name: "Redis, all sync, WAIT 1",
        durability: Durability::Fsync,
        primary: ALWAYS,
        replicas: ALWAYS,
        ..Self::WAITING
    };
    /// The fastest way to two disks, which stops acknowledging when any server fails.
    const REPLICAS_SYNCED: Self = Self {
        name: "Redis, replicas sync, WAIT 2",
        protocol: Protocol::Wait(2),
        primary: "",
        ..Self::SYNCED
    };
    /// Differs from the asynchronous one only in a partition.
    pub(crate) const FENCED: Self = Self {
        name: "Redis, min-replicas-to-write 1",
        primary: NEEDS_REPLICA,
        replicas: NEEDS_REPLICA,
        ..Self::ASYNCHRONOUS
    };
    pub(crate) const ALL: [Self; 4] =
        [Self::SYNCED, Self::REPLICAS_SYNCED, Self::WAITING, Self::ASYNCHRONOUS];
}

impl Rival {
    /// One memcached.
    pub(crate) fn memcached(options: &Options) -> Result<Self> {
        let mut rival = Self::new("memcached", 1, Protocol::Text)?;
        let words = format!("-u root -p {PORT} -m {MEMORY_MIB}");
        rival.launch((0, PORT), Command::new(&options.memcached).args(words.split(' ')))?;
        Ok(rival)
    }

    /// Starts Redis or Valkey, and waits until it is able to fail over.
    pub(crate) fn redis(program: &Path, redis: Redis) -> Result<Self> {
        let mut rival = Self::new(redis.name, NODE_COUNT, redis.protocol)?;
        rival.way.is_pooled = true;
        // Redis appends to its file, which XFS syncs with fewer requests than ext4.
        rival.disks = redis.durability.disks(FileSystem::Xfs)?;
        let primary = format!("{} {PORT}", rival.way.hosts.address(0));
        for host in 0..NODE_COUNT {
            let in_memory = rival.directory.path().join(host.to_string());
            let data = rival.disks.get(host).map_or(in_memory, NetworkDisk::data_dir);
            fs::create_dir(&data)?;
            let role = match host {
                0 => redis.primary.to_owned(),
                _ => format!("replicaof {primary}\n{}", redis.replicas),
            };
            let lines = format!("save \"\"\nrepl-diskless-sync-delay 0\ndir {data:?}\n{role}");
            rival.launch_redis(program, (host, PORT), &lines)?;
        }
        rival.wait_info((0, PORT), |info| info.matches("state=online").count() == 2)?;
        // A failover that fails is repeated after twice its timeout, by default six minutes.
        let lines = format!(
            "sentinel monitor main {primary} 2\nsentinel down-after-milliseconds main 1000\n\
             sentinel failover-timeout main 10000"
        );
        let sentinels = || (0..NODE_COUNT).map(|host| (host, SENTINEL_PORT));
        sentinels().try_for_each(|at| rival.launch_redis(program, at, &lines))?;
        let is_complete = |info: &str| info.contains("slaves=2,sentinels=3");
        sentinels().try_for_each(|at| rival.wait_info(at, is_complete))?;
        rival.disks.iter().for_each(|disk| disk.set_latency(SYNC));
        Ok(rival)
    }

    /// Ends the Sentinels, which take a primary that is busy for a second for dead.
    pub(crate) fn without_sentinels(mut self) -> Self {
        self.processes.truncate(NODE_COUNT);
        self.way.pids.truncate(NODE_COUNT);
        self
    }

    /// The host of the primary, according to the Sentinel of `host`.
    pub(crate) fn primary(&self, host: usize) -> Result<usize> {
        let reply = self.ask((host, SENTINEL_PORT), "SENTINEL GET-MASTER-ADDR-BY-NAME main")?;
        let RespValue::Array(words) = &reply else { bail!("no primary: {reply:?}") };
        let word = |host| RespValue::Bulk(self.way.hosts.address(host).to_string().into());
        (0..NODE_COUNT).find(|host| words.contains(&word(*host))).context("an unknown primary")
    }

    fn new(name: &'static str, server_count: usize, protocol: Protocol) -> Result<Self> {
        let hosts = Hosts::apart(server_count + 1, Link::with_round_trip(ROUND_TRIP))?;
        let address = SocketAddr::from((hosts.address(0), PORT));
        let ports = vec![Port { host: server_count, address, protocol }];
        let way = Way { name, hosts, ports, is_pooled: false, pids: Vec::new() };
        Ok(Self { way, processes: Vec::new(), disks: Vec::new(), directory: tempfile::tempdir()? })
    }

    fn launch_redis(&mut self, program: &Path, at: (usize, u16), lines: &str) -> Result<()> {
        let (host, port) = at;
        let file = self.directory.path().join(format!("{host}-{port}.conf"));
        fs::write(&file, format!("port {port}\nprotected-mode no\n{lines}\n"))?;
        let mode = (port == SENTINEL_PORT).then_some("--sentinel");
        self.launch(at, Command::new(program).arg(file).args(mode))
    }

    fn launch(&mut self, at: (usize, u16), command: &Command) -> Result<()> {
        let log = self.directory.path().join(format!("{}.log", self.processes.len()));
        let process = launch(&self.way.hosts, at, command, &log)?;
        self.way.pids.push(pid(process.id()));
        self.processes.push(process);
        Ok(())
    }

    fn wait_info(&self, at: (usize, u16), is_ready: impl Fn(&str) -> bool) -> Result<()> {
        wait_every(LOOK_EVERY, "the servers to find each other", PATIENCE, || {
            let RespValue::Bulk(info) = self.ask(at, "INFO")? else { bail!("INFO has no text") };
            let info = String::from_utf8(info)?;
            ensure!(is_ready(&info), "{info}");
            Ok(())
        })
    }

    fn ask(&self, (host, port): (usize, u16), line: &str) -> Result<RespValue> {
        self.way.hosts.at(host, || Ok(RespClient::connect(port)?.ask(line)?))
    }
}

const ALWAYS: &str = "appendonly yes\nappendfsync always";
const NEEDS_REPLICA: &str = "min-replicas-to-write 1\nmin-replicas-max-lag 1";
const SENTINEL_PORT: u16 = 26379;
const LOOK_EVERY: Duration = Duration::from_millis(50);
const PATIENCE: Duration = Duration::from_secs(60);
