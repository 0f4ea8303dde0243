//! `agent --move-from`: items leave an old memcached when a client first uses them.
//!
//! ```text
//!   absent in the cluster ── get ──▶ add to the cluster ── delete on the old server ──▶ moved
//!                                                               └─ not found: undo the add
//! ```
//!
//! A client's delete goes to the old server first, then to the cluster. If an item is deleted
//! during its move, the last step does not find it and undoes the add, so that the item does not
//! reappear.

use std::collections::HashSet;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher as _;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use engine::{Command, Delete, Lookup, Missing, Outcome, Store, StoreMode, Unavailable, Wanted};
use futures_util::future::join_all;
use parking_lot::Mutex;
use replication::{Agent, Fetched};
use tokio::time::timeout;

use crate::OldServers;
use crate::old_server::{OldItem, OldServer};

/// Moves the items that one connection uses.
#[derive(Debug)]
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
    Asked {
        key: Box<[u8]>,
        deletes: bool,
    },
    Settled {
        key: Box<[u8]>,
        result: Result<(), Unavailable>,
    },
}

/// The old servers, which together hold the items that have not been moved yet.
#[derive(Debug)]
pub(crate) struct Migration {
    servers: Vec<OldServer>,
    /// Hashes of the keys that need no move, so that writes to them skip the old servers.
    settled: Mutex<HashSet<u64>>,
    hasher: RandomState,
    moved: AtomicU64,
    warned_at: Mutex<Option<Instant>>,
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

    /// Whether the write may go to the cluster. If not, it waits for
    /// [`ConnectionMigration::settle`], because its item may still have to be moved.
    ///
    /// # Errors
    ///
    /// If the cluster or an old server has not answered.
    pub(crate) fn is_settled(&self, command: &Command<'_>) -> Result<bool, Unavailable> {
        let key = command.key();
        // A delete that may leave the item in place is treated as an ordinary write.
        let deletes = matches!(
            command,
            Command::Delete(Delete { cas: None, mark_stale: false, drop_value: false, .. })
        );
        let mut next = self.next.lock();
        if let PendingWrite::Settled { key: settled, result } = std::mem::take(&mut *next)
            && *settled == *key
        {
            return result.map(|()| true);
        }
        let may_pass = key.is_empty() || !deletes && self.old.is_settled(key);
        if !may_pass {
            *next = PendingWrite::Asked { key: key.into(), deletes };
        }
        Ok(may_pass)
    }

    /// Moves the item of the waiting write, if a write waits.
    pub(crate) async fn settle(&self, agent: &Agent) -> Result<(), Unavailable> {
        let asked = std::mem::take(&mut *self.next.lock());
        let PendingWrite::Asked { key, deletes } = asked else { return Ok(()) };
        let result = self.old.settle(agent, &key, deletes).await;
        *self.next.lock() = PendingWrite::Settled { key, result };
        result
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
        *known = match self.old.move_in(agent, key).await {
            // Read again even if no old server had the item, because another agent may have moved
            // it since the first read.
            Ok(()) => look(agent, key, true).await,
            Err(error) => Lookup::Unknown(error),
        };
    }
}

impl Migration {
    pub(crate) fn new(old: &OldServers) -> Self {
        let addresses = old.addresses.iter().cloned();
        let open = |address| OldServer::new(address, old.login.clone(), old.tls.clone());
        Self {
            servers: addresses.map(open).collect(),
            settled: Mutex::default(),
            hasher: RandomState::new(),
            moved: AtomicU64::new(0),
            warned_at: Mutex::default(),
        }
    }

    /// Whether a write of `key` may go to the cluster at once.
    fn is_settled(&self, key: &[u8]) -> bool {
        self.settled.lock().contains(&self.hasher.hash_one(key))
    }

    /// Moves the item under `key` if only an old server has it. With `deletes`, also deletes the
    /// key on every old server.
    async fn settle(
        self: &Arc<Self>,
        agent: &Agent,
        key: &[u8],
        deletes: bool,
    ) -> Result<(), Unavailable> {
        match look(agent, key, false).await {
            Lookup::Miss(Missing::Absent) => self.move_in(agent, key).await?,
            Lookup::Unknown(error) => return Err(error),
            Lookup::Hit(..) | Lookup::Miss(_) => {}
        }
        if deletes {
            let (this, key) = (Arc::clone(self), Box::<[u8]>::from(key));
            spawn_and_wait(async move {
                for server in &this.servers {
                    this.check_reply(server, server.delete(&key).await)?;
                }
                Ok(())
            })
            .await?;
        }
        self.note_settled(key);
        Ok(())
    }

