//! The state that the writer shares with its readers: items in stripes, and the times they are
//! judged by.
//!
//! # Order of loads and stores
//!
//! A reader loads the times first and looks the slot up afterwards, so that it never judges an old
//! slot by a new time: an item touched in between would look expired. A flush stores the watermark
//! before it clears the pending flush, and a reader loads them the other way round, so that it
//! sees at least one of the two. An installed snapshot brings its slots first, then its times.
//!
//! A reader loads the share while it holds the lock of the stripe. The writer publishes a share
//! after the gained items have arrived, and before the lost items are dropped. So a stripe has all
//! items of the keys that the reader's share serves.

use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use canary::Canary;
use parking_lot::{Mutex, RwLock};

use crate::hash::hash;
use crate::ids::LogPosition;
use crate::item::{Data, Deadline};
use crate::key_map::{LANES, lane_of};
use crate::removals::Removals;
use crate::slot::Slot;
use crate::table::Table;
use crate::uses::Uses;
use crate::{
    EngineStats, Lookup, Missing, OnEviction, Part, ReserveStats, Reserves, STATE_VERSION_FIRST,
    Settings, Share, Unavailable, UnixMillis, Wake,
};

/// The state that many threads read and only the state machine writes.
pub(crate) struct Stripes {
    stripes: Box<[RwLock<Arc<Stripe>>]>,
    now: AtomicU64,
    watermark: AtomicU64,
    flush_at: AtomicU64,
    /// The counters and settings as of the last applied entry.
    published: Mutex<(EngineStats, Settings)>,
    pub(crate) reserves: Mutex<(Reserves, Vec<ReserveStats>)>,
    pub(crate) has_dead_items: AtomicBool,
    /// `Policy::clock`, or 0.
    pub(crate) clock: AtomicU64,
    /// The state version that may be used.
    pub(crate) version: AtomicU8,
    /// This cluster's part of the keys, if several clusters share the keys.
    pub(crate) part: OnceLock<Part>,
    /// The share overrides `part`. The `OnceLock` spares a cluster without a map the locking.
    share: OnceLock<RwLock<Arc<Share>>>,
    pub(crate) on_share: OnceLock<Wake>,
    pub(crate) on_eviction: OnceLock<OnEviction>,
    pub(crate) uses: Uses,
    pub(crate) removals: Arc<Mutex<Removals>>,
}

/// One part of the key space. A frozen view shares a stripe through an `Arc`, and the writer then
/// copies on write.
pub(crate) type Stripe = Table;

impl fmt::Debug for Stripes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stripes").field("times", &self.times()).finish_non_exhaustive()
    }
}

/// The times by which an item is live or dead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Times {
    /// Cluster time.
    pub(crate) now: UnixMillis,
    /// Every item with a lower `Slot::order` has been flushed.
    pub(crate) watermark: LogPosition,
    /// The time at which a pending `flush_all` invalidates all items written before.
    pub(crate) flush_at: Deadline,
}

impl Times {
    /// Whether a reader at `at` sees an item of this age and deadline.
    #[inline]
    pub(crate) fn is_live(&self, order: LogPosition, deadline: Deadline, at: UnixMillis) -> bool {
        let at = at.max(self.now);
        self.watermark <= order && !deadline.passed(at) && !self.flush_at.passed(at)
    }
}

impl Default for Times {
    fn default() -> Self {
        let (now, watermark) = (UnixMillis(0), LogPosition(0));
        Self { now, watermark, flush_at: Deadline::NEVER }
    }
}

impl Stripes {
    pub(crate) fn new() -> Self {
        let times = Times::default();
        Self {
            stripes: (0..STRIPE_COUNT).map(|_| RwLock::default()).collect(),
            now: AtomicU64::new(times.now.0),
            watermark: AtomicU64::new(times.watermark.0),
            flush_at: AtomicU64::new(times.flush_at.0),
            published: Mutex::default(),
            reserves: Mutex::default(),
            has_dead_items: AtomicBool::new(false),
            clock: AtomicU64::new(0),
            version: AtomicU8::new(STATE_VERSION_FIRST),
            part: OnceLock::new(),
            share: OnceLock::new(),
            on_share: OnceLock::new(),
            on_eviction: OnceLock::new(),
            uses: Uses::default(),
            removals: Arc::default(),
        }
    }

    /// Passes an evicted item to the callback, if a callback is registered.
    pub(crate) fn report_evicted(&self, slot: &Slot, now: UnixMillis) {
        if let Some(show) = self.on_eviction.get() {
            show(&slot.item(), slot.bits.usage(now), now);
        }
    }

