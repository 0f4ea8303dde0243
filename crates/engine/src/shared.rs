//! The state that the writer shares with its readers: items in stripes, and the times they are
//! judged by.
//!
//! # Order of loads and stores
//!
//! A reader loads the times first and looks the slot up afterwards, so that it never judges an old
//! slot by a new time: an item touched in between would look expired. A flush stores the watermark
//! before it clears the pending flush, and a reader loads them the other way round, so that it
//! sees at least one of the two. An installed snapshot brings its slots first, then its times.

use std::fmt;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};

use crate::hash::hash;
use crate::ids::LogPosition;
use crate::item::{Data, Deadline};
use crate::slot::Slot;
use crate::table::Table;
use crate::uses::Uses;
use crate::{EngineStats, Missing, OnEviction, Part, STATE_VERSION_FIRST, Settings, UnixMillis};

/// Read by many threads, written by the state machine alone.
pub(crate) struct Stripes {
    stripes: Box<[RwLock<Arc<Stripe>>]>,
    now: AtomicU64,
    watermark: AtomicU64,
    flush_at: AtomicU64,
    /// As of the last applied entry.
    published: Mutex<(EngineStats, Settings)>,
    /// The state version that may be used.
    pub(crate) version: AtomicU8,
    /// The only keys that are held, if other clusters hold the others; never changes.
    pub(crate) part: OnceLock<Part>,
    pub(crate) on_eviction: OnceLock<OnEviction>,
    pub(crate) uses: Uses,
}

/// One part of the key space. Behind an `Arc`: a frozen view keeps it, the writer then copies what
/// it writes to.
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
    /// Every item that was last written or touched before this log position has been flushed.
    pub(crate) watermark: LogPosition,
    /// A pending `flush_all`: from then on, nothing written before is there.
    pub(crate) flush_at: Deadline,
}

impl Times {
    /// Whether a reader at `at` sees an item of this age and deadline.
    pub(crate) fn live(&self, order: LogPosition, deadline: Deadline, at: UnixMillis) -> bool {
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
            version: AtomicU8::new(STATE_VERSION_FIRST),
            part: OnceLock::new(),
            on_eviction: OnceLock::new(),
            uses: Uses::default(),
        }
    }

    /// Shows an evicted item to the callback, if there is one.
    pub(crate) fn show_evicted(&self, slot: &Slot, now: UnixMillis) {
        if let Some(show) = self.on_eviction.get() {
            show(&slot.item(), slot.bits.usage(now), now);
        }
    }

    /// The result of `look` on the item under `key`, or why a reader at `at` does not see it.
    pub(crate) fn get<R>(
        &self,
        key: &[u8],
        at: UnixMillis,
        look: impl FnOnce(&Slot) -> R,
    ) -> Result<R, Missing> {
        let hash = hash(key);
        let times = self.times();
        let stripe = self.stripe(hash).read();
        let slot = stripe.find(hash, |slot| slot.data.key() == key).ok_or(Missing::Absent)?;
        if times.live(slot.order, slot.deadline, at) {
            Ok(look(slot))
        } else if slot.deadline.passed(at.max(times.now)) {
            Err(Missing::Expired)
        } else {
            Err(Missing::Flushed)
        }
    }

    /// The same key and value, if they are here.
    pub(crate) fn same(&self, hash: u64, data: &Data) -> Option<Data> {
        let stripe = self.stripe(hash).read();
        stripe.find(hash, |slot| slot.data == *data).map(|slot| slot.data.clone())
    }

    /// See the module's doc for the order.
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
    #[expect(clippy::indexing_slicing, reason = "the mask keeps the index below the length")]
    pub(crate) fn stripe(&self, hash: u64) -> &RwLock<Arc<Stripe>> {
        &self.stripes[stripe_of(hash)]
    }

    /// One of the stripes by its place.
    pub(crate) fn stripe_at(&self, place: usize) -> Option<&RwLock<Arc<Stripe>>> {
        self.stripes.get(place)
    }

    pub(crate) fn stripes(&self) -> impl ExactSizeIterator<Item = &RwLock<Arc<Stripe>>> {
        self.stripes.iter()
    }
}

/// The number of the stripe that holds the keys of this hash.
pub(crate) fn stripe_of(hash: u64) -> usize {
    (hash >> STRIPE_SHIFT) as usize & (STRIPE_COUNT - 1)
}

/// Enough that a reader seldom meets the writer.
///
/// The unit tests make thousands of caches with a few items each.
const STRIPE_COUNT: usize = if cfg!(any(test, fuzzing)) { 16 } else { 4096 };

/// A bucket takes the top 8 bits for its tags, and a stripe's table 16 others for its buckets: a stripe
/// chosen by any of them would hold keys that all look alike.
const STRIPE_SHIFT: u32 = 44;
