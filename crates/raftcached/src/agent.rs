//! `raftcached agent`: an endpoint for clients that holds no items, from start to end.

use std::future::pending;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use endpoint::OldServers;
use frontend::FrontendConfig;
use replication::tls::PeerTls;
use replication::world::World;
use replication::{Agent, AgentConfig};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use crate::addresses::bind_http;
use crate::admin::{self, WithoutCopy};
use crate::certificates::{Certificates, reload_on_hangup};
use crate::check;
use crate::cli::AgentOptions;
use crate::clients::Clients;
use crate::config::Config;
use crate::ending::{Ending, Endings};
use crate::extended::Tuning;
use crate::failure::Failure;
use crate::options::Options;
use crate::setup::{configure, load_peer_tls, warn_of_unprotected};
use crate::transfer::access;
use crate::values::{HostPorts, Millis};
use crate::{environment, process, runtime_files, service};

/// Runs an agent until it is told to end, and returns the exit status.
///
/// # Errors
///
/// If the agent cannot start or continue.
pub(crate) fn run(options: AgentOptions) -> Result<u8, Failure> {
    let old_servers = old_servers(&options).map_err(Failure::bad_option)?;
    let AgentOptions { clusters, options, .. } = options;
    check(&options).map_err(Failure::bad_option)?;
    // Applications connect again at once, so nothing is gained by letting their connections close
    // in turn.
    let drain_time = Some(options.drain_time.unwrap_or(Millis(0)));
    // One thread is enough for the clients of one application, and avoids cross-thread wakeups.
    let threads = Some(options.threads.unwrap_or(1));
    let checks_only = options.check;
    let (config, tuning) = configure(Options { drain_time, threads, ..options })?;
    if checks_only {
        return check::files(&config, None);
    }
    crate::logging::init(config.verbosity);
    environment::warn();
    process::prepare(&config.process, config.clients.frontend.connections_max)?;
    let tls = load_peer_tls(&config, None).map_err(Failure::bad_option)?;
    run_until_stopped(&config, tuning, (&clusters, old_servers), tls)
}

/// Serves clients without a copy of the items. The caller has run `process::prepare`. `old_servers`
/// are the servers of `--move-from`.
///
/// # Errors
///
/// As [`run`].
pub(crate) fn run_until_stopped(
    config: &Config,
    tuning: Tuning,
    (clusters, old_servers): (&[HostPorts], Option<OldServers>),
    tls: Option<Arc<PeerTls>>,
) -> Result<u8, Failure> {
    let clients = Clients::open(config, tuning)?;
    let (admin, metrics, _) = bind_http(&config.listen)?;
    let addresses = |HostPorts(one): &HostPorts| one.iter().map(ToString::to_string).collect();
    let clusters: Vec<Vec<_>> = clusters.iter().map(addresses).collect();
    let shown = clusters.iter().map(|one| one.join(",")).collect::<Vec<_>>().join(";");
    tracing::info!(clients = clients.shown(), cluster = shown, "starting an agent");
    warn_of_unprotected(clients.unprotected_addresses());

    let _pidfile = process::settle(config)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let certificates = Certificates::new(tls.clone(), clients.options.tls.clone());
    let hangup = runtime.block_on(async { signal(SignalKind::hangup()) }).context("SIGHUP")?;
    let reloading = reload_on_hangup(hangup, certificates.clone(), clients.users());
    let agent =
        Agent::start(AgentConfig { clusters, tls, timing: config.timing, net: World::real().net });
    let agent = agent.context("cannot start a thread")?;
    let served = (agent.clone(), old_servers);
    let ended = runtime.block_on(async {
        tokio::select! {
            status = serve(config, served, clients, (admin, metrics), certificates) => status,
            () = reloading => Ok(1),
            () = service::keep_watchdog(async || pulse(&agent).await) => Ok(1),
            // A node without a copy ignores a mismatch: it serves the keys of its own cluster.
            why = agent.mismatch(), if config.without_copy.is_none() => {
                Err(anyhow::anyhow!(why).context("--cluster"))
            }
        }
    });
    Ok(ended?)
}

/// Resolves once the agent's own thread has run a task.
async fn pulse(agent: &Agent) {
    if let Some(runtime) = agent.runtime() {
        let _ = runtime.spawn(async {}).await;
    }
}

