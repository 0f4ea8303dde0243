//! Runs stock memcached and a node, and compares their replies.

use std::cell::Cell;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use frontend::testing::{self, OneNode};

/// A running memcached and a running node, whose threads end with the process.
pub(crate) struct Pair {
    memcached: Memcached,
    ours: SocketAddr,
    version: String,
    is_skipped: Cell<bool>,
}

impl Pair {
    /// Starts both servers. Without memcached, reports the test as skipped and returns `None`.
    pub(crate) fn start() -> io::Result<Option<Self>> {
        let Ok(output) = Command::new("memcached").arg("-V").output() else {
            skipped("memcached is not installed");
            return Ok(None);
        };
        let version = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        let memcached = Memcached::start()?;
        let ours = testing::serve(OneNode::default()).map_err(io::Error::other)?;
        Ok(Some(Self { memcached, ours, version, is_skipped: Cell::new(false) }))
    }

    /// Empties both servers, sends `stream` to each, and compares all replies until the connection
    /// closes.
    ///
    /// # Panics
    ///
    /// If the replies of [`REFERENCE`] differ in anything but cas uniques and the version.
    pub(crate) fn compare(&self, stream: &[u8]) -> io::Result<()> {
        let [theirs, ours] = [self.memcached.address, self.ours].map(|address| {
            // Delete instead of flushing, because a flush may also hit items stored in the same
            // second.
            let deletes = KEYS.map(|key| format!("delete {key} noreply\r\n")).concat();
            ask(address, format!("{deletes}mn\r\n").as_bytes())?;
            ask(address, stream).map(|replies| comparable(&replies))
        });
        let (theirs, ours) = (theirs?, ours?);
        let same = theirs.iter().zip(&ours).take_while(|(theirs, ours)| theirs == ours).count();
        if theirs != ours && self.version != REFERENCE {
            if !self.is_skipped.replace(true) {
                let (version, sent) = (&self.version, shown(stream));
                skipped(&format!("{version} may differ from {REFERENCE} on: {sent:.200}"));
            }
            return Ok(());
        }
        assert!(
            theirs == ours,
            "sent:\n  {}\nboth: ...{}\nmemcached:\n  {}\nwe:\n  {}",
            shown(stream),
            shown(theirs.get(same.saturating_sub(60)..same).unwrap_or_default()),
            shown(theirs.get(same..).unwrap_or_default()),
            shown(ours.get(same..).unwrap_or_default()),
        );
        Ok(())
    }
}

/// A stock memcached process, killed on drop.
pub(crate) struct Memcached {
    process: Child,
    pub(crate) address: SocketAddr,
}

impl Memcached {
    /// Starts memcached on a port that it chooses itself: one chosen here could be taken by another
    /// test before memcached listens on it.
    pub(crate) fn start() -> io::Result<Self> {
        let dir = tempfile::tempdir()?;
        let port_file = dir.path().join("port");
        let process = Command::new("memcached")
            .args(["-u", "root", "-t", "1", "-l", "127.0.0.1", "-p", "-1"])
            .env("MEMCACHED_PORT_FILENAME", &port_file)
            .stderr(Stdio::null())
            .spawn()?;
        let mut memcached = Self { process, address: (Ipv4Addr::LOCALHOST, 0).into() };
        let begun = Instant::now();
        while !port_file.exists() {
            if let Some(status) = memcached.process.try_wait()? {
                return Err(io::Error::other(format!("memcached ended: {status}")));
            }
            if DEADLINE < begun.elapsed() {
                return Err(io::Error::new(io::ErrorKind::TimedOut, "memcached did not come up"));
            }
            std::thread::yield_now();
        }
        let ports = std::fs::read_to_string(&port_file)?;
        let port = ports.lines().find_map(|line| line.strip_prefix("TCP INET: ")?.parse().ok());
        let port = port.ok_or_else(|| io::Error::other(format!("memcached's ports: {ports}")))?;
        memcached.address.set_port(port);
        Ok(memcached)
    }
}

impl Drop for Memcached {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Reports a skipped test to `tests/run`, bypassing cargo's output capture.
pub(crate) fn skipped(why: &str) {
    let _ = io::stderr().write_all(format!("\nSKIPPED: {why}\n").as_bytes());
}

fn ask(address: SocketAddr, stream: &[u8]) -> io::Result<Vec<u8>> {
    let mut socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(DEADLINE))?;
    socket.set_write_timeout(Some(DEADLINE))?;
    // The server may close early; its replies up to then are compared.
    let _ = socket.write_all(stream);
    let _ = socket.shutdown(Shutdown::Write);
    let mut replies = Vec::new();
    match socket.read_to_end(&mut replies) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(error),
        _ => Ok(replies),
    }
}

/// Replies without the numbers in which the two differ: cas uniques, and the version.
fn comparable(mut replies: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    while let Some((header, body)) = replies.split_first_chunk::<24>()
        && header[0] == BINARY_REPLY
    {
        let body_len = u32::from_be_bytes([header[8], header[9], header[10], header[11]]);
        let (body, rest) = body.split_at(body.len().min(body_len as usize));
        out.extend_from_slice(&header[..16]);
        out.push(u8::from(header[16..] != [0; 8]));
        out.extend_from_slice(if header[1] == BINARY_VERSION { b"version" } else { body });
        replies = rest;
    }
    while let Some(end) = replies.iter().position(|byte| *byte == b'\n') {
        let (line, rest) = replies.split_at(end + 1);
        let line = String::from_utf8_lossy(line);
        let words: Vec<_> = line.split(' ').collect();
        let value_len = match words.as_slice() {
            ["VALUE", _, _, len, ..] | ["VA", len, ..] => {
                len.trim_end().parse().map_or(0, |len: usize| len + 2)
            }
            _ => 0,
        };
        let is_cas = |(at, word): (usize, &str)| match words.first() {
            Some(&"VALUE") => at == 4,
            Some(&("HD" | "VA")) => word
                .strip_prefix('c')
                .is_some_and(|rest| rest.starts_with(|digit: char| digit.is_ascii_digit())),
            Some(&"VERSION") => at == 1,
            _ => false,
        };
        for (at, word) in words.iter().enumerate() {
            let word = if is_cas((at, word)) { "*" } else { word.trim_end() };
            out.extend_from_slice(word.as_bytes());
            out.push(b' ');
        }
        let (value, rest) = rest.split_at(rest.len().min(value_len));
        out.extend_from_slice(value);
        replies = rest;
    }
    out.extend_from_slice(replies);
    out
}

/// The beginning of `bytes`, readable.
fn shown(bytes: &[u8]) -> String {
    bytes.get(..bytes.len().min(4_000)).unwrap_or_default().escape_ascii().to_string()
}

/// The version whose replies raftcached reproduces. Versions differ in their error handling.
const REFERENCE: &str = "memcached 1.6.18";
/// All keys that the streams store.
const KEYS: [&str; 13] =
    ["a", "b", "c", "k", "n", "s", "x", "0", "noreply", "t\tb", "nope", "foo", "Zm9v"];
const BINARY_REPLY: u8 = 0x81;
const BINARY_VERSION: u8 = 0x0b;
const DEADLINE: Duration = Duration::from_secs(10);
