//! Accepts connections of peers, so that a slow or hostile caller does not delay other callers.
//!
//! ```text
//!   listener ──▶ handshakes, each with a deadline ──▶ queue of nodes ───▶ raft thread
//!                                                 └─▶ queue of agents ──▶ agents' thread
//! ```
//!
//! So whatever agents ask for, heartbeats are not late.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream, StreamExt};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::ReceiverStream;

use crate::env::low_priority::{BESIDE_CLIENTS, Worker};
use crate::env::world::{Listen, Listener, Offload, Wire, prepare};
use crate::peer::dial::tls_cause;
use crate::peer::local_user::LocalUser;
use crate::peer::refusals::{RefusalKind, Refusals};
use crate::peer::stream::PeerStream;
use crate::peer::tls::{PeerTls, reason, reload_on_change};

/// The task that listens for peers and runs their handshakes.
pub(crate) struct PeerAcceptor {
    listener: Box<dyn Listen>,
    /// The address of `listener`, if it is a socket.
    address: Option<SocketAddr>,
    openings: mpsc::Receiver<Opening>,
    tls: Option<Arc<PeerTls>>,
    /// The task that reloads the files of `tls`.
    fresh: JoinSet<()>,
    refusals: Arc<Refusals>,
    permits: Arc<Semaphore>,
    /// The thread for TLS handshakes: a client that begins thousands of them must not delay
    /// heartbeats.
    worker: Option<Worker>,
    handshakes: JoinSet<()>,
    /// The handshakes in progress, oldest in front.
    under_way: VecDeque<AbortHandle>,
    ready: mpsc::Sender<PeerStream>,
    agents: Agents,
    /// The thread of the agents' server.
    _agents: Option<Worker>,
}

/// A request to listen at another address, with the TLS configuration for that address.
pub(crate) struct Opening {
    pub(crate) address: SocketAddr,
    pub(crate) tls: Option<Arc<PeerTls>>,
    /// Receives the result. After an error, the old address and TLS configuration stay in use.
    pub(crate) done: oneshot::Sender<io::Result<()>>,
}

/// Connections that the acceptor has accepted.
pub(crate) struct Accepted<S> {
    pub(crate) of_nodes: S,
    pub(crate) of_agents: S,
    /// The runtime that serves agents.
    pub(crate) agents_runtime: Handle,
}

/// The runtime and the queue for connections of agents.
#[derive(Clone)]
struct Agents {
    runtime: Handle,
    ready: mpsc::Sender<PeerStream>,
}

impl PeerAcceptor {
    /// The acceptor, and the connections that it will have accepted.
    ///
    /// # Errors
    ///
    /// If the listener cannot be used.
    pub(crate) fn new(
        listener: Listener,
        openings: mpsc::Receiver<Opening>,
        tls: Option<Arc<PeerTls>>,
        refusals: Arc<Refusals>,
        offload: &Offload,
    ) -> io::Result<(Self, Accepted<impl Stream<Item = Result<PeerStream, Infallible>> + use<>>)>
    {
        let (listener, address): (Box<dyn Listen>, _) = match listener {
            Listener::Other(listener) => (listener, None),
            Listener::Tcp(listener) => {
                listener.set_nonblocking(true)?;
                let address = listener.local_addr()?;
                (Box::new(TcpListener::from_std(listener)?), Some(address))
            }
        };
        let (ready, of_nodes) = mpsc::channel(READY_MAX);
        let (agents_ready, of_agents) = mpsc::channel(READY_MAX);
        let agents_thread = offload.worker("agents")?;
        let agents_runtime =
            agents_thread.as_ref().map_or_else(Handle::current, |worker| worker.handle().clone());
        let mut acceptor = Self {
            listener,
            address,
            openings,
            tls: None,
            fresh: JoinSet::new(),
            refusals,
            permits: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
            worker: None,
            handshakes: JoinSet::new(),
            under_way: VecDeque::new(),
            ready,
            agents: Agents { runtime: agents_runtime.clone(), ready: agents_ready },
            _agents: agents_thread,
        };
        acceptor.prepare_for(tls.as_ref())?;
        acceptor.require_tls(tls);
        let [of_nodes, of_agents] =
            [of_nodes, of_agents].map(|streams| ReceiverStream::new(streams).map(Ok));
        Ok((acceptor, Accepted { of_nodes, of_agents, agents_runtime }))
    }

