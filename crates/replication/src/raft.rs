//! The adapter to openraft: its types, network, storage and state machine.

pub(crate) mod addresses;
pub(crate) mod append_stream;
pub(crate) mod catch_up;
pub(crate) mod check;
pub(crate) mod config;
pub(crate) mod confirmations;
pub(crate) mod convert;
pub(crate) mod disk_space;
mod error;
mod heartbeats;
pub(crate) mod leader;
pub(crate) mod lease;
pub(crate) mod membership;
pub(crate) mod network;
pub(crate) mod packed;
pub(crate) mod pasts;
pub(crate) mod patience;
mod probe;
pub(crate) mod quiet;
pub(crate) mod quorum;
pub(crate) mod removals;
pub(crate) mod replica;
mod responder;
mod restore;
mod reversions;
mod runtime;
pub(crate) mod serve;
pub(crate) mod signals;
mod snapshots;
mod stall;
pub(crate) mod state_machine;
pub(crate) mod storage;
pub(crate) mod types;
pub(crate) mod view;
pub(crate) mod vitals;

pub use error::StartError;
