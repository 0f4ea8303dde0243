//! Room on the disks of the cluster.
//!
//! A log that cannot grow blocks votes and answers to heartbeats, and so the leader's lease. Writes
//! therefore stop early: a node is short of space as soon as its disk has no room for the next
//! segment. If no majority has room, the leader announces that and every node refuses writes; reads
//! go on. If a majority has room but the leader does not, it transfers leadership.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use transport::peer::member::ReplicaId;

use crate::raft::quorum::majority;

/// Free disk space of this node and its peers, a few milliseconds old.
#[derive(Debug, Default)]
pub struct DiskSpace {
    short_here: AtomicBool,
    /// Whether each follower's disk is short of space, as reported to this leader.
    short_there: Mutex<BTreeMap<ReplicaId, bool>>,
    closed: AtomicBool,
}

impl DiskSpace {
    /// Whether this node's disk has no room for another log segment.
    pub fn is_short(&self) -> bool {
        self.short_here.load(Ordering::Relaxed)
    }

    /// Notes whether the disk of `replica` is short of space.
    pub fn heard(&self, replica: ReplicaId, short: bool) {
        self.short_there.lock().insert(replica, short);
    }

    /// Whether writes are refused: too many disks are short of space.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }

    /// Notes whether the leader refuses writes for lack of space.
    pub fn close(&self, closed: bool) {
        if self.closed.swap(closed, Ordering::Relaxed) != closed {
            if closed {
                tracing::error!("the disks of a majority are full: refusing writes");
            } else {
                tracing::info!("disk space available again: accepting writes");
            }
        }
    }

    /// Notes whether this node's disk is short of space.
    pub fn set_short(&self, is_short: bool) {
        self.short_here.store(is_short, Ordering::Relaxed);
    }

    /// Forgets the reports of followers, because this node does not lead.
    pub fn forget_others(&self) {
        self.short_there.lock().clear();
    }

    /// Whether the disk of `replica` has room; `unknown` if it has not reported yet.
    pub fn has_room(&self, replica: ReplicaId, me: ReplicaId, unknown: bool) -> bool {
        if replica == me {
            return !self.is_short();
        }
        self.short_there.lock().get(&replica).map_or(unknown, |short| !short)
    }

    /// Whether a majority of `voters` is alive and has room. A voter that has not reported counts
    /// in favour of the current decision.
    pub fn is_writable(
        &self,
        voters: &BTreeSet<ReplicaId>,
        me: ReplicaId,
        is_dead: impl Fn(ReplicaId) -> bool,
    ) -> bool {
        let unknown = !self.is_closed();
        let alive = voters.iter().filter(|voter| !is_dead(**voter));
        let roomy = alive.clone().filter(|voter| self.has_room(**voter, me, unknown)).count();
        // If all live voters have room, a write can only fail for lack of a quorum.
        majority(voters.len()).min(alive.count()) <= roomy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `roomy` and `short` are the voters that have reported; `closed` is whether writes were
    /// refused before. Voters from 10 on are dead.
    fn is_writable(voters: &[u64], roomy: &[u64], short: &[u64], closed: bool) -> bool {
        let space = DiskSpace::default();
        roomy.iter().for_each(|id| space.heard(*id, false));
        short.iter().for_each(|id| space.heard(*id, true));
        space.set_short(short.contains(&1));
        space.close(closed);
        space.is_writable(&voters.iter().copied().collect(), 1, |id| 10 <= id)
    }

    #[test]
    fn a_majority_must_have_room() {
        let cases: [(&[u64], &[u64], bool); 8] = [
            (&[1, 2, 10], &[2], false),
            (&[1, 10, 11], &[], true),
            (&[1, 2, 3], &[], true),
            (&[1, 2, 3], &[1], true),
            (&[1, 2, 3], &[1, 3], false),
            (&[1, 2, 3], &[7, 8, 9], true),
            (&[1], &[1], false),
            (&[1, 2, 3, 4, 5], &[1, 2], true),
        ];
        for (voters, short, want) in cases {
            assert_eq!(is_writable(voters, &[], short, false), want, "{short:?} of {voters:?}");
        }
    }

    #[test]
    fn what_is_not_known_changes_nothing() {
        assert!(is_writable(&[1, 2, 3], &[], &[1], false));
        assert!(!is_writable(&[1, 2, 3], &[], &[1], true));
        assert!(!is_writable(&[1, 2, 3], &[2], &[1], true));
        assert!(is_writable(&[1, 2, 3], &[2, 3], &[1], true));
    }

    #[test]
    fn what_was_said_last_counts() {
        let space = DiskSpace::default();
        space.heard(2, true);
        assert!(!space.has_room(2, 1, true));
        space.heard(2, false);
        assert!(space.has_room(2, 1, false));
    }
}
