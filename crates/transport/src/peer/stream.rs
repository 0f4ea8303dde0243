//! One connection to or from a peer, encrypted or not, and the identity of the peer.

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio_rustls::TlsStream;
use tonic::transport::server::Connected;

use crate::env::throttle::{Throttle, Throttled};
use crate::env::world::{Duplex, Wire};
use crate::peer::tls::{Admission, Judge, PeerTls, agent_name, node_name};

/// A connection to or from a peer.
pub struct PeerStream {
    io: Io,
    caller: Caller,
    /// The first byte, if it has been peeked and not yet read.
    first: Option<u8>,
    _permit: Option<OwnedSemaphorePermit>,
    /// `None` without TLS.
    admission: Option<Arc<Admission>>,
}

enum Io {
    Plain(Wire),
    Tls(Box<TlsStream<Wire>>),
    Wrapped(Box<dyn Duplex>),
}

impl Io {
    fn pinned(&mut self) -> Pin<&mut dyn Duplex> {
        Pin::new(match self {
            Self::Plain(wire) => wire,
            Self::Tls(stream) => &mut **stream,
            Self::Wrapped(stream) => &mut **stream,
        })
    }
}

/// The peer at the other end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Caller {
    /// The node of this name, proven by its certificate.
    Certified(String),
    /// An unauthenticated peer, because there is no TLS.
    Anybody,
    /// An agent, or a node of another cluster. It has few rights.
    Agent {
        /// The caller's IP address, if it is known.
        address: Option<IpAddr>,
        /// Whether the caller has an agent's certificate, which gives no right to move keys.
        is_restricted: bool,
    },
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Certified(name) => write!(f, "node `{name}`"),
            Self::Anybody => f.write_str("an unknown node"),
            Self::Agent { .. } => f.write_str("an agent"),
        }
    }
}

impl Caller {
    /// Whether the caller is an agent, or a node of another cluster.
    pub fn is_agent(&self) -> bool {
        matches!(self, Self::Agent { .. })
    }

    /// Whether the caller has only the rights of an agent's certificate.
    pub fn is_restricted(&self) -> bool {
        matches!(self, Self::Agent { is_restricted: true, .. })
    }

    /// Whether the caller may be the node called `name`.
    pub fn may_be(&self, name: &str) -> bool {
        match self {
            Self::Certified(certified) => certified == name,
            Self::Anybody => true,
            Self::Agent { .. } => false,
        }
    }
}

impl PeerStream {
    pub(crate) fn plain(wire: Wire) -> Self {
        Self {
            io: Io::Plain(wire),
            caller: Caller::Anybody,
            first: None,
            _permit: None,
            admission: None,
        }
    }

    /// Wraps a connection after its handshake. The certificate determines the caller.
    pub fn tls(stream: impl Into<TlsStream<Wire>>) -> Self {
        let stream = stream.into();
        let certificate = stream.get_ref().1.peer_certificates().unwrap_or_default().first();
        let caller = if certificate.and_then(agent_name).is_some() {
            Caller::Agent { address: None, is_restricted: true }
        } else {
            // The handshake refuses certificates without a name, and the empty default matches no
            // node.
            Caller::Certified(certificate.and_then(node_name).unwrap_or_default())
        };
        Self { io: Io::Tls(Box::new(stream)), caller, first: None, _permit: None, admission: None }
    }

    /// As [`PeerStream::tls`]. Reads fail once `tls` no longer trusts the peer.
    pub(crate) fn admitted(
        stream: impl Into<TlsStream<Wire>>,
        tls: &PeerTls,
        judge: Judge,
    ) -> Self {
        let stream = stream.into();
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let admission = tls.open.add(chain, judge);
        Self { admission: Some(admission), ..Self::tls(stream) }
    }

    /// Marks the connection as opened by an agent.
    pub(crate) fn of_agent(self, address: IpAddr) -> Self {
        let is_restricted = self.caller.is_agent();
        Self { caller: Caller::Agent { address: Some(address), is_restricted }, ..self }
    }

    /// Lets writes keep to `throttle`.
    pub(crate) fn throttled(self, throttle: Arc<Throttle>) -> Self {
        let stream: Box<dyn Duplex> = match self.io {
            Io::Plain(wire) => Box::new(wire),
            Io::Tls(stream) => stream,
            Io::Wrapped(stream) => stream,
        };
        Self { io: Io::Wrapped(Box::new(Throttled::new(stream, throttle))), ..self }
    }

    /// Registers an accepted connection with the runtime of `handle`.
    pub(crate) fn move_to(&mut self, handle: &Handle) -> io::Result<()> {
        match &mut self.io {
            Io::Plain(wire) => wire.move_to(handle),
            Io::Tls(stream) => stream.get_mut().0.move_to(handle),
            Io::Wrapped(_) => Ok(()),
        }
    }

    /// Counts the connection against a limit, until the stream is dropped.
    pub(crate) fn with_permit(self, permit: OwnedSemaphorePermit) -> Self {
        Self { _permit: Some(permit), ..self }
    }

    /// Peeks at the first byte without consuming it.
    pub(crate) async fn peek(&mut self) -> io::Result<()> {
        self.first = Some(self.read_u8().await?);
        Ok(())
    }

    /// The first byte, if it has been peeked and not yet read.
    pub(crate) fn first(&self) -> Option<u8> {
        self.first
    }

    /// The peer at the other end, as far as it is known.
    pub(crate) fn caller(&self) -> Caller {
        self.caller.clone()
    }
}

impl Connected for PeerStream {
    type ConnectInfo = Caller;

    fn connect_info(&self) -> Caller {
        self.caller()
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.admission.iter().try_for_each(|admission| admission.check(context))?;
        if 0 < buffer.remaining()
            && let Some(first) = self.first.take()
        {
            buffer.put_slice(&[first]);
            return Poll::Ready(Ok(()));
        }
        self.io.pinned().poll_read(context, buffer)
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.io.pinned().poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.io.pinned().poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        match &self.io {
            Io::Plain(wire) => wire.is_write_vectored(),
            Io::Tls(stream) => stream.is_write_vectored(),
            Io::Wrapped(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io.pinned().poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io.pinned().poll_shutdown(context)
    }
}