    /// Runs until dropped, whatever the system or the peers do.
    pub(crate) async fn run(mut self) {
        loop {
            tokio::select! {
                accepted = self.listener.accept() => match accepted {
                    Ok((stream, address)) => self.begin(stream, address),
                    Err(error) => {
                        // The likely cause is a temporary lack of file descriptors. Retrying at
                        // once would only take time from heartbeats.
                        let refusals = &self.refusals;
                        refusals.log(RefusalKind::Accept, format_args!("cannot accept peers: {error}"));
                        sleep(ACCEPT_PAUSE).await;
                    }
                },
                Some(_) = self.handshakes.join_next() => {}
                Some(Opening { address, tls, done }) = self.openings.recv() => {
                    // The caller may have gone.
                    let _ = done.send(self.open(address, tls).await);
                }
            }
        }
    }

    async fn open(&mut self, address: SocketAddr, tls: Option<Arc<PeerTls>>) -> io::Result<()> {
        self.prepare_for(tls.as_ref())?;
        self.listen_at(address).await?;
        self.require_tls(tls);
        Ok(())
    }

    /// Listens at `address` instead. The old listener is closed first, because it may hold the same
    /// port.
    async fn listen_at(&mut self, address: SocketAddr) -> io::Result<()> {
        let before = self.address;
        self.listener = Box::new(ClosedListener);
        let opened = TcpListener::bind(address).await;
        let (listener, error) = match (opened, before) {
            (Ok(listener), _) => (listener, None),
            (Err(error), Some(before)) => (TcpListener::bind(before).await?, Some(error)),
            (Err(error), None) => return Err(error),
        };
        self.address = Some(listener.local_addr()?);
        self.listener = Box::new(listener);
        error.map_or(Ok(()), Err)
    }

    /// Certificates are demanded of callers from now on, if there is `tls`.
    fn require_tls(&mut self, tls: Option<Arc<PeerTls>>) {
        self.fresh = tls.iter().map(|tls| reload_on_change(Arc::clone(tls)).boxed()).collect();
        self.tls = tls;
    }

    /// Starts the thread for TLS handshakes. This step can fail, so it comes before `require_tls`.
    fn prepare_for(&mut self, tls: Option<&Arc<PeerTls>>) -> io::Result<()> {
        if tls.is_some() && self.worker.is_none() {
            self.worker = Some(Worker::start("handshakes", BESIDE_CLIENTS)?);
        }
        Ok(())
    }

    fn begin(&mut self, stream: Wire, address: SocketAddr) {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            let why = format_args!(
                "connection from {address} closed: {CONNECTIONS_MAX} peer connections are open"
            );
            self.refusals.log(RefusalKind::Crowd, why);
            return;
        };
        self.make_room();
        let (tls, refusals) = (self.tls.clone(), Arc::clone(&self.refusals));
        let (ready, agents) = (self.ready.clone(), self.agents.clone());
        let handshake = async move {
            let shaken = handshake(tls.as_deref(), stream, address, permit, &agents.runtime);
            match timeout(HANDSHAKE_TIMEOUT, shaken).await {
                // Sending fails only when the node has stopped.
                Ok(Ok(stream)) if stream.caller().is_agent() => {
                    drop(agents.ready.send(stream).await);
                }
                Ok(Ok(stream)) => drop(ready.send(stream).await),
                Ok(Err(error)) => log_failure(&refusals, address, &error),
                Err(_) => {
                    let why = format_args!(
                        "connection from {address} closed: no handshake in {HANDSHAKE_TIMEOUT:?}"
                    );
                    refusals.log(RefusalKind::Handshake, why);
                }
            }
        }
        .boxed();
        let handle = match &self.worker {
            Some(worker) => self.handshakes.spawn_on(handshake, worker.handle()),
            None => self.handshakes.spawn(handshake),
        };
        self.under_way.push_back(handle);
    }

    /// Gives up on the oldest handshake when there are too many: peers need milliseconds, and a
    /// client that holds connections without speaking must not keep them out.
    fn make_room(&mut self) {
        if self.under_way.len() < HANDSHAKES_MAX {
            return;
        }
        self.under_way.retain(|handle| !handle.is_finished());
        if HANDSHAKES_MAX <= self.under_way.len()
            && let Some(oldest) = self.under_way.pop_front()
        {
            oldest.abort();
            let why = format_args!("{HANDSHAKES_MAX} handshakes in progress: oldest one aborted");
            self.refusals.log(RefusalKind::Crowd, why);
        }
    }
}

