//! Throttles a stream that begins far behind the log's end, until it has caught up once.
//!
//! A follower that falls behind later is not throttled: it lacks speed of its own, not bandwidth
//! that clients could use.

use std::sync::Arc;

use transport::peer::member::ReplicaId;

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
        Self { may_be_long, catch_up: None, end: end_if_complete(first) }
    }

    pub(super) fn send(&mut self, request: &AppendRequest, all: &Arc<CatchUps>, target: ReplicaId) {
        if !self.may_be_long || self.end.is_some() || request.entries.is_empty() {
            return;
        }
        self.end = end_if_complete(request);
        if self.end.is_none() {
            self.catch_up.get_or_insert_with(|| all.begin(target, Floor::OF_LOG));
        }
    }

    pub(super) fn answered(&mut self, matched: Option<LogId>) {
        if self.end.is_some() && self.end <= matched {
            self.catch_up = None;
        }
    }
}

/// The last entry of `request`, unless committed entries follow it.
fn end_if_complete(request: &AppendRequest) -> Option<LogId> {
    let last = request.entries.last()?.log_id;
    (request.leader_commit <= Some(last)).then_some(last)
}
