//! Counts the items that look like sessions. No command reads the counts.

use crate::accounting::MemoryRules;
use crate::eviction::Segment;
use crate::removals::rank::{is_lock, is_of_sessions, is_session};
use crate::shared::Stripes;
use crate::slot::Slot;
use crate::{Database, Reserves};

/// The sessions held, including dead ones that have not been reclaimed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct HeldSessions {
    pub(crate) count: u64,
    pub(crate) bytes: u64,
    /// The parts of `count`, by the number of the database.
    pub(super) by_database: [u64; Database::COUNT],
    /// The returned items of each database, whatever their keys.
    pub(super) returned: [u64; Database::COUNT],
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

    /// For each database, the sessions that their keys or their use reveal, whichever are more.
    pub(crate) fn of_databases(&self) -> [u64; Database::COUNT] {
        let mut counts = self.by_database;
        counts.iter_mut().zip(self.returned).for_each(|(count, other)| *count = other.max(*count));
        counts
    }

    /// Notes that the item under `key` has gone from one segment to another.
    #[inline]
    pub(super) fn note_move(&mut self, key: &[u8], old: Option<Segment>, new: Option<Segment>) {
        let [was, is] = [old, new].map(|segment| u64::from(segment == Some(Segment::Returned)));
        if was != is
            && let Some(count) = self.returned.get_mut(usize::from(Database::split(key).0.number()))
        {
            *count = *count + is - was;
        }
    }

    #[inline]
    pub(super) fn insert(&mut self, slot: &Slot, group: u8) {
        self.note_move(slot.data.key(), None, Some(slot.bits.segment()));
        if is_session(slot.data.key(), slot.data.value().len(), group != 0) {
            self.add(slot.data.key(), slot.data.len());
            self.added += 1;
        }
    }

    /// Returns whether the item was a session.
    #[inline]
    pub(super) fn remove(&mut self, slot: &Slot, group: u8) -> bool {
        self.note_move(slot.data.key(), Some(slot.bits.segment()), None);
        let is_session = is_session(slot.data.key(), slot.data.value().len(), group != 0);
        if is_session {
            self.subtract(slot.data.key(), slot.data.len());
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
            self.subtract(key, old_data_len);
        }
        if !is_lock(key, slot.data.value().len()) {
            self.add(slot.data.key(), slot.data.len());
        }
    }

    #[inline]
    fn add(&mut self, key: &[u8], data_len: u64) {
        self.in_database_of(key).into_iter().for_each(|count| *count += 1);
        self.count += 1;
        self.bytes += MemoryRules::Compact.item_bytes(data_len);
    }

    #[inline]
    fn in_database_of(&mut self, key: &[u8]) -> Option<&mut u64> {
        self.by_database.get_mut(usize::from(Database::split(key).0.number()))
    }

    #[inline]
    fn subtract(&mut self, key: &[u8], data_len: u64) {
        self.in_database_of(key).into_iter().for_each(|count| *count -= 1);
        self.count -= 1;
        self.bytes -= MemoryRules::Compact.item_bytes(data_len);
    }
}
