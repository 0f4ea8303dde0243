//! `agent --move-from`: items leave an old memcached or Redis when a client first uses them.
//!
//! ```text
//!   an old server has the key ──▶ lock ─▶ absent in the cluster? ─▶ get ─▶ add ─▶ unlock, unawaited
//!                                         delete on all old servers ◀──────┘
//! ```
//!
//! Two rules keep an old value from coming back:
//!
//! 1. A write goes to the cluster only when no old server has its key. So it does not matter how
//!    many servers had a copy, or at which step an agent was killed.
//! 2. One agent at a time copies an item, under a lock in the cluster. Otherwise its add could
//!    arrive after another agent has moved and deleted the item.
//!
//! A client's `add` moves nothing, and is refused while an old server has the key. The item may be
//! the lock of a page that still uses that server, and only there can the page release it.

use std::collections::HashSet;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use engine::{
    CasUnique, Command, Delete, Expiry, Lookup, Missing, Outcome, Store, StoreMode, Unavailable,
    Wanted,
};
use futures_util::future::join_all;
use parking_lot::Mutex;
use replication::{Agent, Fetched};
use tokio::time::{sleep, timeout};
use xxhash_rust::xxh3::xxh3_128;

use crate::OldServers;
use crate::old_server::{OldItem, OldServer, Request};

/// Moves the items that one connection uses.
pub(crate) struct ConnectionMigration {
    old: Arc<Migration>,
    next: Mutex<PendingWrite>,
}

/// The state of the connection's next write, which may go to the cluster only when no old server
/// can hold its item.
#[derive(Debug, Default)]
enum PendingWrite {
    #[default]
    Nothing,
    Asked(Box<[u8]>, Purpose),
    Settled(Box<[u8]>, Purpose, Admission),
}

/// What becomes of a write.
#[derive(Debug)]
pub(crate) enum Admission {
    /// It goes to the cluster.
    Passes,
    /// It waits for [`ConnectionMigration::settle`], because its item may still have to be moved.
    Waits,
    /// It has this answer, and changes nothing.
    Ends(Result<Outcome, Unavailable>),
}

/// The old servers, which together hold the items that have not been moved yet.
pub(crate) struct Migration {
    servers: Vec<Arc<OldServer>>,
    /// Hashes of the keys that need no move, so that writes to them skip the old servers.
    settled: Mutex<HashSet<u64>>,
    hasher: RandomState,
    moved: AtomicU64,
    large_items: Warning,
    silent_servers: Warning,
    all_keys: Warning,
}

/// A kind of warning, which is logged at most once per `WARN_EVERY`.
#[derive(Default)]
struct Warning(Mutex<Option<Instant>>);

/// The request for which an item is moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Read,
    Write,
    Add,
}

impl ConnectionMigration {
    pub(crate) fn new(old: Arc<Migration>) -> Self {
        Self { old, next: Mutex::default() }
    }

    pub(crate) fn servers(&self) -> Arc<Migration> {
        Arc::clone(&self.old)
    }

    /// How many items this process has moved.
    pub(crate) fn moved(&self) -> u64 {
        self.old.moved.load(Ordering::Relaxed)
    }

    pub(crate) fn admit(&self, command: &Command<'_>) -> Admission {
        if let Command::FlushAll { .. } | Command::FlushDatabase(_) = command {
            self.warn_of_unmoved("a flush");
        }
        let key = command.key();
        // An application that still uses the old servers may have stored the key there again.
        let deletes = matches!(command, Command::Delete(_));
        let adds = matches!(command, Command::Store(Store { mode: StoreMode::Add, cas: None, .. }));
        let purpose = if adds { Purpose::Add } else { Purpose::Write };
        let mut next = self.next.lock();
        if let PendingWrite::Settled(settled, asked_for, admission) = std::mem::take(&mut *next)
            && (&*settled, asked_for) == (key, purpose)
        {
            return admission;
        }
        if key.is_empty() || !deletes && self.old.is_settled(key) {
            return Admission::Passes;
        }
        *next = PendingWrite::Asked(key.into(), purpose);
        Admission::Waits
    }

    /// Warns that a request about all keys, called `what`, concerns only the cluster.
    pub(crate) fn warn_of_unmoved(&self, what: &str) {
        self.old.all_keys.log(format_args!(
            "--move-from: {what} leaves out the items that have not moved yet: to log everybody \
             out, delete them on the old servers first"
        ));
    }

    pub(crate) fn has_waiting_write(&self) -> bool {
        matches!(*self.next.lock(), PendingWrite::Asked(..))
    }

    /// Moves the item of the waiting write, if a write waits.
    pub(crate) async fn settle(&self, agent: &Agent) -> Result<(), Unavailable> {
        let asked = std::mem::take(&mut *self.next.lock());
        let PendingWrite::Asked(key, purpose) = asked else { return Ok(()) };
        let stays = self.old.move_in(agent, &key, purpose).await;
        let admission = match stays {
            Ok(false) => Admission::Passes,
            Ok(true) => Admission::Ends(Ok(Outcome::NotStored)),
            Err(error) => Admission::Ends(Err(error)),
        };
        *self.next.lock() = PendingWrite::Settled(key, purpose, admission);
        stays.map(drop)
    }

