//! Moves keys between clusters, for `raftcached grow` and `raftcached shrink`.
//!
//! ```text
//!   operator ──▶ plan ──▶ the map in the author's log ──▶ mover, on the giver's leader
//!                                     │
//!                    keeper, on every leader: passes the map on; reconcile: after a loss
//! ```
//!
//! All state is in the clusters' logs, so a new leader goes on where the old one has stopped.

mod begin;
pub(crate) mod keeper;
mod mover;
pub(crate) mod plan;
mod preconditions;
mod reconcile;
