//! Commands on their way to the leader: gathered into batches, sent until each has an outcome.
//!
//! ```text
//!   connections ──▶ batcher ──▶ proposer ──▶ leader
//! ```

pub(crate) mod batcher;
pub(crate) mod proposer;
mod refusals;
pub(crate) mod writer;
