//! `raftcached server`: one node from start to end.
//!
//! ```text
//!   main thread: admin HTTP, signals, accepting clients
//!   io-0..N:     client connections (frontend)
//!   raft:        log, votes, apply, peers (replication)
//! ```
//!
//! Start: all addresses are bound, the node joins and catches up, and then clients may connect.
//! End: health checks fail, leadership is transferred, clients' requests are answered and their
//! connections closed over `--drain-time`, raft stops, exit status 0. A second signal ends the
//! program at once, with 128 plus the signal's number.

use std::ffi::OsString;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use replication::status::ClientFigures;
use replication::tls::PeerTls;
use replication::world::{Listener, World};
use replication::{
    Addresses, DataDir, Fatal, LogLimits, MemberError, Node, NodeConfig, RecoveryImage,
};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use crate::addresses::{self, Advertised, Listeners};
use crate::admin::{self, Admin, Phase};
use crate::agent;
use crate::certificates::{Certificates, reload_on_hangup};
use crate::check;
use crate::clients::Clients;
use crate::config::{Config, PeerSecurity};
use crate::drop_in;
use crate::ending::{Ending, Endings, Request};
use crate::environment;
use crate::failure::Failure;
use crate::options::Options;
use crate::process;
use crate::runtime_files;
use crate::service;
use crate::setup::{check_peer_address, configure, load_peer_tls, warn_of_unprotected};
use crate::values::HostPorts;

/// Runs one node until it is told to end, and returns the exit status.
///
/// # Errors
///
/// The error that keeps the node from starting or going on, with the exit status.
pub(crate) fn run(options: Options) -> Result<u8, Failure> {
    if options.memcached.license {
        drop_in::licence();
        return Ok(0);
    }
    let (checks_only, ignored) = (options.check, options.ignored.join(" "));
    let (config, tuning) = configure(options)?;
    if checks_only {
        return check::files(&config, Some(&config.name));
    }
    crate::logging::init(config.verbosity);
    warn_of_ignored(&ignored);
    process::prepare(&config.process, config.clients.frontend.connections_max)?;
    let peer_tls = load_peer_tls(&config, Some(&config.name));
    let peer_tls = peer_tls.map_err(Failure::bad_option)?;
    if let Some(member) = config.without_copy.clone() {
        // A node that was invited has no --join.
        let cluster = [config.join.clone(), vec![member]].concat();
        return agent::run_until_stopped(&config, tuning, (&[HostPorts(cluster)], None), peer_tls);
    }
    let clients = Clients::open(&config, tuning)?;
    let listeners = Listeners::bind(&config.listen)?;
    check_peer_address(&config, listeners.peer_address).map_err(Failure::bad_option)?;
    addresses::warn_of_unreachable(&config, listeners.peer_address);
    let advertised = listeners.advertised(&config, &clients.listeners);
    describe(&config, &clients, &listeners, &advertised);

    let _pidfile = process::settle(&config)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let certificates = Certificates::new(peer_tls.clone(), clients.options.tls.clone());
    // Install the handler before the slow loading of the state, so that SIGHUP cannot end the node.
    let hangup = runtime.block_on(async { signal(SignalKind::hangup()) }).context("SIGHUP")?;
    let reloading = reload_on_hangup(hangup, certificates.clone(), clients.users());
    engine::set_hash_secret(rand::random());
    let node = service::busy(|| start_node(&config, &advertised, listeners.peer, peer_tls))?;
    delete_abandoned_recovery_files(&config);
    let serving = {
        let hosts = hosts(&config, &advertised);
        serve(
            &config,
            node.clone(),
            clients,
            (listeners.admin, listeners.metrics),
            hosts,
            certificates,
        )
    };
    let both = async {
        tokio::select! {
            status = serving => status,
            () = reloading => Ok(1),
            () = service::keep_watchdog(async || node.pulse().await) => Ok(1),
        }
    };
    runtime.block_on(both).map_err(|error| start_again(&config, error))
}

