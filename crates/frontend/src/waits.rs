//! How long clients wait for their replies.

use std::time::Duration;

use protocol::{Request, RespRequest};

use crate::counter::Counter;

/// Upper bounds of the histogram's buckets, in microseconds; one more bucket has no bound.
pub const WAIT_BOUNDS_US: [u64; 13] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000,
];

/// The kind of request whose reply a client has waited for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    /// `get`, `gets`, `mg` and `me`.
    Get,
    /// `set` and the other storage commands.
    Set,
    /// `delete`
    Delete,
    /// `incr` and `decr`.
    Incr,
    /// `touch` and `gat`.
    Touch,
    /// Everything else.
    Other,
}

impl RequestKind {
    /// Every kind, in the order of [`crate::Figures::waits`].
    pub const ALL: [Self; 6] =
        [Self::Get, Self::Set, Self::Delete, Self::Incr, Self::Touch, Self::Other];

    /// memcached's name of the command.
    pub fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Set => "set",
            Self::Delete => "delete",
            Self::Incr => "incr",
            Self::Touch => "touch",
            Self::Other => "other",
        }
    }

    pub(crate) fn of(request: &Request<'_>) -> Self {
        match request {
            Request::Get { .. } | Request::MetaDebug { .. } | Request::MetaGet { .. } => Self::Get,
            Request::Store(_) => Self::Set,
            Request::Delete(_) => Self::Delete,
            Request::Arithmetic(_) => Self::Incr,
            Request::GetAndTouch { .. } | Request::Touch { .. } => Self::Touch,
            Request::Resp(request) => match request {
                RespRequest::Exists(_) | RespRequest::GetAll(_) | RespRequest::Ttl { .. } => {
                    Self::Get
                }
                RespRequest::DeleteAll(_) | RespRequest::DeleteIfEqual { .. } => Self::Delete,
                RespRequest::Extend(_) | RespRequest::Persist(_) => Self::Touch,
                RespRequest::Edit(_) | RespRequest::Exec | RespRequest::Rename { .. } => Self::Set,
                RespRequest::Discard
                | RespRequest::Echo(_)
                | RespRequest::FlushDatabase
                | RespRequest::Hello { .. }
                | RespRequest::Info(_)
                | RespRequest::Multi
                | RespRequest::Scan(_)
                | RespRequest::ScriptsExist(_)
                | RespRequest::Select(_)
                | RespRequest::Unwatch
                | RespRequest::Ping => Self::Other,
            },
            Request::Admin(_)
            | Request::CacheMemlimit { .. }
            | Request::Dump { .. }
            | Request::FlushAll { .. }
            | Request::Ended { .. }
            | Request::RefreshCerts
            | Request::Watch { .. } => Self::Other,
        }
    }
}

/// The histogram of wait times of one I/O thread. Requests that a client sends together are one
/// sample.
#[derive(Debug, Default)]
pub(crate) struct WaitCounters {
    counts: [Counter; WAIT_BOUNDS_US.len() + 1],
    sum_us: Counter,
}

/// The samples of all I/O threads since the start.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Waits {
    /// How many samples were in each range of [`WAIT_BOUNDS_US`].
    pub counts: [u64; WAIT_BOUNDS_US.len() + 1],
    /// The sum of all waits, in microseconds.
    pub sum_us: u64,
}

impl WaitCounters {
    pub(crate) fn add(&self, wait: Duration) {
        let (range, us) = range_of(wait);
        self.counts.iter().skip(range).take(1).for_each(|count| count.add(1));
        self.sum_us.add(us);
    }
}

/// The bucket of a wait, and the wait in microseconds.
fn range_of(wait: Duration) -> (usize, u64) {
    let us = u64::try_from(wait.as_micros()).unwrap_or(u64::MAX);
    (WAIT_BOUNDS_US.partition_point(|bound| *bound < us), us)
}

impl Waits {
    /// Adds one sample.
    pub fn note(&mut self, wait: Duration) {
        let (range, us) = range_of(wait);
        self.counts.iter_mut().skip(range).take(1).for_each(|count| *count += 1);
        self.sum_us = self.sum_us.wrapping_add(us);
    }

    pub(crate) fn add(&mut self, counters: &WaitCounters) {
        for (sum, count) in self.counts.iter_mut().zip(&counters.counts) {
            *sum = sum.wrapping_add(count.value());
        }
        self.sum_us = self.sum_us.wrapping_add(counters.sum_us.value());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_counts_in_its_range() {
        let (counters, mut waits) = (WaitCounters::default(), Waits::default());
        for us in [0, 100, 101, 1_000_000, 1_000_001, u64::MAX] {
            counters.add(Duration::from_micros(us));
        }
        waits.add(&counters);
        assert_eq!(waits.counts, [2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2]);
    }
}
