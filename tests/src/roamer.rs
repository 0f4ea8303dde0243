//! A client that behaves like an application: it has one connection, and reconnects after a close.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::{Undisturbed, Writers, connect, count, pause};

/// Sends one request each [`PERIOD`] on one connection, without waiting for replies. Two of three
/// are sets, half of them to fresh keys, so that no loss can hide under a later write; the others
/// overwrite a few keys, so that a reordering shows. The third request reads the last acknowledged
/// write of any client, because a stale read shows there first.
///
/// Latency counts from the moment a request was due, so that a stall or a reconnect shows in all
/// requests that it delayed.
///
/// A roaming client instead waits for each reply and then pauses, because a draining node needs a
/// gap between requests to close in good order.
pub(crate) struct Roamer<'a> {
    writers: &'a Writers,
    /// The prefix of this client's keys, unique among the clients of a journal.
    name: String,
    /// The endpoint that this client tries first.
    home: usize,
    /// The unanswered requests, oldest first.
    pending: VecDeque<Asked>,
    due: Instant,
    sequence: u64,
    /// A part of each key, incremented when outcomes are left unknown. A set that is applied late
    /// then cannot overwrite a newer one, which would look like a lost write.
    incarnation: u64,
}

/// How the connections of clients ended.
#[derive(Debug, Default)]
pub struct Partings {
    closed: AtomicU64,
    crossed: AtomicU64,
    failed: AtomicU64,
}

/// A request, until it is answered.
#[derive(Debug, Clone)]
struct Asked {
    key: String,
    due: Instant,
    sent_at: Instant,
    question: Question,
}

#[derive(Debug, Clone, Copy)]
enum Question {
    /// A set of this version.
    Set(u64),
    /// A get, with the lowest acceptable version and the version in the reply, once that is read.
    Get(u64, Option<u64>),
}

struct Connection {
    node: usize,
    /// The endpoint's liveness epoch when the connection was made.
    epoch: u64,
    stream: TcpStream,
    input: Vec<u8>,
    /// When the connection was last seen open.
    open_at: Instant,
}

/// A value that must not have been returned, or no reply at all: no fault excuses it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct WrongAnswer(String);

impl Partings {
    /// Connections closed by an endpoint in good order: between a reply and the next request.
    pub fn closed(&self) -> u64 {
        self.closed.load(Ordering::SeqCst)
    }

    /// The orderly closes that crossed a request in flight.
    ///
    /// This race is unavoidable, because the protocol cannot announce a close. The client retries
    /// the request on its next connection.
    pub fn crossed(&self) -> u64 {
        self.crossed.load(Ordering::SeqCst)
    }

    /// Connections that ended in any other way.
    pub fn failed(&self) -> u64 {
        self.failed.load(Ordering::SeqCst)
    }
}

impl<'a> Roamer<'a> {
    /// A client that has not connected yet.
    pub(crate) fn new(writers: &'a Writers, name: String, home: usize) -> Self {
        let (pending, due) = (VecDeque::new(), Instant::now());
        Self { writers, name, home, pending, due, sequence: 0, incarnation: 0 }
    }

    /// Sends requests until `stop`; then waits for the outstanding replies.
    pub(crate) fn run(mut self, stop: &AtomicBool) {
        while !stop.load(Ordering::SeqCst) || !self.pending.is_empty() {
            if let Err(why) = self.connect_and_drive(stop) {
                self.writers.violations.record(format!("{}: {why:#}", self.name));
                return;
            }
        }
    }

    /// Uses one connection until it ends. An error is a violation.
    fn connect_and_drive(&mut self, stop: &AtomicBool) -> Result<()> {
        let Some(mut connection) = self.connect()? else {
            // Nothing is due from an endpoint that is down.
            self.due = self.due.max(Instant::now());
            pause();
            return Ok(());
        };
        let steady = self.writers.roam.then(Undisturbed::now);
        let driven = self.drive(&mut connection, stop);
        let node = connection.node;
        let may_fail = self.writers.liveness.may_fail(node, connection.epoch);
        let partings = &self.writers.partings;
        match driven {
            Ok(true) => {}
            Ok(false) if !may_fail => {
                let Some(steady) = steady else {
                    bail!("endpoint {node} is up, and has closed the connection")
                };
                self.check_order(&connection, steady)?;
                partings.closed.fetch_add(1, Ordering::SeqCst);
                if !self.pending.is_empty() {
                    partings.crossed.fetch_add(1, Ordering::SeqCst);
                }
            }
            Err(why) if !may_fail || why.is::<WrongAnswer>() => {
                return Err(why.context(format!("endpoint {node}")));
            }
            Ok(false) | Err(_) => {
                partings.failed.fetch_add(1, Ordering::SeqCst);
                self.give_up();
                pause();
            }
        }
        Ok(())
    }

