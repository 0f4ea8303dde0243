//! Client connections: memcached and Redis protocols on sockets, lowered to replicated commands.
//!
//! ```text
//!   Listener ──▶ I/O thread, one of -t ──▶ connection: socket <──bytes──> Session
//!   (accepts)    (single-threaded runtime)                                  │    ▲
//!                                                             reads: get    │    │ outcomes,
//!                                                             writes: propose    │ items
//!                                                                           ▼    │
//!                                                                          Backend
//! ```
//!
//! # Layout
//!
//! Read in this order: [`engine::Backend`] (the interface to the rest of the node), `session`
//! (requests in, replies out, without a socket), `lower` (request to command), `pending` (writes in
//! flight), `connection` (session and socket), `server` and `listener` (threads and addresses),
//! `stats`.
//!
//! Modules import only downwards. From the top: `server`, `handover`, `acceptor`, `io_thread`,
//! `handshake` and `udp`, `connection`, `session`, `pending` and `stats`, `state`, and then the
//! parts that the state holds, such as `options`, `budget` and `counters`.
//!
//! # Invariants
//!
//! 1. *Order.* Replies of a connection leave in the order of its requests.
//! 2. *Own writes.* A read is executed after all earlier writes of its connection have been
//!    applied, including writes with `noreply`, and before all later ones.
//! 3. *No false miss.* A read is looked up only under a lease or behind a read barrier that began
//!    after the request had arrived, or in the log; else it is answered with an error.
//! 4. *Whole replies.* An error never stands inside a value. It follows values only in a reply that
//!    is too long to hold back, where it takes the place of `END`.
//! 5. *Bounds.* A connection holds one request of at most [`protocol::Limits::item_len_max`] bytes,
//!    256 KiB of replies plus one reply, and 1024 requests in flight, which reserve up to 2 MiB if
//!    logged reads are among them. A partial request takes at most
//!    four times the bytes received, and an idle connection has no buffer. Memory beyond 32 KiB per
//!    connection comes from one budget, [`FrontendConfig::buffers_len_max`]. An unsent value counts
//!    in full until its last byte is sent, and once for all clients that wait for it. When the
//!    budget is exhausted, a connection that needs memory stops reading and executing for at most
//!    8 s, and a connection that holds memory and transfers no byte for 2 s is closed. TLS holds up
//!    to 64 KiB more in each direction, which is not counted; a handshake has 10 s. A UDP listener
//!    has at most 256 requests in flight, each with one datagram of 64 KiB; their replies are
//!    counted.
//! 6. *Nothing old.* A write that may have waited while the process stood still is refused, and so
//!    is a request that has spent its budget behind requests that failed (`deadline`).
//!
//! Not here: raft (behind [`engine::Backend`]), the bytes of the protocols, timeouts of operations
//! (a backend's futures time out by themselves).
//!
//! # Source
//!
//! memcached's `doc/protocol.txt`; `memcached.c` for limits on connections.

mod acceptor;
mod audit;
mod auth;
mod budget;
mod buffer;
mod client_state;
mod clock;
mod connection;
mod counter;
mod counters;
mod deadline;
#[cfg(fuzzing)]
pub mod fuzzing;
mod handover;
mod handshake;
mod holds;
mod idle;
mod io_thread;
mod listener;
mod lower;
mod operator;
mod options;
mod output;
mod pending;
mod prefixes;
mod refusals;
mod registry;
mod server;
mod session;
mod simulated;
mod slot;
mod stall;
mod standstill;
mod state;
mod stats;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod tls;
mod udp;
mod waits;
mod watch;

pub use auth::{Credentials, CredentialsError};
pub use client_state::{ClientState, LoginId, OpenConnection};
pub use counters::Totals;
pub use listener::{Address, ListenError, Listener, OperatorSocket};
pub use options::{Auth, DRAIN_AT_ONCE, FrontendConfig, Shutdown};
pub use protocol::{Compat, Protocol, RespVersion};
pub use server::{RunError, Server, Serving};
pub use session::log::REQUESTS_TARGET;
pub use simulated::{SimulatedConnection, SimulatedServer};
pub use state::{Admissions, Figures};
pub use stats::OnlyClass;
pub use stats::settings::MEMCACHEDS_SETTINGS;
pub use tls::{BadFile, ClientTls, TlsError, TlsOptions, Verify, crypto_provider};
pub use waits::{RequestKind, WAIT_BOUNDS_US, Waits};

#[cfg(test)]
mod tests;
