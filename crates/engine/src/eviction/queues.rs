//! An index that finds the oldest item of each queue. It follows from the items, and is not in
//! snapshots.
//!
//! Linked lists would make a small item an eighth larger. Instead, the stripes are grouped into
//! zones, and each queue lists only its oldest few percent in each zone. When a list runs out, one
//! scan of the zone refills the lists of all queues.

use std::collections::VecDeque;

use super::{Class, ClassView, QueueView, Segment};
use crate::Reserves;
use crate::accounting::MemoryRules;
use crate::hash::hash;
use crate::ids::LogPosition;
use crate::order::{Rank, Tournament};
use crate::shared::{STRIPE_COUNT, Stripes, stripe_of};
use crate::slot::Slot;

/// The queues of all classes that have had items.
#[derive(Debug, Default)]
pub(crate) struct Queues {
    /// Sorted.
    classes: Vec<Class>,
    /// For each class, one queue for each segment.
    queues: Vec<Queue>,
    items: usize,
}

/// The position of an item in the queues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Place {
    class: Class,
    segment: Segment,
    order: LogPosition,
    bytes: u64,
}

#[derive(Debug, Default)]
struct Queue {
    bytes: u64,
    items: u64,
    /// Empty until the queue gets its first item.
    zones: Vec<Zone>,
    /// One leaf for each zone.
    fronts: Tournament,
}

/// The items of one queue in one zone.
#[derive(Debug, Clone, Default)]
struct Zone {
    /// The orders and hashes of the oldest items, sorted. Empty only if there is no item.
    oldest: VecDeque<(LogPosition, u64)>,
    items: usize,
    items_at_scan: usize,
}

impl Place {
    pub(crate) fn of(slot: &Slot, reserves: &Reserves) -> Self {
        let class = Class::of(reserves, slot.data.key(), slot.data.len());
        let bytes = MemoryRules::Compact.item_bytes(slot.data.len());
        Self { class, segment: slot.bits.segment(), order: slot.order, bytes }
    }
}

impl Queues {
    /// Indexes all items.
    pub(crate) fn of(stripes: &Stripes, reserves: &Reserves) -> Self {
        let mut queues = Self::default();
        for (number, stripe) in stripes.stripes().enumerate() {
            for slot in stripe.read().scan() {
                queues.count(number / ZONE_STRIPES, Place::of(slot, reserves));
            }
            if (number + 1).is_multiple_of(ZONE_STRIPES) {
                queues.refill(number / ZONE_STRIPES, stripes, reserves);
            }
        }
        queues
    }

    /// The classes that have items, in ascending order.
    pub(crate) fn views(&self) -> impl Iterator<Item = ClassView> {
        let classes = self.classes.iter().zip(self.queues.as_chunks().0);
        classes.map(|(class, queues)| view(*class, queues)).filter(|view| view.bytes() != 0)
    }

    pub(crate) fn view(&self, class: Class) -> Option<ClassView> {
        let index = self.classes.binary_search(&class).ok()?;
        Some(view(class, self.queues.as_chunks().0.get(index)?))
    }

    /// The order and the hash of the oldest item of a queue.
    pub(crate) fn front(&self, class: Class, segment: Segment) -> Option<(LogPosition, u64)> {
        self.queues.get(self.index(class, segment)?)?.front()
    }

    /// The order and the hash of the oldest item of a segment, in any class.
    pub(crate) fn oldest(&self, segment: Segment) -> Option<(LogPosition, u64)> {
        let queues = self.queues.iter().skip(segment as usize).step_by(SEGMENTS);
        queues.min_by_key(|queue| queue.fronts.root())?.front()
    }

    /// Follows a change of one item, which `stripes` show already.
    pub(crate) fn update(
        &mut self,
        hash: u64,
        (old, new): (Option<Place>, Option<Place>),
        stripes: &Stripes,
        reserves: &Reserves,
    ) {
        let has_run_out = old.and_then(|old| self.remove(hash, old));
        let has_doubled = new.and_then(|new| self.insert(hash, new));
        if has_run_out == Some(true) || has_doubled == Some(true) {
            self.refill(zone_of(hash), stripes, reserves);
        }
    }

    #[inline]
    fn index(&self, class: Class, segment: Segment) -> Option<usize> {
        Some(self.classes.binary_search_by(|it| it.cmp(&class)).ok()? * SEGMENTS + segment as usize)
    }

    /// Counts an item without listing it.
    fn count(&mut self, zone: usize, place: Place) -> Option<&mut Queue> {
        let index = self.classes.binary_search(&place.class).unwrap_or_else(|index| {
            self.classes.insert(index, place.class);
            (0..SEGMENTS).for_each(|_| self.queues.insert(index * SEGMENTS, Queue::default()));
            index
        });
        let queue = self.queues.get_mut(index * SEGMENTS + place.segment as usize)?;
        if queue.zones.is_empty() {
            queue.zones = vec![Zone::default(); ZONES];
            queue.fronts = Tournament::new((0..ZONES).map(|_| Rank::NONE));
        }
        self.items += 1;
        (queue.bytes, queue.items) = (queue.bytes + place.bytes, queue.items + 1);
        queue.zones.get_mut(zone)?.items += 1;
        Some(queue)
    }