    /// Connects to the home endpoint or, if the client roams, to the next one that accepts. Returns
    /// `None` if every endpoint that was tried refuses and is allowed to fail.
    fn connect(&self) -> Result<Option<Connection>> {
        let Writers { ports, roam, liveness, .. } = self.writers;
        let mut refused = Ok(None);
        for step in 0..if *roam { ports.len() } else { 1 } {
            let node = (self.home + step) % ports.len();
            let epoch = liveness.epoch(node);
            let port = *ports.get(node).context("a port for each endpoint")?;
            match connect(port, SILENCE_MAX) {
                Ok(stream) => {
                    let (input, open_at) = (Vec::new(), Instant::now());
                    return Ok(Some(Connection { node, epoch, stream, input, open_at }));
                }
                Err(_) if self.writers.liveness.may_fail(node, epoch) => {}
                Err(error) => refused = Err(error).with_context(|| format!("endpoint {node}")),
            }
        }
        refused
    }

    /// True when stopped with every reply read, false when the endpoint has closed the connection.
    fn drive(&mut self, connection: &mut Connection, stop: &AtomicBool) -> Result<bool> {
        for asked in &mut self.pending {
            asked.send(connection)?;
        }
        loop {
            let stopped = stop.load(Ordering::SeqCst);
            if stopped && self.pending.is_empty() {
                return Ok(true);
            }
            let now = Instant::now();
            let waits = self.writers.roam && !self.pending.is_empty();
            if self.due <= now && !stopped && !waits {
                let mut asked = self.next_request();
                // The request is pending even if the send fails, because it may have arrived.
                let sent = asked.send(connection);
                self.pending.push_back(asked);
                self.due += *PERIOD;
                sent?;
            }
            if let Some(oldest) = self.pending.front() {
                self.check_silence(connection, oldest.sent_at.elapsed())?;
            }
            let until = self.due.saturating_duration_since(now).max(Duration::from_millis(1));
            connection.stream.set_read_timeout(Some(until))?;
            if !connection.receive()? {
                return Ok(false);
            }
            while let Some(line) = connection.take_line() {
                self.answered(&line)?;
                if self.writers.roam {
                    self.due = Instant::now() + *PERIOD;
                }
                let Connection { node, epoch, .. } = *connection;
                connection.epoch = self.writers.liveness.settle(node, epoch);
            }
        }
    }

    /// Only an endpoint that the test has stopped may say nothing for long.
    fn check_silence(&self, connection: &Connection, silence: Duration) -> Result<()> {
        let silent = format!("no reply for {silence:?}");
        if silence < SILENCE_MAX {
            return Ok(());
        }
        ensure!(
            self.writers.liveness.may_fail(connection.node, connection.epoch),
            WrongAnswer(silent)
        );
        bail!(silent)
    }

    fn next_request(&mut self) -> Asked {
        let journal = &self.writers.journal;
        self.sequence += 1;
        let (due, sent_at) = (self.due, Instant::now());
        if self.sequence.is_multiple_of(3)
            && let Some((key, floor)) = journal.freshest()
        {
            return Asked { key, due, sent_at, question: Question::Get(floor, None) };
        }
        let prefix = format!("{}-{}", self.name, self.incarnation);
        let key = match self.sequence % 2 {
            0 => format!("{prefix}-{}", self.sequence),
            _ => format!("{prefix}-hot{}", self.sequence % 16),
        };
        journal.issue(&key, self.sequence);
        Asked { key, due, sent_at, question: Question::Set(self.sequence) }
    }

