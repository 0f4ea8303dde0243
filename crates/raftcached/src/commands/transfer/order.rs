//! The order of reads from a Redis before 7.2, where each read makes its key the most recently used.
//!
//! In any single pass, the keys that come last are the next victims while they wait, and the keys
//! that come first are the next victims afterwards. So the keys are ranked by idle time, and read
//! in several passes, such that a quarter of them, all from the idler half, stay older than the
//! whole active half at every moment.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// A range of eighths of the keys. The idlest eighth is 0.
pub(super) type Eighths = Range<usize>;
pub(super) const ALL: Eighths = 0..8;

/// The passes that read values, and the passes after them that only mark keys as used.
pub(super) const READS: [Eighths; 3] = [2..4, 4..8, 0..2];
pub(super) const TOUCHES: [Eighths; 3] = [4..8, 6..8, 7..8];
/// The time between passes. Redis's LRU clock has whole seconds, and is updated ten times a second.
pub(super) const TICK: Duration = Duration::from_millis(1100);

/// Ranks the keys of one pass over a listing.
pub(super) struct Ranking {
    /// The rank of the next key with each idle time.
    next: BTreeMap<u64, usize>,
    count: usize,
}

impl Ranking {
    pub(super) fn new(idle_counts: &BTreeMap<u64, usize>) -> Self {
        let (mut next, mut count) = (BTreeMap::new(), 0);
        for (idle_s, keys) in idle_counts.iter().rev() {
            next.insert(*idle_s, count);
            count += keys;
        }
        Self { next, count }
    }

    /// The eighth of the next key. A key without an idle time counts as active.
    pub(super) fn eighth(&mut self, idle_s: Option<u64>) -> usize {
        let Some(rank) = idle_s.and_then(|idle_s| self.next.get_mut(&idle_s)) else { return 7 };
        std::mem::replace(rank, *rank + 1) * 8 / self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_quarter_shields_the_active_half_during_every_pass() {
        let mut used_at = [0, 1, 2, 3, 4, 5, 6, 7];
        for (time, pass) in (8..).zip(READS.into_iter().chain(TOUCHES)) {
            let oldest_active = *used_at[4..].iter().min().unwrap();
            used_at[pass].fill(time);
            assert!(2 <= used_at[..4].iter().filter(|at| **at < oldest_active).count());
        }
        assert!(used_at[..4].iter().max() < used_at[4..].iter().min() && used_at[4..].is_sorted());
    }

    #[test]
    fn equal_idle_times_spread_over_several_eighths() {
        let mut ranking = Ranking::new(&[(0, 1), (9, 3)].into());
        assert_eq!([9, 0, 9, 9].map(|idle_s| ranking.eighth(Some(idle_s))), [0, 6, 2, 4]);
    }
}
