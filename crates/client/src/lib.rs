//! The way to a cluster's leader and to the cluster that holds a key: all that an agent needs.
//!
//! ```text
//!   Agent, or a node's Client ──▶ route ──▶ write: Batcher ─────────┬─▶ dispatch ──▶ nodes
//!                                   └─────▶ read: Fetcher, Barrier ─┘
//! ```
//!
//! # Invariants
//!
//! 1. *Acknowledged is applied.* A proposal resolves only with the outcome that a committed entry
//!    gave when it was applied.
//! 2. *Exactly once, in order.* Batches of one origin are applied once each and in the order of
//!    their numbers, under any leader and however often they are sent.
//!
//! Not here: Raft, a copy of the items, client protocols.
//!
//! # Folders
//!
//! Read from the bottom up: each folder uses only those below it.
//!
//! | folder | purpose |
//! |---|---|
//! | `agent` | an endpoint without a copy: what it reads is fetched |
//! | `route` | requests on their way to the cluster that holds the key |
//! | `link` | the way to a cluster from outside |
//! | `dispatch` | what is sent when and to which node, without I/O; and the task that does it |
//! | `read` | reads, gathered into requests |
//! | `write` | commands, gathered into batches |
//!
//! # Source
//!
//! Raft dissertation 6.3 (sessions).

pub mod agent;
pub mod dispatch;
pub mod link;
pub mod read;
pub mod route;
pub mod write;
