//! The state's counters, and the callback for evicted items.

use crate::{Database, Evictions, Flush, Item, UnixMillis, Usage};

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
    /// By the number of the database: its part of `sessions` or of `returned`, whichever is larger.
    pub database_sessions: [u64; Database::COUNT],
    /// The sessions whose users have come back; `None` before state version 11.
    pub returned: Option<ReturnedStats>,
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

impl EngineStats {
    /// The sessions that `flush` would end.
    pub fn sessions_in(&self, flush: Flush) -> u64 {
        match flush {
            Flush::All { .. } => self.database_sessions.iter().sum(),
            Flush::Database(database) => {
                self.database_sessions.get(usize::from(database.number())).copied().unwrap_or(0)
            }
        }
    }
}

/// The items that are not evicted, because they look like sessions whose users have come back.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReturnedStats {
    /// Items held.
    pub items: u64,
    /// Their accounted bytes, of which half of the memory limit stay protected.
    pub bytes: u64,
    /// The items that were evicted after they had lost that protection.
    pub evictions: u64,
    /// The cluster time of the last of those evictions.
    pub last_eviction: UnixMillis,
}
