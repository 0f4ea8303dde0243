//! Reads that wait to be sent: an agent fetches items, and a node asks for a barrier.

pub mod barrier;
pub mod fetcher;
pub(crate) mod traffic;
