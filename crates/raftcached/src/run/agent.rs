//! `raftcached agent`: an endpoint for clients that holds no items, from start to end.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use endpoint::OldServers;
use futures_util::FutureExt as _;
use replication::tls::PeerTls;
use replication::world::World;
use replication::{Agent, AgentConfig, Standby};

use crate::config::extended::Tuning;
use crate::config::values::HostPorts;
use crate::config::{ClientAddress, Config};
use crate::failure::Failure;
use crate::run::addresses::bind_http;
use crate::run::clients::Clients;
use crate::run::handover::{Handover, Inherited};
use crate::run::life::{AdminPort, Host, Life};
use crate::run::process;
use crate::run::report::keep_reporting;
use crate::run::setup::warn_of_unprotected;

/// The options that only an endpoint without a copy of the items has.
pub(crate) struct AgentSetup {
    pub(crate) clusters: Vec<HostPorts>,
    /// The servers of `--move-from`.
    pub(crate) old_servers: Option<OldServers>,
    pub(crate) takes_over: bool,
}

/// Serves clients without a copy of the items. The caller has run `setup::prepare`.
///
/// # Errors
///
/// If the agent cannot start or continue.
pub(crate) fn run_until_stopped(
    config: &Config,
    tuning: Tuning,
    setup: AgentSetup,
    tls: Option<Arc<PeerTls>>,
) -> Result<u8, Failure> {
    let first = config.listen.clients.iter().chain(&config.listen.redis).next();
    let first = first.map(ClientAddress::to_string);
    let age_max = config.timing.budget + START_WITHIN;
    let inherited = Inherited::receive(&first.unwrap_or_default(), setup.takes_over, age_max);
    let mut inherited = inherited.map_err(Failure::system)?;
    let is_lone_successor = setup.takes_over && !inherited.has_predecessor();
    let mut clients = Clients::open(config, tuning, &mut inherited).inspect_err(|_| {
        if is_lone_successor {
            tracing::warn!(
                "--take-over has found no agent: it needs one of version 0.2 or later, with the \
                 same -l, -p and -s"
            );
        }
    })?;
    let (admin, metrics) = bind_http(config, &mut inherited)?;
    let http = admin.sockets.iter().chain(&metrics).map(std::net::TcpListener::try_clone);
    let sockets = Handover::share(&mut clients.listeners, http)?;
    let addresses = |HostPorts(one): &HostPorts| one.iter().map(ToString::to_string).collect();
    let clusters: Vec<Vec<_>> = setup.clusters.iter().map(addresses).collect();
    let shown = clusters.iter().map(|one| one.join(",")).collect::<Vec<_>>().join(";");
    tracing::info!(clients = clients.shown(), cluster = shown, "starting an agent");
    warn_of_unprotected(clients.unprotected_addresses());

    let host = Host::new(config, &clients, tls.clone())?;
    let (timing, net) = (config.timing, World::real().net);
    let of_cluster = || AgentConfig {
        clusters: clusters.clone(),
        tls: tls.clone(),
        timing,
        net: Arc::clone(&net),
    };
    let agent = Agent::start(of_cluster()).context("cannot start a thread")?;
    let standby =
        config.without_copy.as_ref().map(|_| Standby::new(config.name.clone(), of_cluster()));
    clients.options.runtime = agent.runtime().filter(|_| clients.options.threads == 1);
    let admin = AdminPort {
        listeners: (admin.sockets, metrics),
        hosts: Vec::new(),
        // An agent is no member: with a member's name, its metrics would be those of that node.
        name: config.without_copy.as_ref().map(|_| config.name.clone()).unwrap_or_default(),
        certificates: host.certificates.clone(),
        read_config: None,
    };
    let life = async {
        tokio::select! {
            status = serve(config, (&agent, setup.old_servers, standby), clients, admin, (inherited, sockets)) => status,
            // A node without a copy ignores a mismatch: it serves the keys of its own cluster.
            why = agent.mismatch(), if config.without_copy.is_none() => {
                Err(anyhow::anyhow!(why).context("--cluster"))
            }
        }
    };
    Ok(host.run(&agent, life)?)
}

