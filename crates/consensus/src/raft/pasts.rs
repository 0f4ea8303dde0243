//! Remembers how much of the log other replicas had. A replica that comes back with less has an
//! older image of its data directory, or a damaged one.
//!
//! ```text
//!   leader:   what each follower has acknowledged
//!   follower: how much the leader has on its own disk, as the leader reports
//! ```

use std::collections::BTreeMap;

use parking_lot::Mutex;
use transport::pb;
use transport::peer::member::ReplicaId;

/// The known log end of each replica: written by leaders and followers, read when a replica
/// restarts.
#[derive(Debug, Default)]
pub struct Pasts(Mutex<BTreeMap<ReplicaId, LogExtent>>);

/// The index up to which a replica had its log in `term`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LogExtent {
    term: u64,
    index: u64,
}

impl Pasts {
    /// Notes that replica `id` has its log up to `index` in `term`.
    pub(crate) fn note(&self, id: ReplicaId, term: u64, index: u64) {
        let mut pasts = self.0.lock();
        let known = LogExtent { term, index };
        pasts.entry(id).and_modify(|before| *before = known.max(*before)).or_insert(known);
        if KNOWN_MAX < pasts.len()
            && let Some((oldest, _)) = pasts.iter().min_by_key(|(_, known)| **known)
        {
            let oldest = *oldest;
            pasts.remove(&oldest);
        }
    }

    /// Whether replica `id` once had a later vote or a longer log than `past`. Only a later term
    /// could have truncated its log.
    pub fn had_more(&self, id: ReplicaId, past: &pb::Past) -> bool {
        let known = self.0.lock().get(&id).copied();
        known.is_some_and(|LogExtent { term, index }| (past.voted, past.last_index) < (term, index))
    }
}

/// A limit is needed, because replicas without a data directory come back under new ids.
const KNOWN_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_comes_back_with_less_is_noticed() {
        let pasts = Pasts::default();
        pasts.note(1, 5, 100);
        pasts.note(1, 5, 90);
        let had_more = |id, voted, last_index| pasts.had_more(id, &pb::Past { voted, last_index });
        assert!(!had_more(1, 5, 100));
        assert!(had_more(1, 5, 99), "an entry is missing");
        assert!(had_more(1, 4, 100), "a vote is missing");
        assert!(!had_more(1, 6, 99), "the leader of term 6 has taken it away");
        assert!(!had_more(2, 0, 0), "nobody knows that one");
    }

    #[test]
    fn the_newest_are_remembered() {
        let pasts = Pasts::default();
        (1..=100).for_each(|id| pasts.note(id, id, 1));
        let knows = |id| pasts.had_more(id, &pb::Past::default());
        assert!(knows(100) && knows(37) && !knows(36));
    }
}