/// Serves clients and the admin port until the agent has drained, and returns the exit status.
async fn serve(
    config: &Config,
    (agent, old_servers): (Agent, Option<OldServers>),
    clients: Clients,
    listeners: (TcpListener, Option<TcpListener>),
    certificates: Certificates,
) -> anyhow::Result<u8> {
    let (mut endings, requests) = Endings::new()?;
    let (tcp, udp) = (clients.tcp(), clients.udp());
    let options = FrontendConfig {
        // An agent has no items to dump, and the memory limit belongs to the nodes.
        dump_refused: true,
        memory_limit_max: 0,
        sizes_tracked: false,
        shutdown: config.clients.may_shut_down.then(|| endings.for_clients()),
        runtime: agent.runtime().filter(|_| clients.options.threads == 1),
        ..clients.options
    };
    let (drain, drain_started) = oneshot::channel::<()>();
    let drain_started = async { drop(drain_started.await) };
    let server = frontend::Server::new(options);
    let reached = agent.clone();
    let handlers = WithoutCopy {
        agent: agent.clone(),
        clients: server.clone(),
        // An agent is no member: with the default name, its metrics would be those of n1.
        name: config.without_copy.as_ref().map(|_| config.name.clone()).unwrap_or_default(),
        hosts: hosts(config).into(),
        requests,
        certificates,
    };
    let of_monitoring = handlers.clone().monitoring();
    let mut http = admin::serve(listeners, handlers.router(), of_monitoring, pending());
    let serving = endpoint::open_agent(server, clients.listeners, agent, old_servers);
    let mut serving = std::pin::pin!(serving.context("clients")?.end_after(drain_started));
    runtime_files::write_ports(&tcp, &udp)?;
    service::ready();
    tracing::info!("listening for clients, looking for the cluster");
    tokio::spawn(async move {
        while !reached.reaches_cluster().await {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        tracing::info!("ready for clients");
    });
    tokio::select! {
        () = &mut serving => return Ok(0),
        Some(ended) = http.join_next() => return ended?.map(|()| 1),
        ending = endings.next() => match ending {
            Ending::Signal(signal) => {
                tracing::info!(signal = signal.as_raw_value(), "signal received: stopping");
            }
            Ending::Client(_) | Ending::Request(_) => tracing::info!("stopping"),
        },
    }
    service::stopping("closing client connections");
    drop(drain);
    tokio::select! {
        () = serving => {}
        signal = endings.signal() => {
            return Ok(u8::try_from(128 + signal.as_raw_value()).unwrap_or(1));
        }
    }
    tracing::info!("stopped");
    Ok(0)
}

/// The servers of `--move-from`, with their login and TLS settings.
fn old_servers(options: &AgentOptions) -> anyhow::Result<Option<OldServers>> {
    let Some(HostPorts(addresses)) = &options.move_from else { return Ok(None) };
    let (password, ca) = (options.move_from_password.as_deref(), options.move_from_ca.as_deref());
    Ok(Some(OldServers {
        addresses: addresses.iter().map(ToString::to_string).collect(),
        login: password.map(|path| access::login("--move-from-password", path)).transpose()?,
        tls: ca.map(|path| access::tls("--move-from-ca", path)).transpose()?,
    }))
}

/// Names under which browsers may ask for this endpoint; they may also use its IP addresses.
fn hosts(config: &Config) -> Vec<String> {
    let own = std::iter::once(config.listen.admin.address.host.clone());
    own.chain(config.admin_allowed_hosts.iter().map(|host| host.0.clone())).collect()
}

/// Refuses options that have no effect without a copy of the items, so that no user relies on them.
fn check(options: &Options) -> anyhow::Result<()> {
    let of_nodes = [
        ("--join", options.join.is_some()),
        ("--bootstrap-expect", options.bootstrap_expect.is_some()),
        ("--data-dir", options.data_dir.is_some()),
        ("--peer-listen", options.peer_listen.is_some()),
        ("--reserve", options.reserve.is_some()),
        ("--quorum-reads", options.quorum_reads.is_some()),
    ];
    if let Some((option, _)) = of_nodes.iter().find(|(_, given)| *given) {
        anyhow::bail!("{option} is for nodes: an agent holds no items; --cluster names the nodes");
    }
    Ok(())
}

const LOOK_EVERY: Duration = Duration::from_millis(100);
