//! Protects the sessions whose users have come back, from state version 11 on.
//!
//! An item is *returned* once it has been read, if its key is that of a known session store, or if
//! it has also been rewritten or touched. The second test finds unknown stores: a cache writes
//! after a miss, and a session after a hit. Returned items are outside their classes, so the
//! [rules](super::rules) neither see nor evict them.
//!
//! The oldest returned item *lapses*, and competes as a protected one, if it has been idle for two
//! hours, if all of them exceed half of the memory, or if a write finds nothing else to evict.
//! Without the first two bounds, abandoned sessions would starve new logins. At worst, a cache
//! that rewrites its items is thus taken for sessions, and keeps half of the memory in LRU order.
//!
//! ```text
//! period, unswept, evictions, last_eviction u64, then 13 clocks u64, the newest first
//! ```

use super::Segment;
use crate::UnixMillis;
use crate::codec::{Cursor, Put};
use crate::ids::LogPosition;
use crate::outcome::mix;
use crate::reserves::session_keys;
use crate::shared::STRIPE_COUNT;

/// The replicated state of the protection, apart from the items.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Returns {
    /// The number of the current period of cluster time.
    period: u64,
    /// The policy's clock at the start of this period and of those before. An item has an order and
    /// no time, so these tell how long it has been idle.
    clocks: [u64; IDLE_PERIODS + 1],
    /// The stripes whose items still have the segments of an earlier state version.
    pub(crate) unswept: usize,
    /// The items that were evicted after they had lapsed, and the time of the last one.
    pub(crate) evictions: u64,
    pub(crate) last_eviction: UnixMillis,
}

impl Returns {
    /// All items that exist count as placed in the current period.
    pub(crate) fn new(time: UnixMillis, is_empty: bool) -> Self {
        Self {
            period: time.0 / PERIOD_MS,
            clocks: [0; IDLE_PERIODS + 1],
            unswept: if is_empty { 0 } else { STRIPE_COUNT },
            evictions: 0,
            last_eviction: UnixMillis(0),
        }
    }

    /// Notes the cluster time of an entry, before its commands advance the `clock`.
    #[inline]
    pub(crate) fn pass_time(&mut self, time: UnixMillis, clock: LogPosition) {
        let passed = (time.0 / PERIOD_MS).saturating_sub(self.period);
        self.period += passed;
        for _ in 0..passed.min(self.clocks.len() as u64) {
            self.clocks.rotate_right(1);
            self.clocks[0] = clock.0;
        }
    }

    /// A read of an item below this order must be reported, so that the item does not look idle.
    pub(crate) fn period_start(&self) -> LogPosition {
        LogPosition(self.clocks[0])
    }

    /// Whether an item of this order has been idle for too long.
    pub(crate) fn is_idle(&self, order: LogPosition) -> bool {
        order.0 < self.clocks[IDLE_PERIODS]
    }

    fn words(&self) -> impl Iterator<Item = u64> {
        let head = [self.period, self.unswept as u64, self.evictions, self.last_eviction.0];
        head.into_iter().chain(self.clocks)
    }

    pub(crate) fn digest(&self) -> u64 {
        // The sum is enough for the clocks, which only grow, and this runs for every entry.
        let clocks = self.clocks.iter().fold(0_u64, |sum, clock| sum.wrapping_add(*clock));
        mix([self.period, self.unswept as u64, self.evictions, self.last_eviction.0, clocks])
    }

    pub(crate) fn encode(&self, output: &mut Vec<u8>) {
        self.words().for_each(|word| output.put_u64(word));
    }

    pub(crate) fn decode(cursor: &mut Cursor<'_>) -> Option<Self> {
        let period = cursor.u64()?;
        let unswept = usize::try_from(cursor.u64()?).ok().filter(|it| *it <= STRIPE_COUNT)?;
        let (evictions, last_eviction) = (cursor.u64()?, UnixMillis(cursor.u64()?));
        let mut clocks = [0; IDLE_PERIODS + 1];
        clocks.iter_mut().try_for_each(|clock| cursor.u64().map(|read| *clock = read))?;
        Some(Self { period, clocks, unswept, evictions, last_eviction })
    }
}

/// Whether a value is too short for a session. php-memcached and Rack store and read such a value
/// on a visitor's first page, which must not count as a return.
#[inline]
pub(crate) fn is_placeholder(value_len: usize) -> bool {
    value_len <= PLACEHOLDER_LEN_MAX
}

/// The `placed_at` of a `Protect` for a placeholder, which may be overwritten before it arrives.
pub(crate) const READ_OF_PLACEHOLDER: LogPosition = LogPosition(u64::MAX);

/// A bare hash in upper case may be the ID of a Tomcat session, but also the key of a cache.
#[inline]
fn is_known(key: &[u8]) -> bool {
    session_keys::is_session(key) && !session_keys::is_bare_id(key)
}

impl Segment {
    /// Whether a read makes an item of this segment returned, or keeps it so.
    #[inline]
    pub(crate) fn returns_by_read(self, key: &[u8], value_len: usize) -> bool {
        !is_placeholder(value_len)
            && (matches!(self, Self::Returned | Self::Lapsed | Self::Rewritten) || is_known(key))
    }

    /// The segment after an overwrite. `value_len` is the shorter of both values' lengths.
    #[inline]
    pub(crate) fn after_write(self, value_len: usize) -> Self {
        match self {
            _ if is_placeholder(value_len) => Self::Rewritten,
            Self::Probation | Self::Rewritten => Self::Rewritten,
            Self::Used | Self::Protected | Self::Returned | Self::Lapsed => Self::Returned,
        }
    }

    /// The segment after a touch, which `is_read` if it returns the value.
    #[inline]
    pub(crate) fn after_touch(self, value_len: usize, is_read: bool) -> Self {
        match is_read {
            _ if is_placeholder(value_len) => Self::Protected,
            true => Self::Returned,
            false => self.after_write(value_len),
        }
    }

    /// The segment of a returned item that has become idle. The eviction of a lapsed item raises an
    /// alert, and an unknown key that nobody uses is probably no session.
    pub(crate) fn of_idle(key: &[u8]) -> Self {
        if is_known(key) { Self::Lapsed } else { Self::Protected }
    }

    /// Whether an item of an earlier state version may be a session that came back. Those versions
    /// forget the reads of an item that is overwritten.
    pub(crate) fn may_have_returned(self, key: &[u8], value_len: usize) -> bool {
        self != Self::Probation && self.returns_by_read(key, value_len)
    }
}

/// The most bytes that returned items keep, of this memory limit.
pub(crate) fn bytes_max(limit: u64) -> u64 {
    limit / 2
}

// These constants are part of state version 11.

const PERIOD_MS: u64 = 10 * 60 * 1000;
/// An item lapses after this many whole periods without a use.
const IDLE_PERIODS: usize = 12;
const PLACEHOLDER_LEN_MAX: usize = 8;
