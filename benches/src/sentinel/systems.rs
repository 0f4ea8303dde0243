//! raftcached and Redis with Sentinel, on the hosts of [`Partitions`].

use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::{
    Fleet, Hosts, Partitions, Process, RespClient, RespValue, free_port, wait_for,
};
use tempfile::TempDir;

/// A replicated store on [`HOST_COUNT`] hosts.
pub(super) trait System: Sized + Sync {
    /// The host of the leader, as `host` sees it.
    fn leader(&self, host: usize) -> Result<usize>;

    /// The port to which a client on `host` sends its writes.
    fn port_for(&self, host: usize) -> Result<u16>;

    /// Ends the server of `host` with `kill -9`.
    fn kill(&self, host: usize) -> Result<()>;

    /// Succeeds when the server of `host` follows another one.
    fn check_follows(&self, host: usize) -> Result<()>;

    /// Stops all processes after a measurement that has succeeded.
    fn finish(self) -> Result<()> {
        Ok(())
    }
}

pub(super) struct Raftcached {
    fleet: Fleet,
    ports: Vec<u16>,
}

impl Raftcached {
    pub(super) fn start(program: &Path) -> Result<Self> {
        let fleet = Fleet::on(&Hosts::Here, program, HOST_COUNT)?.partitionable();
        let ports = ports()?;
        for (node, port) in ports.iter().enumerate() {
            let join = fleet.join(HOST_COUNT);
            fleet.start(node, &format!("{join} --redis-listen 127.0.0.1:{port}"))?;
        }
        fleet.wait_members(&fleet.all(), SOON)?;
        Ok(Self { fleet, ports })
    }
}

impl System for Raftcached {
    fn leader(&self, host: usize) -> Result<usize> {
        self.fleet.leader(host)
    }

    fn port_for(&self, host: usize) -> Result<u16> {
        self.ports.get(host).copied().context("no such host")
    }

    fn kill(&self, host: usize) -> Result<()> {
        self.fleet.kill(host)
    }

    fn check_follows(&self, host: usize) -> Result<()> {
        self.fleet.check_ready(host)
    }

    fn finish(self) -> Result<()> {
        self.fleet.finish()
    }
}

pub(super) struct Sentinel {
    /// The servers by host, and then the Sentinels.
    processes: Mutex<Vec<Process>>,
    ports: Vec<u16>,
    sentinel_ports: Vec<u16>,
    directory: TempDir,
}

impl Sentinel {
    /// Starts a master on host 0, two replicas and three Sentinels. `settings` are further lines of
    /// the servers' configuration.
    pub(super) fn start(program: &Path, down_after_ms: u32, settings: &str) -> Result<Self> {
        let (processes, directory) = (Mutex::default(), tempfile::tempdir()?);
        let this = Self { processes, ports: ports()?, sentinel_ports: ports()?, directory };
        let master_port = *this.ports.first().context("no hosts")?;
        let master = format!("{} {master_port}", Partitions::host(0));
        for (host, port) in this.ports.iter().enumerate() {
            let role = if host == 0 { String::new() } else { format!("replicaof {master}") };
            let lines = format!("save \"\"\nrepl-diskless-sync-delay 0\n{role}\n{settings}");
            this.launch(program, (host, *port), &lines, "")?;
        }
        wait_for("the replicas", SOON, || {
            (1..HOST_COUNT).try_for_each(|it| this.check_follows(it))
        })?;
        for (host, port) in this.sentinel_ports.iter().enumerate() {
            // A failover that fails is repeated after twice its timeout, by default six minutes.
            let lines = format!(
                "sentinel monitor main {master} 2\n\
                 sentinel down-after-milliseconds main {down_after_ms}\n\
                 sentinel failover-timeout main 10000\n\
                 sentinel announce-ip {}",
                Partitions::host(host)
            );
            this.launch(program, (host, *port), &lines, "--sentinel")?;
        }
        for port in &this.sentinel_ports {
            wait_for("the Sentinels to find each other", SOON, || {
                let info = info(*port)?;
                ensure!(info.contains("slaves=2,sentinels=3"), "{info}");
                Ok(())
            })?;
        }
        Ok(this)
    }

    fn launch(
        &self,
        program: &Path,
        (host, port): (usize, u16),
        lines: &str,
        mode: &str,
    ) -> Result<()> {
        let (directory, address) = (self.directory.path(), Partitions::host(host));
        let file = directory.join(format!("{port}.conf"));
        let text = format!(
            "bind {address} 127.0.0.1\nport {port}\nprotected-mode no\ndir {}\n{lines}\n",
            directory.display()
        );
        std::fs::write(&file, text)?;
        let (wrapper, program) = (Partitions::wrapper(host), program.display());
        let command = format!("{wrapper} {program} {} {mode}", file.display());
        let process = Process::start(&command, &file.with_extension("log"))?;
        self.processes.lock().unwrap_or_else(PoisonError::into_inner).push(process);
        Ok(())
    }
}

impl System for Sentinel {
    fn leader(&self, host: usize) -> Result<usize> {
        let port = self.port_for(host)?;
        self.ports.iter().position(|known| *known == port).context("an unknown master")
    }

    fn port_for(&self, host: usize) -> Result<u16> {
        let mut sentinel =
            RespClient::connect(*self.sentinel_ports.get(host).context("no such host")?)?;
        let reply = sentinel.ask("SENTINEL GET-MASTER-ADDR-BY-NAME main")?;
        if let RespValue::Array(address) = &reply
            && let [_, RespValue::Bulk(port)] = address.as_slice()
        {
            return Ok(str::from_utf8(port)?.parse()?);
        }
        bail!("no address of the master: {reply:?}")
    }

    fn kill(&self, host: usize) -> Result<()> {
        let mut processes = self.processes.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(processes.get_mut(host).context("no such host")?.kill()?)
    }

    fn check_follows(&self, host: usize) -> Result<()> {
        let info = info(*self.ports.get(host).context("no such host")?)?;
        ensure!(info.contains("master_link_status:up"), "host {host} has no master");
        Ok(())
    }
}

fn info(port: u16) -> Result<String> {
    let RespValue::Bulk(text) = RespClient::connect(port)?.ask("INFO")? else { bail!("no text") };
    Ok(String::from_utf8(text)?)
}

fn ports() -> Result<Vec<u16>> {
    (0..HOST_COUNT).map(|_| free_port()).collect()
}

pub(super) const HOST_COUNT: usize = 3;
const SOON: Duration = Duration::from_secs(30);
