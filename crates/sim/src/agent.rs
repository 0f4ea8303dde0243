//! The machine of an application, with its agent.

use std::sync::Arc;
use std::time::Duration;

use engine::UnixMillis;
use frontend::SimulatedServer;
use replication::status::AgentStatus;
use replication::{Agent, AgentConfig};
use tokio::io::DuplexStream;
use tokio::task::JoinHandle;

use crate::fleet::Fleet;
use crate::name_server::ALL_HOSTS;
use crate::network::Network;
use crate::process::Process;
use crate::scenario::{Joins, Setup};
use crate::wire::HostNet;

/// A machine whose agent may freeze, but never ends. Its host number follows those of the nodes.
pub(crate) struct AgentHost {
    pub(crate) process: Process,
    /// Since when the process is frozen, in microseconds.
    pub(crate) frozen_us: Option<u64>,
    pub(crate) fleet: Fleet,
    agent: Agent,
    server: SimulatedServer,
}

impl AgentHost {
    /// Switches the machine on.
    ///
    /// # Errors
    ///
    /// If the runtime cannot be built.
    pub(crate) fn start(seed: u64, setup: &Setup, network: &Network) -> std::io::Result<Self> {
        let host = setup.nodes;
        network.power_on(host);
        let process = Process::start(seed, setup.freezes)?;
        // The agent learns the other nodes from the first one that it reaches.
        let first = if setup.renews() && setup.joins == Joins::OneName {
            ALL_HOSTS.to_owned()
        } else {
            network.address(0)
        };
        let config = || AgentConfig {
            clusters: vec![vec![first.clone()]],
            tls: None,
            timing: setup.timing(),
            net: Arc::new(HostNet::new(network, host, setup)),
        };
        let (agent, life) = process.within(|| Agent::start_here(config()));
        process.spawn(life);
        process.spawn(keep_reporting(agent.clone(), "app".to_owned()));
        let fleet = Fleet::start(setup.fleet, &process, config);
        Ok(Self { process, frozen_us: None, fleet, agent, server: setup.server() })
    }

    /// Whether the agent follows a map with several clusters.
    pub(crate) fn knows_others(&self) -> bool {
        let mut knows = false;
        self.agent.cluster_stats(&mut |name, _| knows |= name.starts_with("2:"));
        knows
    }

    /// Whether the agent knows the node of this name.
    pub(crate) fn knows(&self, name: &str) -> bool {
        let (mut knows, line) = (false, format!("node:{name}"));
        self.agent.cluster_stats(&mut |it, _| knows |= it.ends_with(&line));
        knows
    }

    /// Runs up to `now_us`.
    pub(crate) fn run(&mut self, now_us: u64) {
        if self.frozen_us.is_none() {
            self.server.tick(now_us / 1000);
            self.process.run(now_us / 1000);
            self.frozen_us = self.process.is_frozen().then_some(now_us);
        }
    }

    /// Ends or cancels a freeze.
    pub(crate) fn resume(&mut self, now_us: u64) {
        self.process.thaw();
        if self.frozen_us.take().is_some() {
            self.server.tick(now_us / 1000);
            self.process.skip(now_us / 1000);
        }
    }

    /// Spawns `work` in the agent's process.
    pub(crate) fn ask<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        work: impl FnOnce(Agent) -> F,
    ) -> Option<JoinHandle<T>> {
        self.process.spawn(work(self.agent.clone()))
    }

    /// Serves a client on `stream`.
    pub(crate) fn accept(
        &self,
        stream: DuplexStream,
        wall_clock: UnixMillis,
        is_redis: bool,
    ) -> Option<()> {
        let connection = self.server.accept(stream, wall_clock, is_redis);
        self.process.spawn(endpoint::serve_agent(connection, self.agent.clone())).map(drop)
    }
}

/// Reports every second, as the real program does.
pub(crate) async fn keep_reporting(agent: Agent, name: String) {
    loop {
        let instance = name.bytes().fold(0, |all: u64, byte| all.rotate_left(8) ^ u64::from(byte));
        agent.report(AgentStatus { name: name.clone(), instance, ..AgentStatus::default() });
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