/// A listener that accepts no connection, while the address changes.
struct ClosedListener;

impl Listen for ClosedListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, SocketAddr)>> {
        Box::pin(std::future::pending())
    }
}

impl Listen for TcpListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, SocketAddr)>> {
        Box::pin(async {
            let (stream, address) = Self::accept(self).await?;
            prepare(&stream)?;
            Ok((Wire::Tcp(stream), address))
        })
    }
}

async fn handshake(
    tls: Option<&PeerTls>,
    stream: Wire,
    address: SocketAddr,
    permit: OwnedSemaphorePermit,
    agents: &Handle,
) -> io::Result<PeerStream> {
    if let (None, Wire::Tcp(stream)) = (tls, &stream) {
        check_user(address, stream.local_addr()?)?;
    }
    let (is_agent, mut stream) = stream.begins_with(AGENT).await?;
    if is_agent {
        stream = stream.moved_to(agents)?;
    }
    let mut stream = match tls {
        None => PeerStream::plain(stream, Some(permit)),
        Some(tls) => {
            let stream = TlsAcceptor::from(tls.server()).accept(stream).await?;
            PeerStream::tls(stream, Some(permit))
        }
    };
    stream.peek().await?;
    Ok(if is_agent { stream.of_agent(address.ip()) } else { stream })
}

/// Refuses other users of this machine, because a password or a file mode may protect the items
/// from them. Without certificates, every caller from another machine is trusted.
fn check_user(caller: SocketAddr, node: SocketAddr) -> io::Result<()> {
    match LocalUser::at(caller, node) {
        LocalUser::Own | LocalUser::Elsewhere | LocalUser::Unknown => Ok(()),
        LocalUser::Gone => Err(io::ErrorKind::NotConnected.into()),
        LocalUser::OtherUser => Err(io::Error::new(io::ErrorKind::PermissionDenied, OtherUser)),
    }
}

/// A process of another user has called.
#[derive(Debug, thiserror::Error)]
#[error("the caller is another user of this machine: use the user of this node, or --peer-ca")]
struct OtherUser;

/// Logs a refused handshake. A caller that hangs up silently only probed the port, and is not
/// logged.
fn log_failure(refusals: &Refusals, address: SocketAddr, error: &io::Error) {
    if let Some(error) = tls_cause(error) {
        let why = reason(error);
        refusals
            .log(RefusalKind::Handshake, format_args!("connection from {address} refused: {why}"));
    } else if error.kind() == io::ErrorKind::PermissionDenied {
        let why = format_args!("connection from {address} refused: {error}");
        refusals.log(RefusalKind::Handshake, why);
    }
}

/// The first byte of an agent's connection. Other connections begin with TLS or with the preface of
/// HTTP/2.
pub(crate) const AGENT: u8 = b'A';

/// Four connections for each of 500 agents: see
/// [`Channels::own_connection_to`](crate::peer::channels::Channels).
const CONNECTIONS_MAX: usize = 2048;
const HANDSHAKES_MAX: usize = 64;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Connections that the server has not looked at yet.
const READY_MAX: usize = 64;
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
