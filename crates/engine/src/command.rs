//! The replicated operations.

use operation::{Arithmetic, Delete, Expiry, MetaGet, Store};

use crate::{LogPosition, MapCommand, Part};

/// One replicated operation; borrows from the caller's buffer and is encoded straight into a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Command<'a> {
    /// Stores a value.
    Store(Store<'a>),
    /// Removes an item, or marks it as one that is out of date.
    Delete(Delete<'a>),
    /// Counts.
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
    /// An `mg` that may change something.
    MetaGet(MetaGet<'a>),
    /// `flush_all`: replaces a flush that is still pending.
    FlushAll {
        /// Milliseconds after the entry's stamp; 0 is now.
        after_ms: u64,
    },
    /// The limits that follow from all nodes' `-m`, `-M` and `-I`; ends a `LimitMemory`.
    Configure(Settings),
    /// `cache_memlimit`: another limit than by `-m`, until the next `Configure`.
    LimitMemory {
        /// As [`Settings::memory_limit`].
        memory_limit: u64,
    },
    /// The cluster holds this part of the keys from now on, and no others. `Done`: so it is;
    /// `Exists`: it holds another part; `NotStored`: it has items already.
    AssignKeys(Part),
    /// Protects an item that was read from eviction, unless the log knows of a later use.
    Protect {
        /// 1 to [`KEY_LEN_MAX`](crate::KEY_LEN_MAX) bytes.
        key: &'a [u8],
        /// The last use that the log knew of when the item was read.
        placed_at: LogPosition,
    },
    /// Keeps the map of the keys, or moves keys between clusters.
    Map(MapCommand<'a>),
    /// Carries time only.
    Tick,
}

impl<'a> Command<'a> {
    /// The key of the item that it is about; empty if it is about none, or about all.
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
            | Self::Map(_)
            | Self::Tick => &[],
        }
    }
}

/// Limits that decide outcomes, and so must be the same on every replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// Accounted bytes of all items together: what they take, and not only their keys and values.
    pub memory_limit: u64,
    /// Whether a full memory evicts the oldest items; otherwise it refuses to store.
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
