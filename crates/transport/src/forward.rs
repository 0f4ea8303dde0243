//! Batches and read barriers on their way to the leader, and its replies.
//!
//! ```text
//!   write ──batch────▶ Stream ──▶ lead      on this node: a channel
//!   read  ──barrier──▶        ◀──           on another one: gRPC
//! ```
//!
//! The sender does not see where the leader is, and needs nothing of Raft.

pub mod copy;
pub mod message;
pub mod stream;
