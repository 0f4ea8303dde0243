//! The map of the keys: which cluster holds a key, and which keys are to move.
//!
//! ```text
//!   hash  0 ─────────────── ranges ───────────────▶ 2^64
//!         ┌────────────┬──────────┬──────────────┐
//!   lanes │            │ moved: B │              │   A transfer gives one range to another
//!     │   │ cluster A  ├──────────┤  cluster C   │   cluster, a few lanes at a time.
//!     ▼   │            │ still: A │              │
//!         └────────────┴──────────┴──────────────┘
//! ```
//!
//! The high bits of a key's hash choose its range, and the low 16 bits are its lane. Replicas store
//! their items by lane, so that the items of a few lanes can be found without a scan of all.
//!
//! A transfer that is cancelled half-way is reversed: its lanes go back, the last one first. The map
//! then has a second transfer of the same range, to its holder, so that older agents can read it.
//!
//! Each version of the map names one cluster, its [author](KeyMap::author), whose log alone decides
//! the next version. So of two maps, the one with the higher version is right.
//!
//! Clients can compute a lane, but a secret hash decides the position within it, so keys crafted to
//! collide share a lock but are still found in constant time.

mod codec;
mod plan;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use crate::part::map_hash;

/// Names a cluster in a map, also after the cluster was recovered or has lost its items.
pub type HolderId = u64;

/// The clusters that share the keys, and the keys of each.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyMap {
    /// The id of the map: equal in all its versions, and different for every other map.
    pub whole: u64,
    /// The version, which rises with every change.
    pub version: MapVersion,
    /// The clusters, in the order in which they joined.
    pub holders: Vec<Holder>,
    /// The holder of each range, by the range's first hash. The first range begins at 0.
    ranges: BTreeMap<u64, HolderId>,
    /// The transfers that are left; the first one is under way.
    transfers: VecDeque<Transfer>,
    /// The lanes below this number of the first transfer have moved.
    lanes_moved: u32,
    /// The share of all keys that the whole move concerns, in millionths.
    planned_ppm: u64,
    /// The accounted bytes that the whole move was estimated to carry.
    pub planned_bytes: u64,
    /// The operator's limits for the move.
    pub limits: MoveLimits,
}

/// The version of a [`KeyMap`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MapVersion {
    /// The generation rises when the clusters agree on the map anew, because a cluster may have
    /// lost entries.
    pub generation: u64,
    /// The number of changes to the map.
    pub step: u64,
}

/// One cluster of a [`KeyMap`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holder {
    /// The id that the cluster had when it joined.
    pub id: HolderId,
    /// The peer addresses of the cluster's nodes, sorted.
    pub peers: Vec<String>,
    /// Whether the cluster is taken off the map when the move has ended.
    pub leaves: bool,
}

impl Holder {
    /// Whether the cluster has one of these peer addresses.
    pub fn is_at(&self, addresses: &[String]) -> bool {
        self.peers.iter().any(|peer| addresses.contains(peer))
    }
}

/// The operator's limits for a move.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MoveLimits {
    /// The rate limit, in accounted bytes per second.
    pub bytes_per_second: u64,
    /// Whether a full receiver evicts items. Otherwise the move waits for room.
    pub may_evict: bool,
}

/// The hashes from `first` to `last`, which lie in one range, are to move to another cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Transfer {
    first: u64,
    last: u64,
    to: HolderId,
}

impl KeyMap {
    /// The first map of one cluster, or of clusters that each hold a [`Part`](crate::Part), in the
    /// order of their parts.
    pub fn new(whole: u64, holders: Vec<Holder>) -> Self {
        let count = holders.len() as u128;
        let first = |number: u128| u64::try_from((number << 64).div_ceil(count)).unwrap_or(0);
        Self {
            whole,
            version: MapVersion::default(),
            ranges: (0..).zip(&holders).map(|(number, it)| (first(number), it.id)).collect(),
            holders,
            transfers: VecDeque::new(),
            lanes_moved: 0,
            planned_ppm: 0,
            planned_bytes: 0,
            limits: MoveLimits::default(),
        }
    }

    /// The cluster that holds `key`.
    pub fn holder_of(&self, key: &[u8]) -> HolderId {
        let hash = map_hash(key);
        self.holder_at(hash, lane_of(hash))
    }

    /// Whether the cluster `id` holds any key that it does not hold in `old`.
    pub(crate) fn adds_keys_to(&self, id: HolderId, old: &Self) -> bool {
        // The holder changes only at these hashes and lanes.
        let mut hashes = [self, old].into_iter().flat_map(|map| {
            let ends = map.transfers.front().map(|it| [it.first, it.last.wrapping_add(1)]);
            map.ranges.keys().copied().chain(ends.into_iter().flatten())
        });
        hashes.any(|hash| {
            let is_new = |lane| self.holder_at(hash, lane) == id && old.holder_at(hash, lane) != id;
            [0, self.lanes_moved, old.lanes_moved].into_iter().any(is_new)
        })
    }

