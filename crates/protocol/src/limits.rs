//! The limits of requests.

/// Limits that the operator sets. The others are constants of the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Largest item in bytes as memcached counts it (`-I`): [`operation::item_len`] may not exceed
    /// it.
    pub item_len_max: u64,
    /// The memcached version that is imitated.
    pub compat: Compat,
}

/// The memcached version that is imitated where versions reply differently.
///
/// | request | 1.6.18 | 1.6.45 |
/// |---|---|---|
/// | `cas` without its cas unique | `ERROR`; the block is read as commands | one `CLIENT_ERROR` |
/// | an empty line | `ERROR` | `CLIENT_ERROR bad command line format` |
/// | `shutdown` without `-A` | `ERROR: shutdown not enabled` | the same with `SERVER_ERROR:` |
/// | `stats` | 92 names | 93, one of them gone and two new; over TLS one more |
/// | `lru_crawler metadump` | items | `OK` first, and the flags of each item |
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Compat {
    /// memcached 1.6.18, the version of Debian 12.
    #[default]
    V1_6_18,
    /// memcached 1.6.45.
    V1_6_45,
}

impl Compat {
    /// The reply to `version`, by which clients choose their commands. `V1_6_18` reports 1.6.27,
    /// because Dalli refuses older versions; no addition between 1.6.18 and 1.6.27 is missing here.
    pub fn version(self) -> &'static str {
        match self {
            Self::V1_6_18 => "1.6.27",
            Self::V1_6_45 => "1.6.45",
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self { item_len_max: 1024 * 1024, compat: Compat::default() }
    }
}

/// The longest unterminated text line, in bytes, except for gets. A longer line gets an error and
/// closes the connection, because a value may follow it.
pub const LINE_LEN_MAX: usize = 2048;

/// The longest line of a text get, in bytes: over 30,000 keys of maximal length. A longer line gets
/// an error and is skipped; memcached has no such limit.
pub const GET_LINE_LEN_MAX: usize = 8 * 1024 * 1024;

/// The longest body of a binary request, in bytes. A longer body closes the connection, as in
/// memcached 1.6.45; 1.6.18 loses the framing instead.
pub const BINARY_BODY_LEN_MAX: u32 = 1024 * 1024 * 1024;

/// The most arguments of a Redis command, with its name. A longer command gets an error and is
/// skipped.
pub const RESP_ARGUMENTS_MAX: usize = 256 * 1024;

/// Bytes by which a Redis command may exceed [`Limits::item_len_max`]: room for the keys of over
/// 100,000 sessions.
pub const RESP_REQUEST_EXTRA_LEN: usize = 15 * 1024 * 1024;

/// The most keys of one `ended`.
pub const ENDED_KEYS_MAX: usize = 2000;

/// The most bytes of the decoded keys of one `ended`, which must fit into one call between nodes.
pub const ENDED_KEYS_LEN_MAX: usize = 56 * 1024;
