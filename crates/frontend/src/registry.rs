//! The open connections, for `stats conns`.

use std::collections::BTreeMap;
use std::os::fd::RawFd;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::task::AbortHandle;

use crate::clock::coarse_ms;
use crate::listener::Address;

/// All open connections and listeners. The lock is taken only to add, remove or list sockets.
#[derive(Debug, Default)]
pub(crate) struct Registry {
    /// The key is the descriptor and a serial number, because the kernel may reuse a descriptor
    /// before its old record is removed.
    entries: Mutex<BTreeMap<(RawFd, u64), Arc<SocketRecord>>>,
    added_count: AtomicU64,
}

/// The public state of one socket. The connection writes it with plain stores, and any thread reads
/// it.
#[derive(Debug)]
pub(crate) struct SocketRecord {
    fd: RawFd,
    address: Address,
    /// The listener that accepted the connection; `None` for a listener.
    listener: Option<Arc<Self>>,
    state: AtomicU8,
    /// Whether the connection was closed because of an invalid request, or was cut off.
    refused: AtomicBool,
    /// When the last request began, by [`coarse_ms`].
    asked_at_ms: AtomicU64,
    /// The task that serves the connection.
    task: OnceLock<AbortHandle>,
}

/// The activity of a socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SocketState {
    /// The socket waits for clients.
    Listening,
    /// Waiting for a request, or for the rest of its line.
    Idle,
    /// Waiting for the rest of a value.
    ReceivingValue,
    /// Executing requests, or waiting for the cluster.
    Executing,
    /// Waiting for the client to take its replies.
    Replying,
}

/// One open socket at one moment, in memcached's words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConnectionInfo {
    /// The descriptor, which names the socket in `stats conns`.
    pub(crate) fd: RawFd,
    /// Whether the socket is a UDP socket, which all its clients share.
    pub(crate) udp: bool,
    /// The client's address, as `tcp:127.0.0.1:5`; for listeners and UDP, the local address.
    pub(crate) address: String,
    /// The listener's address; `None` for listeners and UDP.
    pub(crate) listen_address: Option<String>,
    /// The activity in memcached's words, such as `conn_read`.
    pub(crate) state: &'static str,
    /// Seconds since the last request, or since the socket was opened.
    pub(crate) idle_s: u64,
}

impl Registry {
    /// Adds a socket, until [`Registered`] is dropped.
    pub(crate) fn add(
        self: &Arc<Self>,
        fd: RawFd,
        address: Address,
        listener: Option<Arc<SocketRecord>>,
    ) -> Registered {
        let entry = Arc::new(SocketRecord::new(fd, address, listener));
        let key = (fd, self.added_count.fetch_add(1, Ordering::Relaxed));
        self.entries.lock().insert(key, Arc::clone(&entry));
        Registered { registry: Arc::clone(self), key, entry }
    }

    /// Calls `visit` for every open socket, in the order of descriptors.
    pub(crate) fn for_each(&self, mut visit: impl FnMut(ConnectionInfo)) {
        let entries: Vec<_> = self.entries.lock().values().cloned().collect();
        let now_ms = coarse_ms();
        entries.iter().for_each(|entry| visit(entry.info(now_ms)));
    }
}

impl SocketRecord {
    pub(crate) fn new(fd: RawFd, address: Address, listener: Option<Arc<Self>>) -> Self {
        let state = if listener.is_some() || matches!(address, Address::Udp(_)) {
            SocketState::Idle
        } else {
            SocketState::Listening
        };
        Self {
            fd,
            address,
            listener,
            state: AtomicU8::new(state as u8),
            refused: AtomicBool::new(false),
            asked_at_ms: AtomicU64::new(coarse_ms()),
            task: OnceLock::new(),
        }
    }

    pub(crate) fn fd(&self) -> RawFd {
        self.fd
    }

    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    /// Sets the activity of the connection.
    pub(crate) fn enter(&self, state: SocketState) {
        self.state.store(state as u8, Ordering::Relaxed);
    }

    /// Notes that the connection ends because of an invalid request.
    pub(crate) fn refuse(&self) {
        self.refused.store(true, Ordering::Relaxed);
    }

    /// Names the task that serves the connection, before that task first runs.
    pub(crate) fn set_task(&self, task: AbortHandle) {
        self.task.get_or_init(|| task);
    }

