//! The read side: many readers beside the one writer.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::batch::version_of;
use crate::shared::Stripes;
use crate::slot::Slot;
use crate::{
    Command, EngineStats, Item, Lookup, OnEviction, Part, Settings, Share, UnixMillis, Usage, Use,
    Wake,
};

/// Looks items up while the state machine applies entries; a cheap clone, one per thread.
///
/// A lock is held for the look-up alone, and only the keys of one stripe share it.
#[derive(Debug, Clone)]
pub struct Reader {
    pub(crate) shared: Arc<Stripes>,
}

impl Reader {
    /// The item under `key` if it is live at `at`, or at cluster time where that is later.
    ///
    /// Counts as a use of the item on this replica.
    pub fn get(&self, key: &[u8], at: UnixMillis) -> Option<Item> {
        match self.look(key, at, true) {
            Lookup::Hit(item, _) => Some(item),
            Lookup::Miss(_) | Lookup::Unknown(_) => None,
        }
    }

    /// As [`Reader::get`], with how the item has been used on this replica, or why there is none. Counts as a
    /// use only if `is_use` says so.
    pub fn look(&self, key: &[u8], at: UnixMillis, is_use: bool) -> Lookup {
        let found = self.shared.get(key, at, |slot| {
            let usage = slot.bits.usage(at);
            let is_new_use = is_use && slot.bits.fetch(at);
            let to_tell = is_new_use.then(|| self.shared.uses.of(slot)).flatten();
            (Lookup::Hit(slot.item(), usage), to_tell)
        });
        match found {
            Ok((hit, to_tell)) => {
                to_tell.into_iter().for_each(|one| self.shared.uses.gather(one));
                hit
            }
            Err(no_hit) => no_hit,
        }
    }

    /// The reads that keep items from being evicted as soon as the log knows of them.
    pub fn take_uses(&self) -> Vec<Use> {
        self.shared.uses.take()
    }

    /// From now on `call` is called when there is something for [`Reader::take_uses`]. Only the first call
    /// counts.
    pub fn on_use(&self, call: Wake) {
        let _ = self.shared.uses.on_use.set(call);
    }

    /// The only keys that are here, if other clusters hold the others.
    pub fn part(&self) -> Option<Part> {
        self.shared.part.get().copied()
    }

    /// This cluster's copy of the map of the keys, if it has one.
    pub fn share(&self) -> Option<Arc<Share>> {
        self.shared.share()
    }

    /// From now on `call` is called when [`Reader::share`] has changed. Only the first call counts.
    pub fn on_share(&self, call: Wake) {
        let _ = self.shared.on_share.set(call);
    }

    /// The state version that may be used: whatever is written can be read by all members.
    pub fn state_version(&self) -> u8 {
        self.shared.version.load(Ordering::Acquire)
    }

    /// Whether the state may take `command`, which a newer version may have brought.
    pub fn takes(&self, command: &Command<'_>) -> bool {
        version_of(command) <= self.state_version()
    }

    /// Cluster time: the latest stamp applied.
    pub fn now(&self) -> UnixMillis {
        self.shared.times().now
    }

    /// The limits that were configured last; [`EngineStats::memory_limit`] is the one in force.
    pub fn settings(&self) -> Settings {
        self.shared.published().1
    }

    /// The counters, all of the same applied entry.
    pub fn stats(&self) -> EngineStats {
        self.shared.published().0
    }

    /// The items of one stripe of the state, those that are live at `at`, in no
    /// particular order; `None` behind the last stripe.
    ///
    /// For dumps, stripe by stripe from 0: an item that is there all the time is shown once. No lock is
    /// held when this returns.
    pub fn stripe(&self, stripe: usize, at: UnixMillis) -> Option<Vec<(Item, Usage)>> {
        let stripe = self.shared.stripe_at(stripe)?;
        let (times, share) = (self.shared.times(), self.share());
        let live = |slot: &&Slot| {
            times.live(slot.order, slot.deadline, at)
                && share.as_ref().is_none_or(|share| share.holds(slot.data.key()))
        };
        let usage = |slot: &Slot| (slot.item(), slot.bits.usage(at));
        let items = stripe.read().iter().filter(live).map(usage).collect();
        Some(items)
    }

    /// From now on `show` is called with each item that is evicted, before the entry that evicts it
    /// has been applied. Only the first call counts.
    ///
    /// `show` runs where entries are applied: it must not wait for anything.
    pub fn on_eviction(&self, show: OnEviction) {
        let _ = self.shared.on_eviction.set(show);
    }
}
