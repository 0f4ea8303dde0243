//! The kinds of streams on which clients are served.

use std::os::fd::{AsFd, BorrowedFd};

use nix::libc::POLLRDHUP;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, Join};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::server::TlsStream;

/// A socket, with TLS or without, or the two halves of an exchange of datagrams.
pub(crate) trait ClientStream: AsyncRead + AsyncWrite + Unpin + Send {
    /// The connected socket, if there is one.
    fn socket(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    /// Whether the client stays connected between its requests.
    fn is_connection(&self) -> bool {
        true
    }

    /// Whether the client has closed or reset its side, even if input is still unread.
    fn has_hung_up(&self) -> bool {
        self.socket().is_some_and(|socket| {
            let closed = PollFd::new(socket, PollFlags::from_bits_retain(POLLRDHUP));
            poll(&mut [closed], PollTimeout::ZERO) == Ok(1)
        })
    }
}

impl ClientStream for TcpStream {
    fn socket(&self) -> Option<BorrowedFd<'_>> {
        Some(self.as_fd())
    }
}

impl ClientStream for UnixStream {
    fn socket(&self) -> Option<BorrowedFd<'_>> {
        Some(self.as_fd())
    }
}

impl<S: ClientStream> ClientStream for TlsStream<S> {
    fn socket(&self) -> Option<BorrowedFd<'_>> {
        self.get_ref().0.socket()
    }
}

impl ClientStream for DuplexStream {}

impl<W: AsyncWrite + Unpin + Send> ClientStream for Join<&[u8], W> {
    fn is_connection(&self) -> bool {
        false
    }
}
