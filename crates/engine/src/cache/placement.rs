//! Places items in the eviction queues when they are stored, used, or copied from another cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::Cache;
use crate::LogIndex;
use crate::accounting::MemoryRules;
use crate::eviction::frozen::v6;
use crate::eviction::{Class, Segment, fresh_from};
use crate::ids::LogPosition;
use crate::item::{Data, Deadline};
use crate::shared::stripe_of;
use crate::store::ItemHead;
use crate::uses::WantedUses;

/// For the stripes of the slice that is being received: the odd orders that items have or had.
pub(super) type TakenOrders = BTreeMap<usize, BTreeSet<LogPosition>>;

impl Cache {
    /// Brings eviction up to the state version and the time of the entry at `index`.
    pub(crate) fn advance_policy(&mut self, version: u8, index: LogIndex) {
        let (limit, store) = (self.memory_limit(), &mut self.store);
        store.policy.adopt(version, LogPosition::new(index, 0), store.totals().items == 0);
        store.policy.pass_time(self.times.now, store.queues.views(), limit);
    }

    /// Accounts for an item that is written in place of `old`, and returns its segment.
    pub(super) fn admit(&mut self, class: Class, old: Option<&ItemHead>, data: &Data) -> Segment {
        if old.is_some_and(|old| Class::in_group(class.group, old.data_len) == class) {
            self.store.policy.note_use(data.key(), data.len());
        } else {
            let (bytes, limit) = (self.store.rules.item_bytes(data.len()), self.memory_limit());
            self.store.policy.admit(class, bytes, limit);
        }
        if old.is_some() || (self.store.policy.clock().is_none() && v6::is_drawn(self.position)) {
            self.store.segment_of_rewritten()
        } else {
            Segment::Probation
        }
    }

    /// Lets a class claim its share after an item has been stored in it.
    pub(super) fn claim(&mut self, class: Class) {
        let (limit, store) = (self.memory_limit(), &mut self.store);
        if let Some(view) = store.queues.view(class) {
            store.policy.note_size(view, limit);
        }
    }

    /// Executes `Protect`.
    pub(super) fn note_read(&mut self, key: &[u8], placed_at: LogPosition) {
        let Some(found) = self.live(key) else { return };
        let counts_reads = self.store.policy.clock().is_some();
        if counts_reads && found.segment == Segment::Probation {
            self.store.policy.note_use(key, found.data_len);
            // Many items are read once and never again, so the item keeps its age.
            self.store.place(&found, found.deadline, Segment::Used, found.order);
        } else if counts_reads || found.order == placed_at {
            self.renew(key, &found, found.deadline);
        }
    }

    /// Counts a use of the item, makes it the newest of its queue, and sets its deadline.
    pub(super) fn renew(&mut self, key: &[u8], found: &ItemHead, deadline: Deadline) {
        let is_current = self.store.policy.is_current();
        let segment = if is_current || found.segment != Segment::Probation {
            Segment::Protected
        } else {
            self.store.segment_of_rewritten()
        };
        self.store.place(found, deadline, segment, self.order);
        self.store.policy.note_use(key, found.data_len);
        if !is_current && found.segment == Segment::Used {
            self.demote_in(self.store.class_of(key, found.data_len));
        }
    }

    /// State version 7 limits the protected items of a class.
    fn demote_in(&mut self, class: Class) {
        let (limit, segment) = (self.memory_limit(), Segment::Protected);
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
