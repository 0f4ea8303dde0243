//! Replication through Raft: log, membership, reads, forwarding, snapshots between nodes.
//!
//! ```text
//!   Client ──propose──▶ Batcher ──▶ Proposer ──▶ leader's raft ──▶ followers
//!      │                                              │ commit
//!      │                                              ▼
//!      └─read_now / read_barrier──▶ engine::Reader ◀─ StateMachine::apply
//! ```
//!
//! Everything here runs on one thread, the raft thread, apart from [`Client`], which any thread
//! may call: clients cannot delay a heartbeat.
//!
//! # Invariants
//!
//! 1. *Acknowledged is applied.* A proposal resolves only with the outcome that a committed entry
//!    gave when it was applied.
//! 2. *Exactly once, in order.* Batches of one origin are applied once each and in the order of
//!    their numbers, under any leader and however often they are sent.
//! 3. *No stale read.* A read is answered under a lease that is valid after the own term's first
//!    entry was applied, or behind a barrier that started after the read did.
//! 4. *No read behind the state.* A replica answers no client before a barrier has passed once.
//! 5. *An id is never used twice.* A call for another replica id or another cluster is refused.
//! 6. *No stranger.* No message is decoded before its caller has passed `Gate`; with TLS, a node
//!    has a certificate and speaks for itself alone; without, callers of this machine are its own
//!    user's.
//! 7. *Time.* Cluster time follows the leader, and does not jump when a wall clock does.
//! 8. *One holder.* No two clusters serve a key at the same time, and a key changes its holder only
//!    together with its item.
//!
//! Not here: client protocols, items, a command beyond `engine::Command`. Only this crate names
//! openraft or tonic.
//!
//! # Folders
//!
//! Each folder uses only those below it, which `tests/layers.rs` checks. A `set` passes `write`,
//! `forward`, `lead`, `raft` and `apply`; a `get` passes `read`.
//!
//! | folder | purpose |
//! |---|---|
//! | `node` | one node: its start, its life, and the handles to it |
//! | `service` | the calls that peers may make |
//! | `duties` | standing work: the lease, the log's length, time, settings, slow nodes |
//! | `resize` | moves of keys between clusters |
//! | `recover` | a new cluster from one survivor |
//! | `status` | what `status` shows, gathered from all members |
//! | `members` | how nodes join, are promoted, replaced and removed |
//! | `lead` | a leader's work on batches |
//! | `read` | linearizable reads of this node's copy |
//! | `agent` | an endpoint without a copy: what it reads is fetched |
//! | `route` | requests on their way to the cluster that holds the key |
//! | `link` | the way to a cluster from outside |
//! | `write` | commands, gathered into batches |
//! | `forward` | batches and barriers on their way to the leader |
//! | `raft` | openraft: its types, network, storage and state machine |
//! | `apply` | how far this replica has applied the log |
//! | `peer` | connections between nodes |
//! | `time` | cluster time |
//! | `env` | network, disk, threads, random numbers; reasons to stop |
//!
//! # Source
//!
//! Raft dissertation 3.10 (transfer), 4 (membership), 6.3 (sessions), 6.4 (reads), 9.6 (pre-vote);
//! openraft `docs::protocol`.

mod apply;
mod duties;
#[cfg(fuzzing)]
pub mod fuzzing;
mod lead;
mod members;
mod node;
mod raft;
mod read;
mod recover;
mod resize;
mod service;
pub mod status;
mod time;

pub use client::agent::{Agent, AgentConfig};
pub use client::link::NoStatus;
pub use client::link::fetcher::Fetched;
pub use client::route::reads::Prefetched;
pub use client::route::writes::RoutedProposal;
pub use members::error::MemberError;
pub use members::plan::MemberChange;
pub use node::{Addresses, Client, LogLimits, Node, NodeConfig, start, start_here};
pub use raft::StartError;
pub use raft::storage::data_dir::{DataDir, DataDirError, Durability};
pub use recover::image::{RecoveryImage, RecoveryImageError};
pub use recover::survivor::{LiveNode, Survivor};
pub use resize::request::{Resize, ResizeAction, ResizePlan};
pub use status::view::View;
pub use transport::env::fatal::Fatal;
pub use transport::env::loading::Loading;
pub use transport::env::random::seed_thread;
pub use transport::env::world;
pub use transport::peer::local_user::LocalUser;
pub use transport::peer::tls;
pub use transport::timing::Timing;
pub use wal::SEGMENT_LEN_DEFAULT;
pub use wal::{create_dir, sync_parent};
