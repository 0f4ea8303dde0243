//! Accepts connections of peers, so that a slow or hostile caller does not delay other callers.
//!
//! ```text
//!   listener ──▶ first byte ──▶ handshakes of nodes ───▶ limit of nodes ───▶ raft thread
//!                           └─▶ handshakes of agents ──▶ limit of agents ──▶ agents' thread
//! ```
//!
//! So whatever agents ask for and however many there are, nodes get in and heartbeats are not late.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream, StreamExt};
use rustix::process::{Resource, getrlimit};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::ReceiverStream;

use crate::env::low_priority::Worker;
use crate::env::world::{Listen, Listener, Offload, Wire, prepare};
use crate::peer::dial::tls_cause;
use crate::peer::handshakes::{Handshakes, Turns};
use crate::peer::local_user::LocalUser;
use crate::peer::plaintext::refuse_other_user;
use crate::peer::refusals::{RefusalKind, Refusals};
use crate::peer::stream::PeerStream;
use crate::peer::tls::{PeerTls, reason, reload_on_change};

/// The task that listens for peers and runs their handshakes.
pub struct PeerAcceptor {
    listener: Box<dyn Listen>,
    /// The addresses of `listener`, if it consists of sockets.
    addresses: Vec<SocketAddr>,
    openings: mpsc::Receiver<Opening>,
    tls: Option<Arc<PeerTls>>,
    /// The task that reloads the files of `tls`.
    fresh: JoinSet<()>,
    refusals: Arc<Refusals>,
    /// Connections whose first byte has not come yet.
    silent: Handshakes<Option<Opened>>,
    of_nodes: Handshakes<()>,
    of_agents: Handshakes<()>,
    servers: Servers,
    /// The thread of the agents' server.
    _agents: Option<Worker>,
}

/// A request to listen at other addresses, with the TLS configuration for them.
pub struct Opening {
    /// The addresses to listen at.
    pub addresses: Vec<SocketAddr>,
    /// `None` for plain TCP.
    pub tls: Option<Arc<PeerTls>>,
    /// Receives the result. After an error, the old address and TLS configuration stay in use.
    pub done: oneshot::Sender<io::Result<()>>,
}

/// Connections that the acceptor has accepted.
pub struct Accepted<S> {
    /// The connections of this cluster's nodes.
    pub of_nodes: S,
    /// The connections of agents, and of nodes of other clusters.
    pub of_agents: S,
    /// The runtime that serves agents.
    pub agents_runtime: Handle,
}

/// A connection whose first byte has come.
struct Opened {
    stream: Wire,
    address: SocketAddr,
    is_agent: bool,
}

impl Opened {
    /// Waits for the caller's turn, and returns `None` if the caller is silent or has left. The
    /// queue has no timeout, because a caller that is turned away would only call again.
    async fn await_turn(&mut self, turns: &Turns, refusals: &Refusals) -> Option<()> {
        if self.is_agent {
            // A turn is of no use if this thread must wait for another one to see the bytes.
            self.stream.move_to(&Handle::current()).ok()?;
        }
        let Wire::Tcp(stream) = &self.stream else { return Some(()) };
        in_time(stream.readable(), self.address, refusals).await?;
        turns.wait(stream).await.ok()
    }
}

/// The queues of the two servers, and the limits of their connections.
#[derive(Clone)]
struct Servers {
    of_nodes: mpsc::Sender<PeerStream>,
    of_agents: mpsc::Sender<PeerStream>,
    agents_runtime: Handle,
    node_permits: Arc<Semaphore>,
    agent_permits: Arc<Semaphore>,
}

