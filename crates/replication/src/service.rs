//! The calls that peers may make: a gate in front, and the methods behind it.
//!
//! ```text
//!   connection ──▶ gate ── version, envelope, name ──┬▶ cluster
//!                    └──── refused, one line in the  └▶ raft::serve
//!                          log
//! ```

pub(crate) mod cluster;
pub(crate) mod door;
pub(crate) mod gate;
