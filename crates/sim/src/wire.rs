//! Sockets and listeners on the simulated network.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use replication::names::Names;
use replication::world::{Listen, Listener, Net, Wire};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::name_server::{ALL_HOSTS, Dns, NameServer};
use crate::network::{EndId, HostId, Network};
use crate::scenario::{Drill, Setup};

/// The network as one host sees it.
pub(crate) struct HostNet {
    network: Network,
    host: HostId,
    names: Arc<Names>,
    pub(crate) sockets: Sockets,
}

/// All connections that one [`HostNet`] has opened or accepted. A clone is the same list.
#[derive(Clone, Default)]
pub(crate) struct Sockets(Arc<Mutex<Vec<EndId>>>);

impl Sockets {
    fn add(&self, network: Network, id: EndId) -> Stream {
        self.0.lock().push(id);
        Stream { network, id }
    }

    /// Ends the connections, as the end of a replica's threads does in a process that goes on.
    pub(crate) fn reset(&self, network: &Network) {
        self.0.lock().drain(..).for_each(|id| network.state.lock().abort(id));
    }
}

/// The port that all nodes have for peers.
pub(crate) const PEER_PORT: u16 = 21211;

impl Network {
    /// The peer address that a host has now.
    pub(crate) fn address(&self, host: HostId) -> String {
        let host = self.global(host);
        if self.has_names {
            format!("n{}:{PEER_PORT}", host + 1)
        } else {
            self.numeric_address(host)
        }
    }

    /// The host with this name, by its number in the whole network.
    pub(crate) fn host_of_name(name: &str) -> Option<HostId> {
        name.split_once(':')?.0.strip_prefix('n')?.parse::<usize>().ok()?.checked_sub(1)
    }

    /// The address of a host, by its number in the whole network. Unlike a name, it has a dot.
    pub(crate) fn numeric_address(&self, host: HostId) -> String {
        let place = self.state.lock().place(host);
        format!("n{}.{place}:{PEER_PORT}", host + 1)
    }

    /// The host that has this address now.
    fn host_at(&self, address: &str) -> Option<HostId> {
        if let Some(stranger) = self.state.lock().passed.get(address) {
            return Some(*stranger);
        }
        let (name, place) = address.split_once(':')?.0.split_once('.')?;
        let host = name.strip_prefix('n')?.parse::<usize>().ok()?.checked_sub(1)?;
        let place: u32 = place.parse().ok()?;
        (self.state.lock().place(host) == place).then_some(host)
    }

    /// Connects to a numeric address.
    async fn open(self, from: HostId, address: String, sockets: Sockets) -> io::Result<Wire> {
        let to = self.host_at(&address).ok_or(io::ErrorKind::ConnectionRefused)?;
        let id = self.state.lock().connect(from, to);
        // Create the stream before waiting, so that a cancelled connect closes the connection.
        let stream = sockets.add(self, id);
        std::future::poll_fn(|cx| stream.network.state.lock().poll_opened(id, cx)).await?;
        Ok(Wire::Other(Box::new(stream)))
    }
}

impl Net for HostNet {
    fn sent(&self) -> u64 {
        self.network.sent(self.host)
    }

    fn is_simulated(&self) -> bool {
        true
    }

    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Wire>> {
        let (network, from) = (self.network.clone(), self.network.global(self.host));
        let (address, sockets) = (address.to_owned(), self.sockets.clone());
        if address.contains('.') {
            return Box::pin(network.open(from, address, sockets));
        }
        let names = Arc::clone(&self.names);
        Box::pin(async move {
            let open = |it| network.clone().open(from, it, sockets.clone());
            let stream = names.connect(&address, open).await?;
            Ok(Wire::Other(Box::new(stream)))
        })
    }

    fn confirm(&self, address: &str) -> BoxFuture<'static, bool> {
        let (address, names) = (address.to_owned(), Arc::clone(&self.names));
        Box::pin(async move { address.contains('.') || names.confirm(&address).await })
    }

    fn is_stale(&self, address: &str) -> bool {
        self.names.is_stale(address)
    }

    fn resolve(&self, name: &str) -> BoxFuture<'static, Vec<String>> {
        let name = name.to_owned();
        let names = Arc::clone(&self.names);
        Box::pin(async move {
            if name == ALL_HOSTS {
                names.resolve(&name).await.unwrap_or_default()
            } else {
                vec![name]
            }
        })
    }
}

impl HostNet {
    pub(crate) fn new(network: &Network, host: HostId, setup: &Setup) -> Self {
        let server = NameServer {
            network: network.clone(),
            dns: setup.dns.unwrap_or(Dns::Healthy),
            nodes: setup.nodes,
            lists_running: setup.renews() || setup.drill == Some(Drill::ReusedAddress),
            told: Mutex::default(),
        };
        let names = Arc::new(Names::new(Arc::new(server)));
        Self { network: network.clone(), host, names, sockets: Sockets::default() }
    }

    /// Listens for peers from now on.
    pub(crate) fn listen(&self) -> Listener {
        let (network, host) = (self.network.clone(), self.network.global(self.host));
        network.state.lock().listen(host);
        Listener::Other(Box::new(Backlog { network, host, sockets: self.sockets.clone() }))
    }
}

struct Backlog {
    network: Network,
    host: HostId,
    sockets: Sockets,
}

impl Listen for Backlog {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, SocketAddr)>> {
        Box::pin(async {
            let network = self.network.clone();
            let accepted =
                std::future::poll_fn(|cx| network.state.lock().poll_accept(self.host, cx));
            let stream = self.sockets.add(self.network.clone(), accepted.await);
            let nowhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
            Ok((Wire::Other(Box::new(stream)), nowhere))
        })
    }
}

struct Stream {
    network: Network,
    id: EndId,
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.network.state.lock().poll_read(self.id, cx, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.network.state.lock().poll_write(self.id, cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.network.state.lock().finish(self.id);
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.network.state.lock().drop_end(self.id);
    }
}
