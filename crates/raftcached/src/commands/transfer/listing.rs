//! Listed items and statistics, in one form for memcached and Redis.

/// An item as a listing names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ListedItem {
    pub(super) key: Vec<u8>,
    /// Bytes that the item takes in the server.
    pub(super) len: usize,
    /// The deadline in seconds since 1970, by the server's clock, which can be wrong; `None` is
    /// never.
    pub(super) ends_at: Option<u64>,
    /// The cas unique; 0 if the server has disabled cas.
    pub(super) cas: u64,
}

/// The number of items that no request can name: their keys need base64, and are too long for it or
/// on a server without meta commands.
pub(super) type UnnamedCount = u64;

/// Figures that a server reports by `stats`.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Stats {
    /// Seconds since 1970, by the server's clock.
    pub(super) time: u64,
    pub(super) evictions: u64,
    /// Grows whenever the server removes live items by itself: to make room, or to move memory.
    pub(super) removals: u64,
    pub(super) flushes: u64,
}
