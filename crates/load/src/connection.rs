//! One connection, and the replies that it waits for.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};

use crate::dialect::Answer;
use crate::items::Items;
use crate::tally::Tally;
use crate::transport::{PATIENCE, Transport};
use crate::{Operation, Random, Work};

#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) address: SocketAddr,
    pub(crate) stream: Transport,
    /// The connection stores the items whose index modulo the number of connections is `number`, so
    /// that no two connections store the same item.
    number: usize,
    random: Random,
    output: Vec<u8>,
    /// Bytes of replies, from `read_len` on.
    input: Vec<u8>,
    read_len: usize,
    pending: VecDeque<Pending>,
    /// The time at which the connection last sent or received bytes.
    pub(crate) active_at: Instant,
}

/// A request without a reply.
#[derive(Debug, Clone, Copy)]
struct Pending {
    operation: Operation,
    index: usize,
    /// The version that a set stores, or the oldest version that a get may find.
    version: u32,
    due: Instant,
    /// The request that follows the reply.
    then: Option<Operation>,
}

impl Connection {
    pub(crate) fn open(address: SocketAddr, number: usize) -> anyhow::Result<Self> {
        Ok(Self {
            address,
            stream: Transport::connect(address, PATIENCE)?,
            number,
            // A fixed seed gives every server the same keys in the same order.
            random: Random(number as u64),
            output: Vec::new(),
            input: Vec::new(),
            read_len: 0,
            pending: VecDeque::new(),
            active_at: Instant::now(),
        })
    }

    /// Abandons the pending requests, and connects to `address`.
    pub(crate) fn reopen(&mut self, address: SocketAddr) -> anyhow::Result<()> {
        self.pending.clear();
        self.input.clear();
        self.read_len = 0;
        self.stream = Transport::connect(address, PATIENCE_AGAIN)?;
        self.address = address;
        Ok(())
    }

    /// Sends the next requests of `work` in one write.
    pub(crate) fn ask(
        &mut self,
        items: &mut Items,
        work: &Work,
        due: Instant,
    ) -> anyhow::Result<()> {
        let count = items.count();
        for _ in 0..work.depth {
            let any = match work.is_skewed {
                true => self.random.skewed_below(count),
                false => self.random.below(count),
            };
            let gets = usize::try_from(work.gets_percent).unwrap_or(100);
            let own = any - any % work.connections + self.number;
            let own = if own < count { own } else { self.number.min(count - 1) };
            if work.then.is_some() {
                self.push(items, Operation::Get, own, due);
                self.pending.back_mut().into_iter().for_each(|get| get.then = work.then);
            } else if gets == 100 || 0 < gets && self.random.below(100) < gets {
                self.push(items, Operation::Get, any, due);
            } else {
                self.push(items, Operation::Set, own, due);
            }
        }
        self.flush()
    }

    /// Adds a request to those that [`Connection::flush`] sends.
    pub(crate) fn push(
        &mut self,
        items: &mut Items,
        operation: Operation,
        index: usize,
        due: Instant,
    ) {
        let version = match operation {
            Operation::Get | Operation::Touch => items.acknowledged(index),
            Operation::Set => items.next_version(index),
        };
        items.dialect.append_request(items, operation, (index, version), &mut self.output);
        self.pending.push_back(Pending { operation, index, version, due, then: None });
    }

    pub(crate) fn flush(&mut self) -> anyhow::Result<()> {
        self.active_at = Instant::now();
        let sent = self.stream.send(&self.output);
        self.output.clear();
        sent.with_context(|| format!("sending to {}", self.address))
    }

    /// Reads from the socket once, and checks all complete replies.
    pub(crate) fn receive(
        &mut self,
        items: &mut Items,
        seen: &mut Tally,
        is_strict: bool,
    ) -> anyhow::Result<()> {
        match self.stream.receive(&mut self.input) {
            Ok(false) => bail!("{} closed the connection", self.address),
            Ok(true) => {}
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(()),
            Err(error) => {
                return Err(error).with_context(|| format!("reading from {}", self.address));
            }
        }
        let now = Instant::now();
        self.active_at = now;
        while let Some(pending) = self.pending.front().copied() {
            let bytes = self.input.get(self.read_len..).unwrap_or_default();
            let asked = (pending.operation, pending.index);
            let Some((answer, len)) = items.dialect.reply(items, asked, bytes) else { break };
            let wrong = judge(answer, pending, items, seen);
            if let Some(wrong) = wrong.filter(|_| is_strict) {
                bail!("wrong reply from {} for item {}: {wrong}", self.address, pending.index);
            }
            seen.took(pending.operation, now.duration_since(pending.due));
            self.read_len += len;
            self.pending.pop_front();
            if let Some(write) = pending.then {
                self.push(items, write, pending.index, pending.due);
                self.flush()?;
            }
        }
        if self.pending.is_empty() && self.read_len < self.input.len() {
            bail!("{} sent more than it was asked for", self.address);
        }
        if self.read_len == self.input.len() {
            self.input.clear();
            self.read_len = 0;
        }
        Ok(())
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// The items of requests that have no reply.
    #[cfg(test)]
    pub(crate) fn asked(&self) -> impl Iterator<Item = usize> {
        self.pending.iter().map(|pending| pending.index)
    }

    /// Requests that have no reply.
    pub(crate) fn waiting(&self) -> u64 {
        self.pending.len() as u64
    }
}

/// Counts the answer in `seen`. Returns a description if the answer is wrong.
fn judge(
    answer: Answer<'_>,
    Pending { index, version, .. }: Pending,
    items: &mut Items,
    seen: &mut Tally,
) -> Option<String> {
    let counts = &mut seen.counts;
    match answer {
        Answer::Stored => {
            items.acknowledge(index, version);
            counts.stored += 1;
            None
        }
        Answer::Missing => {
            counts.misses += 1;
            counts.lost += u64::from(0 < version);
            (0 < version).then(|| format!("the item is lost, version {version} was acknowledged"))
        }
        Answer::Found(value) => {
            let Some(found) = items.version(index, value) else {
                counts.errors += 1;
                return Some("another value".to_owned());
            };
            counts.hits += 1;
            counts.stale += u64::from(found < version);
            (found < version).then(|| format!("version {found}, after {version} was acknowledged"))
        }
        Answer::Refused(line) => {
            counts.errors += 1;
            Some(line.get(..line.len().min(200)).unwrap_or_default().escape_ascii().to_string())
        }
    }
}

/// The timeout of a reconnect is short, because all other connections wait meanwhile.
const PATIENCE_AGAIN: Duration = Duration::from_millis(50);
