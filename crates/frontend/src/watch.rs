//! `watch`: sends the events of this node to clients, as lines.
//!
//! ```text
//!   sessions ──log──▶ Watchers ──▶ one bounded queue per watcher ──▶ its connection
//! ```
//!
//! Events never wait for a watcher: an event that does not fit into the queue is skipped, and the
//! watcher receives the number of skipped events. Without watchers, an event costs one atomic load.
//!
//! # Source
//!
//! memcached's `logger.c`. Its events of the proxy, disk storage and background threads do not
//! exist here. Evictions are those of all clusters; other events are those of this endpoint's clients.

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::SystemTime;

use engine::{Listed, Missing, Outcome, Page, StoreMode, UnixMillis};
use parking_lot::Mutex;
use protocol::WatchTopics;
use tokio::sync::Notify;

/// All watchers of one node.
#[derive(Debug, Default)]
pub(crate) struct Watchers {
    /// The union of the events that watchers want.
    wanted: AtomicU8,
    event_count: AtomicU64,
    sent_len: AtomicU64,
    skipped_count: AtomicU64,
    watchers: Mutex<Vec<Weak<Watcher>>>,
}

/// One connection that watches.
#[derive(Debug)]
pub(crate) struct Watcher {
    topics: WatchTopics,
    queue: Mutex<Queue>,
    /// Notified when a line is queued.
    pub(crate) filled: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    lines: Vec<u8>,
    skipped_count: u64,
}

/// A store, as it is shown once its outcome is known.
#[derive(Debug)]
pub(crate) struct WatchedStore {
    pub(crate) key: Box<[u8]>,
    pub(crate) name: &'static str,
    pub(crate) value_len: usize,
    pub(crate) fd: i32,
}

impl Watchers {
    /// Registers a watcher until it is dropped; `None` if there are too many.
    pub(crate) fn add(&self, topics: WatchTopics) -> Option<Arc<Watcher>> {
        let mut watchers = self.watchers.lock();
        watchers.retain(|watcher| 0 < watcher.strong_count());
        if WATCHER_COUNT_MAX <= watchers.len() {
            return None;
        }
        let watcher = Arc::new(Watcher { topics, queue: Mutex::default(), filled: Notify::new() });
        watchers.push(Arc::downgrade(&watcher));
        self.wanted.fetch_or(topics.bits(), Ordering::Relaxed);
        Some(watcher)
    }

    /// The number of watchers, the bytes queued for them, and the lines skipped.
    pub(crate) fn figures(&self) -> (u64, u64, u64) {
        let watchers = self.watchers.lock();
        let count = watchers.iter().filter(|watcher| 0 < watcher.strong_count()).count();
        let sent_len = self.sent_len.load(Ordering::Relaxed);
        (count as u64, sent_len, self.skipped_count.load(Ordering::Relaxed))
    }

    /// Whether a client watches events of one of these kinds.
    pub(crate) fn wants(&self, topics: WatchTopics) -> bool {
        self.wanted.load(Ordering::Relaxed) & topics.bits() != 0
    }

    /// Reports a read. `found` is the length of the value, or the reason for the miss.
    pub(crate) fn fetched(&self, key: &[u8], found: Result<usize, Missing>, fd: i32) {
        let (status, class, value_len) = match found {
            Ok(value_len) => ("found", 1, value_len),
            Err(Missing::Absent) => ("not_found", 0, 0),
            Err(Missing::Expired) => ("expired", 0, 0),
            Err(Missing::Flushed) => ("flushed", 0, 0),
        };
        self.broadcast(WatchTopics::FETCHERS, |line| {
            line.extend_from_slice(b"type=item_get key=");
            protocol::uri_encode(key, line);
            let rest = format!(" status={status} clsid={class} cfd={fd} size={value_len}");
            line.extend_from_slice(rest.as_bytes());
        });
    }

    /// Reports the outcome of a store.
    pub(crate) fn stored(&self, store: &WatchedStore, outcome: &Outcome) {
        let WatchedStore { key, name, value_len, fd } = store;
        let status = status(outcome);
        self.broadcast(WatchTopics::MUTATIONS, |line| {
            line.extend_from_slice(b"type=item_store key=");
            protocol::uri_encode(key, line);
            let class = u8::from(status == "stored");
            let rest = format!(
                " status={status} cmd={name} ttl=0 clsid={class} cfd={fd} size={value_len}"
            );
            line.extend_from_slice(rest.as_bytes());
        });
    }

