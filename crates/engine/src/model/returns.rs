//! The sessions that came back in the reference model, whose items know when they were used.

use super::{Model, ModelItem};
use crate::STATE_VERSION_OF_RETURNS;
use crate::eviction::Segment::{Lapsed, Probation, Protected, Returned, Rewritten};
use crate::reserves::session_keys::is_session;

impl Model {
    pub(super) fn period(&self) -> u64 {
        self.now / 600_000
    }

    /// The work at the start of an entry.
    pub(super) fn settle_returned(&mut self) {
        if self.version < STATE_VERSION_OF_RETURNS {
            return;
        }
        let now = self.period();
        if self.first_period.is_none() {
            self.first_period = Some(now);
            for (key, item) in self.items.iter_mut().filter(|(_, it)| 8 < it.value.len()) {
                if item.segment == Rewritten || item.segment != Probation && is_session(key) {
                    (item.segment, item.period) = (Returned, now);
                }
            }
        }
        loop {
            let returned = || self.items.iter().filter(|(_, item)| item.segment == Returned);
            let bytes: u64 = returned().map(|(key, item)| self.cost(key, &item.value)).sum();
            let Some((key, oldest)) = returned().min_by_key(|(_, item)| item.order) else { return };
            let segment = match oldest.period + 12 < now {
                true if !is_session(key) => Protected,
                false if bytes <= self.memory_limit() / 2 => return,
                true | false => Lapsed,
            };
            self.items.get_mut(&key.clone()).unwrap().segment = segment;
        }
    }

    /// The item under `key`, if it is long enough for a session.
    fn session(&self, key: &[u8]) -> Option<&ModelItem> {
        self.items.get(key).filter(|item| self.first_period.is_some() && 8 < item.value.len())
    }

    fn was_read(&self, key: &[u8]) -> bool {
        self.session(key).is_some_and(|item| ![Probation, Rewritten].contains(&item.segment))
    }

    pub(super) fn returns_by_write(&self, key: &[u8], new: &ModelItem) -> bool {
        self.was_read(key) && 8 < new.value.len()
    }

    /// Returns whether the read has made the item returned.
    pub(super) fn return_by_read(&mut self, key: &[u8]) -> bool {
        let was_written = |item: &ModelItem| [Rewritten, Returned, Lapsed].contains(&item.segment);
        let returns = self.session(key).is_some_and(|item| is_session(key) || was_written(item));
        if returns {
            self.note_touch(key, true);
        }
        returns
    }

    pub(super) fn note_touch(&mut self, key: &[u8], is_read: bool) {
        if self.session(key).is_none() {
            return self.renew(key);
        }
        let segment = if is_read || self.was_read(key) { Returned } else { Rewritten };
        let (order, period, item) = (self.at, self.period(), self.items.get_mut(key).unwrap());
        (item.segment, item.order, item.period) = (segment, order, period);
    }
}
