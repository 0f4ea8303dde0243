//! Moves keys between clusters, for `raftcached grow`, `shrink` and `shard`.
//!
//! ```text
//!   operator ──▶ situation ──▶ plan ──▶ begin: the map in the author's log ──▶ mover, on the giver
//!                    └──▶ repair: write-off, new addresses       │
//!                               keeper, on every leader: passes the map on; reconcile: after a loss
//! ```
//!
//! All state is in the clusters' logs, so a new leader goes on where the old one has stopped.

mod begin;
mod former;
pub(crate) mod keeper;
mod mover;
mod plan;
mod preconditions;
mod reach;
mod reconcile;
mod repair;
pub(crate) mod request;
mod situation;
#[cfg(test)]
mod tests;
