//! Endpoints of clients: a node, or an agent on the machine of an application.

use std::sync::Arc;

use engine::{Backend as _, Command, Full, Item, Lookup, Unavailable, Wanted};
use replication::{Agent, AgentConfig, RoutedProposal};
use tokio::task::JoinHandle;

use crate::network::Network;
use crate::process::Process;
use crate::scenario::Setup;
use crate::wire::HostNet;

/// A handle to a node or an agent. Clones refer to the same endpoint.
#[derive(Clone)]
pub enum Endpoint {
    /// A node, which has a copy of the items.
    Node(replication::Client),
    /// A process that forwards to the nodes.
    Agent(Agent),
}

/// A machine that runs an agent and never fails. Its host number follows those of the nodes.
pub struct AgentHost {
    process: Process,
    agent: Agent,
}

impl Endpoint {
    /// The items under `keys`, as a connection reads them for one `get`.
    ///
    /// # Errors
    ///
    /// If the read cannot be proven current within the operation budget.
    pub async fn read(&self, keys: &[&str]) -> Result<Vec<Option<Item>>, Unavailable> {
        match self {
            Self::Node(client) => {
                let (mut items, mut at) = (Vec::new(), client.read_now());
                while let Some(rest @ [key, ..]) = keys.get(items.len()..) {
                    match at.and_then(|at| client.look(key.as_bytes(), at, true)) {
                        Some(lookup) => items.push(found(lookup)?),
                        None if client.fetches() => {
                            at = Some(client.read_barrier(wanted(rest)).await?)
                        }
                        None => at = Some(client.read_barrier(Vec::new()).await?),
                    }
                }
                Ok(items)
            }
            Self::Agent(agent) => {
                let mut items = Vec::new();
                while let Some(rest) = keys.get(items.len()..).filter(|rest| !rest.is_empty()) {
                    for (_, known) in agent.fetch(wanted(rest)).await?.known {
                        items.push(found(known)?);
                    }
                }
                Ok(items)
            }
        }
    }

    /// Proposes a command, waiting while the endpoint's queue is full.
    pub async fn propose(&self, command: &Command<'_>) -> RoutedProposal {
        loop {
            let proposed = match self {
                Self::Node(client) => client.propose(command),
                Self::Agent(agent) => agent.propose(command),
            };
            match (proposed, self) {
                (Ok(proposal), _) => return proposal,
                (Err(Full), Self::Node(client)) => client.ready().await,
                (Err(Full), Self::Agent(agent)) => agent.ready().await,
            }
        }
    }
}

fn wanted(keys: &[&str]) -> Vec<Wanted> {
    keys.iter().map(|key| Wanted { key: key.as_bytes().into(), is_use: true }).collect()
}

fn found(lookup: Lookup) -> Result<Option<Item>, Unavailable> {
    match lookup {
        Lookup::Hit(item, _) => Ok(Some(item)),
        Lookup::Miss(_) => Ok(None),
        Lookup::Unknown(error) => Err(error),
    }
}

impl AgentHost {
    /// Switches the machine on.
    ///
    /// # Errors
    ///
    /// If the runtime cannot be built.
    pub fn start(seed: u64, setup: &Setup, network: &Network) -> std::io::Result<Self> {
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
        Ok(Self { process, agent })
    }

    /// Runs up to `now_us`.
    pub fn run(&mut self, now_us: u64) {
        self.process.run(now_us / 1000);
    }

    /// Spawns `work` in the agent's process.
    pub fn ask<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        work: impl FnOnce(Endpoint) -> F,
    ) -> Option<JoinHandle<T>> {
        self.process.spawn(work(Endpoint::Agent(self.agent.clone())))
    }
}
