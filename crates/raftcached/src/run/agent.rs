//! `raftcached agent`: an endpoint for clients that holds no items, from start to end.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use endpoint::OldServers;
use replication::status::{AgentStatus, MOVES_ITEMS};
use replication::tls::PeerTls;
use replication::world::World;
use replication::{Agent, AgentConfig};
use tokio::sync::watch;

use crate::config::extended::Tuning;
use crate::config::values::HostPorts;
use crate::config::{ClientAddress, Config};
use crate::failure::Failure;
use crate::run::addresses::bind_http;
use crate::run::admin::Role as _;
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
            tracing::warn!("--take-over has found no agent with the same -l, -p and -s");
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
    let of_cluster = AgentConfig { clusters, tls, timing: config.timing, net: World::real().net };
    let agent = Agent::start(of_cluster).context("cannot start a thread")?;
    // A node's faster timer would raise the CPU time of an idle agent by more than a third, and no
    // load balancer gives up on an agent.
    clients.options.pause_tick = Duration::from_secs(1);
    clients.options.runtime = agent.runtime().filter(|_| clients.options.threads == 1);
    let admin = AdminPort {
        listeners: (admin.sockets, metrics),
        hosts: Vec::new(),
        // An agent is no member: with a member's name, its metrics would be those of that node.
        name: String::new(),
        certificates: host.certificates.clone(),
        read_config: None,
    };
    let life = async {
        tokio::select! {
            status = serve(config, (&agent, setup.old_servers), clients, admin, (inherited, sockets)) => status,
            why = agent.mismatch() => Err(anyhow::anyhow!(why).context("--cluster")),
        }
    };
    Ok(host.run(async || agent.pulse().await, life)?)
}

/// Serves clients and the admin port until the agent has drained, and returns the exit status.
async fn serve(
    config: &Config,
    (agent, old_servers): (&Agent, Option<OldServers>),
    clients: Clients,
    admin: AdminPort,
    (inherited, sockets): (Inherited, Vec<std::os::fd::OwnedFd>),
) -> anyhow::Result<u8> {
    let (mut unproven, moves_items) = (old_servers.clone(), old_servers.is_some());
    if inherited.has_predecessor() {
        prepare_take_over(agent, unproven.take()).await?;
    }
    let mut life = Life::begin(config, agent.clone(), &clients, admin)?;
    let obstacle = life.obstacle();
    obstacle.send_replace(unproven.as_ref().map(|_| "checking the servers of --move-from".into()));
    let addresses: Vec<_> = clients.listeners.iter().map(|it| it.address().clone()).collect();
    let (server, listeners) = (life.server.clone(), clients.listeners);
    let serving = endpoint::open_agent(server, listeners, agent.clone(), old_servers);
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
        prove(unproven, agent, &obstacle).await;
        tracing::info!("ready for clients");
        std::future::pending().await
    };
    let reporting = report(agent, config, &client, &life, moves_items);
    let successor = tokio::select! {
        ending = life.next_ending() => ending.map(|_| None)?,
        successor = handover.taken_over() => Some(successor),
        () = reporting => None,
        () = announcing => None,
    };
    if let Some(successor) = successor {
        tracing::info!("another agent has taken over: stopping");
        agent.stop_reporting();
        life.finish(successor.take(serving)).await;
    } else {
        let closing = async {
            match handover.store(config.timing.budget).await {
                Some(systemd) => systemd.take(serving).await,
                None => serving.end_after(async {}).await,
            }
        };
        let draining = life.draining(async { tokio::join!(closing, agent.say_goodbye()).0 });
        life.finish(draining).await;
    }
    Ok(life.end().await)
}

/// Reports the clients of `life`, whose first address is `client`. Never resolves.
pub(super) fn report<'a>(
    agent: &'a Agent,
    config: &'a Config,
    client: &'a str,
    life: &Life,
    moves_items: bool,
) -> impl Future<Output = ()> + use<'a> {
    let (server, counted, certificates) =
        (life.server.clone(), life.server.clone(), life.certificates());
    let describe = move || {
        let frontend::Figures { totals, last_backup_s, .. } = server.figures();
        let mut options = config.clients.visible_options();
        options.extend(moves_items.then(|| MOVES_ITEMS.to_owned()));
        AgentStatus {
            name: config.name.clone(),
            client: client.to_owned(),
            options,
            refused_commands: server.refused_commands().into(),
            refused_requests: totals.refused_requests,
            refused_logins: totals.refused_logins,
            client_certificate_expires: certificates.client_expiry(),
            last_backup: Some(last_backup_s).filter(|at| *at != 0),
            ..AgentStatus::default()
        }
    };
    keep_reporting(agent, describe, move || counted.figures().into())
}

/// Waits until this agent could serve the clients of the running one.
async fn prepare_take_over(agent: &Agent, old_servers: Option<OldServers>) -> anyhow::Result<()> {
    let obstacle = watch::Sender::default();
    let ready = async {
        reach_cluster(agent).await;
        prove(old_servers, agent, &obstacle).await;
    };
    tokio::time::timeout(TAKE_OVER_WITHIN, ready).await.ok().with_context(|| {
        let why = obstacle.borrow();
        let why = why.as_deref().unwrap_or("this agent does not reach the cluster");
        format!("--take-over: {why}, so the running one stays")
    })
}

/// Waits until items can move out of `old_servers`. A later failure leaves the agent ready, because
/// all agents would fail their probes together, although they still serve the moved sessions.
async fn prove(
    old_servers: Option<OldServers>,
    agent: &Agent,
    obstacle: &watch::Sender<Option<String>>,
) {
    let Some(old_servers) = old_servers else { return };
    while let Err(why) = old_servers.prove(agent).await {
        if obstacle.send_replace(Some(why.clone())).as_ref() != Some(&why) {
            tracing::error!("{why}: this agent is not ready, and keeps trying");
        }
        tokio::time::sleep(PROVE_EVERY).await;
    }
    obstacle.send_replace(None);
}

pub(super) async fn reach_cluster(agent: &Agent) {
    while !agent.reaches_cluster().await {
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

const PROVE_EVERY: Duration = Duration::from_secs(1);
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The time that systemd gets to start the new process, after the old one has drained.
const START_WITHIN: Duration = Duration::from_secs(1);
const TAKE_OVER_WITHIN: Duration = Duration::from_secs(10);
