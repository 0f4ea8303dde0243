//! A node of a replicated cache: its start and stop, membership, resharding and status.
//!
//! ```text
//!   Client ──propose──▶ Batcher ─▶ Dispatcher ─▶ leader's raft ──▶ followers
//!      │                                              │ commit
//!      │                                              ▼
//!      └─read_now / read_barrier──▶ engine::Reader ◀─ StateMachine::apply
//! ```
//!
//! This crate joins `client`, `consensus` and `transport`, and re-exports what its users need of
//! them. Everything here runs on one thread, the raft thread, apart from [`Client`], which any
//! thread may call: clients cannot delay a heartbeat.
//!
//! # Invariants
//!
//! 1. *No read behind the state.* A replica answers no client before a barrier has passed once.
//! 2. *An id is never used twice.* A call for another replica id or another cluster is refused.
//! 3. *No stranger.* No message is decoded before its caller has passed `Gate`.
//! 4. *One holder.* No two clusters serve a key at the same time, and a key changes its holder only
//!    together with its item.
//!
//! Not here: client protocols, items, a command beyond `engine::Command`, openraft.
//!
//! # Folders
//!
//! Each folder uses only those below it, which `tests/layers.rs` checks for all four crates.
//!
//! | folder | purpose |
//! |---|---|
//! | `node` | one node: its start, its life, and the handles to it |
//! | `service` | the calls that peers may make |
//! | `status` | what `status` shows, gathered from all members; it decides nothing |
//! | `duties` | standing work: the lease, the log's length, time, settings, slow nodes |
//! | `resize` | moves of keys between clusters |
//! | `recover` | a new cluster from one survivor |
//! | `facts` | what a node knows, and what follows: readiness, limits, the state version |
//! | `members` | how nodes join, are promoted, replaced and removed |
//! | `words` | figures and names in messages |
//!
//! # Source
//!
//! Raft dissertation 4 (membership).

mod duties;
mod facts;
#[cfg(fuzzing)]
pub mod fuzzing;
mod members;
mod node;
mod recover;
mod resize;
mod service;
pub mod status;
mod words;

pub use client::agent::{Agent, AgentConfig};
pub use client::link::NoStatus;
pub use client::link::explanation::{Explanation, KeyEvent, KeyState};
pub use client::link::visit::{Unvisited, Visited, visit};
pub use client::read::fetcher::Fetched;
pub use client::route::reads::Prefetched;
pub use client::route::writes::RoutedProposal;
pub use consensus::raft::StartError;
pub use consensus::raft::storage::data_dir::{DataDir, DataDirError, Durability};
pub use facts::Unset;
pub use facts::view::View;
pub use members::error::MemberError;
pub use members::plan::MemberChange;
pub use node::{Addresses, Client, LogLimits, Node, NodeConfig, NotReady, start, start_here};
pub use recover::image::{RecoveryImage, RecoveryImageError};
pub use recover::survivor::{LiveNode, Survivor};
pub use resize::request::{Resize, ResizeAction, ResizePlan};
pub use transport::env::fatal::Fatal;
pub use transport::env::loading::Loading;
pub use transport::env::random::seed_thread;
pub use transport::env::{names, world};
pub use transport::peer::local_user::{LocalUser, is_this_machine};
pub use transport::peer::tls;
pub use transport::timing::Timing;
pub use wal::SEGMENT_LEN_DEFAULT;
pub use wal::{SyncTimes, create_dir, sync_parent};
