//! This replica's state: applies entries to the engine, and publishes the applied index.
//!
//! ```text
//!   raft ──entry──▶ applier ──▶ engine::StateMachine ──▶ applied ──▶ readers, status
//! ```

pub mod applied;
pub mod applier;
