//! Makes room for items: reclaims dead items first, then evicts live items if eviction is allowed.

use canary::Canary;

use super::Cache;
use crate::LogIndex;
use crate::accounting::MemoryRules;
use crate::ids::LogPosition;
use crate::item::Deadline;
use crate::order::Segment;
use crate::store::ItemHead;

impl Cache {
    /// Reclaims up to `count` dead items. Only items that are actually removed count, because a
    /// replica restored from a snapshot must reclaim the same items.
    pub(super) fn reclaim(&mut self, count: u32) {
        for _ in 0..count {
            if !self.reclaim_one() {
                return;
            }
        }
    }

    /// Makes room for an item that replaces `old`, without evicting `old`.
    ///
    /// Returns whether the item fits (invariant 5).
    pub(super) fn make_room(
        &mut self,
        old: Option<&mut ItemHead>,
        data_len: u64,
        may_evict: bool,
    ) -> bool {
        let item_bytes = |data_len| self.store.rules.item_bytes(data_len);
        let (wanted, replaced) =
            (item_bytes(data_len), old.as_ref().map_or(0, |old| item_bytes(old.data_len)));
        let limit = self.memory_limit();
        if wanted <= replaced {
            // A write that needs no more memory succeeds even if the limit has been lowered.
            return true;
        }
        if limit < wanted {
            return false;
        }
        let fits = |cache: &Self| cache.store.bytes() - replaced + wanted <= limit;
        if fits(self) {
            return true;
        }
        while !fits(self) && self.reclaim_one() {}
        if may_evict {
            old.into_iter().for_each(|old| self.store.spare(old, self.position));
            while !fits(self) && self.evict_one() {}
        }
        fits(self)
    }

    /// The limit in force, in bytes.
    pub(crate) fn memory_limit(&self) -> u64 {
        self.limit.unwrap_or(self.settings.memory_limit)
    }

    /// Reclaims items, and evicts items if allowed, until the cache fits a new limit.
    pub(super) fn fit(&mut self) {
        let over = |cache: &Self| cache.memory_limit() < cache.store.bytes();
        while over(self) && self.reclaim_one() {}
        while over(self) && self.settings.evict && self.evict_one() {}
    }

    /// For each segment, the log position before which an item must have been placed for its reads
    /// to be reported. The positions cover all items on probation and the older half of the
    /// protected items. No read is reported while half of the memory is free.
    pub(crate) fn wanted_uses(&self, applied: LogIndex) -> [LogPosition; 2] {
        let is_filling = self.memory_limit() / 2 < self.store.bytes();
        if self.store.rules == MemoryRules::First || !self.settings.evict || !is_filling {
            return Default::default();
        }
        let newest = LogPosition::new(applied, 0).0;
        let oldest = self.store.fronts().oldest(Segment::Protected);
        let oldest = oldest.map_or(newest, |oldest| oldest.0);
        [LogPosition(u64::MAX), LogPosition(oldest.midpoint(newest))]
    }

    /// Reclaims a dead item, and counts it as expired or flushed.
    pub(super) fn reclaim_item(&mut self, found: &ItemHead) {
        if found.deadline.passed(self.times.now) {
            self.counters.reclaimed += 1;
        } else {
            self.counters.flushed += 1;
        }
        self.store.remove(found);
    }

    /// Reclaims the item that expired first, or else the oldest flushed item.
    ///
    /// Flushed items are at the front of their segment, because no command can touch them.
    fn reclaim_one(&mut self) -> bool {
        let fronts = self.store.fronts();
        let (deadline, expiring) = fronts.expiring();
        let flushed = |segment| fronts.oldest(segment).filter(|it| *it < self.times.watermark);
        let expired = deadline.passed(self.times.now).then_some(expiring);
        let dead = expired.or(flushed(Segment::Probation)).or(flushed(Segment::Protected));
        let Some(found) = dead.and_then(|order| self.store.front(order)) else { return false };
        self.reclaim_item(&found);
        true
    }

    /// Evicts one item. The caller has reclaimed all dead items.
    fn evict_one(&mut self) -> bool {
        let Some(found) = self.store.victim(self.position) else { return false };
        debug_assert!(!found.deadline.passed(self.times.now) || found.deadline == Deadline::NEVER);
        self.counters.evicted_unexpired += 1;
        if let Some(slot) = self.store.remove(&found) {
            self.store.shared.report_evicted(&slot, self.times.now);
        }
        if Canary::LocalEviction.is_planted()
            && canary::count().is_multiple_of(3)
            && let Some(next) = self.store.victim(self.position)
        {
            self.store.remove(&next);
        }
        true
    }
}
