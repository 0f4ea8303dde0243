//! An agent: an endpoint for clients that holds no items.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;

use crate::{Partitions, Process, Resources, TextClient, binary, free_port};

/// A running agent.
#[derive(Debug)]
pub struct Agent {
    process: Mutex<Process>,
    port: u16,
    command: String,
    log: PathBuf,
}

impl Agent {
    /// Starts an agent of the cluster whose nodes have these peer addresses, and waits for its
    /// ports.
    ///
    /// # Errors
    ///
    /// When the agent does not accept clients within a minute.
    pub fn start(peers: &str, dir: &Path, options: &str) -> Result<Self> {
        Self::start_as(&binary()?, peers, dir, options)
    }

    /// As [`Self::start`], with another binary than the one under test.
    ///
    /// # Errors
    ///
    /// When the agent does not accept clients within a minute.
    pub fn start_as(binary: &Path, peers: &str, dir: &Path, options: &str) -> Result<Self> {
        Self::start_under("", binary, peers, dir, options)
    }

    /// As [`Self::start`], in the place of a node of [`Partitions::prepare`], so that it can be cut
    /// off.
    ///
    /// # Errors
    ///
    /// When the agent does not accept clients within a minute.
    pub fn start_apart(node: usize, peers: &str, dir: &Path, options: &str) -> Result<Self> {
        Self::start_under(&Partitions::wrapper(node), &binary()?, peers, dir, options)
    }

    fn start_under(
        wrapper: &str,
        binary: &Path,
        peers: &str,
        dir: &Path,
        options: &str,
    ) -> Result<Self> {
        let (port, binary) = (free_port()?, binary.display());
        let command =
            format!("{wrapper} {binary} agent -l 127.0.0.1 -p {port} --cluster {peers} {options}");
        let log = dir.join("agent.log");
        let mut process = Process::start(&command, &log)?;
        for port in other_ports(options).chain([port]) {
            process.wait_until("listening", |_| TextClient::connect(port).is_ok())?;
        }
        Ok(Self::adopt(process, port, command, log))
    }

    pub(crate) fn adopt(process: Process, port: u16, command: String, log: PathBuf) -> Self {
        Self { process: Mutex::new(process), port, command, log }
    }

    /// Replaces the process by a new one with `--take-over`.
    ///
    /// # Errors
    ///
    /// When the old process does not exit with status 0 within a minute.
    pub fn take_over(&mut self) -> Result<()> {
        self.replace_by(|log| Process::start(&format!("{} --take-over", self.command), log))
    }

    /// Calls `start` with the path of the log, and waits for the old process to exit.
    pub(crate) fn replace_by(&self, start: impl FnOnce(&Path) -> Result<Process>) -> Result<()> {
        let mut old = std::mem::replace(&mut *self.process(), start(&self.log)?);
        let status =
            old.wait(Duration::from_secs(60)).with_context(|| self.log().unwrap_or_default())?;
        ensure!(status.success(), "the old agent ended with {status}: {}", self.log()?);
        Ok(())
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.process().id()
    }

    /// Sends a signal to the agent.
    ///
    /// # Errors
    ///
    /// When the process has ended.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        self.process().signal(signal)
    }

    /// The agent's memory use.
    ///
    /// # Errors
    ///
    /// When the process has ended.
    pub fn resources(&self) -> Result<Resources> {
        self.process().resources()
    }

    /// Everything that the agents of one directory have printed.
    ///
    /// # Errors
    ///
    /// When the file cannot be read.
    pub fn log(&self) -> Result<String> {
        self.process().output()
    }

    /// The agent's client port.
    pub fn port(&self) -> u16 {
        self.port
    }

    fn process(&self) -> MutexGuard<'_, Process> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The loopback ports of `--redis-listen` and the like, which an agent binds one after the other.
fn other_ports(options: &str) -> impl Iterator<Item = u16> {
    let rests = options.split("-listen 127.0.0.1:").skip(1);
    rests.filter_map(|rest| rest.split(' ').next()?.parse().ok()).filter(|port| *port != 0)
}
