//! Which followers *trail*: a quorum had their latest entries before they acknowledged them.
//!
//! The voters that were the first to acknowledge the most are a quorum, and none of them trails. So
//! holding entries back from trailing followers delays no write, unless one of those voters stalls.
//! A write then waits for one more answer of a trailing follower.

use std::collections::{BTreeMap, BTreeSet};

use transport::peer::member::ReplicaId;

use crate::raft::quorum::spare_voters;

#[derive(Debug, Default)]
pub(super) struct Race {
    pub(super) voter_sets: Vec<BTreeSet<ReplicaId>>,
    /// The last entry that each open stream has had acknowledged.
    matched: BTreeMap<ReplicaId, u64>,
}

impl Race {
    /// Notes that `follower` has the log up to `index`, and returns whether it trails. `leader` is
    /// `None` while the leader's own disk lacks that entry.
    pub(super) fn finish(
        &mut self,
        follower: ReplicaId,
        index: u64,
        leader: Option<ReplicaId>,
    ) -> bool {
        self.matched.insert(follower, index);
        let was_earlier =
            |id| Some(id) == leader || id != follower && Some(&index) <= self.matched.get(&id);
        spare_voters(&self.voter_sets, was_earlier).is_some()
    }

    pub(super) fn leave(&mut self, follower: ReplicaId) {
        self.matched.remove(&follower);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn race(sets: &[&[ReplicaId]]) -> Race {
        let voter_sets = sets.iter().map(|set| set.iter().copied().collect()).collect();
        Race { voter_sets, ..Race::default() }
    }

    #[test]
    fn a_follower_trails_only_behind_a_quorum() {
        type Sets<'a> = &'a [&'a [ReplicaId]];
        let cases: [(&str, Sets<'_>, _, _); 5] = [
            ("three voters", &[&[1, 2, 3]], Some(1), [false, true, true]),
            ("the leader's disk is late", &[&[1, 2, 3]], None, [false, false, true]),
            ("a learner is first", &[&[1, 3, 4]], Some(1), [false, false, true]),
            ("five voters", &[&[1, 2, 3, 4, 5]], Some(1), [false, false, true]),
            ("the voters change", &[&[1, 2, 3], &[1, 4]], Some(1), [false; 3]),
        ];
        for (name, sets, leader, want) in cases {
            let mut race = race(sets);
            assert_eq!([2, 3, 4].map(|id| race.finish(id, 7, leader)), want, "{name}");
        }
    }

    /// Tries each order of five answers of four followers, which bring one or two entries each.
    #[test]
    fn those_that_do_not_trail_are_always_a_quorum() {
        for order in 0..8_u64.pow(5) {
            let (mut race, mut trails) = (race(&[&[1, 2, 3, 4, 5]]), BTreeMap::new());
            for answer in (0..5).map(|step| order >> (3 * step) & 7) {
                let id = 2 + answer / 2;
                let index = race.matched.get(&id).unwrap_or(&0) + 1 + answer % 2;
                trails.insert(id, race.finish(id, index, Some(1)));
                assert!(trails.values().filter(|it| **it).count() <= 2, "{order:o}");
            }
        }
    }
}