    /// Returns whether the zone has outgrown its list. Without a refill then, the first evictions
    /// from a cache that has just filled up would scan all zones at once.
    fn insert(&mut self, hash: u64, place: Place) -> Option<bool> {
        let (number, all, entry) = (zone_of(hash), self.items, (place.order, hash));
        let queue = self.count(number, place)?;
        let zone = queue.zones.get_mut(number)?;
        let (len, len_max) = (zone.oldest.len(), zone.list_len(number, all));
        let is_among_oldest = zone.oldest.back().is_some_and(|last| rank(&entry) < rank(last));
        if is_among_oldest || (len + 1 == zone.items && len < len_max) {
            if len_max <= len {
                zone.oldest.pop_back();
            }
            zone.oldest.insert(zone.oldest.partition_point(|it| rank(it) < rank(&entry)), entry);
            queue.fronts.set(number, zone.front());
        }
        Some(2 * zone.items_at_scan + 8 * len_max < zone.items)
    }

    /// Returns whether the zone's list has run out.
    fn remove(&mut self, hash: u64, place: Place) -> Option<bool> {
        let (index, removed) =
            (self.index(place.class, place.segment)?, rank(&(place.order, hash)));
        let queue = self.queues.get_mut(index)?;
        let zone = queue.zones.get_mut(zone_of(hash))?;
        (self.items, zone.items) = (self.items - 1, zone.items - 1);
        (queue.bytes, queue.items) = (queue.bytes - place.bytes, queue.items - 1);
        if removed <= rank(zone.oldest.back()?) {
            zone.oldest.remove(zone.oldest.binary_search_by_key(&removed, rank).ok()?);
            queue.fronts.set(zone_of(hash), zone.front());
        }
        Some(zone.oldest.is_empty() && zone.items != 0)
    }

    /// Scans a zone, and refills its lists that are at least half empty.
    fn refill(&mut self, number: usize, stripes: &Stripes, reserves: &Reserves) {
        let numbers = number * ZONE_STRIPES..(number + 1) * ZONE_STRIPES;
        let tables: Vec<_> =
            numbers.filter_map(|it| Some((it as u64, stripes.stripe_at(it)?.read()))).collect();
        let found = self.queues.iter_mut().map(|queue| {
            let zone = queue.zones.get_mut(number)?;
            zone.items_at_scan = zone.items;
            let enough = zone.items.min(zone.list_len(number, self.items) / 2 + 1);
            (zone.oldest.len() < enough).then(|| Vec::with_capacity(zone.items))
        });
        let mut found: Vec<_> = found.collect();
        let mut last = (None, None);
        for (stripe, table) in &tables {
            for slot in table.scan() {
                let class = Class::of(reserves, slot.data.key(), slot.data.len());
                if last.0 != Some(class) {
                    last = (Some(class), self.index(class, Segment::Probation));
                }
                let index = last.1.map(|first| first + slot.bits.segment() as usize);
                if let Some(Some(slots)) = index.and_then(|index| found.get_mut(index)) {
                    slots.push((Rank(slot.order.0, *stripe), slot));
                }
            }
        }
        for (queue, slots) in self.queues.iter_mut().zip(found) {
            let (Some(zone), Some(mut slots)) = (queue.zones.get_mut(number), slots) else {
                continue;
            };
            let len = zone.list_len(number, self.items);
            if len < slots.len() {
                slots.select_nth_unstable_by_key(len, |(rank, _)| *rank);
                slots.truncate(len);
            }
            slots.sort_unstable_by_key(|(rank, _)| *rank);
            zone.oldest = slots.iter().map(|(_, it)| (it.order, hash(it.data.key()))).collect();
            queue.fronts.set(number, zone.front());
        }
    }
}

impl Queue {
    fn front(&self) -> Option<(LogPosition, u64)> {
        let Rank(_, stripe) = self.fronts.root();
        self.zones.get(usize::try_from(stripe).ok()? / ZONE_STRIPES)?.oldest.front().copied()
    }
}

impl Zone {
    fn front(&self) -> Rank {
        self.oldest.front().map_or(Rank::NONE, rank)
    }

    /// The length of a full list in a cache of `all` items. Zones differ, so that their lists do
    /// not run out together. The minimum keeps a short, busy queue from causing many scans.
    #[inline]
    fn list_len(&self, number: usize, all: usize) -> usize {
        let len = (self.items / 16).max(all / ZONES / 128);
        (len + len * (number % 64) / 64).max(LIST_LEN_MIN)
    }
}

fn view(class: Class, queues: &[Queue; SEGMENTS]) -> ClassView {
    let view = |&Queue { bytes, items, ref fronts, .. }| QueueView {
        bytes,
        items,
        oldest: (items != 0).then(|| LogPosition(fronts.root().0)),
    };
    let [probation, protected, used] = queues;
    ClassView { class, queues: [view(probation), view(protected), view(used)] }
}

/// The stripe breaks ties, because the rest of the hash differs between replicas.
#[inline]
fn rank((order, hash): &(LogPosition, u64)) -> Rank {
    Rank(order.0, stripe_of(*hash) as u64)
}

#[inline]
fn zone_of(hash: u64) -> usize {
    stripe_of(hash) / ZONE_STRIPES
}

const SEGMENTS: usize = Segment::ALL.len();
const ZONE_STRIPES: usize = 8;
const ZONES: usize = STRIPE_COUNT / ZONE_STRIPES;
/// Tests have few items, and must run out of lists too.
const LIST_LEN_MIN: usize = if cfg!(any(test, fuzzing)) { 1 } else { 4 };
