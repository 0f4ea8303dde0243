//! The state's counters, and the callback for evicted items.

use crate::{Evictions, Item, UnixMillis, Usage};

/// A callback that gets an evicted item, its usage on this replica, and cluster time.
pub type OnEviction = Box<dyn Fn(&Item, Usage, UnixMillis) + Send + Sync>;

/// The counters of the state; equal on every replica at the same applied index.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EngineStats {
    /// The last entry applied.
    pub applied: u64,
    /// Digest of the whole state after the entry `applied`.
    pub digest: u64,
    /// Items held, those that are expired or flushed but not yet reclaimed included.
    pub items: u64,
    /// Items ever stored.
    pub total_items: u64,
    /// Accounted bytes of the items held; never above `memory_limit`, unless that was lowered
    /// under `-M`.
    pub bytes: u64,
    /// The items held that [look like sessions](crate::is_session).
    pub sessions: u64,
    /// Accounted bytes of those items.
    pub session_bytes: u64,
    /// The limit in force, in bytes.
    pub memory_limit: u64,
    /// Items evicted for memory.
    pub evictions: u64,
    /// Evicted items that had neither expired nor been flushed. The number equals `evictions`,
    /// because dead items are reclaimed first.
    pub evicted_unexpired: u64,
    /// The evictions of keys that have no reserve.
    pub unreserved_evictions: Evictions,
    /// Expired items that were reclaimed.
    pub reclaimed: u64,
    /// Flushed items that were reclaimed.
    pub flushed: u64,
    /// Stores refused for want of memory.
    pub out_of_memory: u64,
    /// `flush_all` commands applied.
    pub flushes: u64,
    /// Number of origins whose batches are remembered, so that each runs once.
    pub origins: u64,
}
