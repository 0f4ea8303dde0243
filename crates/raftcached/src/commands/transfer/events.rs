//! Learns from a Redis which keys its clients write and delete, without changing its configuration.
//!
//! Client tracking (Redis 6) names each changed key, so that no other value is read again. Keyspace
//! notifications, if the operator has enabled them, tell a delete from an eviction. A thread takes
//! the messages as they come, because those that wait in the Redis count towards its `maxmemory`.

use std::collections::HashSet;
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use endpoint::RedisReply;
use engine::Database;
use xxhash_rust::xxh3::xxh3_128;

use super::access::Link;
use super::redis::ask;

/// The events of some time. Keys are kept as hashes.
#[derive(Debug, Default)]
pub(super) struct Events {
    /// `None` if any key may have changed. Tracking does not name the database.
    written: Option<HashSet<u128>>,
    deleted: HashSet<u128>,
}

/// The handle of the thread, which ends when the handle is dropped.
pub(super) struct Subscription {
    requests: Sender<Sender<io::Result<Events>>>,
    /// The source's instance when the subscription began.
    pub(super) instance: Option<String>,
    pub(super) tracks_writes: bool,
    /// Whether the configuration is known to announce deletes.
    pub(super) hears_deletes: bool,
}

impl Events {
    pub(super) fn knows_writes(&self) -> bool {
        self.written.is_some()
    }

    pub(super) fn may_have_written(&self, key: &[u8]) -> bool {
        self.written.as_ref().is_none_or(|all| all.contains(&xxh3_128(Database::split(key).1)))
    }

    pub(super) fn has_deleted(&self, key: &[u8]) -> bool {
        self.deleted.contains(&xxh3_128(key))
    }

    /// Adds the events of the time just before or after.
    pub(super) fn merge(&mut self, other: &Self) {
        self.written = self.written.as_ref().zip(other.written.as_ref()).map(|(a, b)| a | b);
        self.deleted.extend(&other.deleted);
    }

    fn note(&mut self, message: &[RedisReply]) {
        match message {
            [_, _, RedisReply::List(names)] => {
                self.written.take_if(|all| KEYS_MAX < all.len());
                if let Some(all) = &mut self.written {
                    all.extend(names.iter().filter_map(RedisReply::text).map(xxh3_128));
                }
            }
            // A flush, or a replica's full sync.
            [_, _, RedisReply::Null] => self.written = None,
            [_, _, RedisReply::Text(channel), RedisReply::Text(name)] => {
                let number = channel.strip_prefix(b"__keyevent@");
                let number = number.and_then(|rest| rest.strip_suffix(b"__:del"));
                let number = number.and_then(|it| str::from_utf8(it).ok()?.parse().ok());
                let key = number.and_then(Database::new).map(|it| xxh3_128(&it.join(name)));
                self.deleted.extend(key.filter(|_| self.deleted.len() < KEYS_MAX));
            }
            _ => {}
        }
    }
}

impl Subscription {
    /// Returns `None` if the server or the user's rights allow no subscription, or if a load balancer
    /// has chosen another server than `instance`.
    pub(super) fn start(mut link: Link, instance: Option<&str>) -> anyhow::Result<Option<Self>> {
        let info = ask(&mut link, "INFO server")?;
        let info = String::from_utf8_lossy(info.text().unwrap_or_default());
        let run_id = info.lines().find_map(|line| line.strip_prefix("run_id:"));
        let is_other = instance.zip(run_id).is_some_and(|(it, id)| !it.starts_with(id));
        if is_other || ask(&mut link, "PING")?.text().is_none() {
            return Ok(None);
        }
        let setting = ask(&mut link, "CONFIG GET notify-keyspace-events")?;
        let classes = setting.list().last().and_then(RedisReply::text).unwrap_or_default();
        let announces = classes.contains(&b'E') && classes.iter().any(|it| b"gA".contains(it));
        let id = ask(&mut link, "CLIENT ID")?.number().unwrap_or(0);
        let mut accepts = |command: &str| {
            let mut reply = ask(&mut link, command)?;
            // The first events say that any key may have changed, so these messages add nothing.
            while reply.list().first().and_then(RedisReply::text) == Some(b"message") {
                reply = link.connection.redis_receive()?;
            }
            anyhow::Ok(!matches!(reply, RedisReply::Error(_)))
        };
        let tracks_writes = accepts(&format!("CLIENT TRACKING ON REDIRECT {id} BCAST"))?
            && accepts("SUBSCRIBE __redis__:invalidate")?;
        let may_hear = accepts("PSUBSCRIBE __keyevent@*__:del")?;
        if !tracks_writes && !may_hear {
            return Ok(None);
        }
        let (requests, requested) = channel();
        std::thread::Builder::new().spawn(move || listen(link, &requested, tracks_writes))?;
        let (instance, hears_deletes) = (instance.map(str::to_owned), may_hear && announces);
        Ok(Some(Self { requests, instance, tracks_writes, hears_deletes }))
    }

    /// The events from the last call until now. Only after `ResourceBusy` can a later call succeed.
    pub(super) fn take(&self) -> io::Result<Events> {
        let (reply, replied) = channel();
        let events = self.requests.send(reply).ok().and_then(|()| replied.recv().ok());
        events.unwrap_or_else(|| Err(io::Error::other(ENDED)))
    }
}

fn listen(mut link: Link, requests: &Receiver<Sender<io::Result<Events>>>, tracks_writes: bool) {
    let mut events = Events::default();
    loop {
        let request = match requests.recv_timeout(DRAIN_EVERY) {
            Err(RecvTimeoutError::Disconnected) => return,
            request => request.ok(),
        };
        let drained = drain(&mut link, &mut events);
        if drained.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::ResourceBusy) {
            return;
        }
        if let Some(request) = request {
            let next = Events { written: tracks_writes.then(HashSet::new), ..Events::default() };
            drop(request.send(drained.map(|()| std::mem::replace(&mut events, next))));
        }
    }
}

/// Notes the messages about all acknowledged writes, which precede the reply to a ping.
fn drain(link: &mut Link, events: &mut Events) -> io::Result<()> {
    let ping = link.connection.redis_ask(&[(Database::FIRST, vec![b"PING"])]);
    let mut reply = ping?.pop().unwrap_or(RedisReply::Null);
    loop {
        match reply.list().first().and_then(RedisReply::text) {
            Some(b"pong") => return Ok(()),
            Some(_) => events.note(reply.list()),
            None => return Err(io::Error::other(ENDED)),
        }
        reply = link.connection.redis_receive()?;
    }
}

const ENDED: &str = "the subscription has ended";
const DRAIN_EVERY: Duration = Duration::from_millis(50);
/// Beyond this many keys in one round, all keys count as written, and further deletes as unproven.
const KEYS_MAX: usize = 1 << 20;