/// Re-executes the program without a copy of the items, or as an empty replica, if `error` calls
/// for that. Returns any other error, or the failure of the restart.
fn start_again(config: &Config, error: anyhow::Error) -> Failure {
    match error.downcast_ref() {
        Some(fatal @ Fatal::Enough { by, .. }) => {
            let name = &config.name;
            tracing::warn!("{fatal}: {name} serves its clients without a copy of the items");
            let words = args_without_recovery().into_iter();
            process::execute_again(words.chain(["--without-copy".into(), by.into()])).into()
        }
        Some(
            fatal @ (Fatal::Missed { .. }
            | Fatal::Strayed(_)
            | Fatal::Succeeded { .. }
            | Fatal::Voted),
        ) => {
            match service::busy(|| config.data_dir.as_ref().map(DataDir::put_aside).transpose()) {
                Ok(None) => tracing::warn!("{fatal}: restarting as a new replica without items"),
                Ok(Some(aside)) => {
                    tracing::warn!("{fatal}: old files moved to {}", aside.display());
                }
                Err(error) => return anyhow::Error::from(error).into(),
            }
            process::execute_again(args_without_recovery()).into()
        }
        _ => error.into(),
    }
}

fn warn_of_ignored(words: &str) {
    environment::warn();
    if !words.is_empty() {
        tracing::warn!("ignored, because these words are not options: {words}");
    }
}

async fn serve(
    config: &Config,
    node: Node,
    mut clients: Clients,
    listeners: (TcpListener, Option<TcpListener>),
    hosts: Vec<String>,
    certificates: Certificates,
) -> anyhow::Result<u8> {
    let (mut endings, requests) = Endings::new()?;
    if config.clients.may_shut_down {
        clients.options.shutdown = Some(endings.for_clients());
    }
    let phase = Phase::default();
    let name = config.name.clone();
    let scratch = config.data_dir.as_ref().map_or_else(std::env::temp_dir, |dir| dir.path.clone());
    let server = frontend::Server::new(clients.options.clone());
    let counted = server.clone();
    node.count_clients_by(move || client_figures(&counted));
    let handlers = Admin {
        node: node.clone(),
        phase: phase.clone(),
        clients: server.clone(),
        name,
        hosts: hosts.into(),
        scratch,
        requests,
        certificates,
    };
    let (end_admin, admin_ends) = oneshot::channel::<()>();
    let ends = async { drop(admin_ends.await) };
    let of_monitoring = admin::of_monitoring(handlers.clone());
    let mut http = admin::serve(listeners, admin::of_node(handlers), of_monitoring, ends);

    let ended = tokio::select! {
        ended = serve_until_stopped(config, &node, &phase, server, clients, &mut endings) => ended?,
        Some(ended) = http.join_next() => return ended.context("admin HTTP")?.map(|()| 1),
    };
    let ended = match ended {
        StopReason::Drained => {
            stop(&node, &mut endings).await.map_or(StopReason::Drained, StopReason::AtOnce)
        }
        StopReason::AtOnce(_) | StopReason::Begin(_) => ended,
    };
    // Pending requests are answered, but slow clients are not waited for.
    drop(end_admin);
    let _ = tokio::time::timeout(ADMIN_END_LIMIT, http.join_next()).await;
    match ended {
        StopReason::Drained => {
            tracing::info!("stopped");
            Ok(0)
        }
        StopReason::AtOnce(signal) => {
            tracing::warn!("second signal received: stopping immediately");
            // A shell reports the same status for a process that this signal has killed.
            Ok(u8::try_from(128 + signal.as_raw_value()).unwrap_or(1))
        }
        StopReason::Begin(path) => Err(restart_recovered(&path)),
    }
}

/// Figures of this node's clients, for `raftcached top`.
fn client_figures(server: &frontend::Server) -> ClientFigures {
    let figures = server.figures();
    ClientFigures {
        connections: figures.connections_open as u64,
        gets: figures.totals.cmd_get,
        hits: figures.totals.get_hits,
        sets: figures.totals.cmd_set,
    }
}

/// How the node came to its end.
enum StopReason {
    /// Clients are gone; replication is still to be stopped.
    Drained,
    /// A second signal cut the shutdown short.
    AtOnce(SignalKind),
    /// The program is to start again with the state in this file.
    Begin(PathBuf),
}

