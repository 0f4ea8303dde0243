//! `raftcached server`: one node from start to end.
//!
//! ```text
//!   main thread: admin HTTP, signals, accepting clients
//!   io-0..N:     client connections (frontend)
//!   raft:        log, votes, apply, peers (replication)
//! ```
//!
//! Start: all addresses are bound, the node joins and catches up, and then clients may connect.
//! End: the steps of [`endpoint::stop_node`], and exit status 0.

mod standby;
mod starter;

use std::path::Path;

use anyhow::Context as _;
use frontend::Serving;
use futures_util::FutureExt as _;
use futures_util::future::OptionFuture;
use replication::{DataDir, Fatal, Node};

use self::starter::{Current, Starter};
use crate::config::extended::Tuning;
use crate::config::{Config, PeerSecurity};
use crate::failure::Failure;
use crate::run::addresses::{self, Advertised, Listeners};
use crate::run::admin::members::RECOVERY_SUFFIX;
use crate::run::admin::{self, ReadConfig};
use crate::run::clients::Clients;
use crate::run::ending::{Ending, Request};
use crate::run::handover::Inherited;
use crate::run::life::{AdminPort, Host, Life};
use crate::run::process::{self, BEGIN_FROM};
use crate::run::report::node_figures;
use crate::run::service;
use crate::run::setup::{prepare, warn_of_unprotected};

/// Runs one node until it is told to end, and returns the exit status.
///
/// # Errors
///
/// The error that keeps the node from starting or going on, with the exit status.
pub(crate) fn run_until_stopped(
    config: &Config,
    tuning: Tuning,
    read_config: ReadConfig,
) -> Result<u8, Failure> {
    let peer_tls = prepare(config, Some(&config.name))?;
    let clients = Clients::open(config, tuning, &mut Inherited::default())?;
    let listeners = Listeners::bind(config)?;
    addresses::warn_of_unreachable(config, listeners.peer.main);
    let advertised = listeners.advertised(config, &clients.listeners);
    describe(config, &clients, &listeners, &advertised);

    let host = Host::new(config, &clients, peer_tls.clone())?;
    let _pidfile = process::write_pidfile(config)?;
    engine::set_hash_secret(rand::random());
    let peer_listeners = listeners.peer.sockets;
    let starter = Starter { config, advertised: &advertised, peer_listeners, peer_tls };
    let start = |loading| service::busy(|| starter.start(loading, Vec::new()));
    let ports = listeners.admin.sockets.iter().chain(&listeners.metrics);
    let node = admin::while_loading(&config.name, ports.collect(), start)?;
    delete_abandoned_recovery_files(config);
    let own = [&advertised.peer, &advertised.admin].into_iter().chain(&config.join);
    let admin = AdminPort {
        listeners: (listeners.admin.sockets, listeners.metrics),
        hosts: own.map(|address| address.host.clone()).collect(),
        name: config.name.clone(),
        certificates: host.certificates.clone(),
        read_config: Some(read_config),
    };
    let current = Current(node.into());
    let pulse = async || current.get().pulse().await;
    let served = host.run(pulse, serve(starter, &current, clients, admin));
    served.map_err(|error| start_again(config, error))
}

/// Re-executes the program as an empty replica, if `error` calls for that. Returns any other error,
/// or the failure of the restart.
fn start_again(config: &Config, error: anyhow::Error) -> Failure {
    match error.downcast_ref() {
        Some(fatal) if endpoint::calls_for_new_replica(fatal) => {
            // Files that stay would take the space that is planned for the new replica.
            let is_useless = matches!(fatal, Fatal::GivenUp(_));
            let clear =
                |dir: &DataDir| if is_useless { dir.discard() } else { dir.put_aside().map(Some) };
            match service::busy(|| config.data_dir.as_ref().map_or(Ok(None), clear)) {
                Ok(None) => tracing::warn!("{fatal}: restarting as a new replica without items"),
                Ok(Some(aside)) => {
                    tracing::warn!("{fatal}: old files moved to {}", aside.display());
                }
                Err(error) => return anyhow::Error::from(error).into(),
            }
            process::execute_again(process::original_args()).into()
        }
        _ => error.into(),
    }
}

