//! The socket through which tools on this machine copy items, whatever clients are allowed to do.
//!
//! Only the callers of [`crate::FrontendConfig::is_operator`] are served. They can read the password
//! file, so they need no password or TLS, and `-B`, `-X` and `-c` do not apply to them.

use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::os::fd::AsRawFd as _;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{UnixListener, UnixStream};

use crate::acceptor::Placer;
use crate::io_thread::Job;
use crate::listener::{Accepted, Address, Listener, OperatorSocket};
use crate::registry::SocketRecord;
use crate::slot::ConnectionPermit;
use crate::state::IoThreadState;

/// Opens the socket beside `listeners`, and returns the task that accepts its connections.
pub(crate) fn open(
    listeners: &[Listener],
    placer: Placer,
) -> io::Result<impl Future<Output = ()> + use<>> {
    let name = format!("raftcached-operator-{:016x}", RandomState::new().hash_one(()));
    let socket = UnixListener::bind(format!("\0{name}"))?;
    let clients = listeners.iter().filter_map(|listener| match listener.address() {
        Address::Tcp(address) if !listener.is_redis() => Some(*address),
        Address::Tcp(_) | Address::Udp(_) | Address::Unix(_) => None,
    });
    let record = SocketRecord::new(socket.as_raw_fd(), Address::Unix("operator".into()), None);
    let record = Arc::new(record);
    // Setting fails only for a server that is opened twice.
    let _ = placer.shared.operator_socket.set(OperatorSocket { name, clients: clients.collect() });
    Ok(async move {
        loop {
            match socket.accept().await {
                Ok((stream, _)) if is_operator(&stream, &placer) => place(stream, &record, &placer),
                Ok(_) => {}
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            }
        }
    })
}

/// An abstract socket has no file mode, so every user can connect.
fn is_operator(stream: &UnixStream, placer: &Placer) -> bool {
    let is_operator = placer.shared.options.is_operator;
    stream.peer_cred().is_ok_and(|peer| is_operator(peer.uid(), peer.pid().unwrap_or(0)))
}

fn place(stream: UnixStream, listener: &Arc<SocketRecord>, placer: &Placer) {
    let Ok(peer) = stream.peer_cred() else { return };
    let caller = format!("operator:uid={},pid={}", peer.uid(), peer.pid().unwrap_or(0));
    let (fd, address) = (stream.as_raw_fd(), Address::Unix(caller.into()));
    let (Ok(stream), Some(inbox)) = (stream.into_std(), placer.inboxes.first()) else { return };
    let stream = Accepted::Unix(stream);
    let registered = placer.shared.registry.add(fd, address, Some(Arc::clone(listener)));
    let context = IoThreadState { is_operator: true, ..IoThreadState::new(&placer.shared, 0) };
    let permit = ConnectionPermit::take(context, registered, false);
    // Fails only if the thread has ended, at shutdown; the connection is closed then.
    let _ = inbox.send(Job::Connection(stream, permit));
}

/// The pause after a failure to accept, such as a lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The largest `-I` of any node. An agent's own `-I` does not apply to this socket, so that the agent
/// can restore every item that it has saved.
pub(crate) const AGENT_ITEM_LEN_MAX: u64 = 1 << 30;
