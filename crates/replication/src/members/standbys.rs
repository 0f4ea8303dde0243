//! Nodes that were turned away, and wait for a vote to become free.
//!
//! A standby calls every member once a second. The leader calls as many standbys up as votes are
//! free, and a voter that stops waits until one of them has joined.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use consensus::raft::view::RaftView;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::members::Members;

/// A standby's description of itself.
#[derive(Debug, PartialEq)]
pub(crate) struct StandbyCall {
    pub(crate) name: String,
    /// Whether an entry of its `--join` stands for it alone.
    pub(crate) is_named: bool,
    /// Whether it is stopping, and wants no vote any more.
    pub(crate) stops: bool,
}

/// The time of the last call of each standby, by name.
#[derive(Debug, Default)]
pub(crate) struct Standbys(Mutex<BTreeMap<String, Instant>>);

impl Standbys {
    fn note(&self, name: &str) {
        let mut calls = self.0.lock();
        if calls.len() == COUNT_MAX {
            calls.retain(|_, at| at.elapsed() < REMEMBERED);
        }
        if name.len() <= NAME_LEN_MAX && (calls.len() < COUNT_MAX || calls.contains_key(name)) {
            calls.insert(name.to_owned(), Instant::now());
        }
    }

    /// Whether the calls of `name` have ended, and it has not said that it stops.
    pub(crate) fn is_silent(&self, name: &str) -> bool {
        self.0.lock().get(name).is_some_and(|at| REMEMBERED <= at.elapsed())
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
    /// Notes the call of a standby, and returns whether a vote is free for it.
    pub(crate) fn has_vote_for(&self, call: &StandbyCall) -> bool {
        let name = &call.name;
        let view = self.replica.view();
        if call.stops {
            self.standbys.0.lock().remove(name);
            // Until its snapshot is complete, a learner knows no leader to ask for its removal.
            for id in
                view.learners().filter(|id| view.member(*id).is_some_and(|it| it.name == *name))
            {
                self.replica
                    .peers
                    .edit(id, |it| Arc::make_mut(it.said.get_or_insert_default()).leaves = true);
            }
            return false;
        }
        self.standbys.note(name);
        let free = self.seats(&view).free_for(call.is_named, self.voters_max());
        let turn = self.standbys.waiting(&view).iter().position(|waiting| waiting == name);
        view.leads()
            && !self.replica.contact.lacks_quorum(&self.replica.timing)
            && turn.is_some_and(|turn| turn < free || call.is_named && free != 0)
    }
}

/// A standby and a member count on each other for so long after a call.
pub(super) const REMEMBERED: Duration = Duration::from_secs(4);
/// Further standbys get their turn when these have joined or gone.
const COUNT_MAX: usize = 64;
const NAME_LEN_MAX: usize = 255;
