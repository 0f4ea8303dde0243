//! A memcached, a Redis, a node or an agent: lists, reads and writes items by the thousand.
//!
//! Source: `doc/protocol.txt` of memcached, "Meta Commands" and `lru_crawler metadump`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use endpoint::BlockingConnection;
use protocol::client::{Dialect, Found, Ttl, number};

use super::access::Access;
use super::listing::{ListedItem, Stats, UnnamedCount};
use super::{Item, UNNAMED, now, redis};

/// A server, to which requests are pipelined.
pub(super) struct Server {
    connection: BlockingConnection,
    address: String,
    /// Writing items requires meta commands.
    dialect: Dialect,
    /// The written items whose deadline was moved to January 2038, the server's last date.
    pub(super) shortened: u64,
    /// By how many seconds the clock of [`now`] is ahead of the server's.
    ahead_s: i64,
    /// `None` until the server has been asked.
    item_len_max: Option<u64>,
}

/// When an item may be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    /// No item has the key.
    Absent,
    /// The item under the key still has this cas unique.
    Unchanged(u64),
}

/// The outcome of a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Stored {
    /// The item was stored, and has this cas unique.
    Done(u64),
    /// The condition did not hold.
    Kept,
    /// The server replied with this error, which a retry would get again.
    Refused(String),
    /// The outcome is unknown. A second attempt may succeed.
    Failed(String),
}

impl Server {
    /// Connects to a server that items are written to.
    pub(super) fn open(access: &Access) -> anyhow::Result<Self> {
        let server = Self::open_source(access)?;
        let address = &server.address;
        ensure!(!server.is_redis(), "{address} is a Redis port: name the memcached port instead");
        ensure!(
            server.dialect != Dialect::Classic,
            "{} must be a node, an agent, or a memcached of version 1.6 or later",
            server.address
        );
        Ok(server)
    }

    /// Connects to a server that items are read from.
    pub(super) fn open_source(access: &Access) -> anyhow::Result<Self> {
        let (address, route) = access.route()?;
        let refused = |why: String| anyhow::anyhow!("{why}; {}", access.advice());
        let connection = BlockingConnection::open(&route).map_err(|error| {
            let why = format!("cannot connect to {address}: {error}");
            let is_absent = error.kind() == std::io::ErrorKind::ConnectionRefused;
            if is_absent { anyhow::anyhow!(why) } else { refused(why) }
        })?;
        let dialect = connection.dialect();
        let mut server =
            Self { connection, address, dialect, shortened: 0, ahead_s: 0, item_len_max: None };
        if dialect == Dialect::Classic {
            // A server that wants a password has refused the probe, too.
            server.stats().map_err(|error| refused(format!("{error:#}")))?;
        }
        Ok(server)
    }

    fn is_redis(&self) -> bool {
        self.connection.redis_databases().is_some()
    }

