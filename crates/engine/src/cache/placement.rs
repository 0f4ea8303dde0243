//! Places items in the eviction queues when they are stored, used, or copied from another cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::Cache;
use crate::LogIndex;
use crate::accounting::MemoryRules;
use crate::eviction::{Segment, fresh_from, legacy};
use crate::ids::LogPosition;
use crate::item::Deadline;
use crate::shared::stripe_of;
use crate::store::ItemHead;
use crate::uses::WantedUses;

/// For the stripes of the slice that is being received: the odd orders that items have or had.
pub(super) type TakenOrders = BTreeMap<usize, BTreeSet<LogPosition>>;

impl Cache {
    /// Switches to the eviction of state version 7. All items keep their order and their segment.
    pub(crate) fn start_policy(&mut self, index: LogIndex) {
        if self.store.policy.clock().is_none() {
            self.store.policy.start(LogPosition::new(index, 0));
            if self.store.totals().items == 0 {
                self.store.policy.clear();
            }
        }
    }

    /// Accounts for an item that is written in place of `old`, and returns its segment.
    pub(super) fn admit(&mut self, key: &[u8], old: Option<&ItemHead>, data_len: u64) -> Segment {
        let class = |data_len| self.store.class_of(key, data_len);
        if old.is_none_or(|old| old.data_len != data_len && class(old.data_len) != class(data_len))
        {
            let (bytes, limit) = (self.store.rules.item_bytes(data_len), self.memory_limit());
            self.store.policy.admit(class(data_len), bytes, limit);
        } else {
            self.store.policy.note_use(class(data_len));
        }
        let is_drawn = self.store.policy.clock().is_none() && legacy::is_drawn(self.position);
        if old.is_some() || is_drawn { self.store.segment_of_used() } else { Segment::Probation }
    }

    /// Executes `Protect`.
    pub(super) fn note_read(&mut self, key: &[u8], placed_at: LogPosition) {
        let Some(found) = self.live(key) else { return };
        let counts_reads = self.store.policy.clock().is_some();
        if counts_reads && found.segment == Segment::Probation {
            self.store.policy.note_use(self.store.class_of(key, found.data_len));
            // Many items are read once and never again, so the item keeps its age.
            self.store.place(&found, found.deadline, Segment::Used, found.order);
        } else if counts_reads || found.order == placed_at {
            self.renew(key, &found, found.deadline);
        }
    }

    /// Counts a use of the item, makes it the newest of its queue, and sets its deadline.
    pub(super) fn renew(&mut self, key: &[u8], found: &ItemHead, deadline: Deadline) {
        let segment = match found.segment {
            Segment::Probation => self.store.segment_of_used(),
            Segment::Used | Segment::Protected => Segment::Protected,
        };
        self.store.place(found, deadline, segment, self.order);
        let (class, limit) = (self.store.class_of(key, found.data_len), self.memory_limit());
        self.store.policy.note_use(class);
        if found.segment != Segment::Used {
            return;
        }
        let (queues, free) = (&self.store.queues, limit.saturating_sub(self.store.bytes()));
        if queues.view(class).is_some_and(|view| view.must_demote(self.order, free, limit))
            && let Some(oldest) = queues.front(class, segment).and_then(|it| self.store.at(it))
            // A new order would bring a flushed item back.
            && self.times.watermark <= oldest.order
        {
            self.store.place(
                &oldest,
                oldest.deadline,
                Segment::Used,
                LogPosition(self.order.0 + 2),
            );
        }
    }

    /// The order of an item that had this age in the cluster that it comes from.
    pub(super) fn order_of_copy(&mut self, hash: u64, age: Option<u64>) -> LogPosition {
        let aged = age.and_then(|age| self.unused_order(hash, age));
        aged.or_else(|| self.store.policy.tick()).unwrap_or(self.position)
    }

    /// An order of about this age that is not flushed, and that no item of the stripe has.
    fn unused_order(&mut self, hash: u64, age: u64) -> Option<LogPosition> {
        let now = self.store.policy.clock()?.0;
        // Ages beyond half of the clock's past are compressed into the other half.
        let (half, age) =
            (u128::from(now.checked_sub(self.times.watermark.0)? / 2), u128::from(age));
        let age = if age <= half { age } else { 2 * half - half * half / age };
        let first = (now - u64::try_from(age).ok()?) | 1;
        let stripe = self.store.shared.stripe(hash).read();
        let orders = || stripe.iter().map(|slot| slot.order).filter(|order| order.0 % 2 == 1);
        let taken = self.taken.entry(stripe_of(hash)).or_insert_with(|| orders().collect());
        // `taken` only saves scans. It cannot decide, because a restored replica has another one.
        let mut tried = (first..now).step_by(2).take(ORDERS_TRIED_MAX).map(LogPosition);
        tried.find(|order| taken.insert(*order) || orders().all(|other| other != *order))
    }

    /// The reads that this replica counts and reports.
    pub(crate) fn wanted_uses(&self, applied: LogIndex) -> WantedUses {
        let limit = self.memory_limit();
        let is_due = self.settings.evict && limit / 2 < self.store.bytes();
        let protected_before = match self.store.policy.clock() {
            Some(now) => fresh_from(now, limit),
            None if self.store.rules == MemoryRules::First || !is_due => {
                return WantedUses::default();
            }
            None => {
                let newest = LogPosition::new(applied, 0).0;
                let oldest = self.store.queues.oldest(Segment::Protected);
                LogPosition(oldest.map_or(newest, |(oldest, _)| oldest.0.midpoint(newest)))
            }
        };
        WantedUses { protected_before, unprotected: true, is_due }
    }
}

/// A copy for which this many orders are taken becomes the newest item.
const ORDERS_TRIED_MAX: usize = 16;