    /// The result of `look` on the item under `key`, or why a reader at `at` does not see it.
    #[inline]
    pub(crate) fn get<R>(
        &self,
        key: &[u8],
        at: UnixMillis,
        look: impl FnOnce(&Slot) -> R,
    ) -> Result<R, Lookup> {
        let hash = hash(key);
        let times = self.times();
        let stripe = self.stripe(hash).read();
        let slot = stripe.find(hash, |slot| slot.data.key() == key);
        let is_trusted = Canary::GivenSliceServed.is_planted() && slot.is_some();
        if !self.serves(key) && !is_trusted {
            return Err(Lookup::Unknown(Unavailable::Elsewhere));
        }
        let slot = slot.ok_or(Lookup::Miss(Missing::Absent))?;
        if times.is_live(slot.order, slot.deadline, at) {
            Ok(look(slot))
        } else if slot.deadline.passed(at.max(times.now)) {
            Err(Lookup::Miss(Missing::Expired))
        } else {
            Err(Lookup::Miss(Missing::Flushed))
        }
    }

    pub(crate) fn serves(&self, key: &[u8]) -> bool {
        match self.share.get() {
            Some(share) => share.read().serves(key),
            None => self.part.get().is_none_or(|part| part.holds(key)),
        }
    }

    pub(crate) fn share(&self) -> Option<Arc<Share>> {
        self.share.get().map(|share| Arc::clone(&share.read()))
    }

    pub(crate) fn publish_share(&self, share: Arc<Share>) {
        let shown = self.share.get_or_init(|| RwLock::new(Arc::clone(&share)));
        *shown.write() = share;
        self.on_share.get().into_iter().for_each(|call| call());
    }

    /// A shared reference to stored data that equals `data`.
    pub(crate) fn find_equal(&self, hash: u64, data: &Data) -> Option<Data> {
        let stripe = self.stripe(hash).read();
        stripe.find(hash, |slot| slot.data == *data).map(|slot| slot.data.clone())
    }

    /// The module's documentation explains the order of the loads.
    #[inline]
    pub(crate) fn times(&self) -> Times {
        let flush_at = Deadline(self.flush_at.load(Ordering::Acquire));
        let watermark = LogPosition(self.watermark.load(Ordering::Acquire));
        let now = UnixMillis(self.now.load(Ordering::Acquire));
        Times { now, watermark, flush_at }
    }

    pub(crate) fn set_times(&self, times: &Times) {
        self.now.store(times.now.0, Ordering::Release);
        self.watermark.store(times.watermark.0, Ordering::Release);
        self.flush_at.store(times.flush_at.0, Ordering::Release);
    }

    pub(crate) fn published(&self) -> (EngineStats, Settings) {
        *self.published.lock()
    }

    pub(crate) fn publish(&self, stats: EngineStats, settings: Settings) {
        *self.published.lock() = (stats, settings);
    }

    /// The stripe that holds the keys of this hash.
    #[expect(clippy::indexing_slicing, reason = "each lane has a stripe")]
    #[inline]
    pub(crate) fn stripe(&self, hash: u64) -> &RwLock<Arc<Stripe>> {
        &self.stripes[stripe_of(hash)]
    }

    pub(crate) fn stripe_at(&self, place: usize) -> Option<&RwLock<Arc<Stripe>>> {
        self.stripes.get(place)
    }

    pub(crate) fn stripes(&self) -> impl ExactSizeIterator<Item = &RwLock<Arc<Stripe>>> {
        self.stripes.iter()
    }
}

/// The number of the stripe that holds the keys of this hash.
#[inline]
pub(crate) fn stripe_of(hash: u64) -> usize {
    lane_of(hash) as usize / STRIPE_LANES
}

/// The numbers of the stripes that hold the keys of these lanes.
pub(crate) fn stripes_of(lanes: Range<u32>) -> Range<usize> {
    lanes.start as usize / STRIPE_LANES..(lanes.end.min(LANES) as usize).div_ceil(STRIPE_LANES)
}

/// With this many stripes, a reader seldom contends with the writer.
///
/// Tests use fewer stripes, because they create thousands of caches with a few items each.
pub(crate) const STRIPE_COUNT: usize = if cfg!(any(test, fuzzing)) { 16 } else { 4096 };
pub(crate) const STRIPE_LANES: usize = LANES as usize / STRIPE_COUNT;
