//! Endpoints of clients: a node, or an agent on the machine of an application.

use std::sync::Arc;

use engine::{Backend as _, Command, Full, Item, Lookup, Unavailable, Wanted};
use replication::{Agent, AgentConfig, RoutedProposal};
use tokio::task::JoinHandle;

use crate::network::Network;
use crate::process::Process;
use crate::scenario::Setup;
use crate::wire::HostNet;

/// A node or an agent; a clone is the same.
#[derive(Clone)]
pub enum Endpoint {
    /// A copy of the items.
    Node(replication::Client),
    /// A process that forwards to the nodes.
    Agent(Agent),
}

/// A machine with an agent and no node, which never fails. It has the number behind those of the nodes.
pub struct AgentHost {
    process: Process,
    agent: Agent,
}

impl Endpoint {
    /// The items under `keys`, as a connection reads them for one `get`.
    ///
    /// # Errors
    ///
    /// If nothing can be proven in time.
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

    /// Hands over a command as soon as there is room for it.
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

/// The item of a lookup, if there is one.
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
    /// If there is no runtime.
    pub fn start(seed: u64, setup: &Setup, network: &Network) -> std::io::Result<Self> {
        let host = setup.nodes;
        network.power_on(host);
        let process = Process::start(seed)?;
        let config = AgentConfig {
            // It learns the others from one of them.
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

    /// Has the agent do something.
    pub fn ask<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        work: impl FnOnce(Endpoint) -> F,
    ) -> Option<JoinHandle<T>> {
        self.process.spawn(work(Endpoint::Agent(self.agent.clone())))
    }
}
