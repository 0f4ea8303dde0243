//! A load generator that knows what every reply must be.
//!
//! ```text
//!   Work ──▶ Load ── requests ──▶ server
//!             │  ◀── replies ───
//!             └──▶ Items: which version of each value was sent, and which was acknowledged
//!                  └──▶ Seen: counts, latencies, and what was lost
//! ```
//!
//! One thread serves all connections, so that the generator takes little CPU time from a server on
//! the same machine. Each value contains its item's number and version, so checking a reply costs
//! one comparison.

mod connection;
mod dialect;
mod generator;
mod items;
mod random;
mod tally;
mod transport;

pub use dialect::Dialect;
pub use generator::{Load, visit};
pub use hdrhistogram::Histogram;
pub use items::{Items, Shape};
pub use random::Random;
pub use tally::{Counts, Tally};

/// The operations of a load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Operation {
    /// Reads one item.
    Get,
    /// Stores one item, and waits for the reply.
    Set,
    /// Renews the TTL of one item.
    Touch,
}

impl Operation {
    /// The command's name, as in the protocol.
    pub fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Set => "set",
            Self::Touch => "touch",
        }
    }
}

/// The requests that are sent, and how many of them at a time.
#[derive(Debug, Clone, Copy, PartialEq, serde::Serialize)]
pub struct Work {
    /// The number of concurrent connections.
    pub connections: usize,
    /// Requests that a connection sends at once; the next ones follow the last reply.
    pub depth: usize,
    /// How many of a hundred requests are gets.
    pub gets_percent: u32,
    /// Whether keys are chosen by Zipf's law, and not uniformly.
    pub is_skewed: bool,
    /// Requests per second, regardless of latency; `None`: as many as the server answers.
    pub rate: Option<f64>,
    /// Whether a miss, an error or a lost connection ends the run; otherwise they are counted.
    pub is_strict: bool,
    /// The write that follows the reply to each get, for the same key. Such pairs are page views:
    /// they arrive at random, and the latency of the write counts from the arrival of the pair.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub then: Option<Operation>,
}

impl Work {
    /// A strict load of one operation on uniformly chosen keys, without a rate limit.
    pub fn only(operation: Operation, connections: usize, depth: usize) -> Self {
        let gets_percent = if operation == Operation::Get { 100 } else { 0 };
        let (is_skewed, rate, is_strict) = (false, None, true);
        Self { connections, depth, gets_percent, is_skewed, rate, is_strict, then: None }
    }

    /// A load of `rate` page views per second, each a get and then a set. Errors are counted.
    pub fn page_views(connections: usize, rate: f64) -> Self {
        let gets = Self::only(Operation::Get, connections, 1);
        Self { rate: Some(rate), is_strict: false, then: Some(Operation::Set), ..gets }
    }
}