/// Waits until the node has joined, serves clients until the node is told to end, and drains them.
async fn serve_until_stopped(
    config: &Config,
    node: &Node,
    phase: &Phase,
    server: frontend::Server,
    clients: Clients,
    endings: &mut Endings,
) -> anyhow::Result<StopReason> {
    service::status("joining the cluster");
    tokio::select! {
        joined = node.serving() => match joined {
            Err(Fatal::Removed) => {
                removed(config);
                return Ok(StopReason::Drained);
            }
            joined => joined?,
        },
        ending = endings.next() => {
            tracing::info!("stopping before the node was ready");
            return Ok(match ending {
                Ending::Request(Request::BeginFrom(path)) => StopReason::Begin(path),
                Ending::Signal(_) | Ending::Client(_) | Ending::Request(Request::Drain) => {
                    StopReason::Drained
                }
            });
        }
    }
    delete_recovery_file(config);

    let (drain, drain_started) = oneshot::channel::<()>();
    let drain_started = async { drop(drain_started.await) };
    let (tcp, udp) = (clients.tcp(), clients.udp());
    let serving = endpoint::open_node(server, clients.listeners, node.client());
    let mut clients = std::pin::pin!(serving.context("clients")?.end_after(drain_started));
    runtime_files::write_ports(&tcp, &udp)?;
    phase.enter(Phase::OPEN);
    service::ready();
    tracing::info!(name = config.name, "ready for clients");
    tokio::select! {
        () = &mut clients => return Ok(StopReason::Drained),
        fatal = node.stopped() => {
            if fatal != Fatal::Removed {
                return Err(fatal.into());
            }
            removed(config);
        }
        ending = endings.next() => match ending {
            Ending::Request(Request::BeginFrom(path)) => return Ok(StopReason::Begin(path)),
            Ending::Request(Request::Drain) => tracing::info!("drain requested: stopping"),
            Ending::Client(how) => tracing::info!(?how, "shutdown requested by a client: stopping"),
            Ending::Signal(signal) => {
                tracing::info!(signal = signal.as_raw_value(), "signal received: stopping");
            }
        },
    }

    phase.enter(Phase::DRAINING);
    service::stopping("closing client connections");
    let drained = async {
        // Transfer leadership first, so that the clients' last requests find a leader.
        move_leader_away(node).await;
        drop(drain);
        clients.await
    };
    tokio::select! {
        () = drained => {}
        signal = endings.signal() => return Ok(StopReason::AtOnce(signal)),
    }
    Ok(StopReason::Drained)
}

fn removed(config: &Config) {
    let name = &config.name;
    match &config.data_dir {
        Some(DataDir { path, .. }) => tracing::warn!(
            "{name} was removed from its cluster: stopping; to let it join again, delete {} first",
            path.display()
        ),
        None => tracing::warn!(
            "{name} was removed from its cluster: stopping; started again, it would join again"
        ),
    }
}

/// Deletes the file of `member recover`, which is not needed once the node serves clients.
fn delete_recovery_file(config: &Config) {
    if let Some(path) = &config.begin_from
        && let Err(error) = std::fs::remove_file(path)
    {
        tracing::warn!(%error, "cannot delete the recovery file {}", path.display());
    }
}

/// Deletes the files of a `member recover` that was interrupted. The data directory, which this
/// process has locked, still has the state that they were made from.
fn delete_abandoned_recovery_files(config: &Config) {
    let (Some(dir), None) = (&config.data_dir, &config.begin_from) else { return };
    for file in std::fs::read_dir(&dir.path).into_iter().flatten().flatten() {
        if file.file_name().to_string_lossy().ends_with(RECOVERY_SUFFIX)
            && let Err(error) = std::fs::remove_file(file.path())
        {
            tracing::warn!(%error, "cannot delete the recovery file {}", file.path().display());
        }
    }
}

/// Re-executes the program with the same options and the state in `path`. Returns only on failure.
fn restart_recovered(path: &Path) -> anyhow::Error {
    tracing::warn!("restarting with the recovery file {}", path.display());
    let words = args_without_recovery().into_iter().chain([BEGIN_FROM.into(), path.into()]);
    let path = path.display();
    process::execute_again(words).context(format!(
        "cannot restart; the state is saved: start the node with {BEGIN_FROM} {path}"
    ))
}

/// The arguments of this process without `--begin-from` and its value.
fn args_without_recovery() -> Vec<OsString> {
    let (mut words, mut kept) = (std::env::args_os().skip(1), Vec::new());
    while let Some(word) = words.next() {
        if word == BEGIN_FROM {
            words.next();
        } else {
            kept.push(word);
        }
    }
    kept
}

