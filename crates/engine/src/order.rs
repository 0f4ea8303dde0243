//! The orders in which items are evicted and expire.
//!
//! Linked lists would cost 28 bytes for each item. Only the front of an order is ever needed, so
//! each bucket of the hash table records its own [`Fronts`], and a [`Tournament`] finds the bucket
//! with the first item of all. A bucket is scanned only when one of its first items changes.
//!
//! Items are evicted from two segments, as in a segmented LRU cache:
//!
//! ```text
//!   stored ──▶ on probation ──────────────▶ evicted
//!                  │ used                      ▲
//!                  ▼                           │
//!              protected ──────────────────────┘
//!                ▲   │ used
//!                └───┘
//! ```

use crate::ids::LogPosition;
use crate::item::Deadline;

/// A part of the eviction order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Segment {
    /// The item has not been used since it was stored.
    Probation = 0,
    /// The item has been used since it was stored, or `is_drawn` chose it. State versions before 4
    /// do not have this segment.
    Protected = 1,
}

/// The first item of each order, within a set of items.
///
/// An item is named by the log position of its last use, which no other item has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fronts {
    probation: LogPosition,
    protected: LogPosition,
    expiring: (Deadline, LogPosition),
}

impl Fronts {
    /// The fronts of an empty set.
    pub(crate) const EMPTY: Self =
        Self { probation: NO_ITEM, protected: NO_ITEM, expiring: (Deadline::NEVER, NO_ITEM) };

    /// The fronts of a set with one item.
    pub(crate) fn of(order: LogPosition, segment: Segment, deadline: Deadline) -> Self {
        let when = |is_in_order| if is_in_order { order } else { NO_ITEM };
        Self {
            probation: when(segment == Segment::Probation),
            protected: when(segment == Segment::Protected),
            expiring: (deadline, when(deadline != Deadline::NEVER)),
        }
    }

    /// The fronts of both sets together.
    pub(crate) fn merge(self, other: Self) -> Self {
        Self {
            probation: self.probation.min(other.probation),
            protected: self.protected.min(other.protected),
            expiring: self.expiring.min(other.expiring),
        }
    }

    /// Whether the item is the first one of any order.
    pub(crate) fn contains(&self, order: LogPosition) -> bool {
        self.probation == order || self.protected == order || self.expiring.1 == order
    }

    fn overlaps(&self, other: &Self) -> bool {
        let items = [other.probation, other.protected, other.expiring.1];
        items.into_iter().any(|order| order != NO_ITEM && self.contains(order))
    }

    pub(crate) fn oldest(&self, segment: Segment) -> Option<LogPosition> {
        let order = match segment {
            Segment::Probation => self.probation,
            Segment::Protected => self.protected,
        };
        (order != NO_ITEM).then_some(order)
    }

    /// The earliest deadline, and the oldest item that has it.
    pub(crate) fn expiring(&self) -> (Deadline, LogPosition) {
        self.expiring
    }
}

/// A tree over numbered sets of items, in which each node has the merged fronts of its children.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tournament {
    /// The nodes level by level, from the root to the leaves.
    nodes: Vec<Fronts>,
    first_leaf: usize,
}

impl Tournament {
    pub(crate) fn new(leaves: impl ExactSizeIterator<Item = Fronts>) -> Self {
        let first_leaf = leaves.len().saturating_sub(1).div_ceil(FAN_OUT - 1);
        let nodes = vec![Fronts::EMPTY; first_leaf + leaves.len()];
        let mut tournament = Self { nodes, first_leaf };
        leaves.enumerate().for_each(|(leaf, fronts)| tournament.set(leaf, fronts));
        tournament
    }

    pub(crate) fn root(&self) -> Fronts {
        self.nodes.first().copied().unwrap_or(Fronts::EMPTY)
    }

    pub(crate) fn leaf(&self, leaf: usize) -> Fronts {
        self.nodes.get(self.first_leaf + leaf).copied().unwrap_or(Fronts::EMPTY)
    }

    /// Sets a leaf, and updates its ancestors up to the first one that does not change.
    pub(crate) fn set(&mut self, leaf: usize, mut fronts: Fronts) {
        let mut index = self.first_leaf + leaf;
        while let Some(node) = self.nodes.get_mut(index).filter(|node| **node != fronts) {
            let old = std::mem::replace(node, fronts);
            if index == 0 {
                return;
            }
            index = (index - 1) / FAN_OUT;
            // The siblings are read only if they may take over, because each costs a cache miss.
            fronts = match self.nodes.get(index) {
                Some(parent) if !parent.overlaps(&old) => parent.merge(fronts),
                _ => self.children(index).copied().fold(Fronts::EMPTY, Fronts::merge),
            };
        }
    }

    /// The leaf of an item that the root contains.
    pub(crate) fn leaf_of(&self, order: LogPosition) -> Option<usize> {
        let mut index = 0;
        while index < self.first_leaf {
            let child = self.children(index).position(|child| child.contains(order))?;
            index = index * FAN_OUT + 1 + child;
        }
        Some(index - self.first_leaf)
    }

    fn children(&self, index: usize) -> impl Iterator<Item = &Fronts> {
        self.nodes.iter().skip(index * FAN_OUT + 1).take(FAN_OUT)
    }
}

/// A sentinel that sorts after every item.
const NO_ITEM: LogPosition = LogPosition(u64::MAX);
/// The children of a node fill four cache lines.
const FAN_OUT: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tournament_finds_the_same_items_as_a_scan() {
        let mut rng = crate::testing::Rng(1);
        for len in [1, 2, 8, 9, 64, 100] {
            let mut items = vec![None; len];
            let mut tournament = Tournament::new(items.iter().map(|_| Fronts::EMPTY));
            for order in (1..3_000).map(LogPosition) {
                let (leaf, stays) = (rng.index(len), rng.below(4) != 0);
                let segment = rng.pick(&[Segment::Probation, Segment::Protected]);
                let deadline = rng.pick(&[Deadline(1), Deadline(2), Deadline::NEVER]);
                items[leaf] = stays.then_some((deadline, order, segment, leaf));
                let fronts = Fronts::of(order, segment, deadline);
                tournament.set(leaf, if stays { fronts } else { Fronts::EMPTY });

                let (root, all) = (tournament.root(), items.iter().flatten());
                let oldest = all.clone().filter(|it| it.2 == segment).min_by_key(|it| it.1);
                let found = root.oldest(segment).and_then(|order| tournament.leaf_of(order));
                assert_eq!(found, oldest.map(|it| it.3), "{len} leaves, {order:?}");
                let mortal = all.filter(|it| it.0 != Deadline::NEVER);
                if let Some(first) = mortal.min_by_key(|it| (it.0, it.1)) {
                    assert_eq!(tournament.leaf_of(root.expiring().1), Some(first.3));
                }
            }
        }
    }
}