impl Servers {
    async fn admit(&self, stream: PeerStream, address: SocketAddr, has_tls: bool, log: &Refusals) {
        let caller = stream.caller();
        // With TLS the certificate counts, so that an agent cannot pass for a node.
        let is_agent = if has_tls { caller.is_restricted() } else { caller.is_agent() };
        let (permits, kind) =
            if is_agent { (&self.agent_permits, "agents") } else { (&self.node_permits, "nodes") };
        let Ok(permit) = Arc::clone(permits).try_acquire_owned() else {
            let why =
                format_args!("connection from {address} closed: too many {kind} are connected");
            return log.log(RefusalKind::Crowd, why);
        };
        let server = if caller.is_agent() { &self.of_agents } else { &self.of_nodes };
        // Sending fails only when the node has stopped.
        drop(server.send(stream.with_permit(permit)).await);
    }
}

impl PeerAcceptor {
    /// The acceptor, and the connections that it will have accepted.
    ///
    /// # Errors
    ///
    /// If the listener cannot be used.
    pub fn new(
        listener: Listener,
        openings: mpsc::Receiver<Opening>,
        tls: Option<Arc<PeerTls>>,
        refusals: Arc<Refusals>,
        offload: &Offload,
    ) -> io::Result<(Self, Accepted<impl Stream<Item = Result<PeerStream, Infallible>> + use<>>)>
    {
        let (listener, addresses): (Box<dyn Listen>, _) = match listener {
            Listener::Other(listener) => (listener, Vec::new()),
            Listener::Tcp(sockets) => {
                let sockets = Sockets::new(sockets)?;
                let addresses = sockets.addresses()?;
                (Box::new(sockets), addresses)
            }
        };
        let (ready, of_nodes) = mpsc::channel(READY_MAX);
        let (agents_ready, of_agents) = mpsc::channel(READY_MAX);
        let agents_thread = offload.worker("agents")?;
        let agents_runtime =
            agents_thread.as_ref().map_or_else(Handle::current, |worker| worker.handle().clone());
        // Agents must not use up the file descriptors either.
        let files = getrlimit(Resource::Nofile).current.and_then(|it| usize::try_from(it).ok());
        let agents_max = files.map_or(usize::MAX, |files| files / 2).min(AGENT_CONNECTIONS_MAX);
        let crowd_max = (agents_max / 4).max(NODE_HANDSHAKES_MAX);
        let mut acceptor = Self {
            listener,
            addresses,
            openings,
            tls: None,
            fresh: JoinSet::new(),
            refusals,
            silent: Handshakes::new(crowd_max),
            of_nodes: Handshakes::new(NODE_HANDSHAKES_MAX),
            of_agents: Handshakes::new(crowd_max),
            servers: Servers {
                of_nodes: ready,
                of_agents: agents_ready,
                agents_runtime: agents_runtime.clone(),
                node_permits: Arc::new(Semaphore::new(NODE_CONNECTIONS_MAX)),
                agent_permits: Arc::new(Semaphore::new(agents_max)),
            },
            _agents: agents_thread,
        };
        acceptor.prepare_for(tls.as_ref())?;
        acceptor.require_tls(tls);
        let [of_nodes, of_agents] =
            [of_nodes, of_agents].map(|streams| ReceiverStream::new(streams).map(Ok));
        Ok((acceptor, Accepted { of_nodes, of_agents, agents_runtime }))
    }

