//! Commands on their way to the leader: gathered into batches, sent until each has an outcome.
//!
//! ```text
//!   connections ──▶ batcher ──▶ proposer ──▶ leader
//! ```

pub mod batcher;
pub mod proposal;
pub mod proposer;
pub mod queue;
mod refusals;
mod upload;
pub mod writer;
