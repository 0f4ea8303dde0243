//! A non-blocking connection, on which the requests of several users may be in flight.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;

use anyhow::{Context, Result, ensure};
use cluster_tests::Hosts;
use nix::errno::Errno;
use socket2::{Domain, Socket, Type};

use crate::pages::stores::Port;

pub(super) struct Connection {
    pub(super) socket: TcpStream,
    pub(super) input: Vec<u8>,
    pub(super) output: Vec<u8>,
    /// The users who wait for a reply, in the order of their requests.
    pub(super) waiting: VecDeque<usize>,
}

impl Connection {
    /// Begins to connect. Output stays in its buffer until the handshake is over.
    pub(super) fn open(hosts: &Hosts, port: Port) -> Result<Self> {
        let socket = hosts.at(port.host, || Ok(Socket::new(Domain::IPV4, Type::STREAM, None)?))?;
        socket.set_nonblocking(true)?;
        match socket.connect(&port.address.into()) {
            Err(error) if error.raw_os_error() == Some(Errno::EINPROGRESS as i32) => {}
            connected => connected.context("connecting")?,
        }
        let socket = TcpStream::from(socket);
        socket.set_nodelay(true)?;
        Ok(Self { socket, input: Vec::new(), output: Vec::new(), waiting: VecDeque::new() })
    }

    /// Sends as much output as the socket takes.
    pub(super) fn flush(&mut self) -> Result<()> {
        while !self.output.is_empty() {
            match self.socket.write(&self.output) {
                Ok(len) => drop(self.output.drain(..len)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error).context("sending"),
            }
        }
        Ok(())
    }

    /// Appends all that has arrived to the input.
    pub(super) fn fill(&mut self) -> Result<()> {
        let mut buffer = [0; 16 * 1024];
        loop {
            let len = match self.socket.read(&mut buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                read => read.context("receiving")?,
            };
            ensure!(len != 0, "the connection closed after \"{}\"", self.input.escape_ascii());
            self.input.extend_from_slice(buffer.get(..len).unwrap_or_default());
            if len < buffer.len() {
                return Ok(());
            }
        }
    }
}
