//! A blocking TCP connection.

use std::cell::RefCell;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::Context as _;

#[derive(Debug)]
pub(crate) struct Transport {
    pub(crate) socket: TcpStream,
}

impl Transport {
    /// Connects within `patience`.
    pub(crate) fn connect(address: SocketAddr, patience: Duration) -> anyhow::Result<Self> {
        let socket = TcpStream::connect_timeout(&address, patience)
            .with_context(|| format!("connecting to {address}"))?;
        socket.set_nodelay(true).context("setting TCP_NODELAY")?;
        socket.set_read_timeout(Some(PATIENCE)).context("setting a read timeout")?;
        socket.set_write_timeout(Some(PATIENCE)).context("setting a write timeout")?;
        Ok(Self { socket })
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.socket.write_all(bytes)
    }

    /// Reads from the socket once, and appends to `input`. Returns false at the end of the stream.
    pub(crate) fn receive(&mut self, input: &mut Vec<u8>) -> io::Result<bool> {
        BUFFER.with_borrow_mut(|buffer| {
            let len = self.socket.read(buffer)?;
            input.extend_from_slice(buffer.get(..len).unwrap_or_default());
            Ok(len != 0)
        })
    }
}

pub(crate) const PATIENCE: Duration = Duration::from_secs(10);

thread_local! {
    /// All connections share one buffer, which stays in the processor's cache.
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; 64 * 1024]);
}