async fn move_leader_away(node: &Node) {
    match tokio::time::timeout(MOVE_LIMIT, node.give_up_leadership()).await {
        Ok(Ok(())) => tracing::info!("this node is not the leader any more"),
        // A single node has no other node to transfer leadership to, and still ends in order.
        Ok(Err(MemberError::Refused(why))) => {
            tracing::info!(target: "details", "leadership not transferred: {why}");
        }
        Ok(Err(_)) if !node.status().await.quorum => {
            tracing::info!("leadership not transferred: no majority is left");
        }
        Ok(Err(error)) => tracing::warn!(%error, "cannot transfer leadership"),
        Err(_) => {
            tracing::warn!("leadership not transferred within {} s", MOVE_LIMIT.as_secs());
        }
    }
}

/// Stops replication. Returns the signal that interrupted the wait, if any.
async fn stop(node: &Node, endings: &mut Endings) -> Option<SignalKind> {
    tokio::select! {
        () = node.shutdown() => {}
        () = tokio::time::sleep(STOP_LIMIT) => {
            tracing::warn!("replication did not stop within {} s", STOP_LIMIT.as_secs());
        },
        signal = endings.signal() => return Some(signal),
    }
    None
}

fn start_node(
    config: &Config,
    advertised: &Advertised,
    peer_listener: TcpListener,
    peer_tls: Option<Arc<PeerTls>>,
) -> anyhow::Result<Node> {
    let begin_from = config.begin_from.as_deref().map(|path| {
        RecoveryImage::read(path).with_context(|| format!("{BEGIN_FROM} {}", path.display()))
    });
    let node = replication::start(NodeConfig {
        name: config.name.clone(),
        peer_listener: Listener::Tcp(peer_listener),
        peer_tls,
        advertise: Addresses {
            client: advertised.client.clone(),
            peer: advertised.peer.to_string(),
            admin: advertised.admin.to_string(),
        },
        join: config.join.iter().map(ToString::to_string).collect(),
        bootstrap_expect: config.bootstrap_expect,
        voters_max: config.voters_max,
        silent_max: config.silent_max,
        timing: config.timing,
        quorum_reads: config.quorum_reads,
        reserves: config.reserves.clone(),
        settings: engine::Settings {
            memory_limit: config.memory_limit,
            evict: config.evict,
            item_len_max: config.item_len_max,
        },
        version: env!("CARGO_PKG_VERSION").to_owned(),
        data_dir: config.data_dir.clone(),
        begin_from: begin_from.transpose()?,
        log_limits: LogLimits::default(),
        world: World::real(),
    });
    node.context("cannot start replication")
}

/// Names under which browsers may ask for this node; they may also use its IP addresses.
fn hosts(config: &Config, advertised: &Advertised) -> Vec<String> {
    let own = [&advertised.peer, &advertised.admin, &config.listen.admin.address];
    let own = own.into_iter().chain(&config.join).map(|address| address.host.clone());
    own.chain(config.admin_allowed_hosts.iter().map(|host| host.0.clone())).collect()
}

fn describe(config: &Config, clients: &Clients, listeners: &Listeners, advertised: &Advertised) {
    tracing::info!(
        name = config.name,
        clients = clients.shown(),
        peer = %listeners.peer_address,
        admin = %listeners.admin_address,
        join = config.join.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
        memory_limit = config.memory_limit,
        version = env!("CARGO_PKG_VERSION"),
        "starting",
    );
    tracing::info!(target: "details", ?config, ?advertised, "configuration");
    let mut open = clients.unprotected_addresses();
    if !matches!(config.peer_security, PeerSecurity::Tls(_)) {
        open.push(("peer", listeners.peer_address));
    }
    open.push(("admin", listeners.admin_address));
    open.retain(|(_, address)| !address.ip().is_loopback());
    warn_of_unprotected(open);
}

const MOVE_LIMIT: Duration = Duration::from_secs(1);
/// Orchestrators wait for ten seconds or more before they kill a process.
const STOP_LIMIT: Duration = Duration::from_secs(8);
const ADMIN_END_LIMIT: Duration = Duration::from_millis(500);
const BEGIN_FROM: &str = "--begin-from";
pub(crate) const RECOVERY_SUFFIX: &str = ".recovery.tmp";
