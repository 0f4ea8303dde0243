//! Sockets and listeners on the simulated network.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use replication::world::{Listen, Listener, Net, Wire};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::network::{EndId, HostId, Network};
use crate::scenario::Setup;

/// The network as one host sees it.
pub(crate) struct HostNet {
    network: Network,
    host: HostId,
    /// The number of nodes, which run on the hosts `0..nodes`.
    nodes: usize,
    /// Whether [`ALL_HOSTS`] stands only for the nodes that run, as in an autoscaling group.
    lists_running: bool,
}

/// The port that all nodes have for peers.
pub(crate) const PEER_PORT: u16 = 21211;

impl Network {
    /// The peer address that a host has now.
    pub(crate) fn address(&self, host: HostId) -> String {
        let host = self.global(host);
        let place = self.state.lock().place(host);
        format!("n{}.{place}:{PEER_PORT}", host + 1)
    }

    /// The host that has this address now.
    fn host_at(&self, address: &str) -> Option<HostId> {
        let (name, place) = address.split_once(':')?.0.split_once('.')?;
        let host = name.strip_prefix('n')?.parse::<usize>().ok()?.checked_sub(1)?;
        let place: u32 = place.parse().ok()?;
        (self.state.lock().place(host) == place).then_some(host)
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
        let to = if address == ALL_HOSTS { self.listed().next() } else { network.host_at(address) };
        Box::pin(async move {
            let to = to.ok_or(io::ErrorKind::ConnectionRefused)?;
            let id = network.state.lock().connect(from, to);
            // Create the stream before waiting, so that a cancelled connect closes the connection.
            let stream = Stream { network, id };
            std::future::poll_fn(|cx| stream.network.state.lock().poll_opened(id, cx)).await?;
            Ok(Wire::Other(Box::new(stream)))
        })
    }

    fn resolve(&self, name: &str) -> BoxFuture<'static, Vec<String>> {
        let addresses = match name {
            ALL_HOSTS => self.listed().map(|host| self.network.address(host)).collect(),
            _ => vec![name.to_owned()],
        };
        Box::pin(async move { addresses })
    }
}

/// A name that stands for all nodes.
pub(crate) const ALL_HOSTS: &str = "nodes:21211";

impl HostNet {
    pub(crate) fn new(network: &Network, host: HostId, setup: &Setup) -> Self {
        Self { network: network.clone(), host, nodes: setup.nodes, lists_running: setup.renews() }
    }

    /// The hosts for which [`ALL_HOSTS`] stands.
    fn listed(&self) -> impl Iterator<Item = HostId> {
        (0..self.nodes).filter(|host| !self.lists_running || self.network.listens(*host))
    }

    /// Listens for peers from now on.
    pub(crate) fn listen(&self) -> Listener {
        let (network, host) = (self.network.clone(), self.network.global(self.host));
        network.state.lock().listen(host);
        Listener::Other(Box::new(Backlog { network, host }))
    }
}

struct Backlog {
    network: Network,
    host: HostId,
}

impl Listen for Backlog {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, SocketAddr)>> {
        Box::pin(async {
            let network = self.network.clone();
            let accepted =
                std::future::poll_fn(|cx| network.state.lock().poll_accept(self.host, cx));
            let stream = Stream { id: accepted.await, network: self.network.clone() };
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