    #[inline]
    fn holder_at(&self, hash: u64, lane: u32) -> HolderId {
        match self.transfer_of(hash) {
            Some(transfer) if lane < self.lanes_moved => transfer.to,
            _ => self.holder_of_range(hash),
        }
    }

    /// The cluster with this id, if it is on the map.
    pub fn holder(&self, id: HolderId) -> Option<&Holder> {
        self.holders.iter().find(|holder| holder.id == id)
    }

    /// The cluster that decides the next version: the giver during a move, and otherwise the holder
    /// of the first range.
    pub fn author(&self) -> HolderId {
        self.parties().map_or_else(|| self.holder_of_range(0), |(giver, _)| giver)
    }

    /// Whether keys move, or a cluster that has given all its keys is still on the map.
    pub fn is_moving(&self) -> bool {
        self.receiver().is_some() || self.holders.iter().any(|holder| holder.leaves)
    }

    /// The cluster that gets the next slice; `None` if no move is under way.
    pub fn receiver(&self) -> Option<HolderId> {
        self.parties().map(|(_, receiver)| receiver)
    }

    /// Whether the keys of a cancelled transfer are on their way back.
    pub fn is_reversed(&self) -> bool {
        let pair = self.transfers.front().zip(self.transfers.get(1));
        pair.is_some_and(|(there, back)| (there.first, there.last) == (back.first, back.last))
    }

    /// The end of the next slice, if it is to have at most this many lanes.
    pub fn end_of_slice(&self, lanes: u32) -> u32 {
        if self.is_reversed() {
            self.lanes_moved.saturating_sub(lanes)
        } else {
            LANES.min(self.lanes_moved.saturating_add(lanes))
        }
    }

    /// The lanes of the next slice: from the lanes that have moved to the boundary `end`.
    pub(crate) fn lanes_to(&self, end: u32) -> Range<u32> {
        if self.is_reversed() { end..self.lanes_moved } else { self.lanes_moved..end }
    }

    /// A copy with the next version.
    #[must_use]
    pub fn successor(&self) -> Self {
        let version = MapVersion { step: self.version.step.saturating_add(1), ..self.version };
        Self { version, ..self.clone() }
    }

    /// Whether `key` is in the next slice, if that ends at `end`.
    pub(crate) fn is_in_slice(&self, key: &[u8], end: u32) -> bool {
        let hash = map_hash(key);
        self.lanes_to(end).contains(&lane_of(hash)) && self.transfer_of(hash).is_some()
    }

    /// Whether both maps give each key to the same cluster.
    pub(crate) fn places_keys_as(&self, other: &Self) -> bool {
        let moved = |map: &Self| map.transfers.front().copied().filter(|_| map.lanes_moved != 0);
        (&self.ranges, self.lanes_moved, moved(self))
            == (&other.ranges, other.lanes_moved, moved(other))
    }

    /// The next version, in which the receiver has the slice that ends at `end`.
    pub(crate) fn given(&self, end: u32) -> Self {
        let mut map = self.successor();
        map.give(end);
        map
    }

    fn give(&mut self, end: u32) {
        self.lanes_moved = end % LANES;
        if end == 0 {
            self.transfers.clear();
        }
        let Some(Transfer { first, last, to }) = self.transfers.pop_front_if(|_| end == LANES)
        else {
            return;
        };
        if let Some(behind) = last.checked_add(1) {
            self.ranges.insert(behind, self.holder_of_range(behind));
        }
        self.ranges.insert(first, to);
        let mut before = None;
        self.ranges.retain(|_, holder| before.replace(*holder) != Some(*holder));
    }

    /// The giver and the receiver of the next slice.
    fn parties(&self) -> Option<(HolderId, HolderId)> {
        let Transfer { first, to, .. } = *self.transfers.front()?;
        let from = self.holder_of_range(first);
        Some(if self.is_reversed() { (to, from) } else { (from, to) })
    }

    fn transfer_of(&self, hash: u64) -> Option<&Transfer> {
        self.transfers.front().filter(|transfer| (transfer.first..=transfer.last).contains(&hash))
    }

    fn holder_of_range(&self, hash: u64) -> HolderId {
        self.ranges.range(..=hash).next_back().map_or(0, |(_, holder)| *holder)
    }
}

#[inline]
pub(crate) fn lane_of(hash: u64) -> u32 {
    u32::try_from(hash % u64::from(LANES)).unwrap_or_default()
}

/// The number of lanes. A lane of a cluster with 64 GiB of items has 1 MiB.
pub const LANES: u32 = 1 << 16;
/// All keys, in millionths.
pub const ALL_PPM: u64 = 1_000_000;
