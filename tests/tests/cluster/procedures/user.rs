//! One user, who knows what the store has acknowledged, and notices what it has lost.

use std::time::Instant;

use anyhow::{Result, ensure};
use cluster_tests::Rng;

use super::client::{Client, LOCK_TTL};
use super::harm::Kind;

pub(super) struct User {
    rng: Rng,
    session: Option<Session>,
    /// The keys of the sessions whose logout was acknowledged.
    pub(super) ended: Vec<String>,
    pub(super) page_count: usize,
    lock_key: String,
    /// Whether a failed page may have left its lock behind.
    may_hold_lock: bool,
}

struct Session {
    key: String,
    /// The acknowledged clicks. A failed page may have stored one more.
    clicks: u64,
}

impl User {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: Rng::new(seed),
            session: None,
            ended: Vec::new(),
            page_count: 0,
            lock_key: format!("session:{seed:016x}_LOCK"),
            may_hold_lock: false,
        }
    }

    pub(super) fn session_key(&self) -> Option<String> {
        self.session.as_ref().map(|session| session.key.clone())
    }

    /// Reads and writes the session, after a login if necessary.
    pub(super) fn click(&mut self, client: &Client, notice: impl Fn(Kind)) -> Result<()> {
        let session = match &mut self.session {
            Some(session) => session,
            None => {
                let key = format!("session:{:016x}", self.rng.bits());
                client.set(&[&key], 0)?;
                self.session.insert(Session { key, clicks: 0 })
            }
        };
        let Some(clicks) = client.get(&session.key)? else {
            notice(Kind::Logout);
            self.session = None;
            return Ok(());
        };
        if clicks < session.clicks {
            notice(Kind::LostClick);
        }
        client.set(&[&session.key], clicks + 1)?;
        session.clicks = clicks + 1;
        Ok(())
    }

    /// After a failed logout the session may or may not exist, so it is not checked again.
    pub(super) fn log_out(&mut self, client: &Client) -> Result<()> {
        if let Some(session) = self.session.take() {
            client.delete(&session.key)?;
            self.ended.push(session.key);
        }
        Ok(())
    }

    /// Runs `page` under the user's lock. The page fails if the lock is held, as it does in PHP.
    pub(super) fn while_locked(
        &mut self,
        client: &Client,
        notice: impl Fn(Kind),
        page: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        if std::mem::replace(&mut self.may_hold_lock, true) {
            client.unlock(&self.lock_key)?;
        }
        let began = Instant::now();
        ensure!(client.lock(&self.lock_key)?, "a lock that was released is held");
        page(self)?;
        if !client.unlock(&self.lock_key)? && began.elapsed() < LOCK_TTL {
            notice(Kind::LostLock);
        }
        self.may_hold_lock = false;
        Ok(())
    }
}
