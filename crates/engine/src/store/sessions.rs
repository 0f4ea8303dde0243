//! Counts the items that look like sessions. No command reads the counts.

use crate::Reserves;
use crate::accounting::MemoryRules;
use crate::removals::rank::{is_lock, is_of_sessions, is_session};
use crate::shared::Stripes;
use crate::slot::Slot;

/// The sessions held, including dead ones that have not been reclaimed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct HeldSessions {
    pub(crate) count: u64,
    pub(crate) bytes: u64,
    /// The sessions that were added since this field was last taken.
    pub(crate) added: u64,
}

impl HeldSessions {
    /// Scans all items.
    pub(crate) fn of(shared: &Stripes, reserves: &Reserves) -> Self {
        let mut held = Self::default();
        for stripe in shared.stripes() {
            stripe.read().scan(|slot| held.insert(slot, reserves.group_of(slot.data.key())));
        }
        Self { added: 0, ..held }
    }

    #[inline]
    pub(super) fn insert(&mut self, slot: &Slot, group: u8) {
        if is_session(slot.data.key(), slot.data.value().len(), group != 0) {
            self.add(slot.data.len());
            self.added += 1;
        }
    }

    /// Returns whether the item was a session.
    #[inline]
    pub(super) fn remove(&mut self, slot: &Slot, group: u8) -> bool {
        let is_session = is_session(slot.data.key(), slot.data.value().len(), group != 0);
        if is_session {
            self.subtract(slot.data.len());
        }
        is_session
    }

    /// Notes that the value in `slot` has replaced one of another length.
    #[inline]
    pub(super) fn resize(&mut self, slot: &Slot, group: u8, old_data_len: u64) {
        let key = slot.data.key();
        if !is_of_sessions(key, group != 0) {
            return;
        }
        if !is_lock(key, usize::try_from(old_data_len).unwrap_or(usize::MAX) - key.len()) {
            self.subtract(old_data_len);
        }
        if !is_lock(key, slot.data.value().len()) {
            self.add(slot.data.len());
        }
    }

    #[inline]
    fn add(&mut self, data_len: u64) {
        self.count += 1;
        self.bytes += MemoryRules::Compact.item_bytes(data_len);
    }

    #[inline]
    fn subtract(&mut self, data_len: u64) {
        self.count -= 1;
        self.bytes -= MemoryRules::Compact.item_bytes(data_len);
    }
}
