//! The adapter to openraft: its types, network, storage and state machine.

#![expect(clippy::result_large_err, reason = "openraft defines the error type")]

pub mod append_stream;
pub mod catch_up;
pub mod check;
pub(crate) mod config;
pub(crate) mod confirmations;
pub(crate) mod convert;
pub mod disk_space;
mod error;
pub mod guests;
mod heartbeats;
pub mod leader;
pub mod leading;
pub mod lease;
pub mod membership;
pub mod network;
pub(crate) mod packed;
pub mod patience;
pub mod peers;
mod probe;
pub mod quiet;
pub mod quorum;
pub mod replica;
mod responder;
mod restore;
mod runtime;
pub mod serve;
mod snapshots;
pub mod state_machine;
pub mod storage;
pub(crate) mod types;
pub mod view;
pub mod vitals;

pub use error::StartError;