    pub(crate) fn forget(&self) {
        *self.next.lock() = PendingWrite::Nothing;
    }

    /// Completes a read: moves the items that the cluster lacks out of the old servers.
    pub(crate) async fn complete(&self, agent: &Agent, fetched: &mut Fetched) {
        join_all(fetched.known.iter_mut().map(|known| self.complete_one(agent, known))).await;
    }

    async fn complete_one(&self, agent: &Agent, (key, known): &mut (Box<[u8]>, Lookup)) {
        if !matches!(known, Lookup::Miss(Missing::Absent)) {
            return;
        }
        *known = match self.old.move_in(agent, key, Purpose::Read).await {
            // Read again even if no old server had the item, because another agent may have moved
            // it since the first read.
            Ok(_) => look(agent, key, true).await,
            Err(error) => Lookup::Unknown(error),
        };
    }
}

impl Migration {
    pub(crate) fn new(old: &OldServers, agent: &Agent) -> Self {
        Self {
            servers: old.each(Some(agent)),
            settled: Mutex::default(),
            hasher: RandomState::new(),
            moved: AtomicU64::new(0),
            large_items: Warning::default(),
            silent_servers: Warning::default(),
            all_keys: Warning::default(),
        }
    }

    /// Whether a write of `key` may go to the cluster at once.
    fn is_settled(&self, key: &[u8]) -> bool {
        self.settled.lock().contains(&self.hasher.hash_one(key))
    }

    /// Moves the item under `key`, if an old server has it, and returns whether it stays there.
    /// Goes on after a timeout, so that the lock is released.
    async fn move_in(
        self: &Arc<Self>,
        agent: &Agent,
        key: &[u8],
        purpose: Purpose,
    ) -> Result<bool, Unavailable> {
        let (this, agent, key) = (Arc::clone(self), agent.clone(), Box::<[u8]>::from(key));
        let moving = tokio::spawn(async move { this.move_now(&agent, &key, purpose).await });
        timeout(WAIT_MAX, moving)
            .await
            .ok()
            .and_then(Result::ok)
            .unwrap_or(Err(Unavailable::Timeout))
    }

    async fn move_now(
        &self,
        agent: &Agent,
        key: &[u8],
        purpose: Purpose,
    ) -> Result<bool, Unavailable> {
        if self.ask_all(Request::Look, key).await?.is_some() {
            if purpose == Purpose::Add {
                return Ok(true);
            }
            // An item that cannot move stays until a client replaces or deletes it.
            if !self.copy_once(agent, key).await? && purpose == Purpose::Read {
                return Ok(true);
            }
            self.ask_all(Request::Delete, key).await?;
        } else if purpose == Purpose::Read {
            return Ok(false);
        }
        self.note_settled(key);
        Ok(false)
    }

    /// Copies the item under the lock, unless the cluster has one. False if it is too large.
    async fn copy_once(&self, agent: &Agent, key: &[u8]) -> Result<bool, Unavailable> {
        let lock = format!("{LOCK_PREFIX}{:032x}", xxh3_128(key));
        let (lock, began) = (lock.as_bytes(), Instant::now());
        loop {
            let asked_at = Instant::now();
            let locked = take_lock(agent, lock).await?;
            // Under the lock, a miss means that no move has begun, or that the old copies are gone.
            let copied = match look(agent, key, false).await {
                Lookup::Head(_) | Lookup::Hit(..) | Lookup::Inspected(_) => Ok(true),
                Lookup::Unknown(error) => Err(error),
                Lookup::Miss(_) if locked.is_some() => self.copy(agent, key, asked_at).await,
                Lookup::Miss(_) if WAIT_MAX < began.elapsed() => Err(Unavailable::Timeout),
                Lookup::Miss(_) => {
                    sleep(LOCK_RETRY_AFTER.max(began.elapsed() / 4)).await;
                    continue;
                }
            };
            // An add whose outcome is unknown keeps the lock until that expires.
            if let Some(cas) = locked.filter(|_| copied != Err(Unavailable::OutcomeUnknown)) {
                tokio::spawn(unlock(agent.clone(), lock.into(), cas));
            }
            return copied.map_err(not_done);
        }
    }

    /// Adds the item of the first old server that has one, under a lock from `locked_at`.
    async fn copy(
        &self,
        agent: &Agent,
        key: &[u8],
        locked_at: Instant,
    ) -> Result<bool, Unavailable> {
        let Some(OldItem { flags, expiry, value }) = self.ask_all(Request::Get, key).await? else {
            return Ok(true);
        };
        let since = Instant::now();
        if agent.budget() < since - locked_at {
            return Err(Unavailable::Timeout);
        }
        let outcome = match &value {
            Some(value) => {
                let add =
                    Store { mode: StoreMode::Add, key, flags, expiry, value, ..Store::default() };
                propose_since(agent, &Command::Store(add), since).await?
            }
            None => Outcome::TooLarge,
        };
        if outcome == Outcome::OutOfMemory {
            return Err(Unavailable::NoRoomForOldItem);
        }
        if outcome == Outcome::TooLarge {
            let key = key.escape_ascii();
            self.large_items.log(format_args!(
                "--move-from: {key} is larger than -I allows, and counts as missing"
            ));
        }
        self.moved.fetch_add(matches!(outcome, Outcome::Stored(_)).into(), Ordering::Relaxed);
        Ok(outcome != Outcome::TooLarge)
    }

