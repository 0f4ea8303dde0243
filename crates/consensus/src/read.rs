//! Linearizable reads of this node's copy, behind a barrier: for nodes without the leader's lease.

pub mod barrier;
pub mod evictions;
pub mod findings;
