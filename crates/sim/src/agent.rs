//! The machine of an application, with its agent.

use std::sync::Arc;

use engine::UnixMillis;
use frontend::SimulatedServer;
use replication::{Agent, AgentConfig};
use tokio::io::DuplexStream;

use crate::network::Network;
use crate::process::Process;
use crate::scenario::Setup;
use crate::wire::HostNet;

/// A machine that runs an agent and never fails. Its host number follows those of the nodes.
pub(crate) struct AgentHost {
    process: Process,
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
        let process = Process::start(seed)?;
        let config = AgentConfig {
            // The agent learns the other nodes from the first node.
            clusters: vec![vec![network.address(0)]],
            tls: None,
            timing: setup.timing(),
            net: Arc::new(HostNet { network: network.clone(), host, nodes: setup.nodes }),
        };
        let (agent, life) = process.within(|| Agent::start_here(config));
        process.spawn(life);
        Ok(Self { process, agent, server: setup.server() })
    }

    /// Whether the agent follows a map with several clusters.
    pub(crate) fn knows_others(&self) -> bool {
        let mut knows = false;
        self.agent.cluster_stats(&mut |name, _| knows |= name.starts_with("2:"));
        knows
    }

    /// Runs up to `now_us`.
    pub(crate) fn run(&mut self, now_us: u64) {
        self.process.run(now_us / 1000);
    }

    /// Serves a client on `stream`.
    pub(crate) fn accept(&self, stream: DuplexStream, wall_clock: UnixMillis) -> Option<()> {
        let connection = self.server.accept(stream, wall_clock);
        self.process.spawn(endpoint::serve_agent(connection, self.agent.clone())).map(drop)
    }
}
