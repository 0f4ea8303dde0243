//! Commands that wait to be sent, gathered into batches.
//!
//! ```text
//!   connections ──▶ batcher ──▶ dispatch ──▶ leader
//! ```

pub mod batcher;
pub mod proposal;
pub mod queue;
pub mod writer;
