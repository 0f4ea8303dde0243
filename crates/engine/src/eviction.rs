//! Chooses the items to evict. `docs/design/state.md` gives the reasons.
//!
//! From state version 7 on, items of similar size and of the same reserve form a [`Class`]. Module
//! `policy` chooses the class that loses an item. Each class has three queues:
//!
//! ```text
//!   stored ──▶ Probation ── read ──▶ Used ── read again ──▶ Protected ◀─┐ read
//!                  │                 │  ▲                     │   └─────┘
//!                  └──▶ evicted ◀────┘  └──── overflow ───────┘
//! ```

pub(crate) mod legacy;
mod policy;
mod queues;

pub(crate) use policy::Policy;
pub(crate) use queues::{Place, Queues};

use crate::Reserves;
use crate::ids::LogPosition;

/// How much an item has been used.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Segment {
    /// The item has not been used since it was stored.
    #[default]
    Probation = 0,
    /// The item has been used twice. In state versions 4 to 6, once is enough.
    Protected = 1,
    /// From state version 7 on: the item has been used once, or has lost its protection.
    Used = 2,
}

impl Segment {
    /// All segments, by their numbers.
    pub(crate) const ALL: [Self; 3] = [Self::Probation, Self::Protected, Self::Used];
}

/// Items that compete with each other for memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Class {
    /// See [`Reserves::group_of`].
    pub(crate) group: u8,
    size: u8,
}

impl Class {
    /// The class of an item whose key and value have `data_len` bytes together.
    #[inline]
    pub(crate) fn of(reserves: &Reserves, key: &[u8], data_len: u64) -> Self {
        let len = data_len + CHUNK_OVERHEAD;
        // Each doubling has at least three classes, which leaves a few steps to search.
        let mut size = (3 * len.ilog2() as usize).saturating_sub(19).min(CHUNK_LENS.len());
        while CHUNK_LENS.get(size).is_some_and(|chunk| *chunk < len) {
            size += 1;
        }
        Self { group: reserves.group_of(key), size: u8::try_from(size).unwrap_or(u8::MAX) }
    }
}

/// The bytes that memcached adds to key and value.
const CHUNK_OVERHEAD: u64 = 59;
/// memcached's default slab classes, so that items that do not compete there do not compete here.
#[expect(clippy::indexing_slicing, reason = "evaluated by the compiler")]
const CHUNK_LENS: [u64; 38] = {
    let (mut lens, mut index) = ([96_u64; 38], 1);
    while index < lens.len() {
        lens[index] = (lens[index - 1] * 5 / 4).next_multiple_of(8);
        index += 1;
    }
    lens
};

/// The size and the oldest item of one queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct QueueView {
    pub(crate) bytes: u64,
    pub(crate) items: u64,
    pub(crate) oldest: Option<LogPosition>,
}

/// Everything that the policy knows about the items of a class.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ClassView {
    pub(crate) class: Class,
    /// In the order of [`Segment::ALL`].
    pub(crate) queues: [QueueView; 3],
}

impl ClassView {
    #[inline]
    pub(crate) fn bytes(&self) -> u64 {
        let [probation, protected, used] = &self.queues;
        probation.bytes + protected.bytes + used.bytes
    }

    /// The segment and the age of the class's next victim. An item placed at `now` is spared.
    /// `is_writer` tells whether the room is for an item of this class.
    fn victim(&self, now: LogPosition, is_writer: bool) -> Option<(Segment, u64)> {
        let [probation, protected, used] = self.queues;
        let is_within = |queue: QueueView, percent| queue.bytes * 100 <= self.bytes() * percent;
        let is_few = |queue| is_within(queue, FEW_PERCENT);
        let is_flooded = protected.bytes + used.bytes < probation.bytes;
        let for_probation = if is_few(probation) { PATIENCE_WITH_FEW } else { PATIENCE };
        let for_used = if is_flooded && is_few(used) {
            PATIENCE_WITH_FEW
        } else if is_few(protected) && !is_within(used, OVERFLOW_PERCENT) {
            PATIENCE_WITH_READ_ONCE
        } else {
            PATIENCE
        };
        let for_protected = if is_few(protected) {
            PATIENCE_WITH_FEW
        } else if is_within(used, UNREAD_PERCENT) && is_within(protected, FLOODED_PERCENT) {
            PATIENCE_IN_FLOOD
        } else if !is_writer || is_within(protected, OVERFLOW_PERCENT) {
            PATIENCE_WITH_PROTECTED
        } else {
            PATIENCE
        };
        let queues = [
            (Segment::Protected, protected, for_protected),
            (Segment::Used, used, for_used),
            (Segment::Probation, probation, for_probation),
        ];
        let ages = queues.into_iter().filter_map(|(segment, queue, patience)| {
            let oldest = queue.oldest.filter(|oldest| *oldest != now)?;
            Some((segment, now.0.saturating_sub(oldest.0).saturating_mul(PATIENCE) / patience))
        });
        ages.max_by_key(|(_, age)| *age)
    }

    /// Whether the oldest protected item loses its protection for one that has just gained it.
    /// `free` is the unused memory, into which the class may still grow.
    pub(crate) fn must_demote(&self, now: LogPosition, free: u64, limit: u64) -> bool {
        let [_, protected, _] = self.queues;
        self.bytes().saturating_add(free) / 100 * PROTECTED_PERCENT < protected.bytes
            && protected.oldest.is_some_and(|oldest| oldest < fresh_from(now, limit))
    }
}

/// Protected items that were placed from here on are neither demoted nor renewed, so that a cache
/// that is only read stops writing to the log.
pub(crate) fn fresh_from(now: LogPosition, limit: u64) -> LogPosition {
    LogPosition(now.0.saturating_sub(limit / 32))
}

// These constants and those of `policy` are part of state version 7. Percentages are of a class.

/// Above this part, each promotion demotes another item.
const PROTECTED_PERCENT: u64 = 28;
/// Above this part, used and protected items give way to the new items of their class.
const OVERFLOW_PERCENT: u64 = 33;
/// A queue of up to this part costs new items little, and so is kept much longer.
const FEW_PERCENT: u64 = 12;
/// With no more used items than this, the new items of a class are a flood that is not read.
const UNREAD_PERCENT: u64 = 3;
/// Up to this part, protected items outlast such a flood longer.
const FLOODED_PERCENT: u64 = 36;
/// How long the items of a queue stay, relative to those of other queues.
const PATIENCE: u64 = 100;
/// Where second reads are rare, an item that has been read is worth less than one that has not.
const PATIENCE_WITH_READ_ONCE: u64 = 85;
const PATIENCE_WITH_PROTECTED: u64 = 250;
const PATIENCE_IN_FLOOD: u64 = 600;
const PATIENCE_WITH_FEW: u64 = 3200;

#[cfg(test)]
mod tests;
