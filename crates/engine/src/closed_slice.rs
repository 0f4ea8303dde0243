//! The items of a closed slice, as the giver's leader reads them.

use std::sync::atomic::Ordering;

use crate::accounting::MemoryRules;
use crate::eviction::Segment;
use crate::item::Deadline;
use crate::shared::{Times, stripes_of};
use crate::slot::Slot;
use crate::{
    Expiry, ItemCopy, MapCommand, Reader, STATE_VERSION_OF_FLOORS, STATE_VERSION_OF_RESERVES,
};

/// The live items of a slice, oldest first. Their values are shared with the replica.
#[derive(Debug)]
pub struct ClosedSlice {
    attempt: u64,
    times: Times,
    /// The clock by which the items have ages, if the receiver can read ages.
    clock: Option<u64>,
    /// The state version that the receiver can read.
    version: u8,
    slots: Vec<Slot>,
    bytes: u64,
    /// The number of items scanned. Each replica scans as many items to drop the slice.
    pub scanned: u64,
}

impl Reader {
    /// The items of the slice that is closed in this attempt; `None` if this replica has no such
    /// slice. `version` is the state version of the receiver, or a lower one.
    ///
    /// Reopening the slice during the scan is harmless, because an open slice cannot be given away.
    pub fn closed_slice(&self, attempt: u64, version: u8) -> Option<ClosedSlice> {
        let share = self.share().filter(|share| !share.is_fenced)?;
        share.slice.filter(|slice| slice.attempt == attempt)?;
        let (times, mut slots, mut scanned) = (self.shared.times(), Vec::new(), 0);
        let moves = |slot: &&Slot| {
            times.is_live(slot.order, slot.deadline, times.now)
                && share.is_in_slice(slot.data.key())
        };
        for stripe in stripes_of(share.lanes()).filter_map(|number| self.shared.stripe_at(number)) {
            // Scan a clone, so that the writer does not wait for the scan.
            let stripe = stripe.read().clone();
            stripe.scan(|slot| {
                scanned += 1;
                slots.extend(Some(slot).filter(moves).cloned());
            });
        }
        slots.sort_unstable_by_key(|slot| slot.order);
        let bytes = slots.iter().map(|slot| MemoryRules::Compact.item_bytes(slot.data.len())).sum();
        let clock = self.shared.clock.load(Ordering::Acquire);
        let clock = (clock != 0 && STATE_VERSION_OF_RESERVES <= version).then_some(clock);
        Some(ClosedSlice { attempt, times, clock, version, slots, bytes, scanned })
    }
}

impl ClosedSlice {
    /// The accounted bytes of the items.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// One command for each item.
    pub fn copies(&self) -> impl ExactSizeIterator<Item = MapCommand<'_>> {
        self.slots.iter().map(|slot| {
            // The receiver may have joined after a delayed `flush_all`.
            let expiry = match slot.deadline.min(self.times.flush_at) {
                Deadline::NEVER => Expiry::Never,
                Deadline(at) => Expiry::AfterMillis(at.saturating_sub(self.times.now.0)),
            };
            MapCommand::Copy(ItemCopy {
                attempt: self.attempt,
                key: slot.data.key(),
                value: slot.data.value(),
                flags: slot.flags,
                expiry,
                cas: slot.cas,
                marks: slot.bits.marks(),
                segment: match slot.bits.segment() {
                    Segment::Used | Segment::Rewritten if self.clock.is_none() => {
                        Segment::Protected
                    }
                    Segment::Rewritten if self.version < STATE_VERSION_OF_FLOORS => Segment::Used,
                    segment @ (Segment::Probation
                    | Segment::Used
                    | Segment::Protected
                    | Segment::Rewritten) => segment,
                },
                age: self.clock.map(|now| now.saturating_sub(slot.order.0)),
            })
        })
    }
}
