//! Connects to a peer, and verifies its name.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tower_service::Service;

use crate::env::throttle::Throttle;
use crate::env::world::{Net, Wire};
use crate::peer::plaintext::Plaintext;
use crate::peer::refusals::{RefusalKind, Refusals};
use crate::peer::stream::{Caller, PeerStream};
use crate::peer::tls::{PeerTls, reason};

/// Makes the connections of one channel. The channel applies the timeout.
#[derive(Clone)]
pub struct Dial {
    /// `host:port`.
    pub address: String,
    /// The node that must answer there, if it is known.
    pub name: Option<String>,
    /// `None` for plain TCP.
    pub tls: Option<Arc<PeerTls>>,
    /// Limits the log lines about refused connections.
    pub refusals: Arc<Refusals>,
    /// The real or simulated network.
    pub net: Arc<dyn Net>,
    /// Limits the connection's rate.
    pub throttle: Option<Arc<Throttle>>,
    /// A shorter timeout for the part before the TLS handshake.
    pub tcp_limit: Option<Duration>,
    /// When the channel last began to connect.
    pub dialed_at: DialedAt,
}

/// Shared by the clones of a [`Dial`].
pub type DialedAt = Arc<Mutex<Option<Instant>>>;

impl Dial {
    /// Connects to the peer.
    ///
    /// # Errors
    ///
    /// If there is no answer, or another node answers.
    pub(crate) async fn connect(self) -> io::Result<PeerStream> {
        let stream = self.connect_freely().await?;
        Ok(self.throttle.into_iter().fold(stream, PeerStream::throttled))
    }

    async fn connect_freely(&self) -> io::Result<PeerStream> {
        let connecting = self.net.connect(&self.address);
        let stream = match self.tcp_limit {
            Some(limit) => tokio::time::timeout(limit, connecting).await??,
            None => connecting.await?,
        };
        let Some(tls) = &self.tls else {
            let (address, refusals) = (self.address.clone(), Arc::clone(&self.refusals));
            return Ok(PeerStream::plain(Wire::Other(Box::new(Plaintext::new(
                stream, address, refusals,
            )))));
        };
        let nobody = ServerName::IpAddress(std::net::Ipv4Addr::UNSPECIFIED.into());
        let judge = tls.judge();
        let connected = TlsConnector::from(tls.client()).connect(nobody, stream).await;
        let stream = connected.inspect_err(|error| self.log_failure(error))?;
        let stream = PeerStream::admitted(stream, tls, judge);
        if let (Some(wanted), Caller::Certified(found)) = (&self.name, stream.caller())
            && found != *wanted
        {
            let address = &self.address;
            let error = io::Error::other(format!(
                "the peer at {address} has the certificate of node `{found}`, expected `{wanted}`"
            ));
            self.refusals.log(RefusalKind::Dial, format_args!("{error}"));
            return Err(error);
        }
        Ok(stream)
    }

    /// Logs TLS errors, but not a peer that merely disconnects during the handshake.
    fn log_failure(&self, error: &io::Error) {
        if let Some(error) = tls_cause(error) {
            let why = reason(error);
            let address = &self.address;
            self.refusals.log(
                RefusalKind::Dial,
                format_args!("TLS handshake with peer {address} failed: {why}"),
            );
        }
    }
}

impl Service<Uri> for Dial {
    type Response = TokioIo<PeerStream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _address: Uri) -> Self::Future {
        *self.dialed_at.lock() = Some(Instant::now());
        let connecting = self.clone().connect();
        Box::pin(async { Ok(TokioIo::new(connecting.await?)) })
    }
}

/// The TLS error in the chain of causes of `error`, if there is one.
pub fn tls_cause<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a rustls::Error> {
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(error) = error.downcast_ref::<rustls::Error>() {
            return Some(error);
        }
        // `io::Error::source` skips the wrapped error.
        let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        next = match inner {
            Some(inner) => Some(inner),
            None => error.source(),
        };
    }
    None
}
