//! A node for which its cluster had no vote. An agent in the same process serves its clients, so
//! that they notice none of these steps:
//!
//! ```text
//!   waits ──a vote is free──▶ copies ──▶ votes ──a named node is back──▶ leaves
//!     ▲                          │ turned away                              │
//!     └────── a new replica ─────┴──────────────────────────────────────────┘
//! ```
//!
//! The agent reads from the local copy while there is one. Its writes cost a loopback round trip
//! while this node leads. Only a standby with a data directory restarts its process if it is turned
//! away during the copy.

use anyhow::Context as _;
use endpoint::OwnCopy;
use frontend::Serving;
use replication::world::World;
use replication::{Agent, AgentConfig, Fatal, Loading, Node};

use super::starter::{Current, Starter};
use super::{calls_for_new_replica, count_clients, end_by};
use crate::config::Config;
use crate::run::agent::{reach_cluster, report};
use crate::run::clients::Clients;
use crate::run::ending::Ending;
use crate::run::life::Life;

struct Standby<'a> {
    config: &'a Config,
    agent: Agent,
    copy: OwnCopy,
    /// The first address for clients.
    client: String,
}

/// Why a replica's time is over.
enum End {
    Told(Ending),
    Failed(Fatal),
    Displaced,
}

/// Serves clients until the process is told to end; `None` if its node was removed.
pub(super) async fn serve(
    starter: Starter<'_>,
    current: &Current,
    life: &mut Life,
    clients: Clients,
) -> anyhow::Result<(Serving, Option<Ending>)> {
    let config = starter.config;
    // A node that was invited has no --join.
    let peers = config.join.iter().map(ToString::to_string).chain(current.get().peers());
    let agent = Agent::start(AgentConfig {
        clusters: vec![peers.collect()],
        tls: starter.peer_tls.clone(),
        timing: config.timing,
        net: World::real().net,
    });
    let agent = agent.context("cannot start a thread")?;
    let client = clients.listeners.first().map(|it| it.address().to_string()).unwrap_or_default();
    let standby = Standby { config, agent: agent.clone(), copy: OwnCopy::default(), client };
    let copy = standby.copy.clone();
    let serving = endpoint::open_standby(life.server.clone(), clients.listeners, agent, copy);
    let serving = serving.context("clients")?;
    standby.act_as_agent(life)?;
    life.open()?;
    loop {
        let node = current.get();
        match standby.accompany(&node, life).await? {
            End::Told(ending) => return Ok((serving, Some(ending))),
            End::Failed(fatal) if calls_for_new_replica(&fatal) && config.data_dir.is_none() => {
                tracing::warn!("{fatal}: serving as a standby again");
                standby.act_as_agent(life)?;
                node.halt().await;
            }
            End::Failed(fatal) => {
                standby.copy.set(None);
                return Ok((serving, end_by(config, fatal)?));
            }
            End::Displaced => {
                tracing::info!("a node that --join names has a vote again: serving as a standby");
                standby.act_as_agent(life)?;
                endpoint::stop_replica(&node).await;
            }
        }
        let next = starter.start(Loading::default(), node.peers())?;
        count_clients(&next, &life.server);
        current.0.replace(next);
        // Freeing gigabytes of items would hold up new clients.
        tokio::task::spawn_blocking(move || drop(node));
    }
}

impl Standby<'_> {
    fn act_as_agent(&self, life: &mut Life) -> anyhow::Result<()> {
        self.copy.set(None);
        life.answer_as(self.agent.clone())
    }

    /// Lets `node` answer reads and the admin port as soon as it votes, and waits for its end.
    async fn accompany(&self, node: &Node, life: &mut Life) -> anyhow::Result<End> {
        let announcing = async {
            reach_cluster(&self.agent).await;
            tracing::info!(name = self.config.name, "ready for clients");
        };
        let reporting = report(&self.agent, self.config, &self.client, life);
        tokio::select! {
            ending = life.next_ending() => {
                self.agent.say_goodbye().await;
                return ending.map(End::Told);
            }
            joined = node.serving() => if let Err(fatal) = joined {
                return Ok(End::Failed(fatal));
            },
            _ = futures_util::future::join(announcing, reporting) => {}
        }
        tracing::info!("this node has a copy of the items, and votes");
        self.copy.set(Some(node.client()));
        life.answer_as(node.clone())?;
        self.agent.say_goodbye().await;
        tokio::select! {
            biased;
            ending = life.next_ending() => ending.map(End::Told),
            fatal = node.stopped() => Ok(End::Failed(fatal)),
            () = node.displaced() => Ok(End::Displaced),
        }
    }
}
