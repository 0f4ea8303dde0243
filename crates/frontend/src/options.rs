//! Options for client connections.

use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

use protocol::{Compat, Protocol};
use tokio::sync::mpsc;

use crate::auth::Credentials;
use crate::tls::ClientTls;

/// Limits and names of one node's client side.
#[derive(Debug, Clone)]
pub struct FrontendConfig {
    /// I/O threads that clients are spread over (`-t`), at least 1.
    pub threads: usize,
    /// An existing single-threaded runtime on which all clients are served; `threads` must then
    /// be 1. With `None`, each I/O thread has its own runtime.
    pub runtime: Option<Handle>,
    /// The limit of open connections (`-c`); see also [`FrontendConfig::maxconns_fast`].
    pub connections_max: usize,
    /// Whether a connection beyond the limit gets an error and is closed (`-o maxconns_fast`).
    /// Otherwise the connection waits in the kernel's backlog.
    pub maxconns_fast: bool,
    /// Connections that the kernel keeps until they are accepted (`-b`).
    pub backlog: i32,
    /// Largest item in bytes as memcached counts it (`-I`): header, key and value.
    pub item_len_max: usize,
    /// Whether a higher limit of the cluster replaces `item_len_max`, because `-I` is not set.
    pub follows_item_len_max: bool,
    /// Bytes that all connections together may hold for partial requests and unread replies
    /// (`-o read_buf_mem_limit`). The first 32 KiB of each connection count, but are never refused.
    pub buffers_len_max: usize,
    /// Requests that a connection may make in a row before others have a turn (`-R`), at least 1.
    pub requests_per_turn: usize,
    /// The time within which a request is answered (`--operation-budget`). A write that waited
    /// longer because the process stood still is refused.
    pub operation_budget: Duration,
    /// The period of the timer by which the process notices that it was paused. By default, it
    /// notices a pause of 400 ms, which is below the 500 ms of HAProxy's documented health check.
    pub pause_tick: Duration,
    /// The time without a request after which a connection is closed (`-o idle_timeout`), if any.
    pub idle_timeout: Option<Duration>,
    /// The only dialect that clients may speak (`-B`). With `None`, the first byte decides.
    pub protocol: Option<Protocol>,
    /// The users that may log in (`-S`, `-Y`).
    pub auth: Auth,
    /// Whether a local process may use the operator socket. By default, no process may.
    pub is_operator: fn(user: u32, pid: i32) -> bool,
    /// TLS for the listeners that ask for it ([`crate::Listener::with_tls`], `-Z`).
    pub tls: Option<Arc<ClientTls>>,
    /// Whether cas uniques are disabled (`-C`), so that classic replies show 0.
    pub cas_disabled: bool,
    /// Whether `flush_all` is refused (`-F`).
    pub flush_all_refused: bool,
    /// Whether `stats cachedump` and `lru_crawler metadump` are refused (`-X`).
    pub dump_refused: bool,
    /// Whether `watch` is refused (`-W`).
    pub watch_refused: bool,
    /// The channel for a client's `shutdown` (`-A`). With `None`, the request is refused.
    pub shutdown: Option<mpsc::UnboundedSender<Shutdown>>,
    /// Whether `stats sizes` counts items by size (`-o track_sizes`).
    pub sizes_tracked: bool,
    /// Whether `stats` has the lines of memcached's LRU crawler, and so its number of lines
    /// (`-o no_lru_crawler`).
    pub lru_crawler_shown: bool,
    /// Whether `stats` has the lines of memcached's LRU maintainer (`-o no_lru_maintainer`).
    pub lru_maintainer_shown: bool,
    /// Whether `stats detail` counts from the start (`-D`).
    pub detail_enabled: bool,
    /// The byte that ends a key's prefix in `stats detail` (`-D`).
    pub prefix_delimiter: u8,
    /// The memcached version that is imitated where versions differ (`--compat`), also in the reply
    /// to `version`.
    pub compat: Compat,
    /// The time that connections have to finish their requests at shutdown.
    pub drain_timeout: Duration,
    /// The period over which connections are closed at shutdown if there are more than
    /// [`DRAIN_AT_ONCE`], so that their clients do not all reconnect to the next node at once.
    pub drain_time: Duration,
    /// Further lines of `stats settings`: options of other parts of the node, and options that are
    /// accepted without effect.
    pub settings: Vec<(String, String)>,
}

/// How clients authenticate.
#[derive(Debug, Clone, Default)]
pub enum Auth {
    /// Clients need not authenticate.
    #[default]
    None,
    /// SASL PLAIN in the binary protocol (`-S`).
    Sasl(Arc<Credentials>),
    /// A first `set` whose value is a user and a password, in the text protocol (`-Y`).
    Ascii(Arc<Credentials>),
}

impl Auth {
    /// The users that may log in; `None` without authentication.
    pub fn credentials(&self) -> Option<&Arc<Credentials>> {
        match self {
            Self::Ascii(credentials) | Self::Sasl(credentials) => Some(credentials),
            Self::None => None,
        }
    }
}

/// How a client wants the node to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shutdown {
    /// `shutdown`.
    Now,
    /// `shutdown graceful`.
    Graceful,
}

impl Default for FrontendConfig {
    fn default() -> Self {
        Self {
            threads: 4,
            runtime: None,
            connections_max: 1024,
            maxconns_fast: true,
            backlog: 1024,
            item_len_max: 1024 * 1024,
            follows_item_len_max: false,
            buffers_len_max: 256 * 1024 * 1024,
            requests_per_turn: 1024,
            operation_budget: Duration::from_secs(2),
            pause_tick: Duration::from_millis(200),
            idle_timeout: None,
            protocol: None,
            auth: Auth::default(),
            is_operator: |_, _| false,
            tls: None,
            cas_disabled: false,
            flush_all_refused: false,
            dump_refused: false,
            watch_refused: false,
            shutdown: None,
            sizes_tracked: false,
            lru_crawler_shown: true,
            lru_maintainer_shown: true,
            detail_enabled: false,
            prefix_delimiter: b':',
            compat: Compat::default(),
            drain_timeout: Duration::from_secs(5),
            drain_time: Duration::from_secs(1),
            settings: Vec::new(),
        }
    }
}

/// Up to this many connections are closed at once at shutdown; more are spread over `drain_time`.
pub const DRAIN_AT_ONCE: usize = 64;
