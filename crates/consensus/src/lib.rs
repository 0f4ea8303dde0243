//! One replica of a Raft group: its log, its state machine, and its work as a leader.
//!
//! ```text
//!   batch ───▶ lead ──▶ raft ──▶ followers
//!                        │ commit
//!                        ▼
//!   reader ──▶ read ◀── apply ──▶ engine::StateMachine
//! ```
//!
//! # Invariants
//!
//! 1. *No stale read.* A read is answered under a lease that is valid after the own term's first
//!    entry was applied, or behind a barrier that started after the read did.
//! 2. *Time.* Cluster time follows the leader, and does not jump when a wall clock does.
//!
//! Not here: who should be a member, and how batches are formed. Only this crate names openraft,
//! and only in `raft`.
//!
//! # Folders
//!
//! Read from the bottom up: each folder uses only those below it.
//!
//! | folder | purpose |
//! |---|---|
//! | `lead` | a leader's work on batches |
//! | `read` | linearizable reads of this node's copy |
//! | `raft` | openraft: its types, network, storage and state machine |
//! | `apply` | how far this replica has applied the log |
//! | `time` | cluster time |
//!
//! # Source
//!
//! Raft dissertation 3.10 (transfer), 6.4 (reads), 9.6 (pre-vote); openraft `docs::protocol`.

pub mod apply;
#[cfg(fuzzing)]
pub mod fuzzing;
pub mod lead;
pub mod raft;
pub mod read;
pub mod time;
