//! The eviction policies of earlier state versions.
//!
//! They replay old logs, and run in a cluster until its upgrade is finished. Replicas of different
//! releases must evict the same items, so no decision in these modules may ever change.
//!
//! Finishing an upgrade evicts nothing. Ages survive resharding from state version 7 on.

pub(crate) mod v6;
pub(super) mod v7;