    /// Moves the item under `key`, which is not in the cluster, if an old server has it.
    async fn move_in(self: &Arc<Self>, agent: &Agent, key: &[u8]) -> Result<(), Unavailable> {
        let (this, agent, key) = (Arc::clone(self), agent.clone(), Box::<[u8]>::from(key));
        spawn_and_wait(async move { this.move_now(&agent, &key).await }).await
    }

    async fn move_now(&self, agent: &Agent, key: &[u8]) -> Result<(), Unavailable> {
        for server in &self.servers {
            let Some(item) = self.check_reply(server, server.get(key).await)? else { continue };
            let OldItem { flags, expiry, value } = &item;
            let (flags, expiry, mode) = (*flags, *expiry, StoreMode::Add);
            let add = Store { mode, key, flags, expiry, value, ..Store::default() };
            let stored = propose(agent, &Command::Store(add)).await?;
            if let Outcome::Stored(cas) = stored {
                if !self.check_reply(server, server.delete(key).await)? {
                    let taken_back = Delete { key, cas: Some(cas), ..Delete::default() };
                    propose(agent, &Command::Delete(taken_back)).await?;
                    return Ok(());
                }
                self.moved.fetch_add(1, Ordering::Relaxed);
            } else if stored != Outcome::NotStored {
                // `NotStored` is no error: another client has moved the item.
                self.warn(format_args!(
                    "the cluster refuses an item of {}: {stored:?}",
                    server.address
                ));
                return Err(Unavailable::NoQuorum);
            }
            self.note_settled(key);
            return Ok(());
        }
        Ok(())
    }

    fn note_settled(&self, key: &[u8]) {
        let mut settled = self.settled.lock();
        if SETTLED_MAX <= settled.len() {
            settled.clear();
        }
        settled.insert(self.hasher.hash_one(key));
    }

    fn check_reply<T>(&self, server: &OldServer, answer: io::Result<T>) -> Result<T, Unavailable> {
        answer.map_err(|error| {
            self.warn(format_args!(
                "--move-from {}: {error}: clients get errors for items that may be there; \
                 without this server, start the agent without the option",
                server.address
            ));
            Unavailable::OldServer
        })
    }

    /// Logs a warning, at most once per `WARN_EVERY`.
    fn warn(&self, what: std::fmt::Arguments<'_>) {
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|at| WARN_EVERY < at.elapsed()) {
            *warned_at = Some(Instant::now());
            tracing::warn!("{what}");
        }
    }
}

/// Waits at most `WAIT_MAX` for `work`. After a timeout `work` keeps running, because a cancelled
/// move could bring a deleted item back.
async fn spawn_and_wait(
    work: impl Future<Output = Result<(), Unavailable>> + Send + 'static,
) -> Result<(), Unavailable> {
    match timeout(WAIT_MAX, tokio::spawn(work)).await {
        Ok(Ok(done)) => done,
        Ok(Err(_)) | Err(_) => Err(Unavailable::OldServer),
    }
}

/// The item that the cluster has under `key`.
async fn look(agent: &Agent, key: &[u8], is_use: bool) -> Lookup {
    let fetched = agent.fetch(vec![Wanted { key: key.into(), is_use }]).await;
    match fetched.map(|mut fetched| fetched.known.pop_front()) {
        Ok(Some((_, lookup))) => lookup,
        Ok(None) => Lookup::Unknown(Unavailable::NoQuorum),
        Err(error) => Lookup::Unknown(error),
    }
}

/// Proposes `command`, retrying while the queue is full, and waits for the outcome.
async fn propose(agent: &Agent, command: &Command<'_>) -> Result<Outcome, Unavailable> {
    loop {
        match agent.propose(command, Duration::ZERO) {
            Ok(proposal) => return proposal.await,
            Err(engine::Full) => agent.ready().await?,
        }
    }
}

/// The timeout for work on old servers. Together with the cluster's own time, it stays below the
/// timeouts of memcached clients.
const WAIT_MAX: Duration = Duration::from_millis(1500);
const WARN_EVERY: Duration = Duration::from_secs(10);
/// The set of settled keys is cleared at this size. A key takes 8 bytes plus table overhead.
const SETTLED_MAX: usize = 100_000;

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_does_not_wait_for_ever() {
        assert_eq!(spawn_and_wait(async { Ok(()) }).await, Ok(()));
        assert_eq!(spawn_and_wait(pending()).await, Err(Unavailable::OldServer));
    }
}
