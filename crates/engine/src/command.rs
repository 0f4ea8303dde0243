//! The replicated operations.

use operation::{Arithmetic, Database, Delete, Expiry, MetaGet, Store};

use crate::{ChainId, LogPosition, MapCommand, MapVersion, Part};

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
    /// A read in the order of the log. The outcome is `Meta` or `NotFound`. It is `Skipped` if the
    /// item is too long or stale, or if other clusters have keys too.
    Read {
        /// 1 to [`KEY_LEN_MAX`](crate::KEY_LEN_MAX) bytes.
        key: &'a [u8],
        /// The most bytes of key and value that the outcome may have.
        len_max: u32,
        /// Whether the read protects the item from eviction.
        is_use: bool,
    },
    /// Puts the next commands of the batch into this chain, or into none. Once a `Read` of a chain
    /// is skipped, so are its later commands.
    Chain(Option<ChainId>),
    /// Runs steps on one item atomically. The outcome is a `Value` whose bytes are the answers, or
    /// else nothing has changed.
    Edit {
        /// 1 to [`KEY_LEN_MAX`](crate::KEY_LEN_MAX) bytes.
        key: &'a [u8],
        /// The results of [`encode_step`](crate::encode_step); else the outcome is `NotStored`.
        steps: &'a [u8],
    },
    /// Moves an item to another key. The outcome is `Done` on success, and `NotStored` if the
    /// cluster does not serve that key.
    Rename {
        /// 1 to [`KEY_LEN_MAX`](crate::KEY_LEN_MAX) bytes.
        key: &'a [u8],
        /// The new key, whose item is replaced.
        to: &'a [u8],
    },
    /// Removes the items of one database.
    FlushDatabase(Database),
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
    /// Replaces the reserves by those that follow from all nodes' options.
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
            | Self::Read { key, .. }
            | Self::Edit { key, .. }
            | Self::Rename { key, .. }
            | Self::Protect { key, .. } => key,
            Self::FlushAll { .. }
            | Self::FlushDatabase(_)
            | Self::Chain(_)
            | Self::Configure(_)
            | Self::AssignKeys(_)
            | Self::LimitMemory { .. }
            | Self::Reserve { .. }
            | Self::Map(_)
            | Self::Tick => &[],
        }
    }

    /// The same command for another key. A command without a key stays as it is.
    #[must_use]
    pub fn with_key(mut self, other: &'a [u8]) -> Self {
        match &mut self {
            Self::Store(Store { key, .. })
            | Self::Delete(Delete { key, .. })
            | Self::Arithmetic(Arithmetic { key, .. })
            | Self::Touch { key, .. }
            | Self::GetAndTouch { key, .. }
            | Self::MetaGet(MetaGet { key, .. })
            | Self::Read { key, .. }
            | Self::Edit { key, .. }
            | Self::Rename { key, .. }
            | Self::Protect { key, .. } => *key = other,
            Self::FlushAll { .. }
            | Self::FlushDatabase(_)
            | Self::Chain(_)
            | Self::Configure(_)
            | Self::AssignKeys(_)
            | Self::LimitMemory { .. }
            | Self::Reserve { .. }
            | Self::Map(_)
            | Self::Tick => {}
        }
        self
    }

    /// The flush that a client asks for, if this is one.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no other command is a flush")]
    pub fn flush(&self) -> Option<Flush> {
        match *self {
            Self::FlushAll { after_ms } => Some(Flush::All { after_ms }),
            Self::FlushDatabase(database) => Some(Flush::Database(database)),
            _ => None,
        }
    }

    /// The first state version that has this command.
    pub fn version(&self) -> u8 {
        crate::batch::version_of(self)
    }
}

/// A flush, which each of several clusters has to execute.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flush {
    /// As [`Command::FlushAll`].
    All {
        /// The delay in milliseconds.
        after_ms: u64,
    },
    /// As [`Command::FlushDatabase`].
    Database(Database),
}

impl Flush {
    /// The command for a cluster without a map. Others answer it with `Elsewhere`.
    pub fn plain(self) -> Command<'static> {
        match self {
            Self::All { after_ms } => Command::FlushAll { after_ms },
            Self::Database(database) => Command::FlushDatabase(database),
        }
    }

    /// The command for a cluster whose map has this `version`.
    pub fn at(self, version: MapVersion) -> Command<'static> {
        Command::Map(match self {
            Self::All { after_ms } => MapCommand::Flush { version, after_ms },
            Self::Database(database) => MapCommand::FlushDatabase { version, database },
        })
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
