//! Reads of this node's copy for agents and listings, once a lease or a barrier allows them.

pub mod evictions;
pub mod findings;
