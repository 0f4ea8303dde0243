//! Room on the disks of the cluster.
//!
//! A log that cannot grow blocks votes and answers to heartbeats, and so the leader's lease. Writes
//! therefore stop early: a node is short of space as soon as its disk has no room for the next
//! segment. If no majority has room, the leader announces that and every node refuses writes; reads
//! go on. If a majority has room but the leader does not, it transfers leadership.
//!
//! The remaining segment is for votes, and for the few entries that reads wait for, such as the end
//! of a key move. A write that is resent after a failover still gets its true outcome.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use transport::peer::member::ReplicaId;

use crate::raft::quorum::majority;

/// Whether this disk has room and the cluster takes writes, a few milliseconds old.
#[derive(Debug, Default)]
pub struct DiskSpace {
    short_here: AtomicBool,
    closed: AtomicBool,
}

impl DiskSpace {
    /// Whether this node's disk has no room for another log segment.
    pub fn is_short(&self) -> bool {
        self.short_here.load(Ordering::Relaxed)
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
}

/// Whether a majority of `voters` is alive and has room. A voter of which that is not known counts
/// in favour of the current decision, `is_closed`.
pub fn is_writable(
    voters: &BTreeSet<ReplicaId>,
    is_closed: bool,
    is_short: impl Fn(ReplicaId) -> Option<bool>,
    is_dead: impl Fn(ReplicaId) -> bool,
) -> bool {
    let alive = voters.iter().filter(|voter| !is_dead(**voter));
    let roomy = alive.clone().filter(|voter| !is_short(**voter).unwrap_or(is_closed)).count();
    // If all live voters have room, a write can only fail for lack of a quorum.
    majority(voters.len()).min(alive.count()) <= roomy
}

#[cfg(test)]
mod tests {
    /// `roomy` and `short` are the voters that have reported; `closed` is whether writes were
    /// refused before. Voters from 10 on are dead.
    fn is_writable(voters: &[u64], roomy: &[u64], short: &[u64], closed: bool) -> bool {
        let is_short =
            |id| (roomy.contains(&id) || short.contains(&id)).then(|| short.contains(&id));
        super::is_writable(&voters.iter().copied().collect(), closed, is_short, |id| 10 <= id)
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
}
