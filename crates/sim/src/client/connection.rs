//! The client's end of a connection: sends requests, and pairs the replies with them in order.

use std::collections::VecDeque;

use bytes::{Buf as _, BytesMut};
use futures_util::FutureExt as _;
use oracle::{Operation, Output};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

use super::codec::{NoReply, Reply, Request};
use crate::cluster::{Cluster, Port};
use crate::network::HostId;

/// A connection to an endpoint on the client's own machine.
pub(super) struct Connection {
    pub(super) endpoint: EndpointRun,
    pub(super) in_flight: VecDeque<Sent>,
    pub(super) is_closed: bool,
    /// When the last request succeeded.
    pub(super) succeeded_us: u64,
    /// See [`Connection::open`].
    pub(super) fraction_ms: u64,
    wall_ms: u64,
    stream: DuplexStream,
    unsent: Vec<u8>,
    received: BytesMut,
}

/// One run of an endpoint's process: the host and its start count.
pub(super) type EndpointRun = (HostId, u64);

/// A request in flight.
#[derive(Debug)]
pub(super) struct Sent {
    pub(super) request: Request,
    pub(super) call_us: u64,
}

impl Connection {
    /// Connects to the endpoint on `host`; `None` if none runs.
    ///
    /// Exptimes are whole seconds, but races with expiry need many short TTLs. The connection's
    /// wall clock therefore stands at `fraction_ms` before a full second, so that an absolute
    /// exptime gives a TTL with exactly this fraction.
    pub(super) fn open(cluster: &Cluster, host: HostId, fraction_ms: u64) -> Option<Self> {
        Self::open_at(cluster, (host, Port::Memcached), fraction_ms)
    }

    /// As [`Connection::open`], for either port.
    pub(super) fn open_at(
        cluster: &Cluster,
        (host, port): (HostId, Port),
        fraction_ms: u64,
    ) -> Option<Self> {
        let wall_ms = cluster.wall_ms(host).next_multiple_of(1000) - fraction_ms;
        Some(Self {
            endpoint: (host, cluster.starts(host)),
            in_flight: VecDeque::new(),
            is_closed: false,
            succeeded_us: 0,
            fraction_ms,
            wall_ms,
            stream: cluster.connect((host, port), SOCKET_LEN, wall_ms)?,
            unsent: Vec::new(),
            received: BytesMut::new(),
        })
    }

    /// Sends `requests` in one write.
    pub(super) fn send(&mut self, requests: Vec<Request>, call_us: u64) {
        for request in requests {
            request.encode(self.wall_ms, &mut self.unsent);
            self.in_flight.push_back(Sent { request, call_us });
        }
        self.write();
    }

    fn write(&mut self) {
        if !self.unsent.is_empty()
            && let Some(Ok(len)) = self.stream.write(&self.unsent).now_or_never()
        {
            self.unsent.drain(..len);
        }
    }

    /// Returns the oldest request with its reply, if that has arrived. An error is a violation.
    pub(super) fn receive(&mut self) -> Result<Option<(Sent, Reply)>, String> {
        let Some(sent) = self.in_flight.front() else { return Ok(None) };
        while !self.is_closed
            && let Some(read) = self.stream.read_buf(&mut self.received).now_or_never()
        {
            self.is_closed = read.unwrap_or(0) == 0;
        }
        let mut rest = &*self.received;
        match sent.request.decode(&mut rest) {
            Ok(reply) if rest.is_empty() || 1 < self.in_flight.len() => {
                self.received.advance(self.received.len() - rest.len());
                Ok(self.in_flight.pop_front().map(|sent| (sent, reply)))
            }
            Err(NoReply::Incomplete) => {
                self.write();
                Ok(None)
            }
            Ok(_) | Err(NoReply::Mismatch) => {
                let received = self.received.escape_ascii().to_string();
                Err(format!("`{received:.200}` is not the reply to {sent:?}"))
            }
        }
    }
}

impl Sent {
    /// One operation with an unknown outcome for each key.
    pub(super) fn operations(self, client: u32) -> impl Iterator<Item = Operation> {
        let Self { request: Request { keys, input, .. }, call_us } = self;
        keys.into_iter().map(move |key| Operation {
            client,
            key,
            call_us,
            return_us: None,
            input: input.clone(),
            output: Output::Unknown,
        })
    }
}

/// Sends `requests` on a connection of their own, and closes it without reading a reply.
pub(super) fn send_and_close(cluster: &Cluster, host: HostId, requests: &str) {
    if let Some(mut stream) =
        cluster.connect((host, Port::Memcached), requests.len(), cluster.wall_ms(host))
    {
        let written = stream.write_all(requests.as_bytes()).now_or_never();
        assert!(matches!(written, Some(Ok(()))), "the socket has room for all requests");
    }
}

/// The bytes that a socket buffers in each direction.
pub(super) const SOCKET_LEN: usize = 256 * 1024;
