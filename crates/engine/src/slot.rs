//! An item's slot in the hash table.

use crate::ids::LogPosition;
use crate::item::{Data, Deadline};
use crate::order::Fronts;
use crate::outcome::mix;
use crate::slot_bits::SlotBits;
use crate::{CasUnique, Item};

/// One item, and its place in the eviction order.
#[derive(Debug, Clone)]
pub(crate) struct Slot {
    pub(crate) data: Data,
    pub(crate) deadline: Deadline,
    pub(crate) cas: CasUnique,
    /// Log position of the last use that the log knows of; no other item has the same.
    pub(crate) order: LogPosition,
    pub(crate) flags: u32,
    pub(crate) bits: SlotBits,
}

/// Every item takes a slot besides its key and value, so the slot must not grow by accident.
const _: () = assert!(size_of::<Slot>() == 40);

impl Slot {
    pub(crate) fn item(&self) -> Item {
        let Self { flags, deadline, cas, .. } = *self;
        Item { data: self.data.clone(), flags, deadline, cas, marks: self.bits.marks() }
    }

    pub(crate) fn fronts(&self) -> Fronts {
        Fronts::of(self.order, self.bits.segment(), self.deadline)
    }

    /// This item's share of the state's digest.
    pub(crate) fn digest(&self) -> u64 {
        // An unmarked item on probation has the same digest as in state versions without marks and
        // segments.
        let [marks, segment] =
            [self.bits.marks().to_byte(), self.bits.segment() as u8].map(u64::from);
        let flags = segment << 40 | marks << 32 | u64::from(self.flags);
        mix([self.data.content_hash(), self.cas.0, self.deadline.0, self.order.0, flags])
    }
}
