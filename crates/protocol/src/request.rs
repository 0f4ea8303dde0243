//! The requests of clients, in one tree for all dialects.
//!
//! A request describes the operation; [`crate::MetaReply`] holds the fields that a meta command
//! wants in its reply.

use operation::{Arithmetic, CasUnique, Delete, Expiry, MetaGet, Store};

use crate::RespRequest;
use crate::base64::{self, KeyBuffer};
use crate::words::{Words, without_cr};

/// One request, borrowed from the bytes it was read from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request<'a> {
    /// A request about the connection or the node.
    Admin(Admin<'a>),
    /// `incr`, `decr`, `ma`.
    Arithmetic(Arithmetic<'a>),
    /// `cache_memlimit`.
    CacheMemlimit {
        /// The new limit in MiB, 8 to 1,000,000,000.
        megabytes: u32,
    },
    /// `delete`, `md`.
    Delete(Delete<'a>),
    /// `lru_crawler metadump`, `lru_crawler mgdump`.
    Dump {
        /// The fields of each item in the dump.
        form: DumpForm,
        /// The slab classes to dump; all items are in class 1.
        classes: DumpClasses,
    },
    /// `flush_all`.
    FlushAll {
        /// The time of the flush; `Never` also means at once.
        expiry: Expiry,
    },
    /// `get`, `gets`.
    Get {
        /// The keys, at least one.
        keys: Keys<'a>,
    },
    /// `gat`, `gats`: sets a new exptime and reads.
    GetAndTouch {
        /// Replaces the items' deadlines.
        expiry: Expiry,
        /// The keys; there may be none, because `gat 10` without a key is served.
        keys: Keys<'a>,
    },
    /// `me`: shows the metadata of an item ([`crate::MetaReply::debug_item`]).
    MetaDebug {
        /// The item's key.
        key: &'a [u8],
        /// The key came in base64.
        base64: bool,
    },
    /// `mg`.
    MetaGet {
        /// The operation.
        get: MetaGet<'a>,
        /// `C`: the value is left out when this is the item's cas unique.
        unless_cas: Option<CasUnique>,
        /// `u`: the read does not count as a use of the item.
        no_bump: bool,
    },
    /// `refresh_certs`.
    RefreshCerts,
    /// `ended`, by which `raftcached restore` asks which items applications have ended on purpose.
    Ended {
        /// Up to [`crate::ENDED_KEYS_MAX`] keys, each in valid base64.
        keys: Keys<'a>,
    },
    /// A Redis command that is none of the other requests.
    Resp(RespRequest<'a>),
    /// `set`, `add`, `replace`, `append`, `prepend`, `cas`, `ms`.
    Store(Store<'a>),
    /// `touch`.
    Touch {
        /// The item's key.
        key: &'a [u8],
        /// Replaces the item's deadline.
        expiry: Expiry,
    },
    /// `watch`: the connection shows events from now on.
    Watch {
        /// The events to show. `None` stands for an unknown word, which gets
        /// [`crate::ProtocolError::UnknownCommand`] if `watch` is allowed.
        topics: Option<WatchTopics>,
    },
}

/// A request about the connection or the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admin<'a> {
    /// Understood, and without effect: slab and LRU commands, as there are no slabs, and Redis's
    /// `CLIENT`; answered by [`crate::ReplyTo::done`].
    NoEffect,
    /// The `set` by which a text client authenticates (`-Y`), or Redis's `AUTH`; answered by
    /// [`crate::ReplyTo::stored`] or [`crate::ProtocolError::AuthFailed`].
    Authenticate {
        /// The name of the user.
        user: &'a [u8],
        /// The user's password.
        password: &'a [u8],
    },
    /// `backup_done`, which memcached lacks: a scheduled backup has succeeded; answered by
    /// [`crate::ReplyTo::done`].
    BackupDone,
    /// `announce TOOL`, which memcached lacks: the client is this command of raftcached; answered
    /// by [`crate::ReplyTo::done`].
    Announce(&'static str),
    /// `mn`: answer ([`crate::ReplyTo::done`]) once everything before it has been answered.
    MetaNoop,
    /// Binary only: answer once everything before it has been answered.
    Noop,
    /// Closes the connection after the replies to all earlier requests. [`crate::ReplyTo::done`]
    /// replies to QUIT, and is silent for QUITQ and a text `quit`.
    Quit,
    /// SASL AUTH: begins a conversation; answered by [`crate::ReplyTo::sasl`],
    /// [`crate::ReplyTo::sasl_continue`] or [`crate::ProtocolError::AuthFailed`].
    SaslAuth {
        /// The name of the mechanism, at most 32 bytes.
        mechanism: &'a [u8],
        /// The client's initial response; may be empty.
        data: &'a [u8],
    },
    /// SASL LIST MECHS: answered by [`crate::ReplyTo::sasl`] with names separated by spaces.
    SaslList,
    /// SASL STEP: goes on with a conversation, as [`Admin::SaslAuth`].
    SaslStep {
        /// The name of the mechanism, as in [`Admin::SaslAuth`].
        mechanism: &'a [u8],
        /// The client's next response.
        data: &'a [u8],
    },
    /// `shutdown`.
    Shutdown {
        /// Whether the request is `shutdown graceful`. `None` stands for an unknown word, which
        /// gets [`crate::ProtocolError::BadShutdownMode`] if `shutdown` is allowed.
        graceful: Option<bool>,
    },
    /// `stats`.
    Stats {
        /// The requested statistics.
        topic: StatsTopic<'a>,
    },
    /// `verbosity`.
    Verbosity {
        /// The level asked for; memcached knows 0 to 2 and takes larger ones for 2.
        level: u32,
    },
    /// `version`.
    Version,
}

impl<'a> Request<'a> {
    /// Decodes the request's key into `buffer`, if a meta command sent the key in base64 (`b`).
    #[expect(clippy::wildcard_enum_match_arm, reason = "no other key can be in base64")]
    pub fn with_decoded_key<'b>(self, buffer: &'b mut KeyBuffer) -> Request<'b>
    where
        'a: 'b,
    {
        match self {
            Self::Arithmetic(arithmetic) => {
                let key = decode_key(arithmetic.key, arithmetic.base64, buffer);
                Request::Arithmetic(Arithmetic { key, ..arithmetic })
            }
            Self::Delete(delete) => {
                let key = decode_key(delete.key, delete.base64, buffer);
                Request::Delete(Delete { key, ..delete })
            }
            Self::MetaDebug { key, base64 } => {
                Request::MetaDebug { key: decode_key(key, base64, buffer), base64 }
            }
            Self::MetaGet { get, unless_cas, no_bump } => {
                let key = decode_key(get.key, get.base64, buffer);
                Request::MetaGet { get: MetaGet { key, ..get }, unless_cas, no_bump }
            }
            Self::Store(store) => {
                let key = decode_key(store.key, store.base64, buffer);
                Request::Store(Store { key, ..store })
            }
            request => request,
        }
    }
}

/// Returns `key`, decoded into `buffer` if `base64` is set. [`crate::Parser`] has validated the
/// encoding.
pub fn decode_key<'b>(key: &'b [u8], base64: bool, buffer: &'b mut KeyBuffer) -> &'b [u8] {
    if base64 { base64::decode(key, buffer).unwrap_or_default() } else { key }
}

/// The fields of each item in a dump.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DumpForm {
    /// `key=.. exp=.. la=.. cas=.. fetch=.. cls=.. size=..`.
    Metadump,
    /// `mg key`, to be sent to another server.
    Mgdump,
}

/// Which items a dump shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DumpClasses {
    /// `all`, `hash`, or a list with class 1.
    All,
    /// A list without class 1, which selects no item.
    Empty,
}

/// Events that `watch` shows, a set.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WatchTopics(u8);

impl WatchTopics {
    /// Connections that open or close.
    pub const CONNEVENTS: Self = Self(1);
    /// Evicted items.
    pub const EVICTIONS: Self = Self(2);
    /// Keys read.
    pub const FETCHERS: Self = Self(4);
    /// Storage commands.
    pub const MUTATIONS: Self = Self(8);
    /// The empty set, which also stands for memcached's proxy, raw command and system events,
    /// because these do not exist here.
    pub const NONE: Self = Self(0);

    /// Both sets together.
    #[must_use]
    pub fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether the sets have something in common.
    pub fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// The set as a number.
    pub fn bits(self) -> u8 {
        self.0
    }
}

/// Which statistics are asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatsTopic<'a> {
    /// `stats cachedump`: keys of a slab class, at most `limit` of them, 0 for no limit.
    CacheDump {
        /// Slab class, 0 to 63.
        class: u32,
        /// Number of keys, 0 for no limit.
        limit: u32,
    },
    /// `stats conns`.
    Conns,
    /// `stats detail`.
    Detail(StatsDetail),
    /// `stats` alone.
    General,
    /// `stats items`.
    Items,
    /// Any other word, which memcached does not know ([`crate::ProtocolError::UnknownStats`]).
    Other(&'a [u8]),
    /// `stats reset`: answered by [`crate::ReplyTo::stats_reset`].
    Reset,
    /// `stats settings`.
    Settings,
    /// `stats sizes`.
    Sizes,
    /// `stats slabs`.
    Slabs,
}

impl<'a> StatsTopic<'a> {
    /// The topics that both dialects find by their exact name.
    pub(crate) fn named(name: &'a [u8]) -> Self {
        match name {
            b"items" => Self::Items,
            b"sizes" => Self::Sizes,
            b"slabs" => Self::Slabs,
            name => Self::Other(name),
        }
    }
}

/// The action of `stats detail`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatsDetail {
    /// Show the counters per key prefix.
    Dump,
    /// Stop counting.
    Off,
    /// Start counting.
    On,
}

/// The keys of a get, as an iterator over the request's bytes. No key is longer than
/// [`operation::KEY_LEN_MAX`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Keys<'a> {
    words: Words<'a>,
    /// Text keys end at a space; a binary key may contain some.
    spaced: bool,
}

impl<'a> Keys<'a> {
    /// The one key of a binary request or a Redis command.
    pub(crate) fn one(key: &'a [u8]) -> Self {
        Self { words: Words::new(key), spaced: false }
    }

    /// The rest of a text line.
    pub(crate) fn words(words: Words<'a>) -> Self {
        Self { words, spaced: true }
    }

    /// How many bytes of the line are still to be read.
    pub fn rest_len(&self) -> usize {
        self.words.rest_len()
    }

    /// The keys in the last `rest_len` bytes of a text get: those that [`Self::rest_len`] left.
    pub fn resume(line: &'a [u8], rest_len: usize) -> Self {
        let line = without_cr(line.strip_suffix(b"\n").unwrap_or(line));
        Self::words(Words::new(line.get(line.len().saturating_sub(rest_len)..).unwrap_or_default()))
    }
}

impl<'a> Iterator for Keys<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        if self.spaced { self.words.next() } else { self.words.take_rest() }
    }
}
