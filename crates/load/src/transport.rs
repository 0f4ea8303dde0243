//! A blocking TCP connection, with or without TLS.

use std::cell::RefCell;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use rustls::{ClientConfig, ClientConnection};

#[derive(Debug)]
pub(crate) struct Transport {
    pub(crate) socket: TcpStream,
    tls: Option<Box<ClientConnection>>,
}

impl Transport {
    /// Connects within `patience`. With `tls`, the server's certificate must name its IP address.
    pub(crate) fn connect(
        address: SocketAddr,
        tls: Option<&Arc<ClientConfig>>,
        patience: Duration,
    ) -> anyhow::Result<Self> {
        let mut socket = TcpStream::connect_timeout(&address, patience)
            .with_context(|| format!("connecting to {address}"))?;
        socket.set_nodelay(true).context("setting TCP_NODELAY")?;
        socket.set_read_timeout(Some(PATIENCE)).context("setting a read timeout")?;
        socket.set_write_timeout(Some(PATIENCE)).context("setting a write timeout")?;
        let Some(config) = tls else { return Ok(Self { socket, tls: None }) };
        let mut tls = ClientConnection::new(Arc::clone(config), address.ip().into())?;
        tls.set_buffer_limit(None);
        tls.complete_io(&mut socket).with_context(|| format!("TLS handshake with {address}"))?;
        Ok(Self { socket, tls: Some(Box::new(tls)) })
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some(tls) = &mut self.tls else { return self.socket.write_all(bytes) };
        tls.writer().write_all(bytes)?;
        while tls.wants_write() {
            tls.write_tls(&mut self.socket)?;
        }
        Ok(())
    }

    /// Reads from the socket once, and appends to `input` what that gives, which may be nothing.
    /// Returns false at the end of the stream.
    pub(crate) fn receive(&mut self, input: &mut Vec<u8>) -> io::Result<bool> {
        let Some(tls) = &mut self.tls else {
            return BUFFER.with_borrow_mut(|buffer| {
                let len = self.socket.read(buffer)?;
                input.extend_from_slice(buffer.get(..len).unwrap_or_default());
                Ok(len != 0)
            });
        };
        tls.read_tls(&mut self.socket)?;
        tls.process_new_packets().map_err(io::Error::other)?;
        match tls.reader().read_to_end(input) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(true),
            ended => ended.map(|_| false),
        }
    }
}

pub(crate) const PATIENCE: Duration = Duration::from_secs(10);

thread_local! {
    /// All connections share one buffer, which stays in the processor's cache.
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; 64 * 1024]);
}
