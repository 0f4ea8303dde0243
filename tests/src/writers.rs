//! Clients that write and read at a fixed rate, and check that no acknowledged write is lost.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::{Context, Result};

use crate::roamer::Roamer;
use crate::{Journal, Liveness, Partings, TextClient, Violations};

/// Two clients for each endpoint; everything acknowledged is remembered.
#[derive(Debug)]
pub struct Writers {
    /// The record of all writes.
    pub journal: Journal,
    /// Which endpoints may fail their clients.
    pub liveness: Liveness,
    /// How connections ended.
    pub partings: Partings,
    /// Broken promises. A wrong or missing value always is one.
    pub violations: Violations,
    pub(crate) ports: Vec<u16>,
    /// Whether clients may go to another endpoint after a close. If false, a close by an endpoint
    /// that is up is a violation.
    pub(crate) roam: bool,
}

impl Writers {
    /// Clients that stay with their endpoints, which are at these ports and up.
    pub fn new(ports: Vec<u16>) -> Self {
        let (journal, partings, violations) = Default::default();
        let liveness = Liveness::new(ports.len());
        Self { journal, liveness, partings, violations, ports, roam: false }
    }

    /// Clients that go to the next endpoint when theirs refuses connections.
    pub fn roaming(ports: Vec<u16>) -> Self {
        Self { roam: true, ..Self::new(ports) }
    }

    /// Does `work` while the clients write and read. No two calls may have the same `prefix`.
    ///
    /// # Errors
    ///
    /// The violations, or else the error of `work`, which a violation may have caused.
    pub fn during<T>(&self, prefix: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let stop = AtomicBool::new(false);
        let worked = thread::scope(|scope| {
            for client in 0..2 * self.ports.len() {
                let name = format!("{prefix}-{client}");
                let roamer = Roamer::new(self, name, client % self.ports.len());
                scope.spawn(|| roamer.run(&stop));
            }
            let worked = work();
            stop.store(true, Ordering::SeqCst);
            worked
        });
        self.violations.check()?;
        worked
    }

    /// Waits until `more` writes have been acknowledged from now on.
    ///
    /// # Errors
    ///
    /// When too few writes are acknowledged within 30 seconds, or a violation was recorded.
    pub fn wait_more(&self, more: u64) -> Result<()> {
        self.journal.wait_more(more, &self.violations)
    }

    /// Marks all endpoints as down. Call this before injecting the fault.
    pub fn all_down(&self) {
        (0..self.ports.len()).for_each(|node| self.liveness.down(node));
    }

    /// Marks all endpoints as up.
    pub fn all_up(&self) {
        (0..self.ports.len()).for_each(|node| self.liveness.up(node));
    }

    /// Checks that every endpoint returns the acknowledged value, or a later one, for every key. No
    /// client may write meanwhile. Returns the number of keys.
    ///
    /// # Errors
    ///
    /// The lost writes, and the port through which they were read.
    pub fn verify(&self) -> Result<usize> {
        self.verify_through(&self.ports)
    }

    /// As [`Self::verify`], through the endpoints at other ports.
    ///
    /// # Errors
    ///
    /// The lost writes, and the port through which they were read.
    pub fn verify_through(&self, ports: &[u16]) -> Result<usize> {
        let mut keys = 0;
        for port in ports {
            let verified = self.journal.verify(&mut TextClient::connect(*port)?);
            keys = verified.with_context(|| format!("through port {port}"))?;
        }
        Ok(keys)
    }
}