    /// Runs until dropped, whatever the system or the peers do.
    pub fn run(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                tokio::select! {
                    accepted = self.listener.accept() => match accepted {
                        Ok((stream, address)) => self.await_first_byte(stream, address),
                        Err(error) => {
                            // The likely cause is a temporary lack of file descriptors. Retrying at
                            // once would only take time from heartbeats.
                            let refusals = &self.refusals;
                            refusals.log(RefusalKind::Accept, format_args!("cannot accept peers: {error}"));
                            sleep(ACCEPT_PAUSE).await;
                        }
                    },
                    Some(opened) = self.silent.next() => opened.into_iter().for_each(|it| self.begin(it)),
                    Some(()) = self.of_nodes.next() => {}
                    Some(()) = self.of_agents.next() => {}
                    Some(Opening { addresses, tls, done }) = self.openings.recv() => {
                        // The caller may have gone.
                        let _ = done.send(self.open(&addresses, tls));
                    }
                }
            }
        })
    }

    fn open(&mut self, addresses: &[SocketAddr], tls: Option<Arc<PeerTls>>) -> io::Result<()> {
        self.prepare_for(tls.as_ref())?;
        self.listen_at(addresses)?;
        self.require_tls(tls);
        Ok(())
    }

    /// Listens at `addresses` instead. The old listener is closed first, because it may hold the
    /// same port.
    fn listen_at(&mut self, addresses: &[SocketAddr]) -> io::Result<()> {
        self.listener = Box::new(ClosedListener);
        let (sockets, error) = match Sockets::bind(addresses) {
            Ok(sockets) => (sockets, None),
            Err(error) => (Sockets::bind(&self.addresses)?, Some(error)),
        };
        self.addresses = sockets.addresses()?;
        self.listener = Box::new(sockets);
        error.map_or(Ok(()), Err)
    }

    /// Certificates are demanded of callers from now on, if there is `tls`.
    fn require_tls(&mut self, tls: Option<Arc<PeerTls>>) {
        self.fresh = tls.iter().map(|tls| reload_on_change(Arc::clone(tls)).boxed()).collect();
        self.tls = tls;
    }

    /// Starts the threads for TLS handshakes. This step can fail, so it comes before `require_tls`.
    fn prepare_for(&mut self, tls: Option<&Arc<PeerTls>>) -> io::Result<()> {
        if tls.is_some() {
            self.of_nodes.use_thread()?;
            self.of_agents.use_thread()?;
        }
        Ok(())
    }

    fn await_first_byte(&mut self, stream: Wire, address: SocketAddr) {
        let refusals = Arc::clone(&self.refusals);
        let opening = async move {
            let (is_agent, stream) = in_time(stream.begins_with(AGENT), address, &refusals).await?;
            Some(Opened { stream, address, is_agent })
        };
        self.silent.begin(opening.boxed(), &self.refusals);
    }

    fn begin(&mut self, mut opened: Opened) {
        let (tls, refusals) = (self.tls.clone(), Arc::clone(&self.refusals));
        let (servers, address) = (self.servers.clone(), opened.address);
        let handshakes = if opened.is_agent { &mut self.of_agents } else { &mut self.of_nodes };
        let turns = handshakes.turns.clone();
        let admitting = async move {
            if tls.is_some() && opened.await_turn(&turns, &refusals).await.is_none() {
                return;
            }
            let shaken = handshake(tls.as_deref(), opened, &servers.agents_runtime);
            if let Some(stream) = in_time(shaken, address, &refusals).await {
                servers.admit(stream, address, tls.is_some(), &refusals).await;
            }
        };
        handshakes.begin(admitting.boxed(), &self.refusals);
    }
}

/// The result of one step of a handshake. A failure is logged.
async fn in_time<T>(
    step: impl Future<Output = io::Result<T>>,
    address: SocketAddr,
    refusals: &Refusals,
) -> Option<T> {
    let Ok(result) = timeout(HANDSHAKE_TIMEOUT, step).await else {
        let why =
            format_args!("connection from {address} closed: no handshake in {HANDSHAKE_TIMEOUT:?}");
        refusals.log(RefusalKind::Handshake, why);
        return None;
    };
    result.inspect_err(|error| log_failure(refusals, address, error)).ok()
}

/// A listener that accepts no connection, while the address changes.
pub struct ClosedListener;

impl Listen for ClosedListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, SocketAddr)>> {
        Box::pin(std::future::pending())
    }
}

/// The listening sockets of all addresses of a node.
struct Sockets(Vec<TcpListener>);

