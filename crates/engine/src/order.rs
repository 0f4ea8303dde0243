//! Finds the first item of an order without linking the items.
//!
//! Each set of items records the [`Rank`] of its first item, and a [`Tournament`] finds the set
//! with the first item of all. A set is scanned only when its first item changes.

use std::cmp::Ordering;

/// The sort key of an item: a value, and a tiebreaker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Rank(pub(crate) u64, pub(crate) u64);

impl Rank {
    /// The rank of an empty set, which sorts after every item.
    pub(crate) const NONE: Self = Self(u64::MAX, u64::MAX);

    /// Both words as one number, which compares without a branch.
    #[inline]
    fn wide(self) -> u128 {
        u128::from(self.0) << 64 | u128::from(self.1)
    }
}

impl Ord for Rank {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.wide().cmp(&other.wide())
    }
}

impl PartialOrd for Rank {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }

    #[inline]
    fn lt(&self, other: &Self) -> bool {
        self.wide() < other.wide()
    }
}

/// A tree over numbered sets of items, in which each node has the lowest rank of its children.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tournament {
    /// The nodes level by level, from the root to the leaves.
    nodes: Vec<Rank>,
    first_leaf: usize,
}

impl Tournament {
    pub(crate) fn new(leaves: impl ExactSizeIterator<Item = Rank>) -> Self {
        let first_leaf = leaves.len().saturating_sub(1).div_ceil(FAN_OUT - 1);
        // Each inner node has all its children, so that the search for the lowest is unrolled.
        let nodes = vec![Rank::NONE; first_leaf * FAN_OUT + 1];
        let mut tournament = Self { nodes, first_leaf };
        leaves.enumerate().for_each(|(leaf, rank)| tournament.set(leaf, rank));
        tournament
    }

    #[inline]
    pub(crate) fn root(&self) -> Rank {
        self.nodes.first().copied().unwrap_or(Rank::NONE)
    }

    #[inline]
    pub(crate) fn leaf(&self, leaf: usize) -> Rank {
        self.nodes.get(self.first_leaf + leaf).copied().unwrap_or(Rank::NONE)
    }

    /// Sets a leaf, and updates its ancestors up to the first one that does not change.
    #[inline]
    pub(crate) fn set(&mut self, leaf: usize, rank: Rank) {
        // Most writes change no leaf, and are spared the call.
        if self.leaf(leaf) != rank {
            self.climb(leaf, rank);
        }
    }

    fn climb(&mut self, leaf: usize, mut rank: Rank) {
        let mut index = self.first_leaf + leaf;
        while let Some(node) = self.nodes.get_mut(index).filter(|node| **node != rank) {
            let old = std::mem::replace(node, rank);
            if index == 0 {
                return;
            }
            index = (index - 1) / FAN_OUT;
            // The siblings are read only if they may take over, because each costs a cache miss.
            rank = match self.nodes.get(index) {
                Some(parent) if *parent != old => rank.min(*parent),
                _ => self.children(index).iter().copied().fold(Rank::NONE, Rank::min),
            };
        }
    }

    /// The leaf with the rank of the root.
    pub(crate) fn winner(&self) -> Option<usize> {
        let mut index = 0;
        while index < self.first_leaf {
            let child = self.children(index).iter().position(|child| *child == self.root())?;
            index = index * FAN_OUT + 1 + child;
        }
        Some(index - self.first_leaf)
    }

    #[inline]
    fn children(&self, index: usize) -> &[Rank; FAN_OUT] {
        let rest = self.nodes.get(index * FAN_OUT + 1..).and_then(<[Rank]>::first_chunk);
        rest.unwrap_or(&[Rank::NONE; FAN_OUT])
    }
}

/// The children of a node fill two cache lines.
const FAN_OUT: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tournament_finds_the_same_items_as_a_scan() {
        let mut rng = crate::testing::Rng(1);
        for len in [1, 2, 8, 9, 64, 100] {
            let mut ranks = vec![Rank::NONE; len];
            let mut tournament = Tournament::new(ranks.iter().copied());
            for order in 1..3_000 {
                let (leaf, stays) = (rng.index(len), rng.below(4) != 0);
                ranks[leaf] = if stays { Rank(rng.below(3), order) } else { Rank::NONE };
                tournament.set(leaf, ranks[leaf]);
                let found = tournament.winner().map(|leaf| &ranks[leaf]);
                assert_eq!(found, ranks.iter().min(), "{len} leaves, {order}");
            }
        }
    }
}
