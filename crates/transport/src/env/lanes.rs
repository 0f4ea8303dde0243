//! Queues for large transfers, one for each class of size, which share a link equally.
//!
//! A session of 100 KB thus waits for one transfer of a megabyte, and not for a backlog of them.

use std::collections::VecDeque;

use crate::env::flow::SMALL_LEN_MAX;

/// A class of size: up to 128 KiB, 512 KiB, 2 MiB, or more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lane(usize);

impl Lane {
    /// The number of lanes.
    pub const COUNT: usize = 4;

    /// The lane for `len` bytes; `None` for a small request.
    #[inline]
    pub fn of(len: usize) -> Option<Self> {
        let class = (len.saturating_sub(1) / SMALL_LEN_MAX).checked_ilog(4)?;
        Some(Self((class as usize).min(Self::COUNT - 1)))
    }

    /// The lane's number, below [`Self::COUNT`].
    #[inline]
    pub fn index(self) -> usize {
        self.0
    }
}

/// Start-time fair queueing between lanes, first in first out within each.
#[derive(Debug)]
pub struct Lanes<T> {
    /// Sorted by `start`.
    waiting: VecDeque<Waiting<T>>,
    /// The virtual time, in bytes, at which each lane has had its share.
    ends: [u64; Lane::COUNT],
    /// The `start` of the transfer that was taken last.
    now: u64,
}

#[derive(Debug)]
struct Waiting<T> {
    lane: Lane,
    len: usize,
    start: u64,
    transfer: T,
}

impl<T> Default for Lanes<T> {
    fn default() -> Self {
        Self { waiting: VecDeque::new(), ends: [0; Lane::COUNT], now: 0 }
    }
}

impl<T> Lanes<T> {
    /// Queues a transfer of `len` bytes.
    #[expect(clippy::indexing_slicing, reason = "`Lane::of` stays below `Lane::COUNT`")]
    pub fn push(&mut self, lane: Lane, len: usize, transfer: T) {
        let start = self.now.max(self.ends[lane.0]);
        self.ends[lane.0] = start + len as u64;
        let place = self.waiting.partition_point(|other| other.start <= start);
        self.waiting.insert(place, Waiting { lane, len, start, transfer });
    }

    /// Takes the transfer whose turn it is.
    pub fn pop(&mut self) -> Option<T> {
        let next = self.waiting.pop_front()?;
        self.now = next.start;
        Some(next.transfer)
    }

    /// The transfers that wait.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.waiting.iter().map(|it| &it.transfer)
    }

    /// Bytes that wait in `lane`.
    pub fn len_of(&self, lane: Lane) -> usize {
        self.waiting.iter().filter(|it| it.lane == lane).map(|it| it.len).sum()
    }

    /// Whether no transfer waits.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Drops the transfers for which `stays` is false.
    pub fn retain(&mut self, mut stays: impl FnMut(&T) -> bool) {
        self.waiting.retain(|it| stays(&it.transfer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lanes_share_the_bytes_and_keep_their_own_order() {
        assert_eq!((Lane::of(0), Lane::of(SMALL_LEN_MAX)), (None, None));
        let mut lanes = Lanes::default();
        for (names, len) in [("ABC", 300_000), ("abcdefg", 100_000)] {
            names.chars().for_each(|name| lanes.push(Lane::of(len).unwrap(), len, name));
        }
        assert_eq!(std::iter::from_fn(|| lanes.pop()).collect::<String>(), "AabcBdefCg");
    }
}
