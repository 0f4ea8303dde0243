//! Cluster time, which follows the leader and does not jump when a wall clock does.

pub mod clock;
pub(crate) mod stamps;
