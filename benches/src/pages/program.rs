//! The real applications in the folder `applications`, between a crowd and its store.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_tests::{Process, free_port, run_tool};
use tempfile::TempDir;

use super::crowd::Crowd;
use super::page::{Page, Protocol};
use super::stores::{Port, Way, launch};
use crate::cluster::loopback;

/// An application, by its name in `applications/run.sh`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Program {
    name: &'static str,
    protocol: Protocol,
    /// The time under load that its compiler needs.
    warm_up_s: u64,
}

/// An application that runs.
pub(super) struct Running {
    /// The browsers of the application, and their way to it.
    pub(super) crowd: Crowd,
    pub(super) way: Way,
    _process: Process,
    _directory: TempDir,
}

impl Program {
    pub(super) const IOREDIS: Self = Self::new("ioredis", Protocol::Http, 2);
    pub(super) const LETTUCE: Self = Self::new("lettuce", Protocol::Http, 4);
    pub(super) const MANAGER: Self = Self::new("manager", Protocol::Http, 4);
    pub(super) const HANDLER: Self = Self::new("handler", Protocol::FastCgi, 0);
    pub(super) const EXTENSION: Self = Self::new("extension", Protocol::FastCgi, 0);

    const fn new(name: &'static str, protocol: Protocol, warm_up_s: u64) -> Self {
        Self { name, protocol, warm_up_s }
    }

    /// Fetches and builds the libraries. Says why if that is not possible.
    pub(super) fn install(self) -> bool {
        let installed = run_tool(Command::new(SCRIPT).args(["install", self.name]));
        installed.inspect_err(|why| eprintln!("{} left out: {why:#}", self.name)).is_ok()
    }

    /// Starts the application with the port and the number of connections that `crowd` would use.
    pub(super) fn start(self, crowd: Crowd, way: &Way) -> Result<Running> {
        let store = way.ports_for(crowd.page).next().context("no port for the application")?;
        let (directory, port) = (tempfile::tempdir()?, free_port()?);
        let mut command = Command::new(SCRIPT);
        command.args(["serve", self.name, &port.to_string(), &store.address.to_string()]);
        command.args(crowd.shared.map(|count| count.to_string())).current_dir(directory.path());
        let log = directory.path().join("log");
        let process = launch(&way.hosts, (store.host, port), &command, &log)?;
        let ports = vec![Port { address: loopback(port), protocol: self.protocol, ..store }];
        // An open connection would occupy a worker of PHP-FPM.
        let way = Way { ports, is_pooled: self.protocol == Protocol::Http, ..way.clone() };
        let crowd = Crowd { page: Page::VISIT, shared: None, ..crowd };
        let warm = crowd.measure(&way, Duration::from_secs(self.warm_up_s));
        warm.with_context(|| process.output().unwrap_or_default())?;
        Ok(Running { crowd, way, _process: process, _directory: directory })
    }
}

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/applications/run.sh");
