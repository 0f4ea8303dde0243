//! Throttles a stream that begins far behind the log's end, until it has caught up once.
//!
//! A follower that falls behind later is not throttled: it lacks speed of its own, not bandwidth
//! that clients could use.

use std::sync::Arc;

use crate::peer::member::ReplicaId;
use crate::raft::catch_up::{CatchUp, CatchUps, Floor};
use crate::raft::types::{AppendRequest, LogId};

pub(super) struct Lag {
    may_be_long: bool,
    catch_up: Option<CatchUp>,
    /// The end of the first request that had all committed entries.
    end: Option<LogId>,
}

impl Lag {
    /// The first request is never throttled, because it may be a probe of a follower that has all.
    pub(super) fn new(first: &AppendRequest, may_be_long: bool) -> Self {
        let last = first.entries.last().map(|entry| entry.log_id);
        Self {
            may_be_long,
            catch_up: None,
            end: last.filter(|last| first.leader_commit <= Some(*last)),
        }
    }

    pub(super) fn send(&mut self, request: &AppendRequest, all: &Arc<CatchUps>, target: ReplicaId) {
        let Some(last) = request.entries.last().filter(|_| self.may_be_long && self.end.is_none())
        else {
            return;
        };
        if request.leader_commit <= Some(last.log_id) {
            self.end = Some(last.log_id);
        } else if request.leader_commit.is_some_and(|it| it.leader_id == request.vote.leader_id) {
            // Before its first commit, a leader may need this follower for a quorum.
            self.catch_up.get_or_insert_with(|| all.begin(target, Floor::OF_LOG));
        }
    }

    pub(super) fn answered(&mut self, matched: Option<LogId>) {
        if self.end.is_some() && self.end <= matched {
            self.catch_up = None;
        }
    }
}