    fn answered(&mut self, line: &str) -> Result<()> {
        let Some(mut asked) = self.pending.pop_front() else { bail!("{line:?} to nothing") };
        let journal = &self.writers.journal;
        match (asked.question, line.split(' ').collect::<Vec<_>>().as_slice()) {
            (Question::Set(version), ["STORED"]) => {
                journal.acknowledge(asked.key, version, asked.due);
            }
            (Question::Get(..), ["VALUE", key, "0", "20"]) if *key == asked.key => {
                self.pending.push_front(asked);
            }
            (Question::Get(floor, None), [digits]) if digits.len() == 20 => {
                asked.question = Question::Get(floor, Some(digits.parse()?));
                self.pending.push_front(asked);
            }
            (Question::Get(floor, found), ["END"]) => {
                let checked = journal.check(&asked.key, floor, found);
                checked.map_err(|why| WrongAnswer(why.to_string()))?;
                journal.answered(asked.due);
            }
            _ => {
                self.pending.push_front(asked);
                bail!("answered {line:?}");
            }
        }
        Ok(())
    }

    /// Checks that a close was orderly: the node has answered every request that it had time to
    /// read.
    fn check_order(&self, connection: &Connection, steady: Undisturbed) -> Result<()> {
        let torn =
            matches!(self.pending.front(), Some(Asked { question: Question::Get(_, Some(_)), .. }));
        ensure!(connection.input.is_empty() && !torn, "closed in the middle of a reply");
        let oldest = self.pending.front();
        let had = oldest.map(|oldest| connection.open_at.saturating_duration_since(oldest.sent_at));
        let had = had.unwrap_or_default();
        if CROSSING_MAX <= had {
            steady.excuse(&format!("closed with a request unanswered for {had:?}"))?;
        }
        Ok(())
    }

    /// Abandons the pending requests, and counts their writes as unknown.
    fn give_up(&mut self) {
        let sets = self.pending.iter().filter(|asked| matches!(asked.question, Question::Set(_)));
        self.writers.journal.leave_unknown(sets.count());
        self.pending.clear();
        self.incarnation += 1;
        self.due = self.due.max(Instant::now());
    }
}

impl Asked {
    fn send(&mut self, connection: &mut Connection) -> Result<()> {
        let key = &self.key;
        let request = match self.question {
            Question::Set(version) => format!("set {key} 0 0 20\r\n{version:020}\r\n"),
            Question::Get(..) => format!("get {key}\r\n"),
        };
        self.sent_at = Instant::now();
        match connection.stream.write_all(request.as_bytes()) {
            // The next read finds out whether the close was orderly.
            Err(error) if is_closed(&error) => Ok(()),
            other => Ok(other?),
        }
    }
}

impl Connection {
    /// Reads the available bytes; returns false at the end of the stream.
    fn receive(&mut self) -> Result<bool> {
        let (mut chunk, began) = ([0; 4096], Instant::now());
        match self.stream.read(&mut chunk) {
            Ok(0) => return Ok(false),
            Ok(len) => self.input.extend(chunk.iter().take(len)),
            Err(error) if is_nothing(&error) => {}
            Err(error) => return Err(error.into()),
        }
        self.open_at = began;
        Ok(true)
    }

    fn take_line(&mut self) -> Option<String> {
        let end = self.input.iter().position(|byte| *byte == b'\n')?;
        let line: Vec<u8> = self.input.drain(..=end).collect();
        Some(String::from_utf8_lossy(&line).trim_end_matches("\r\n").to_owned())
    }
}

fn is_nothing(error: &std::io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted)
}

fn is_closed(error: &std::io::Error) -> bool {
    matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset)
}

/// The interval between a client's requests. Six clients make 400 writes and 200 gets per second.
/// `REQUEST_PERIOD_MS` lowers the rate for emulated nodes.
static PERIOD: LazyLock<Duration> =
    LazyLock::new(|| Duration::from_millis(count("REQUEST_PERIOD_MS", 10, 10)));
/// The timeout for a reply, longer than every operation budget in use.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// A request that was sent this long before the connection was last seen open has not crossed the
/// close: the node had time to take it and to answer.
const CROSSING_MAX: Duration = Duration::from_millis(50);
