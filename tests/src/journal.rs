//! Records issued and acknowledged writes, so that lost writes are detected.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::{TextClient, Violations, wait_for};

/// The record of writes, shared by any number of writers.
#[derive(Debug, Default)]
pub struct Journal(Mutex<Notes>);

#[derive(Debug, Default)]
struct Notes {
    keys: HashMap<String, Written>,
    acknowledged: u64,
    unknown: u64,
    longest: Duration,
    /// The key written by the last acknowledged write.
    freshest: Option<String>,
    watched: Option<Watched>,
}

/// The versions of one key; each writer counts upwards.
#[derive(Debug, Default, Clone, Copy)]
struct Written {
    issued: u64,
    acknowledged: u64,
}

/// The first acknowledged write that was issued after an instant.
#[derive(Debug, Clone, Copy)]
struct Watched {
    issued_after: Instant,
    acknowledged_at: Option<Instant>,
}

impl Journal {
    /// Begins to watch for a write issued from now on, through any node that answers.
    pub fn watch(&self) {
        let watched = Watched { issued_after: Instant::now(), acknowledged_at: None };
        self.notes().watched = Some(watched);
    }

    /// When the first write issued since [`Self::watch`] was acknowledged.
    pub fn watched(&self) -> Option<Instant> {
        self.notes().watched.and_then(|watched| watched.acknowledged_at)
    }

    /// Acknowledged writes so far.
    pub fn acknowledged(&self) -> u64 {
        self.notes().acknowledged
    }

    /// Waits until `more` writes have been acknowledged from now on.
    ///
    /// # Errors
    ///
    /// When too few writes are acknowledged within 30 seconds, or a violation was recorded.
    pub fn wait_more(&self, more: u64, violations: &Violations) -> Result<()> {
        let wanted = self.acknowledged() + more;
        wait_for("acknowledged writes", Duration::from_secs(30), || {
            let have = self.acknowledged();
            // A violation stops its writer, so further writes may never come.
            ensure!(wanted <= have || !violations.none(), "{have} of {wanted}");
            Ok(())
        })?;
        violations.check()
    }

    /// Writes whose connection was closed before the reply.
    pub fn unknown(&self) -> u64 {
        self.notes().unknown
    }

    /// The longest time that a request took since the last call.
    pub fn take_longest(&self) -> Duration {
        std::mem::take(&mut self.notes().longest)
    }

    /// Reads every key through `client`: the last acknowledged version or a later one that was
    /// issued must be there. Returns the number of keys read.
    ///
    /// # Errors
    ///
    /// The first twenty lost writes, or why they could not be read.
    pub fn verify(&self, client: &mut TextClient) -> Result<usize> {
        let keys: Vec<_> =
            self.notes().keys.iter().map(|(key, written)| (key.clone(), *written)).collect();
        let mut lost = Vec::new();
        for chunk in keys.chunks(100) {
            let names: Vec<_> = chunk.iter().map(|(key, _)| key.as_str()).collect();
            let mut found = client.get_many(&names)?;
            for (key, Written { issued, acknowledged }) in chunk {
                let item = found.remove(key);
                let text = item.map(|item| String::from_utf8_lossy(&item.value).into_owned());
                let have = text.as_deref().map_or(Ok(0), str::parse::<u64>);
                if !have.as_ref().is_ok_and(|have| (*acknowledged..=*issued).contains(have)) {
                    lost.push(format!("{key}: {text:?}, acknowledged {acknowledged}"));
                }
            }
        }
        let some: Vec<_> = lost.iter().take(20).map(String::as_str).collect();
        ensure!(lost.is_empty(), "{} acknowledged writes lost:\n{}", lost.len(), some.join("\n"));
        Ok(keys.len())
    }

    /// The key of the last acknowledged write, and its version.
    pub(crate) fn freshest(&self) -> Option<(String, u64)> {
        let notes = self.notes();
        let key = notes.freshest.clone()?;
        let version = notes.keys.get(&key)?.acknowledged;
        Some((key, version))
    }

    /// Checks the version that a get found. Version `floor` was acknowledged before the get was
    /// sent.
    pub(crate) fn check(&self, key: &str, floor: u64, found: Option<u64>) -> Result<()> {
        let have = found.unwrap_or(0);
        let issued = self.notes().keys.get(key).copied().unwrap_or_default().issued;
        let fits = (floor..=issued).contains(&have);
        ensure!(fits, "{key}: {found:?}, acknowledged {floor}, issued {issued}");
        Ok(())
    }

    /// Notes a write before it is sent.
    pub(crate) fn issue(&self, key: &str, version: u64) {
        self.notes().keys.entry(key.to_owned()).or_default().issued = version;
    }

    /// Notes writes that will not be answered.
    pub(crate) fn leave_unknown(&self, writes: usize) {
        self.notes().unknown += writes as u64;
    }

    /// Notes the time that a read took.
    pub(crate) fn answered(&self, since: Instant) {
        let mut notes = self.notes();
        notes.longest = notes.longest.max(since.elapsed());
    }

    /// Notes a write that was answered.
    pub(crate) fn acknowledge(&self, key: String, version: u64, issued_at: Instant) {
        let mut notes = self.notes();
        let now = Instant::now();
        notes.acknowledged += 1;
        notes.longest = notes.longest.max(now - issued_at);
        notes.freshest = Some(key.clone());
        if let Some(watched) = &mut notes.watched
            && watched.issued_after <= issued_at
        {
            watched.acknowledged_at.get_or_insert(now);
        }
        notes.keys.entry(key).or_default().acknowledged = version;
    }

    fn notes(&self) -> MutexGuard<'_, Notes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
