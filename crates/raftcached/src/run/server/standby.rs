//! The signals, ports and threads of a [`Standby`].

use anyhow::Context as _;
use endpoint::{Role, Standby, StandbyProcess};
use frontend::Serving;
use replication::world::World;
use replication::{Agent, AgentConfig, Fatal, Loading, Node};

use super::starter::{Current, Starter};
use super::{count_clients, end_by};
use crate::run::agent::{reach_cluster, report};
use crate::run::clients::Clients;
use crate::run::ending::Ending;
use crate::run::life::Life;

struct Process<'a> {
    starter: Starter<'a>,
    current: &'a Current,
    life: &'a mut Life,
    /// The first address for clients.
    client: String,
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
    let standby = Standby::new(agent.clone(), config.data_dir.is_none());
    let serving = endpoint::open_standby(life.server.clone(), clients.listeners, standby.clone());
    let serving = serving.context("clients")?;
    life.answer_as(agent)?;
    life.open()?;
    match standby.run(current.get(), &mut Process { starter, current, life, client }).await? {
        Ok(ending) => Ok((serving, Some(ending))),
        Err(fatal) => Ok((serving, end_by(config, fatal)?)),
    }
}

impl StandbyProcess for Process<'_> {
    type Ending = Ending;
    type Error = anyhow::Error;

    fn change_role(&mut self, role: Role<'_>) -> anyhow::Result<()> {
        match role {
            Role::Agent(agent) => self.life.answer_as(agent.clone()),
            Role::Voter(node) => self.life.answer_as(node.clone()),
        }
    }

    async fn next_ending(&mut self, role: Role<'_>) -> anyhow::Result<Ending> {
        if let Role::Agent(agent) = role {
            let config = self.starter.config;
            let announcing = async {
                reach_cluster(agent).await;
                tracing::info!(name = config.name, "ready for clients");
            };
            let reporting = report(agent, config, &self.client, self.life, false);
            tokio::select! {
                ending = self.life.next_ending() => return ending,
                _ = futures_util::future::join(announcing, reporting) => {}
            }
        }
        self.life.next_ending().await
    }

    async fn replace(&mut self, old: Node, _: Option<Fatal>) -> anyhow::Result<Node> {
        let next = self.starter.start(Loading::default(), old.peers())?;
        count_clients(&next, &self.life.server);
        self.current.0.replace(next.clone());
        // Freeing gigabytes of items would hold up new clients.
        tokio::task::spawn_blocking(move || drop(old));
        Ok(next)
    }
}
