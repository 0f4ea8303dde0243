//! How many voters must agree.

use std::collections::BTreeSet;

use transport::peer::member::ReplicaId;

/// The smallest number of `voters` that is more than half of them.
pub fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// How many of the voters that are alive may fail; `None` if there is no quorum. While the voters
/// change, each of the two `sets` needs a majority.
pub fn spare_voters(
    sets: &[BTreeSet<ReplicaId>],
    is_alive: impl Fn(ReplicaId) -> bool,
) -> Option<usize> {
    let alive = |set: &BTreeSet<_>| set.iter().filter(|id| is_alive(**id)).count();
    sets.iter().map(|set| alive(set).checked_sub(majority(set.len()))).min().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_weaker_set_of_voters_decides() {
        type Sets<'a> = &'a [&'a [ReplicaId]];
        let cases: &[(Sets<'_>, ReplicaId, Option<usize>)] = &[
            (&[], 0, None),
            (&[&[1, 2, 3]], 0, Some(1)),
            (&[&[1, 2, 3]], 3, Some(0)),
            (&[&[1, 2, 3], &[1, 3]], 0, Some(0)),
            (&[&[1, 2, 3], &[1, 3]], 3, None),
            (&[&[1, 2, 3], &[1, 2, 4]], 3, Some(0)),
        ];
        for (sets, dead, want) in cases {
            let sets: Vec<_> = sets.iter().map(|set| set.iter().copied().collect()).collect();
            assert_eq!(spare_voters(&sets, |id| id != *dead), *want, "{sets:?} without {dead}");
        }
    }
}
