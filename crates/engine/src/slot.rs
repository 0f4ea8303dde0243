//! An item's slot in the hash table.

use crate::ids::LogPosition;
use crate::item::{Data, Deadline};
use crate::order::Rank;
use crate::outcome::mix;
use crate::slot_bits::SlotBits;
use crate::{CasUnique, Item};

/// One item, and its place in the eviction order.
#[derive(Debug, Clone)]
pub(crate) struct Slot {
    pub(crate) data: Data,
    pub(crate) deadline: Deadline,
    pub(crate) cas: CasUnique,
    /// When the item was placed in its queue: a log position, and from state version 7 on a value
    /// of `Policy::clock`. No other item of the stripe has the same.
    pub(crate) order: LogPosition,
    pub(crate) flags: u32,
    pub(crate) bits: SlotBits,
}

/// Every item takes a slot besides its key and value, so the slot must not grow by accident.
const _: () = assert!(size_of::<Slot>() == 40);

impl Slot {
    #[inline]
    pub(crate) fn item(&self) -> Item {
        let Self { flags, deadline, cas, .. } = *self;
        Item { data: self.data.clone(), flags, deadline, cas, marks: self.bits.marks() }
    }

    /// The item's rank in the order of expiry.
    #[inline]
    pub(crate) fn expiry(&self) -> Rank {
        if self.deadline == Deadline::NEVER {
            Rank::NONE
        } else {
            Rank(self.deadline.0, self.order.0)
        }
    }

    /// This item's share of the state's digest.
    #[inline]
    pub(crate) fn digest(&self) -> u64 {
        // An unmarked item on probation has the same digest as in state versions without marks and
        // segments.
        let marks = u64::from(self.bits.marks().to_byte());
        let segment = self.bits.segment() as u64;
        let flags = segment << 40 | marks << 32 | u64::from(self.flags);
        mix([self.data.content_hash(), self.cas.0, self.deadline.0, self.order.0, flags])
    }
}
