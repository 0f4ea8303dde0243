//! An outgoing connection without TLS, which names the cause when the callee speaks another protocol.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::env::world::Wire;
use crate::peer::refusals::{RefusalKind, Refusals};

/// Checks the first byte that the callee sends, because HTTP/2 would only report a protocol error.
pub(super) struct Plaintext {
    wire: Wire,
    /// The callee's address and the log, until the first byte has come.
    unchecked: Option<(String, Arc<Refusals>)>,
}

impl Plaintext {
    pub(super) fn new(wire: Wire, address: String, refusals: Arc<Refusals>) -> Self {
        Self { wire, unchecked: Some((address, refusals)) }
    }

    /// Replaces the error of a write with its cause, if the callee has replied before it hung up.
    fn explain(&mut self, context: &mut Context<'_>, error: io::Error) -> io::Error {
        if self.unchecked.is_none() {
            return error;
        }
        match Pin::new(self).poll_read(context, &mut ReadBuf::new(&mut [0])) {
            Poll::Ready(Err(cause)) if cause.kind() == io::ErrorKind::InvalidData => cause,
            Poll::Ready(_) | Poll::Pending => error,
        }
    }
}

impl AsyncRead for Plaintext {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.wire).poll_read(context, buffer))?;
        if let Some(first) = buffer.filled().get(before)
            && let Some((address, refusals)) = self.unchecked.take()
            && let Some(why) = other_protocol(*first)
        {
            refusals.log(RefusalKind::Dial, format_args!("cannot call {address}: {why}"));
            buffer.set_filled(before);
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, why)));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Plaintext {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.wire).poll_write(context, bytes);
        written.map_err(|error| self.explain(context, error))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.wire).poll_write_vectored(context, slices);
        written.map_err(|error| self.explain(context, error))
    }

    fn is_write_vectored(&self) -> bool {
        self.wire.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_shutdown(context)
    }
}

/// Tells a caller that its user is refused. Its request is read, because closing a socket with unread
/// bytes resets the connection, and a proxy would then drop the reason.
pub(super) async fn refuse_other_user(stream: &mut TcpStream) {
    let telling = async {
        stream.write_all(&[OTHER_USER]).await?;
        stream.shutdown().await?;
        tokio::io::copy(&mut stream.take(REQUEST_LEN_MAX), &mut tokio::io::sink()).await
    };
    // The caller is refused whether or not it listens.
    let _ = timeout(LINGER, telling).await;
}

const OTHER_USER: u8 = b'!';
const REQUEST_LEN_MAX: u64 = 64 * 1024;
const LINGER: Duration = Duration::from_millis(100);

/// Why a callee whose reply begins with `first` cannot be called. A plaintext peer begins with 0, or
/// with a byte whose top bit is set.
fn other_protocol(first: u8) -> Option<&'static str> {
    const TLS_ALERT: u8 = 0x15;
    match first {
        TLS_ALERT => Some(
            "the peer requires mutual TLS: set --secret-file, or --peer-ca, --peer-cert and \
             --peer-key",
        ),
        OTHER_USER => Some(
            "the peer refuses other users of its machine, such as a proxy: give all nodes and \
             agents --secret-file",
        ),
        b'A'..=b'Z' | b'-' => Some("this is not a peer port: name the port of --peer-listen"),
        _ => None,
    }
}