impl Sockets {
    fn new(sockets: Vec<std::net::TcpListener>) -> io::Result<Self> {
        let registered = sockets.into_iter().map(|socket| {
            // All agents connect at once after an election. With the default backlog of 128, the
            // kernel would drop their first packets, and those of nodes.
            rustix::net::listen(&socket, AGENT_CONNECTIONS_MAX.try_into().unwrap_or(i32::MAX))?;
            socket.set_nonblocking(true)?;
            TcpListener::from_std(socket)
        });
        registered.collect::<Result<_, _>>().map(Self)
    }

    fn bind(addresses: &[SocketAddr]) -> io::Result<Self> {
        Self::new(addresses.iter().map(std::net::TcpListener::bind).collect::<Result<_, _>>()?)
    }

    fn addresses(&self) -> io::Result<Vec<SocketAddr>> {
        self.0.iter().map(TcpListener::local_addr).collect()
    }
}

impl Listen for Sockets {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, SocketAddr)>> {
        Box::pin(async {
            let (stream, address) = std::future::poll_fn(|context| {
                let mut polls = self.0.iter().map(|socket| socket.poll_accept(context));
                polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
            })
            .await?;
            // The sockets take turns, so that a flood at one address does not starve the others.
            self.0.rotate_left(1);
            prepare(&stream)?;
            Ok((Wire::Tcp(stream), address))
        })
    }
}

async fn handshake(
    tls: Option<&PeerTls>,
    Opened { mut stream, address, is_agent }: Opened,
    agents: &Handle,
) -> io::Result<PeerStream> {
    if let (None, Wire::Tcp(stream)) = (tls, &mut stream) {
        check_user(address, stream).await?;
    }
    let mut stream = match tls {
        None => PeerStream::plain(stream),
        Some(tls) => {
            let judge = tls.judge();
            PeerStream::admitted(TlsAcceptor::from(tls.server()).accept(stream).await?, tls, judge)
        }
    };
    stream.peek().await?;
    if !is_agent {
        return Ok(stream);
    }
    stream.move_to(agents)?;
    Ok(stream.of_agent(address.ip()))
}

/// Refuses other users of this machine, because a password or a file mode may protect the items
/// from them. Without certificates, every caller from another machine is trusted.
async fn check_user(caller: SocketAddr, stream: &mut TcpStream) -> io::Result<()> {
    match LocalUser::of_peer(caller, stream.local_addr()?).await {
        LocalUser::Own | LocalUser::Elsewhere | LocalUser::Unknown => Ok(()),
        LocalUser::Gone => Err(io::ErrorKind::NotConnected.into()),
        LocalUser::OtherUser => {
            refuse_other_user(stream).await;
            Err(io::Error::new(io::ErrorKind::PermissionDenied, OtherUser))
        }
        LocalUser::OtherContainer | LocalUser::Ambiguous => Err(io::Error::new(
            io::ErrorKind::PermissionDenied,
            "the caller may be in another container, and clients are restricted: use --secret-file",
        )),
    }
}

/// A process of another user has called.
#[derive(Debug, thiserror::Error)]
#[error("the caller is another user of this machine: use the user of this node, or --secret-file")]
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
pub const AGENT: u8 = b'A';

/// Room for the members, and for the nodes of 63 other clusters.
const NODE_CONNECTIONS_MAX: usize = 2048;
/// An agent keeps three connections to the leader, and opens a few more while reads overlap.
const AGENT_CONNECTIONS_MAX: usize = 4096;
const NODE_HANDSHAKES_MAX: usize = 64;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Connections that the server has not looked at yet.
const READY_MAX: usize = 64;
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_fleet_can_connect_before_the_node_accepts() {
        let sockets = Sockets::bind(&[([127, 0, 0, 1], 0).into()]).unwrap();
        let address = sockets.addresses().unwrap()[0];
        let limit = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
        for agent in 0..limit.trim().parse::<u32>().unwrap().min(500) {
            let connected = std::net::TcpStream::connect_timeout(&address, HANDSHAKE_TIMEOUT);
            assert!(connected.is_ok(), "agent {agent}: {connected:?}");
        }
    }
}