/// Serves clients and the admin port until the agent has drained, and returns the exit status.
async fn serve(
    config: &Config,
    (agent, old_servers, mut standby): (&Agent, Option<OldServers>, Option<Standby>),
    clients: Clients,
    admin: AdminPort,
    (inherited, sockets): (Inherited, Vec<std::os::fd::OwnedFd>),
) -> anyhow::Result<u8> {
    if inherited.has_predecessor() {
        tokio::time::timeout(TAKE_OVER_WITHIN, reach_cluster(agent)).await.ok().context(
            "--take-over: this agent does not reach the cluster, so the running one stays",
        )?;
    }
    let mut life = Life::begin(config, agent.clone(), &clients, admin)?;
    let addresses: Vec<_> = clients.listeners.iter().map(|it| it.address().clone()).collect();
    let (server, listeners) = (life.server.clone(), clients.listeners);
    let serving = endpoint::open_agent(server.clone(), listeners, agent.clone(), old_servers);
    let mut serving = serving.context("clients")?;
    // No client is accepted before the next `.await`, so a failure until then costs no connection.
    let pidfile = process::write_pidfile(config)?;
    let (addresses, has_predecessor) = (addresses.as_slice(), inherited.has_predecessor());
    let offered = life.open().and_then(|()| {
        Handover::offer(inherited, sockets, (addresses, config.listen.unix_mode), &mut serving)
    });
    if let (Err(_), true, Some(pidfile)) = (&offered, has_predecessor, &pidfile) {
        pidfile.restore();
    }
    let mut handover = offered?;
    tracing::info!("listening for clients, looking for the cluster");
    let client = addresses.first().map(ToString::to_string).unwrap_or_default();
    let announcing = async {
        reach_cluster(agent).await;
        tracing::info!("ready for clients");
        std::future::pending().await
    };
    let (options, count) = (config.clients.visible_options(), || server.figures().into());
    let refused = || server.refused_commands().into();
    let successor = tokio::select! {
        ending = life.next_ending() => ending.map(|_| None)?,
        successor = handover.taken_over() => Some(successor),
        () = keep_reporting(agent, &config.name, &client, &options, count, refused) => None,
        () = announcing => None,
        leader = called_up(&mut standby) => {
            tracing::info!("a vote is free: restarting with a copy of the items");
            // The leader keeps the vote for as long as this node asks for it.
            let asking = async { loop { called_up(&mut standby).await; } };
            tokio::select! {
                () = life.drain(serving.end_after(async {})) => {}
                () = asking => {}
            }
            return restart_as_node(life, &leader).await;
        }
    };
    if let Some(successor) = successor {
        tracing::info!("another agent has taken over: stopping");
        life.finish(successor.take(serving)).await;
    } else {
        let closing = async {
            match handover.store(config.timing.budget).await {
                Some(systemd) => systemd.take(serving).await,
                None => serving.end_after(async {}).await,
            }
        };
        life.drain(closing).await;
    }
    Ok(life.end().await)
}

/// The leader that has a vote for `standby`; never resolves without one.
async fn called_up(standby: &mut Option<Standby>) -> String {
    match standby {
        Some(standby) => standby.called_up().await,
        None => std::future::pending().await,
    }
}

/// Re-executes the program as a node that joins through `leader`, unless it was told to end meanwhile.
async fn restart_as_node(mut life: Life, leader: &str) -> anyhow::Result<u8> {
    if life.is_cut_short() || life.next_ending().now_or_never().is_some() {
        life.close_admin_port().await;
        return Ok(0);
    }
    life.close_admin_port().await;
    let words = process::original_args().into_iter();
    Err(process::execute_again(words.chain([process::CALLED_UP_BY.into(), leader.into()])))
}

async fn reach_cluster(agent: &Agent) {
    while !agent.reaches_cluster().await {
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The time that systemd gets to start the new process, after the old one has drained.
const START_WITHIN: Duration = Duration::from_secs(1);
const TAKE_OVER_WITHIN: Duration = Duration::from_secs(10);
