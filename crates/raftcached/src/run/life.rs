//! The life of a process that serves clients, which is the same for nodes and agents.
//!
//! ```text
//!   Host::new ──▶ Life::begin ──▶ Life::open ──▶ Life::draining ──▶ Life::end
//!   runtime,      admin port,     clients,       /readyz fails,     exit status
//!   SIGHUP        signals         ready          clients go
//! ```
//!
//! A second signal ends the process at once, with 128 plus the signal's number.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use replication::tls::PeerTls;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use crate::config::Config;
use crate::run::admin::{self, Admin, Phase, ReadConfig, Role};
use crate::run::certificates::{Certificates, keep_reloading};
use crate::run::clients::Clients;
use crate::run::ending::{Ending, Endings, Request};
use crate::run::metrics::DiskMeter;
use crate::run::{process, runtime_files, service};

/// The main thread's runtime, and its tasks that never end.
pub(crate) struct Host {
    runtime: Runtime,
    pub(crate) certificates: Certificates,
    reloading: LocalBoxFuture<'static, ()>,
}

impl Host {
    /// Daemonizes if asked to, and handles SIGHUP from now on, so that the signal cannot end a node
    /// that loads its state.
    pub(crate) fn new(
        config: &Config,
        clients: &Clients,
        peer_tls: Option<Arc<PeerTls>>,
    ) -> anyhow::Result<Self> {
        process::settle(config)?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .context("cannot start the runtime")?;
        let certificates = Certificates::new(peer_tls, clients.options.tls.clone());
        let hangup = runtime.block_on(async { signal(SignalKind::hangup()) }).context("SIGHUP")?;
        let reloading = keep_reloading(hangup, certificates.clone(), clients.users());
        Ok(Self { runtime, certificates, reloading: reloading.boxed_local() })
    }

    /// Runs `life`, and feeds systemd's watchdog for as long as `pulse` resolves.
    pub(crate) fn run(
        self,
        pulse: impl AsyncFn(),
        life: impl Future<Output = anyhow::Result<u8>>,
    ) -> anyhow::Result<u8> {
        self.runtime.block_on(async {
            tokio::select! {
                status = life => status,
                () = self.reloading => Ok(1),
                () = service::keep_watchdog(pulse) => Ok(1),
            }
        })
    }
}

/// The admin port of a process, and the names under which it is asked.
pub(crate) struct AdminPort {
    pub(crate) listeners: (Vec<TcpListener>, Vec<TcpListener>),
    /// Host names besides those of `--admin-listen` and `--admin-allowed-hosts`.
    pub(crate) hosts: Vec<String>,
    /// The name of this member; empty for an agent.
    pub(crate) name: String,
    pub(crate) certificates: Certificates,
    pub(crate) read_config: Option<ReadConfig>,
}

/// A process from the opening of its admin port to its end.
pub(crate) struct Life {
    pub(crate) server: frontend::Server,
    endings: Endings,
    admin: Admin<()>,
    listeners: (Vec<TcpListener>, Vec<TcpListener>),
    http: JoinSet<anyhow::Result<()>>,
    end_admin: oneshot::Sender<()>,
    drain_delay: Duration,
    ports: (Vec<SocketAddr>, Vec<SocketAddr>),
    /// The second signal, if it has come.
    cut_short: Option<SignalKind>,
}

impl Life {
    /// Handles signals and serves the admin port from now on.
    pub(crate) fn begin<R: Role>(
        config: &Config,
        role: R,
        clients: &Clients,
        AdminPort { listeners, mut hosts, name, certificates, read_config }: AdminPort,
    ) -> anyhow::Result<Self> {
        let (endings, requests) = Endings::new()?;
        let shutdown = config.clients.may_shut_down.then(|| endings.for_clients());
        let server =
            frontend::Server::new(frontend::FrontendConfig { shutdown, ..clients.options.clone() });
        hosts.push(config.listen.admin.address.host.clone());
        hosts.extend(config.admin_allowed_hosts.iter().map(|host| host.0.clone()));
        let scratch =
            config.data_dir.as_ref().map_or_else(std::env::temp_dir, |dir| dir.path.clone());
        let admin = Admin {
            role: (),
            phase: Phase::default(),
            obstacle: watch::Sender::default(),
            clients: server.clone(),
            name,
            hosts: hosts.into(),
            scratch,
            disk: DiskMeter::new(config.data_dir.as_ref().map(|dir| dir.path.clone())),
            history: admin::History::default(),
            requests,
            certificates,
            read_config,
        };
        let mut life = Self {
            server,
            endings,
            admin,
            listeners,
            http: JoinSet::new(),
            end_admin: oneshot::channel().0,
            drain_delay: config.drain_delay,
            ports: (clients.tcp(), clients.udp()),
            cut_short: None,
        };
        life.answer_as(role)?;
        Ok(life)
    }

