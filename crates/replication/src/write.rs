//! Commands on their way to the leader: gathered into batches, sent until each has an outcome.
//!
//! ```text
//!   connections ──▶ batcher ──▶ proposer ──▶ leader
//! ```

pub(crate) mod batcher;
pub(crate) mod proposal;
pub(crate) mod proposer;
pub(crate) mod queue;
mod refusals;
mod upload;
pub(crate) mod writer;
