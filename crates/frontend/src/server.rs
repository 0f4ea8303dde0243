//! The client side of one node: start, end and figures.

use std::io;
use std::os::fd::AsRawFd as _;
use std::sync::Arc;

use engine::Backend;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::acceptor::{ClientAcceptor, Placer};
use crate::client_state::OpenConnection;
use crate::clock::boot_ms;
use crate::handover::{PlaintextListener, adopt};
use crate::handshake::SigningTurns;
use crate::io_thread::{IoThread, Job};
use crate::listener::{Address, ListenError, Listener, OperatorSocket};
use crate::operator;
use crate::options::FrontendConfig;
use crate::state::{Figures, IoThreadState, ServerState};
use crate::stats::settings::idle_setting;

/// A cheap handle of one node's client side, usable before the first client connects and after the
/// last one has left.
#[derive(Debug, Clone)]
pub struct Server(pub(crate) Arc<ServerState>);

impl Server {
    /// Prepares to serve; nothing is opened yet.
    pub fn new(options: FrontendConfig) -> Self {
        Self(Arc::new(ServerState::new(options)))
    }

    /// Figures of the clients so far; zero before they can connect. May be called from any thread.
    pub fn figures(&self) -> Figures {
        self.0.figures()
    }

    /// How often each Redis command was refused since the start, by its name in lower case.
    pub fn refused_commands(&self) -> std::collections::BTreeMap<String, u64> {
        self.0.refused_commands.counts()
    }

    /// One of memcached's settings that are accepted and have no effect, as `stats settings` shows
    /// it.
    pub fn idle_setting(&self, name: &str) -> Option<&str> {
        idle_setting(&self.0.options, name)
    }

    /// The socket for an operator's tools; `None` before [`Server::open`].
    pub fn operator_socket(&self) -> Option<&OperatorSocket> {
        self.0.operator_socket.get()
    }

    /// Waits until the ports that were closed during an outage accept connections again.
    pub async fn ports_reopened(&self) {
        // This cannot fail, because `self` holds the sender.
        let _ = self.0.suspended_ports.subscribe().wait_for(|count| *count == 0).await;
    }

    /// Opens `listeners` and serves clients. To be called once, when the node can answer.
    ///
    /// Accepting happens in the caller's runtime; connections are served on
    /// [`FrontendConfig::threads`] threads of their own. A [`FrontendConfig::runtime`] does both,
    /// which saves each connection a wake-up.
    ///
    /// # Errors
    ///
    /// If an address cannot be opened or a thread cannot be started.
    pub fn open<B: Backend>(
        self,
        listeners: Vec<Listener>,
        backend: B,
    ) -> Result<Serving, RunError> {
        let shared = self.0;
        for listener in &listeners {
            if listener.is_tls() && shared.options.tls.is_none() {
                return Err(RunError::NoTls { address: listener.address().clone() });
            }
            listener.listen(shared.options.backlog)?;
        }
        let (done, all_done) = mpsc::channel::<()>(1);
        let mut inboxes = Vec::new();
        for thread in 0..shared.open.len() {
            let (inbox, jobs) = mpsc::unbounded_channel();
            inboxes.push(inbox);
            let context = IoThreadState::new(&shared, thread);
            let (backend, _done) = (backend.clone(), done.clone());
            let turns = Arc::new(SigningTurns::default());
            IoThread { jobs, backend, context, turns, _done }.start()?;
        }
        drop(done);
        let mut ticks = JoinSet::new();
        // Other threads may serve clients before that task has run.
        shared.standstills.tick(boot_ms());
        let ticking = shared.clone();
        ticks.spawn(async move { ticking.standstills.keep_ticking().await });

        let (mut acceptors, mut plaintext) = (JoinSet::new(), Vec::new());
        let placer = Placer { shared: Arc::clone(&shared), inboxes };
        match operator::open(&listeners, placer.clone()) {
            Ok(accepting) => drop(acceptors.spawn(accepting)),
            Err(error) => tracing::warn!(%error, "no socket for backups: they need a client port"),
        }
        let runtime = shared.options.runtime.clone().unwrap_or_else(Handle::current);
        for (number, listener) in listeners.into_iter().enumerate() {
            if let Some(socket) = listener.datagrams()? {
                let address = listener.address().clone();
                let registered = shared.registry.add(socket.as_raw_fd(), address, None);
                if let Some(inbox) = placer.inboxes.get(number % placer.inboxes.len()) {
                    // This cannot fail, because the thread has not ended.
                    let _ = inbox.send(Job::Datagrams(socket, registered));
                }
                continue;
            }
            let registered = shared.registry.add(listener.fd(), listener.address().clone(), None);
            if !listener.is_tls() {
                plaintext.push((Arc::clone(registered.entry()), listener.is_redis()));
            }
            let (backend, shared, placer) = (backend.clone(), shared.clone(), placer.clone());
            let acceptor = ClientAcceptor { listener, registered, backend, shared, placer };
            acceptors.spawn_on(acceptor.run(), &runtime);
        }
        Ok(Serving { placer, plaintext, acceptors, _ticks: ticks, all_done })
    }
}

/// Open addresses. Clients can connect until this is dropped.
#[derive(Debug)]
pub struct Serving {
    placer: Placer,
    plaintext: Vec<PlaintextListener>,
    acceptors: JoinSet<()>,
    _ticks: JoinSet<()>,
    all_done: mpsc::Receiver<()>,
}

impl Serving {
    /// Serves the connections that the process before this one hands over.
    pub fn adopt(&mut self, arrivals: mpsc::UnboundedReceiver<OpenConnection>) {
        self.acceptors.spawn(adopt(arrivals, self.plaintext.clone(), self.placer.clone()));
    }

    /// Makes [`Serving::end_after`] pass connections to `successor` instead of closing them.
    pub fn hand_over_to(&self, successor: mpsc::UnboundedSender<OpenConnection>) {
        let _ = self.placer.shared.successor.set(successor);
    }

    /// Returns when `shutdown` is ready and all clients are gone.
    ///
    /// At shutdown the listeners close and received requests are answered. Connections close over
    /// [`FrontendConfig::drain_time`]; a connection that is still busy
    /// [`FrontendConfig::drain_timeout`] later is cut off.
    pub async fn end_after(mut self, shutdown: impl Future<Output = ()>) {
        shutdown.await;
        self.acceptors.shutdown().await;
        self.placer.shared.start_draining();
        drop(self.placer);
        // Each thread ends by itself within the drain timeout, and drops its sender.
        let _ = self.all_done.recv().await;
    }
}

/// The reason why no client can be served.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// An address cannot be opened.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// A listener is for TLS, and there is no certificate.
    #[error("cannot listen on {address}: TLS needs a certificate")]
    NoTls {
        /// The listener's address.
        address: Address,
    },
    /// A thread cannot be started.
    #[error("cannot start an I/O thread")]
    Thread(#[from] io::Error),
}
