//! Linearizable reads of this node's copy, behind a barrier: for nodes without the leader's lease.

pub(crate) mod barrier;
pub(crate) mod evictions;
pub(crate) mod findings;