    /// Has the admin port speak for `role` from now on. Requests in progress are finished.
    pub(crate) fn answer_as(&mut self, role: impl Role) -> anyhow::Result<()> {
        let listeners = (duplicate(&self.listeners.0)?, duplicate(&self.listeners.1)?);
        let (end_admin, admin_ends) = oneshot::channel::<()>();
        let admin = self.admin.clone().with_role(role);
        self.http = admin::serve(listeners, admin, admin_ends.map(drop));
        self.end_admin = end_admin;
        Ok(())
    }

    pub(crate) fn certificates(&self) -> Certificates {
        self.admin.certificates.clone()
    }

    /// See [`Admin::obstacle`].
    pub(crate) fn obstacle(&self) -> watch::Sender<Option<String>> {
        self.admin.obstacle.clone()
    }

    /// Announces that clients can connect.
    pub(crate) fn open(&self) -> anyhow::Result<()> {
        runtime_files::write_ports(&self.ports.0, &self.ports.1)?;
        self.admin.phase.enter(Phase::OPEN);
        service::ready();
        Ok(())
    }

    /// Waits for a reason to end, and logs it. Cancel safe.
    ///
    /// # Errors
    ///
    /// If the admin port fails.
    pub(crate) async fn next_ending(&mut self) -> anyhow::Result<Ending> {
        let ending = tokio::select! {
            ending = self.endings.next() => ending,
            Some(ended) = self.http.join_next() => {
                ended.context("admin HTTP")??;
                anyhow::bail!("the admin port has closed");
            }
        };
        match &ending {
            Ending::Request(Request::BeginFrom(_)) => {}
            Ending::Request(Request::Drain) => tracing::info!("drain requested: stopping"),
            Ending::Client(how) => tracing::info!(?how, "shutdown requested by a client: stopping"),
            Ending::Signal(signal) => {
                tracing::info!(signal = signal.as_raw_value(), "signal received: stopping");
            }
        }
        Ok(ending)
    }

    /// Returns the step that fails health checks, and runs `closing` after `--drain-delay`.
    pub(crate) fn draining<F: Future<Output = ()>>(
        &self,
        closing: F,
    ) -> impl Future<Output = ()> + use<F> {
        let (phase, delay) = (self.admin.phase.clone(), self.drain_delay);
        async move {
            phase.enter(Phase::DRAINING);
            service::stopping("closing client connections");
            tokio::time::sleep(delay).await;
            closing.await;
        }
    }

    /// Runs a step of the shutdown, unless a second signal comes or has come.
    pub(crate) async fn finish(&mut self, step: impl Future<Output = ()>) {
        if self.cut_short.is_none() {
            tokio::select! {
                () = step => {}
                signal = self.endings.signal() => self.cut_short = Some(signal),
            }
        }
    }

    /// As [`Life::finish`], where the first signal has yet to come. An orchestrator sends it after a
    /// drain that takes long, and does not mean to cut that short.
    pub(crate) async fn finish_unsignalled(&mut self, step: impl Future<Output = ()>) {
        let mut step = std::pin::pin!(step);
        tokio::select! {
            () = &mut step => {}
            _ = self.endings.signal() => self.finish(step).await,
        }
    }

    /// Answers pending admin requests without waiting for slow callers.
    pub(crate) async fn close_admin_port(mut self) -> Option<SignalKind> {
        drop((self.end_admin, self.listeners));
        let _ = tokio::time::timeout(ADMIN_END_LIMIT, self.http.join_next()).await;
        self.cut_short
    }

    /// Closes the admin port, and returns the exit status.
    pub(crate) async fn end(self) -> u8 {
        let Some(signal) = self.close_admin_port().await else {
            tracing::info!("stopped");
            return 0;
        };
        tracing::warn!("second signal received: stopping immediately");
        // A shell reports the same status for a process that this signal has killed.
        u8::try_from(128 + signal.as_raw_value()).unwrap_or(1)
    }
}

/// Further handles of `listeners`. An address stays open until its last handle is closed.
pub(super) fn duplicate(listeners: &[TcpListener]) -> anyhow::Result<Vec<TcpListener>> {
    listeners.iter().map(|it| it.try_clone().context("cannot share a socket")).collect()
}

const ADMIN_END_LIMIT: Duration = Duration::from_millis(500);