async fn serve(
    starter: Starter<'_>,
    current: &Current,
    clients: Clients,
    admin: AdminPort,
) -> anyhow::Result<u8> {
    let config = starter.config;
    let mut life = Life::begin(config, current.get(), &clients, admin)?;
    count_clients(&current.get(), &life.server);
    let (serving, ending) = serve_until_stopped(starter, current, &mut life, clients).await?;
    if let Some(Ending::Request(Request::BeginFrom(path))) = ending {
        drop(serving);
        life.close_admin_port().await;
        return Err(restart_recovered(&path));
    }
    let node = current.get();
    let closing = serving.map(|serving| life.draining(serving.end_after(async {})));
    let closing = OptionFuture::from(closing).map(drop);
    let stopping = endpoint::stop_node(&node, service::extend_stop, closing);
    match ending {
        Some(Ending::Signal(_)) => life.finish(stopping).await,
        Some(_) | None => life.finish_unsignalled(stopping).await,
    }
    Ok(life.end().await)
}

fn count_clients(node: &Node, server: &frontend::Server) {
    let refusing = server.clone();
    node.count_clients_by(node_figures(server.clone()), move || refusing.refused_commands().into());
}

/// Waits until the node has joined, and serves clients until the node is told to end. Returns its
/// clients if it was ready, and no ending if it was removed from its cluster.
async fn serve_until_stopped(
    starter: Starter<'_>,
    current: &Current,
    life: &mut Life,
    clients: Clients,
) -> anyhow::Result<(Option<Serving>, Option<Ending>)> {
    let config = starter.config;
    let node = current.get();
    service::status("joining the cluster");
    let is_standby = tokio::select! {
        biased;
        () = node.turned_away() => true,
        joined = node.serving() => match joined {
            Ok(()) => false,
            Err(fatal) => return Ok((None, end_by(config, fatal)?)),
        },
        ending = life.next_ending() => {
            tracing::info!("stopping before the node was ready");
            return Ok((None, Some(ending?)));
        }
    };
    let (serving, ending) = if is_standby {
        drop(node);
        standby::serve(starter, current, life, clients).await?
    } else {
        // The node may move to another peer address, and must then be able to close this one.
        drop(starter);
        serve_as_voter(config, &node, life, clients).await?
    };
    Ok((Some(serving), ending))
}

async fn serve_as_voter(
    config: &Config,
    node: &Node,
    life: &mut Life,
    clients: Clients,
) -> anyhow::Result<(Serving, Option<Ending>)> {
    delete_recovery_file(config);
    let serving = endpoint::open_node(life.server.clone(), clients.listeners, node.client());
    let serving = serving.context("clients")?;
    life.open()?;
    tracing::info!(name = config.name, "ready for clients");
    let ending = tokio::select! {
        fatal = node.stopped() => end_by(config, fatal)?,
        ending = life.next_ending() => Some(ending?),
    };
    Ok((serving, ending))
}

/// Only a node that was removed ends without an error.
fn end_by(config: &Config, fatal: Fatal) -> anyhow::Result<Option<Ending>> {
    if fatal != Fatal::Removed {
        return Err(fatal.into());
    }
    removed(config);
    Ok(None)
}

fn removed(config: &Config) {
    let next = match &config.data_dir {
        Some(DataDir { path, .. }) => {
            format!("to let it join again, delete {} first", path.display())
        }
        None => "started again, it would join again".to_owned(),
    };
    let text = format!("{} was removed from its cluster: stopping; {next}", config.name);
    tracing::warn!("{text}");
    service::staying_away(&text);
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
    let words = process::original_args().into_iter().chain([BEGIN_FROM.into(), path.into()]);
    let path = path.display();
    process::execute_again(words).context(format!(
        "cannot restart; the state is saved: start the node with {BEGIN_FROM} {path}"
    ))
}

fn describe(config: &Config, clients: &Clients, listeners: &Listeners, advertised: &Advertised) {
    tracing::info!(
        name = config.name,
        clients = clients.shown(),
        peer = %listeners.peer,
        admin = %listeners.admin,
        join = config.join.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
        memory_limit = config.memory_limit,
        version = env!("CARGO_PKG_VERSION"),
        "starting",
    );
    tracing::info!(target: "details", ?config, ?advertised, "configuration");
    let mut open = clients.unprotected_addresses();
    if !matches!(config.peer_security, PeerSecurity::Tls(_)) {
        open.extend(listeners.peer.addresses.iter().map(|address| ("peer", *address)));
    }
    open.extend(listeners.admin.addresses.iter().map(|address| ("admin", *address)));
    open.retain(|(_, address)| !address.ip().is_loopback());
    warn_of_unprotected(open);
}
