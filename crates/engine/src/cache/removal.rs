//! Removes items, and notes why. Only items that belong to another cluster go without a note.

use super::Cache;
use crate::eviction::Segment;
use crate::removals::{Rank, Removals};
use crate::slot::Slot;
use crate::store::ItemHead;
use crate::{Cause, Gap, Horizon, Removal, is_session};

impl Cache {
    /// Removes a live item at the request of the command's origin.
    pub(super) fn remove(&mut self, found: &ItemHead, cause: Cause) {
        let removal = self.removal(cause);
        self.remove_noting(found, |_| Some(removal));
    }

    /// Removes an item that has expired or been flushed.
    pub(super) fn remove_dead(&mut self, found: &ItemHead) {
        let flush_at = self.times.flush_at;
        self.remove_noting(found, |it| it.end_of(found.order, found.deadline, flush_at));
    }

    pub(super) fn remove_evicted(&mut self, found: &ItemHead) -> Option<Slot> {
        let removal = Removal { by: 0, ..self.removal(Cause::Evicted) };
        self.remove_noting(found, |_| Some(removal))
    }

    /// Notes an item of the command's key that was acknowledged with a deadline in the past.
    pub(super) fn note_never_stored(&self, key: &[u8], value_len: usize) {
        let is_reserved = self.store.policy.reserves().group_of(key) != 0;
        let is_session = is_session(key, value_len, is_reserved);
        let rank = Rank::of(key, value_len, is_session, Segment::Probation);
        self.removals.lock().note(self.hash, rank, self.removal(Cause::PastDeadline));
    }

    /// Forgets all removals so far.
    pub(crate) fn restart_history(&self, gap: Gap) {
        let horizon = Horizon { at: self.times.now, gap };
        let mut removals = self.removals.lock();
        let new = Removals::new(horizon, self.times.watermark, self.settings.memory_limit);
        let old = std::mem::replace(&mut *removals, new);
        // New keys hide no end of a session in this cluster.
        if gap == Gap::Moved {
            removals.sessions = old.sessions;
        }
    }

    /// A removal by the command that is being executed.
    pub(super) fn removal(&self, cause: Cause) -> Removal {
        Removal { cause, at: self.times.now, by: self.origin }
    }

    #[inline]
    fn remove_noting(
        &mut self,
        found: &ItemHead,
        removal: impl FnOnce(&Removals) -> Option<Removal>,
    ) -> Option<Slot> {
        let mut removals = self.removals.lock();
        let (slot, is_session) = self.store.remove(found)?;
        let rank = Rank::of(slot.data.key(), slot.data.value().len(), is_session, found.segment);
        match removal(&removals) {
            Some(removal) => {
                removals.note(found.hash, rank, removal);
                let store = &mut self.store;
                if removal.cause == Cause::Evicted && store.returns.is_some() {
                    if found.segment == Segment::Lapsed {
                        removals.sessions.note(
                            removal,
                            &mut store.sessions,
                            store.queues.returned.0,
                        );
                    } else if is_session {
                        removals.sessions.note_unreturned_eviction(removal.at);
                    }
                } else if is_session {
                    removals.sessions.note(removal, &mut store.sessions, 0);
                }
            }
            None => removals.forget(found.hash),
        }
        Some(slot)
    }
}
