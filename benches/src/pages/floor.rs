//! The floor of a page view: a skeleton that sends raftcached's messages, and does nothing else.
//!
//! Each process has one thread and one epoll loop. There is no consensus and no handling of
//! failures, so no implementation of this path can be much cheaper.
//!
//! ```text
//!   clients ──▶ agent ── get, set ──▶ leader ── set ──▶ two followers
//!                     ◀── reply ─────        ◀── ack ── the first one counts
//! ```

use std::collections::{HashMap, VecDeque};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};

use anyhow::{Context, Result, bail};
use nix::errno::Errno;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};

use super::stores::PORT;

/// One process. The first `upstream` connections are those that it has opened.
#[derive(Default)]
struct Skeleton {
    connections: Vec<Connection>,
    upstream: usize,
    /// By key: the reply to a `get`.
    items: HashMap<Vec<u8>, Vec<u8>>,
    /// On the leader: the writes without an ack, each with its connection and its tag.
    waiting: VecDeque<(usize, u32, Vec<u8>)>,
    committed: u32,
}

struct Connection {
    stream: TcpStream,
    input: Vec<u8>,
    output: Vec<u8>,
}

/// Runs a process that calls `peers`: an agent has one, the leader two, and a follower none.
///
/// # Errors
///
/// If a connection fails.
pub(crate) fn run(peers: &[Ipv4Addr]) -> Result<()> {
    let (epoll, mut skeleton) = (Epoll::new(EpollCreateFlags::empty())?, Skeleton::default());
    for peer in peers {
        skeleton.add(TcpStream::connect((*peer, PORT))?, &epoll)?;
    }
    skeleton.upstream = peers.len();
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT))?;
    epoll.add(&listener, EpollEvent::new(EpollFlags::EPOLLIN, LISTENER))?;
    let (mut events, mut buffer) = ([EpollEvent::empty(); 256], vec![0; 64 * 1024]);
    let mut written = Vec::new();
    loop {
        let count = match epoll.wait(&mut events, EpollTimeout::NONE) {
            Err(Errno::EINTR) => continue,
            count => count?,
        };
        for event in events.iter().take(count) {
            match event.data() {
                LISTENER => skeleton.add(listener.accept()?.0, &epoll)?,
                from => skeleton.read(from.try_into()?, &mut buffer, &epoll, &mut written)?,
            }
        }
        for to in written.drain(..) {
            let Connection { stream, output, .. } = skeleton.connection(to)?;
            stream.write_all(output)?;
            output.clear();
        }
    }
}

impl Skeleton {
    fn add(&mut self, stream: TcpStream, epoll: &Epoll) -> Result<()> {
        stream.set_nodelay(true)?;
        epoll.add(&stream, EpollEvent::new(EpollFlags::EPOLLIN, self.connections.len() as u64))?;
        self.connections.push(Connection { stream, input: Vec::new(), output: Vec::new() });
        Ok(())
    }

    fn connection(&mut self, number: usize) -> Result<&mut Connection> {
        self.connections.get_mut(number).context("no such connection")
    }

    /// Handles the bytes of one connection, and adds the connections with output to `written`.
    fn read(
        &mut self,
        from: usize,
        buffer: &mut [u8],
        epoll: &Epoll,
        written: &mut Vec<usize>,
    ) -> Result<()> {
        let is_client = self.upstream == 1 && from != 0;
        let connection = self.connection(from)?;
        let len = connection.stream.read(buffer).unwrap_or(0);
        if len == 0 {
            return Ok(epoll.delete(&connection.stream)?);
        }
        let mut input = std::mem::take(&mut connection.input);
        input.extend(buffer.get(..len).unwrap_or_default());
        let mut rest = &input[..];
        while let Some((tag, body)) =
            if is_client { next_request(&mut rest, from) } else { next_frame(&mut rest) }
        {
            self.handle(from, tag, body, written)?;
        }
        input.drain(..input.len() - rest.len());
        self.connection(from)?.input = input;
        Ok(())
    }

    fn handle(&mut self, from: usize, tag: u32, body: &[u8], to: &mut Vec<usize>) -> Result<()> {
        match (self.upstream, from < self.upstream) {
            // The agent tags a request with the number of its client.
            (1, false) => self.send(0, tag, body, to),
            (1, true) => {
                to.push(tag as usize);
                self.connection(tag as usize)?.output.extend(body);
                Ok(())
            }
            (0, _) => self.apply(body).and_then(|_| self.send(from, tag, &[], to)),
            (_, false) if body.starts_with(b"get ") => {
                self.apply(body).and_then(|reply| self.send(from, tag, &reply, to))
            }
            (_, false) => {
                self.waiting.push_back((from, tag, body.to_vec()));
                let index = self.committed + u32::try_from(self.waiting.len())?;
                (0..self.upstream).try_for_each(|follower| self.send(follower, index, body, to))
            }
            (_, true) if tag <= self.committed => Ok(()),
            (_, true) => {
                let (from, tag, body) = self.waiting.pop_front().context("an ack too many")?;
                self.committed += 1;
                self.apply(&body).and_then(|reply| self.send(from, tag, &reply, to))
            }
        }
    }

    fn send(&mut self, to: usize, tag: u32, body: &[u8], written: &mut Vec<usize>) -> Result<()> {
        let head = [u32::try_from(body.len())?, tag].map(u32::to_be_bytes);
        let output = &mut self.connection(to)?.output;
        output.extend(head.as_flattened());
        output.extend(body);
        written.push(to);
        Ok(())
    }

    /// Executes a request of the text protocol, and returns its reply.
    fn apply(&mut self, request: &[u8]) -> Result<Vec<u8>> {
        let (line, value) = first_line(request).context("no line")?;
        let mut words = line.split(' ');
        Ok(match [(); 5].map(|()| words.next().unwrap_or_default()) {
            ["get", key, ..] => {
                self.items.get(key.as_bytes()).cloned().unwrap_or_else(|| b"END\r\n".to_vec())
            }
            ["set", key, flags, _, len] => {
                let head = format!("VALUE {key} {flags} {len}\r\n");
                self.items.insert(key.into(), [head.as_bytes(), value, b"END\r\n"].concat());
                b"STORED\r\n".to_vec()
            }
            ["touch", ..] => b"TOUCHED\r\n".to_vec(),
            _ => bail!("the skeleton does not know `{line}`"),
        })
    }
}

fn first_line(bytes: &[u8]) -> Option<(&str, &[u8])> {
    let (line, rest) = bytes.split_at(bytes.iter().position(|byte| *byte == b'\n')? + 1);
    Some((str::from_utf8(line).ok()?.trim_end(), rest))
}

/// Removes a complete request of the client `from`.
fn next_request<'a>(input: &mut &'a [u8], from: usize) -> Option<(u32, &'a [u8])> {
    let (line, rest) = first_line(input)?;
    let value_len = line.strip_prefix("set ").and_then(|it| it.rsplit(' ').next()?.parse().ok());
    let len = input.len() - rest.len() + value_len.map_or(0, |len: usize| len + 2);
    Some((from.try_into().ok()?, input.split_off(..len)?))
}

/// Removes a complete frame: four bytes of length, four of its tag, and its body.
fn next_frame<'a>(input: &mut &'a [u8]) -> Option<(u32, &'a [u8])> {
    let (len, rest) = input.split_first_chunk()?;
    let (tag, rest) = rest.split_first_chunk()?;
    let (body, rest) = rest.split_at_checked(u32::from_be_bytes(*len) as usize)?;
    *input = rest;
    Some((u32::from_be_bytes(*tag), body))
}

const LISTENER: u64 = u64::MAX;