    /// Closes the connection from any thread, whatever it waits for. As after a reset by the
    /// client, its requests in flight get no reply.
    pub(crate) fn cut_off(&self) {
        self.refuse();
        self.task.get().into_iter().for_each(AbortHandle::abort);
    }

    /// The reason why the connection ended, as memcached names it.
    pub(crate) fn end_reason(&self) -> &'static str {
        if self.refused.load(Ordering::Relaxed) { "error" } else { "normal" }
    }

    /// The client's address in the format of `watch` events.
    pub(crate) fn peer(&self) -> String {
        let (address, transport) = match self.address {
            Address::Tcp(address) => (address, "tcp"),
            Address::Udp(address) => (address, "udp"),
            Address::Unix(_) => return "rip=unix rport=0 transport=local".to_owned(),
        };
        format!("rip={} rport={} transport={transport}", address.ip(), address.port())
    }

    /// Notes that a request has begun.
    pub(crate) fn asked(&self) {
        self.asked_at_ms.store(coarse_ms(), Ordering::Relaxed);
    }

    /// When the last request began, by [`coarse_ms`].
    pub(crate) fn asked_at_ms(&self) -> u64 {
        self.asked_at_ms.load(Ordering::Relaxed)
    }

    fn info(&self, now_ms: u64) -> ConnectionInfo {
        let state = usize::from(self.state.load(Ordering::Relaxed));
        ConnectionInfo {
            fd: self.fd,
            udp: matches!(self.address, Address::Udp(_)),
            address: format_address(&self.address),
            listen_address: self
                .listener
                .as_ref()
                .map(|listener| format_address(&listener.address)),
            state: STATES.get(state).copied().unwrap_or_default(),
            idle_s: now_ms.saturating_sub(self.asked_at_ms()) / 1000,
        }
    }
}

/// Keeps a [`SocketRecord`] in the [`Registry`] until dropped.
#[derive(Debug)]
pub(crate) struct Registered {
    registry: Arc<Registry>,
    key: (RawFd, u64),
    entry: Arc<SocketRecord>,
}

impl Registered {
    pub(crate) fn entry(&self) -> &Arc<SocketRecord> {
        &self.entry
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.registry.entries.lock().remove(&self.key);
    }
}

/// memcached's way to write an address.
fn format_address(address: &Address) -> String {
    let (protocol, address) = match address {
        Address::Tcp(address) => ("tcp", address),
        Address::Udp(address) => ("udp", address),
        Address::Unix(path) => return format!("unix:{}", path.display()),
    };
    let version = if address.is_ipv6() { "6" } else { "" };
    format!("{protocol}{version}:{address}")
}

/// memcached's words for [`SocketState`], in its order.
const STATES: [&str; 5] =
    ["conn_listening", "conn_read", "conn_nread", "conn_parse_cmd", "conn_mwrite"];

#[cfg(test)]
mod tests {
    use super::*;

    fn format_address(registry: &Registry) -> Vec<String> {
        let mut lines = Vec::new();
        registry.for_each(|info| {
            let from = info.listen_address.unwrap_or_default();
            lines.push(format!("{} {} {from} {}", info.fd, info.address, info.state));
        });
        lines
    }

    #[test]
    fn sockets_are_shown_in_order_of_descriptors_for_as_long_as_they_are_open() {
        let registry = Arc::new(Registry::default());
        let tcp = |address: &str| Address::Tcp(address.parse().unwrap());
        let listener = registry.add(9, tcp("[::1]:11211"), None);
        let client = registry.add(4, tcp("127.0.0.1:5"), Some(Arc::clone(listener.entry())));
        let udp = registry.add(7, Address::Udp("0.0.0.0:11211".parse().unwrap()), None);
        client.entry().enter(SocketState::ReceivingValue);
        let want = [
            "4 tcp:127.0.0.1:5 tcp6:[::1]:11211 conn_nread",
            "7 udp:0.0.0.0:11211  conn_read",
            "9 tcp6:[::1]:11211  conn_listening",
        ];
        assert_eq!(format_address(&registry), want);

        // The kernel reuses the descriptor before its old record is removed.
        let unix =
            registry.add(4, Address::Unix("<AF 1>".into()), Some(Arc::clone(listener.entry())));
        drop((client, udp, listener));
        assert_eq!(format_address(&registry), ["4 unix:<AF 1> tcp6:[::1]:11211 conn_read"]);
        drop(unix);
        assert!(format_address(&registry).is_empty());
    }
}