    /// Why [`Server::list`] has left items out.
    pub(super) fn why_unnamed(&self) -> &'static str {
        if self.is_redis() { redis::SKIPPED } else { UNNAMED }
    }

    /// By how many seconds two listings may differ about a deadline that has not changed.
    pub(super) fn jitter_s(&self) -> u64 {
        if self.is_redis() { redis::JITTER_S } else { 0 }
    }

    /// Passes each item that the server has to `take`.
    pub(super) fn list(
        &mut self,
        mut take: impl FnMut(ListedItem) -> anyhow::Result<()>,
    ) -> anyhow::Result<UnnamedCount> {
        if self.is_redis() {
            return redis::list(&mut self.connection, &mut take).with_context(|| self.lost());
        }
        // Prefer a walk of the hash table, where an item does not move when a client uses it.
        let list = if self.dialect != Dialect::Classic {
            &b"lru_crawler metadump hash\r\n"[..]
        } else {
            self.ahead_s = now().cast_signed() - self.stats()?.time.cast_signed();
            b"lru_crawler metadump all\r\n"
        };
        self.send(list)?;
        let (mut unnamed, began) = (0, Instant::now());
        loop {
            let line = self.line()?;
            let (address, shown) = (&self.address, line.escape_ascii());
            match line.as_slice() {
                b"OK" => {}
                b"END" => return Ok(unnamed),
                // memcached makes one list at a time.
                line if line.starts_with(b"BUSY") && began.elapsed() < BUSY_MAX => {
                    std::thread::sleep(BUSY_PAUSE);
                    self.send(list)?;
                }
                line if line.starts_with(b"SERVER_ERROR") => {
                    bail!("{address} has failed to list all items: {shown}")
                }
                line => match listed_from(line) {
                    Some(item) if self.dialect.can_name(&item.key) => take(item)?,
                    Some(_) => unnamed += 1,
                    None => bail!(
                        "{address} does not list its items: {shown}; if it is a node or an agent, \
                         run this with sudo on its machine, with --admin in place of --from; \
                         if it is a memcached, \
                         raftcached agent --move-from moves them without a list"
                    ),
                },
            }
        }
    }

    /// The items under these keys, as they are now.
    pub(super) fn read(&mut self, listed: &[ListedItem]) -> anyhow::Result<Vec<Option<Item>>> {
        let mut items = self.get(listed.iter().map(|listed| listed.key.as_slice()), true)?;
        if self.dialect == Dialect::Classic {
            // Without meta commands, only the listing has the deadline.
            let ends = |listed: &ListedItem| {
                listed.ends_at.map(|at| at.saturating_add_signed(self.ahead_s))
            };
            for (item, listed) in items.iter_mut().zip(listed) {
                item.iter_mut().for_each(|item| item.ends_at = ends(listed));
            }
        }
        Ok(items)
    }

    /// Like [`Self::read`], but asks only for deadlines and cas uniques.
    pub(super) fn look(&mut self, keys: &[&[u8]]) -> anyhow::Result<Vec<Option<Item>>> {
        self.get(keys.iter().copied(), false)
    }

    fn get<'a>(
        &mut self,
        keys: impl Iterator<Item = &'a [u8]> + Clone,
        wants_value: bool,
    ) -> anyhow::Result<Vec<Option<Item>>> {
        if self.is_redis() {
            let keys: Vec<_> = keys.collect();
            return redis::read(&mut self.connection, &keys).with_context(|| self.lost());
        }
        self.send_gets(keys.clone(), wants_value)?;
        keys.map(|key| self.item(key)).collect()
    }

    fn send_gets<'a>(
        &mut self,
        keys: impl Iterator<Item = &'a [u8]>,
        wants_value: bool,
    ) -> anyhow::Result<()> {
        let mut requests = Vec::new();
        keys.for_each(|key| self.dialect.put_get(key, wants_value, &mut requests));
        self.send(&requests)
    }

    fn item(&mut self, key: &[u8]) -> anyhow::Result<Option<Item>> {
        let found = self.dialect.parse_get(key, &self.line()?);
        let found = found.with_context(|| format!("cannot read an item from {}", self.address))?;
        let Some(Found { flags, ttl, cas, value_len }) = found else { return Ok(None) };
        let ends_at = match ttl {
            Ttl::Left(left) => Some(now().saturating_add(left.as_secs())),
            Ttl::Endless | Ttl::Unknown => None,
        };
        let value = value_len.map(|len| self.connection.value(len)).transpose();
        let value = value.with_context(|| self.lost())?.unwrap_or_default();
        Ok(Some(Item { key: key.to_vec(), flags, ends_at, value, cas }))
    }

    /// Writes the items whose keys are free. It looks first, because a refused `add` counts as a use
    /// of the existing item, which would then outlast sessions in a full cache.
    pub(super) fn add(&mut self, items: &[Item]) -> anyhow::Result<Vec<Stored>> {
        // An item over the limit is sent in any case, so that its refusal is reported.
        let len_max = self.item_len_max()?;
        let len =
            |item: &Item| engine::item_len(item.key.len(), item.flags, item.value.len() as u64);
        let keys = items.iter().filter(|item| len(item) <= len_max).map(|item| item.key.as_slice());
        let keys: Vec<_> = keys.filter(|key| self.dialect.can_name(key)).collect();
        self.send_gets(keys.iter().copied(), false)?;
        let mut taken = BTreeSet::new();
        for key in keys {
            // After an error, the write decides.
            if matches!(self.dialect.parse_get(key, &self.line()?), Ok(Some(_))) {
                taken.insert(key);
            }
        }
        let is_free = |item: &&Item| !taken.contains(item.key.as_slice());
        let writes: Vec<_> =
            items.iter().filter(is_free).map(|it| (it, Condition::Absent)).collect();
        let mut written = self.write(&writes)?.into_iter().peekable();
        let outcome = |item| written.next_if(|_| is_free(&item)).unwrap_or(Stored::Kept);
        Ok(items.iter().map(outcome).collect())
    }

    /// The server's `-I`, or no limit if it does not tell.
    fn item_len_max(&mut self) -> anyhow::Result<u64> {
        if self.item_len_max.is_none() {
            self.send(b"stats settings\r\n")?;
            while let Some(stat) = self.line()?.strip_prefix(b"STAT ") {
                let told = stat.strip_prefix(b"item_size_max ").and_then(number);
                self.item_len_max = self.item_len_max.or(told);
            }
        }
        Ok(*self.item_len_max.get_or_insert(u64::MAX))
    }

    /// Writes items, each where its condition holds.
    pub(super) fn write(&mut self, writes: &[(&Item, Condition)]) -> anyhow::Result<Vec<Stored>> {
        let now = now();
        let left = |item: &Item| item.ends_at.map(|at| at.saturating_sub(now));
        let (dialect, mut requests) = (self.dialect, Vec::new());
        let is_long = writes.iter().any(|(item, _)| Some(Dialect::RELATIVE_S_MAX) < left(item));
        let time = if is_long && dialect != Dialect::Full { self.stats()?.time } else { 0 };
        for (item, condition) in writes.iter().filter(|(item, _)| dialect.can_name(&item.key)) {
            let condition = match condition {
                Condition::Absent => "ME".to_owned(),
                Condition::Unchanged(cas) => format!("C{cas}"),
            };
            let exptime = left(item).map_or(Some(0), |left| dialect.exptime(left, time));
            self.shortened += u64::from(exptime.is_none());
            let (Item { flags, value, .. }, exptime) = (item, exptime.unwrap_or(i32::MAX.into()));
            let options = format!("{} c F{flags} T{exptime} {condition}", value.len());
            dialect.put_meta(b's', &item.key, &options, &mut requests);
            requests.extend_from_slice(value);
            requests.extend_from_slice(b"\r\n");
        }
        self.send(&requests)?;
        let replies = writes.iter().map(|(item, _)| match dialect.can_name(&item.key) {
            true => self.stored(),
            false => Ok(Stored::Refused(UNNAMED.to_owned())),
        });
        replies.collect()
    }

    /// Reports a scheduled backup for the server's metrics. Returns whether it knows the command.
    pub(super) fn report_backup(&mut self) -> anyhow::Result<bool> {
        if self.is_redis() {
            return Ok(false);
        }
        self.send(b"backup_done\r\n")?;
        Ok(self.line()? == b"OK")
    }

    fn stored(&mut self) -> anyhow::Result<Stored> {
        let line = self.line()?;
        let mut words = line.split(|byte| *byte == b' ');
        Ok(match words.next() {
            Some(b"HD") => {
                let cas = words.find_map(|word| word.strip_prefix(b"c")).and_then(number);
                Stored::Done(cas.unwrap_or_default())
            }
            Some(b"NS" | b"EX" | b"NF") => Stored::Kept,
            Some(b"SERVER_ERROR") if !LASTING.contains(&line.as_slice()) => {
                Stored::Failed(line.escape_ascii().to_string())
            }
            _ => Stored::Refused(line.escape_ascii().to_string()),
        })
    }

    /// Deletes each item that still has the given cas unique.
    pub(super) fn delete(&mut self, deletes: &[(&[u8], u64)]) -> anyhow::Result<()> {
        let mut requests = Vec::new();
        for (key, cas) in deletes {
            self.dialect.put_meta(b'd', key, &format!("C{cas}"), &mut requests);
        }
        self.send(&requests)?;
        // All replies are read first, so that the connection can be used for a retry.
        let replies: Vec<_> = deletes.iter().map(|_| self.stored()).collect::<Result<_, _>>()?;
        replies.into_iter().try_for_each(|reply| match reply {
            Stored::Done(_) | Stored::Kept => Ok(()),
            Stored::Failed(why) | Stored::Refused(why) => {
                bail!("{} replies to md: {why}", self.address)
            }
        })
    }

    /// Fails if the server's listing lacks the keys of other clusters, as in release 0.1.
    pub(super) fn check_lists_all(&mut self) -> anyhow::Result<()> {
        if self.is_redis() {
            return Ok(());
        }
        self.send(b"stats cluster\r\n")?;
        let (mut share, mut lists_all) = (None, false);
        // The last line is `END`, or `ERROR` from a memcached.
        while let Some(stat) = self.line()?.strip_prefix(b"STAT ") {
            share = share.or(stat.strip_prefix(b"key_share_ppm ").and_then(number));
            lists_all |= stat.starts_with(b"lists_all_clusters ");
        }
        match share {
            Some(share @ ..engine::ALL_PPM) if !lists_all => bail!(
                "{} lists only the {} of the keys that its own cluster holds: upgrade the nodes",
                self.address,
                replication::status::percent(share)
            ),
            _ => Ok(()),
        }
    }

    pub(super) fn stats(&mut self) -> anyhow::Result<Stats> {
        if self.is_redis() {
            return redis::stats(&mut self.connection).with_context(|| self.lost());
        }
        self.send(b"stats\r\n")?;
        let mut stats = Stats::default();
        loop {
            let line = self.line()?;
            if line == b"END" {
                return Ok(stats);
            }
            let text = str::from_utf8(&line).ok().and_then(|line| line.strip_prefix("STAT "));
            let text = text.with_context(|| {
                format!("{} replies to stats: {}", self.address, line.escape_ascii())
            })?;
            let (name, value) = text.split_once(' ').unwrap_or((text, ""));
            let value = number(value.as_bytes()).unwrap_or_default();
            match name {
                "time" => stats.time = value,
                "evictions" => stats.evictions = value,
                "cmd_flush" => stats.flushes = value,
                _ => {}
            }
            if name.contains("evict") || name == "slab_reassign_busy_deletes" {
                stats.removals = stats.removals.wrapping_add(value);
            }
        }
    }

    fn send(&mut self, requests: &[u8]) -> anyhow::Result<()> {
        self.connection.send(requests).with_context(|| self.lost())
    }

    fn line(&mut self) -> anyhow::Result<Vec<u8>> {
        self.connection.line().with_context(|| self.lost())
    }

    fn lost(&self) -> String {
        format!("the connection to {} failed", self.address)
    }
}

