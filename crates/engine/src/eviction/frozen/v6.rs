//! Eviction up to state version 6: one segmented LRU for all items.

use crate::accounting::{COMPACT_SAVING, MemoryRules};
use crate::eviction::Segment;
use crate::ids::LogPosition;
use crate::outcome::mix;
use crate::store::{ItemHead, Items};

/// The item that the command at `now` evicts next; never one that the command has spared.
pub(crate) fn victim(items: &Items, now: LogPosition) -> Option<ItemHead> {
    let oldest = |segment| items.queues.oldest(segment).filter(|(order, _)| *order != now);
    items.at(match (oldest(Segment::Probation), oldest(Segment::Protected)) {
        (Some(new), Some(protected)) => {
            let is_full = is_probation_full(items);
            if is_full && !is_stale(protected.0, new.0, now) { new } else { protected }
        }
        (new, protected) => new.or(protected)?,
    })
}

/// Whether the items on probation exceed their share of the memory.
fn is_probation_full(items: &Items) -> bool {
    // Only the rules of state versions 4 to 6 protect items. Queues count compact bytes.
    let extra = if items.rules == MemoryRules::Compact { 0 } else { COMPACT_SAVING };
    let queues = items.queues.views().iter().map(|view| view.queue(Segment::Probation));
    let on_probation: u64 = queues.map(|queue| queue.bytes + queue.items * extra).sum();
    items.bytes() < on_probation * PROBATION_PART
}

/// Items on probation may take a fifth of the memory.
pub(crate) const PROBATION_PART: u64 = 5;

/// Whether a protected item was used so long ago that it is evicted before new ones, because
/// clients may have begun to use other keys.
fn is_stale(protected: LogPosition, new: LogPosition, now: LogPosition) -> bool {
    let age = |used: LogPosition| now.0.saturating_sub(used.0);
    age(new).saturating_mul(STALE_TIMES) < age(protected)
}

/// A protected item may stay unused this many times as long as an item on probation.
const STALE_TIMES: u64 = 10;

/// Whether a new item is in the small pseudo-random sample that is protected at once. Otherwise a
/// cyclic scan over more keys than fit in memory would evict every item just before its next use.
pub(crate) fn is_drawn(position: LogPosition) -> bool {
    mix([position.0]).is_multiple_of(DRAWN_PART)
}

/// One new item in 40 is protected.
const DRAWN_PART: u64 = 40;