    /// Sends a request to all old servers, and returns the item of the first that has one.
    async fn ask_all(&self, request: Request, key: &[u8]) -> Result<Option<OldItem>, Unavailable> {
        let replies = join_all(self.servers.iter().map(|server| server.ask(request, key))).await;
        let mut first = None;
        for (server, reply) in self.servers.iter().zip(replies) {
            first = first.or(self.check_reply(server, reply)?);
        }
        Ok(first)
    }

    fn note_settled(&self, key: &[u8]) {
        let mut settled = self.settled.lock();
        if SETTLED_MAX <= settled.len() {
            settled.clear();
        }
        settled.insert(self.hasher.hash_one(key));
    }

    fn check_reply<T>(
        &self,
        server: &OldServer,
        answer: Result<T, String>,
    ) -> Result<T, Unavailable> {
        answer.map_err(|error| {
            self.silent_servers.log(format_args!(
                "--move-from {}: {error}: clients get errors for items that may be there; \
                 without this server, start the agent without the option",
                server.address
            ));
            Unavailable::OldServer
        })
    }
}

impl Warning {
    fn log(&self, what: std::fmt::Arguments<'_>) {
        let mut warned_at = self.0.lock();
        if warned_at.is_none_or(|at| WARN_EVERY < at.elapsed()) {
            *warned_at = Some(Instant::now());
            tracing::warn!("{what}");
        }
    }
}

/// Returns the lock's cas unique; `None` if another move has the lock. The lock outlasts the budget
/// within which its owner may send an add, and the budget of that add.
pub(crate) async fn take_lock(agent: &Agent, key: &[u8]) -> Result<Option<CasUnique>, Unavailable> {
    let ttl_ms = u64::try_from((agent.budget() * 5 / 2).as_millis()).unwrap_or(u64::MAX);
    let add = Store {
        mode: StoreMode::Add,
        key,
        expiry: Expiry::AfterMillis(ttl_ms),
        ..Store::default()
    };
    let outcome = propose(agent, &Command::Store(add)).await.map_err(not_done)?;
    if let Outcome::Stored(cas) = outcome {
        Ok(Some(cas))
    } else if outcome == Outcome::NotStored {
        Ok(None)
    } else {
        Err(Unavailable::NoRoomForOldItem)
    }
}

/// Releases the lock of a move. No request waits for this commit: a lock that stays, at worst until
/// it expires, delays only another move of an item that the cluster still lacks.
async fn unlock(agent: Agent, key: Box<[u8]>, cas: CasUnique) {
    let delete = Delete { key: &key, cas: Some(cas), ..Delete::default() };
    if let Err(error) = propose(&agent, &Command::Delete(delete)).await {
        tracing::debug!(?error, "--move-from: a lock is left to expire");
    }
}

/// The client's own request has not been sent, whatever has become of a step of the move.
fn not_done(error: Unavailable) -> Unavailable {
    if error == Unavailable::OutcomeUnknown { Unavailable::Timeout } else { error }
}

/// The item that the cluster has under `key`.
async fn look(agent: &Agent, key: &[u8], is_use: bool) -> Lookup {
    let fetched = agent.fetch(vec![Wanted::item(key, is_use)]).await;
    match fetched.map(|mut fetched| fetched.known.pop_front()) {
        Ok(Some((_, lookup))) => lookup,
        Ok(None) => Lookup::Unknown(Unavailable::Timeout),
        Err(error) => Lookup::Unknown(error),
    }
}

/// Proposes `command`, retrying while the queue is full, and waits for the outcome.
pub(crate) async fn propose(agent: &Agent, command: &Command<'_>) -> Result<Outcome, Unavailable> {
    propose_since(agent, command, Instant::now()).await
}

/// As [`propose`], within the budget that counts from `since`.
async fn propose_since(
    agent: &Agent,
    command: &Command<'_>,
    since: Instant,
) -> Result<Outcome, Unavailable> {
    loop {
        match agent.propose(command, since) {
            Ok(proposal) => return proposal.await,
            Err(engine::Full) => agent.ready().await?,
        }
    }
}

/// The timeout for work on old servers. Together with the cluster's own time, it stays below the
/// timeouts of memcached clients.
const WAIT_MAX: Duration = Duration::from_millis(1500);
pub(crate) const LOCK_PREFIX: &str = "raftcached:moving:";
const LOCK_RETRY_AFTER: Duration = Duration::from_millis(2);
const WARN_EVERY: Duration = Duration::from_secs(10);
/// The set of settled keys is cleared at this size. A key takes 8 bytes plus table overhead.
const SETTLED_MAX: usize = 100_000;
