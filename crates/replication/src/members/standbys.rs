//! Nodes that were turned away, and wait for a vote to become free.
//!
//! A standby calls every member once a second. The leader calls as many standbys up as votes are
//! free, and a voter that stops waits until one of them has joined.

use std::collections::BTreeMap;
use std::time::Duration;

use consensus::raft::view::RaftView;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::members::Members;

/// The time of the last call of each standby, by name.
#[derive(Debug, Default)]
pub(crate) struct Standbys(Mutex<BTreeMap<String, Instant>>);

impl Standbys {
    fn note(&self, name: &str) {
        let mut calls = self.0.lock();
        calls.retain(|_, at| at.elapsed() < REMEMBERED);
        if name.len() <= NAME_LEN_MAX && (calls.len() < COUNT_MAX || calls.contains_key(name)) {
            calls.insert(name.to_owned(), Instant::now());
        }
    }

    /// Those that have called lately and have not joined since, in the order of their turns.
    pub(crate) fn waiting(&self, view: &RaftView) -> Vec<String> {
        let has_joined = |name: &String| view.members().any(|(_, member)| member.name == *name);
        let calls = self.0.lock();
        let lately = calls.iter().filter(|(_, at)| at.elapsed() < REMEMBERED);
        lately.map(|(name, _)| name).filter(|name| !has_joined(name)).cloned().collect()
    }
}

impl Members {
    /// Notes a call of the standby `name`, and returns whether a vote is free for it. Only as many
    /// standbys restart as can join, because each closes its clients' connections for that.
    pub(crate) fn has_vote_for(&self, name: &str) -> bool {
        self.standbys.note(name);
        let view = self.replica.view();
        let free = self.seats(&view).free(self.voters_max());
        view.leads()
            && !self.replica.contact.lacks_quorum(&self.replica.timing)
            && self.standbys.waiting(&view).iter().take(free).any(|waiting| waiting == name)
    }
}

/// Covers the restart of a standby that is called up.
const REMEMBERED: Duration = Duration::from_secs(4);
/// Further standbys get their turn when these have joined or gone.
const COUNT_MAX: usize = 64;
const NAME_LEN_MAX: usize = 255;