/// `key=<percent-encoded> exp=... la=... cas=N fetch=... cls=N size=N`.
fn listed_from(line: &[u8]) -> Option<ListedItem> {
    let mut words = line.split(|byte| *byte == b' ');
    let key = decoded(words.next()?.strip_prefix(b"key=")?)?;
    let mut listed = ListedItem { key, len: 0, ends_at: None, cas: 0 };
    for word in words {
        if let Some(cas) = word.strip_prefix(b"cas=") {
            listed.cas = number(cas)?;
        } else if let Some(len) = word.strip_prefix(b"size=") {
            listed.len = usize::try_from(number(len)?).ok()?;
        } else if let Some(ends_at) = word.strip_prefix(b"exp=") {
            // -1 is never.
            listed.ends_at = number(ends_at);
        }
    }
    Some(listed)
}

/// Decodes percent encoding.
fn decoded(text: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(text.len());
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        out.push(match byte {
            b'%' => {
                let digits = [*bytes.next()?, *bytes.next()?];
                u8::from_str_radix(str::from_utf8(&digits).ok()?, 16).ok()?
            }
            byte => *byte,
        });
    }
    Some(out)
}

/// The time for which a memcached may be busy with another client's listing.
const BUSY_MAX: Duration = Duration::from_secs(30);
const BUSY_PAUSE: Duration = Duration::from_millis(50);
/// Errors that the next attempt would get as well.
const LASTING: [&[u8]; 2] =
    [b"SERVER_ERROR object too large for cache", b"SERVER_ERROR out of memory storing object"];

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use clap::Parser as _;

    use super::super::access::Target;
    use super::*;

    #[derive(clap::Parser)]
    struct Words {
        #[command(flatten)]
        target: Target,
    }

    #[test]
    fn a_delete_that_the_server_could_not_execute_is_an_error() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let words = Words::parse_from(["-", "--to", &listener.local_addr().unwrap().to_string()]);
        let server = std::thread::spawn(move || {
            let mut stream = listener.accept().unwrap().0;
            stream.write_all(b"MN\r\nMN\r\nSERVER_ERROR no quorum\r\nHD\r\nHD\r\nNF\r\n").unwrap();
            stream
        });
        let mut node = Server::open(&words.target.access()).unwrap();
        let _open = server.join().unwrap();
        let deletes = [(&b"a"[..], 1), (b"b", 2)];
        assert!(node.delete(&deletes).unwrap_err().to_string().ends_with("no quorum"));
        node.delete(&deletes).unwrap();
    }

    #[test]
    fn a_line_of_a_listing() {
        let line = b"key=a%20b exp=1797851850 la=1797851750 cas=4 fetch=no cls=1 size=69";
        let want =
            ListedItem { key: b"a b".to_vec(), len: 69, ends_at: Some(1_797_851_850), cas: 4 };
        assert_eq!(listed_from(line), Some(want));
        assert_eq!(listed_from(b"ERROR"), None);
        assert_eq!(listed_from(b"key=a%2"), None);
        assert_eq!(listed_from(b"key=a exp=-1").and_then(|item| item.ends_at), None);
    }
}