    /// Reports a page of evictions to the watcher that has fetched it.
    pub(crate) fn evicted(&self, watcher: &Watcher, page: &Page) {
        watcher.queue.lock().skipped_count += page.skipped;
        self.skipped_count.fetch_add(page.skipped, Ordering::Relaxed);
        let left_s = |deadline: UnixMillis| deadline.0.saturating_sub(page.at.0).div_ceil(1000);
        for Listed { key, value_len, deadline, usage, .. } in &page.items {
            let line = self.line(|line| {
                line.extend_from_slice(b"type=eviction key=");
                protocol::uri_encode(key, line);
                let (fetched, idle_s) = (if usage.fetched { "yes" } else { "no" }, usage.idle_s);
                let ttl = deadline.map_or_else(|| "-1".to_owned(), |end| left_s(end).to_string());
                let rest =
                    format!(" fetch={fetched} ttl={ttl} la={idle_s} clsid=1 size={value_len}");
                line.extend_from_slice(rest.as_bytes());
            });
            self.send(watcher, &line);
        }
    }

    /// Reports an opened or closed connection; `what` returns the line without time and event
    /// number.
    pub(crate) fn connection(&self, what: impl FnOnce() -> String) {
        self.broadcast(WatchTopics::CONNEVENTS, |line| line.extend_from_slice(what().as_bytes()));
    }

    /// Queues a line for every watcher of `topic`.
    fn broadcast(&self, topic: WatchTopics, write: impl FnOnce(&mut Vec<u8>)) {
        if !self.wants(topic) {
            return;
        }
        let line = self.line(write);
        let mut watchers = self.watchers.lock();
        let mut wanted = WatchTopics::NONE;
        watchers.retain(|watcher| {
            let Some(watcher) = watcher.upgrade() else { return false };
            wanted = wanted.with(watcher.topics);
            if watcher.topics.intersects(topic) {
                self.send(&watcher, &line);
            }
            true
        });
        // Store under the lock, so that the topics of a concurrent `add` are not overwritten.
        self.wanted.store(wanted.bits(), Ordering::Relaxed);
    }

    fn line(&self, write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let event = self.event_count.fetch_add(1, Ordering::Relaxed) + 1;
        let (seconds, micros) = (since.as_secs(), since.subsec_micros());
        let mut line = format!("ts={seconds}.{micros} gid={event} ").into_bytes();
        write(&mut line);
        line.push(b'\n');
        line
    }

    fn send(&self, watcher: &Watcher, line: &[u8]) {
        match watcher.push(line) {
            true => self.sent_len.fetch_add(line.len() as u64, Ordering::Relaxed),
            false => self.skipped_count.fetch_add(1, Ordering::Relaxed),
        };
    }
}

impl Watcher {
    /// Takes the queued lines.
    pub(crate) fn take(&self) -> Vec<u8> {
        std::mem::take(&mut self.queue.lock().lines)
    }

    /// Queues a line; says whether there was room for it.
    fn push(&self, line: &[u8]) -> bool {
        let mut queue = self.queue.lock();
        if QUEUE_LEN_MAX < queue.lines.len() + line.len() {
            queue.skipped_count += 1;
            return false;
        }
        if queue.skipped_count != 0 {
            let skipped_count = std::mem::take(&mut queue.skipped_count);
            queue.lines.extend_from_slice(format!("skipped={skipped_count}\n").as_bytes());
        }
        queue.lines.extend_from_slice(line);
        drop(queue);
        self.filled.notify_one();
        true
    }
}

/// memcached's name for a store.
pub(crate) fn name_of(mode: StoreMode, is_cas: bool) -> &'static str {
    match mode {
        _ if is_cas => "cas",
        StoreMode::Add => "add",
        StoreMode::Append => "append",
        StoreMode::Prepend => "prepend",
        StoreMode::Replace => "replace",
        StoreMode::Set => "set",
    }
}

fn status(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Stored(_) | Outcome::StoredLen { .. } => "stored",
        Outcome::Exists => "exists",
        Outcome::NotFound => "not_found",
        Outcome::TooLarge => "too_large",
        Outcome::OutOfMemory => "no_memory",
        Outcome::NotStored
        | Outcome::Deleted
        | Outcome::Done
        | Outcome::Elsewhere
        | Outcome::Skipped { .. }
        | Outcome::NonNumeric
        | Outcome::Number { .. }
        | Outcome::Meta(_)
        | Outcome::Touched { .. }
        | Outcome::Value(_) => "not_stored",
    }
}

/// memcached has the same limit.
const WATCHER_COUNT_MAX: usize = 20;
/// The default of memcached's `watcher_logbuf_size`, in bytes.
const QUEUE_LEN_MAX: usize = 256 * 1024;
