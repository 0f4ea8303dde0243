//! The replicated operations.

use operation::{Arithmetic, Delete, Expiry, MetaGet, Store};

use crate::{LogPosition, MapCommand, Part};

/// One replicated operation; borrows from the caller's buffer and is encoded straight into a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Command<'a> {
    /// Stores a value.
    Store(Store<'a>),
    /// Removes an item, or marks it as stale.
    Delete(Delete<'a>),
    /// Increments or decrements a counter.
    Arithmetic(Arithmetic<'a>),
    /// `touch`.
    Touch {
        /// 1 to [`KEY_LEN_MAX`](crate::KEY_LEN_MAX) bytes.
        key: &'a [u8],
        /// Replaces the item's deadline.
        expiry: Expiry,
    },
    /// `gat` and `gats`.
    GetAndTouch {
        /// 1 to [`KEY_LEN_MAX`](crate::KEY_LEN_MAX) bytes.
        key: &'a [u8],
        /// Replaces the item's deadline.
        expiry: Expiry,
    },
    /// An `mg` that may change or create the item.
    MetaGet(MetaGet<'a>),
    /// `flush_all`: replaces a flush that is still pending.
    FlushAll {
        /// Milliseconds after the entry's stamp; 0 is now.
        after_ms: u64,
    },
    /// The limits that follow from all nodes' `-m`, `-M` and `-I`; ends a `LimitMemory`.
    Configure(Settings),
    /// `cache_memlimit`: overrides the limit of `-m` until the next `Configure`.
    LimitMemory {
        /// The limit in accounted bytes, like [`Settings::memory_limit`].
        memory_limit: u64,
    },
    /// Replaces the reserves by those that follow from all nodes' `--reserve`.
    Reserve {
        /// The result of [`Reserves::encode`](crate::Reserves::encode); else the outcome is
        /// `NotStored`.
        reserves: &'a [u8],
    },
    /// Restricts the cluster to this part of the keys. The outcome is `Done` on success, `Exists`
    /// if the cluster has another part or a map, and `NotStored` if the cluster has items.
    AssignKeys(Part),
    /// Reports a read, which protects the item from eviction.
    Protect {
        /// 1 to [`KEY_LEN_MAX`](crate::KEY_LEN_MAX) bytes.
        key: &'a [u8],
        /// The item's last use in the log. Up to state version 6, a later use voids the report.
        placed_at: LogPosition,
    },
    /// Keeps the map of the keys, or moves keys between clusters.
    Map(MapCommand<'a>),
    /// Advances cluster time, and does nothing else.
    Tick,
}

impl<'a> Command<'a> {
    /// The key that the command addresses; empty if the command addresses no single item.
    pub fn key(&self) -> &'a [u8] {
        match *self {
            Self::Store(Store { key, .. })
            | Self::Delete(Delete { key, .. })
            | Self::Arithmetic(Arithmetic { key, .. })
            | Self::Touch { key, .. }
            | Self::GetAndTouch { key, .. }
            | Self::MetaGet(MetaGet { key, .. })
            | Self::Protect { key, .. } => key,
            Self::FlushAll { .. }
            | Self::Configure(_)
            | Self::AssignKeys(_)
            | Self::LimitMemory { .. }
            | Self::Reserve { .. }
            | Self::Map(_)
            | Self::Tick => &[],
        }
    }
}

/// Limits that decide outcomes, and so must be the same on every replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// The limit on the accounted bytes of all items, which include the overhead of each item.
    pub memory_limit: u64,
    /// Whether items are evicted when memory is full. Otherwise new items are refused.
    pub evict: bool,
    /// Largest item, in bytes as memcached counts them: header, key, flags and value.
    pub item_len_max: u64,
}

impl Default for Settings {
    /// memcached's defaults: `-m 64`, evicting, `-I 1m`.
    fn default() -> Self {
        Self { memory_limit: 64 << 20, evict: true, item_len_max: 1 << 20 }
    }
}
