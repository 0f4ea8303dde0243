//! A connection to one address of a host name, which ends if a late lookup contradicts it.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::name::Name;

/// A connection that was made by name.
///
/// If it went to a remembered address, and the name server then gives other addresses, reading
/// fails: the old address may belong to another process, which would keep the connection for ever.
pub struct NamedStream<S> {
    stream: S,
    name: Arc<Name>,
    address: String,
    /// Set until the name server has confirmed the address, or has not.
    confirmation: Option<Pin<Box<dyn Future<Output = io::Result<()>> + Send + Sync>>>,
    /// [`Name::verified_count`] when the address was last checked.
    verified_count: u64,
    /// Whether a byte has arrived; `None` before the first attempt to read.
    has_replied: Option<bool>,
}

impl<S> NamedStream<S> {
    /// `answer_count` is the number of answers that the name had when the connect began.
    pub(super) fn new(stream: S, name: Arc<Name>, address: String, answer_count: u64) -> Self {
        let is_confirmed =
            answer_count < name.answer_count() && name.addresses().contains(&address);
        let (confirmation, has_replied) = (None, None);
        let mut named =
            Self { stream, name, address, confirmation, verified_count: 0, has_replied };
        if !is_confirmed {
            let confirm = Arc::clone(&named.name).confirm(named.address.clone(), answer_count);
            named.confirmation = Some(Box::pin(confirm));
        }
        named
    }
}

impl<S> Drop for NamedStream<S> {
    fn drop(&mut self) {
        // A paused process accepts connections, and would win each race.
        if self.has_replied == Some(false) {
            self.name.demote(&self.address);
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for NamedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(confirmation) = &mut self.confirmation
            && let Poll::Ready(result) = confirmation.as_mut().poll(context)
        {
            self.confirmation = None;
            result?;
        }
        let verified_count = self.name.verified_count();
        if self.verified_count != verified_count {
            self.name.check(&self.address)?;
            self.verified_count = verified_count;
        }
        self.has_replied.get_or_insert(false);
        let before_len = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        if before_len < buffer.filled().len() {
            self.has_replied = Some(true);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for NamedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
