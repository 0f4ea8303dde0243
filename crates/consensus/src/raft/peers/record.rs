//! What is known of one member.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use transport::pb;
use transport::peer::member::{Member, ReplicaId};
use transport::timing::micros;

use super::reach::{Event, Reach};
use crate::raft::catch_up::CopyPace;
use crate::raft::types::LeaderId;

/// What is known of one member.
#[derive(Debug, Clone, Default)]
pub struct Record {
    pub(super) standing: Standing,
    pub(super) serial: u64,
    /// The name and addresses that the log has, or had last.
    pub member: Option<Arc<Member>>,
    /// When its peer address entered the membership; `None` if no later than this replica.
    pub arrived_at: Option<Instant>,
    /// The addresses that the member has reported since.
    pub moved: Option<Arc<Member>>,
    /// Why a leader has removed the member, or has tried to.
    pub removal: Option<Removal>,

    /// The member's last status, with its options, its version and its own records.
    pub said: Option<Arc<pb::StatusReply>>,
    /// Whether it has a data directory; `None` until it, or another member, has said.
    pub on_disk: Option<bool>,
    /// Whether it is reachable.
    pub reach: Reach,

    /// Whether its disk is short of space, as it has told this leader.
    pub is_short: Option<bool>,
    /// The term and index up to which its log is durable: as it has acknowledged to this leader, or
    /// has reported as the leader.
    pub(super) stored: (u64, u64),
    pub(super) lag: Option<Lag>,
    /// How often it has been started, as it has told this leader; 0: unknown.
    pub(in crate::raft) boots: u64,
    /// The open streams on which it has answered.
    pub(in crate::raft) streams: usize,
    /// The leader whose stream to it broke before the first answer.
    pub(in crate::raft) broken: Option<LeaderId>,
    pub(in crate::raft) catch_up: CopyPace,
    /// The index of the last snapshot that was sent to it, or is on its way.
    pub snapshot_index: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Standing {
    Member,
    /// The member has left, and no other has its name or its address.
    Missed,
    #[default]
    None,
}

/// Why a replica is no member any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    /// An operator has removed the replica, or another one has taken its place.
    Wanted,
    /// The replica was silent for long and had its items in memory alone. It may join again.
    Silent,
}

/// The progress of a member that lacks entries committed long ago.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lag {
    /// When it was found to lag, and its last entry then.
    since: (Instant, u64),
    stored: u64,
    committed: u64,
}

impl Record {
    /// Whether the member has accepted a message of this leader within `limit`.
    pub fn answered_within(&self, limit: Duration) -> bool {
        self.reach.has_accepted_within(limit, Instant::now())
    }

    /// Whether the member takes entries, even if it stands still now: it has answered `lately`, or
    /// on a stream that is still open. With `leader`, also if no stream of that leader has failed.
    pub fn takes_entries(&self, lately: Duration, leader: Option<LeaderId>) -> bool {
        self.streams != 0
            || self.answered_within(lately)
            || leader.is_some() && leader != self.broken
    }

    /// Whether the member receives a snapshot or a long stretch of the log, or has just done so.
    pub fn is_catching_up(&self) -> bool {
        self.catch_up.is_behind()
    }

    /// Whether the replica once had a later vote or a longer log than `past`, and so has come back
    /// with an older or damaged data directory. Only a later term could have truncated its log.
    pub fn had_more(&self, past: &pb::Past) -> bool {
        (past.voted, past.last_index) < self.stored
    }

    pub(in crate::raft) fn note_stored(&mut self, term: u64, index: u64) {
        self.stored = self.stored.max((term, index));
    }

    pub(super) fn note_lag(&mut self, stored: u64, overdue: u64, committed: u64) {
        // A new leader learns only from the first reply where a follower's log ends.
        let since = self.lag.map(|lag| lag.since).filter(|(_, first)| *first != 0);
        let since = since.unwrap_or((Instant::now(), stored));
        self.lag = (stored < overdue).then_some(Lag { since, stored, committed });
    }

    pub(super) fn begin_term(&mut self) {
        self.reach.note(Event::TermBegun, Instant::now());
        (self.is_short, self.lag) = (None, None);
    }

    pub(super) fn link(&self, id: ReplicaId, leads: bool) -> pb::PeerLink {
        let lag =
            self.lag.filter(|_| leads).map(|Lag { since: (at, first), stored, committed }| {
                let stored_since = stored.saturating_sub(first).saturating_mul(1_000_000);
                let per_second = stored_since / micros(at.elapsed()).max(1);
                let entries = if stored == 0 { 0 } else { committed.saturating_sub(stored) };
                pb::Lag { entries, per_second }
            });
        pb::PeerLink {
            id,
            failure: self.reach.failure().map(str::to_owned),
            probe_failure: self.reach.probe_failure().map(str::to_owned),
            round_trip_us: self.reach.round_trip().map_or(0, micros),
            on_disk: self.on_disk,
            lag,
        }
    }
}
