//! Connections between nodes and agents, and the world that they run in: real or simulated.
//!
//! # Invariants
//!
//! 1. *No stranger.* With TLS, a node has a certificate and speaks for itself alone; without,
//!    callers of this machine are its own user's.
//! 2. *One world.* Network, files, wall clock and threads come from [`env::world::World`], so that
//!    the simulator can replace them.
//!
//! Not here: Raft, and which caller may make which call (`Gate` in `replication`).
//!
//! # Folders
//!
//! Read from the bottom up: each folder uses only those below it.
//!
//! | folder | purpose |
//! |---|---|
//! | `forward` | batches and barriers on their way to the leader |
//! | `peer`, `pb` | connections between nodes; the messages of `proto/peer.proto` |
//! | `timing` | the timeouts |
//! | `env` | network, disk, threads, random numbers; pacing; reasons to stop |

pub mod env;
pub mod forward;
#[cfg(fuzzing)]
pub mod fuzzing;
#[rustfmt::skip]
pub mod pb;
pub mod peer;
pub mod timing;
