//! Keeps one connection to the rate that its leader allows while a replica catches up.
//!
//! The reply to a write is delayed, not the write, so that no operation budget can run out. That
//! alone slows a client that waits for its replies. Only a connection that sends on regardless, and
//! more than sessions need, also has its next writes held back, so that their waits add up.

use std::time::Duration;

use tokio::time::Instant;

/// A leaky bucket. It exists only while replies name a rate.
#[derive(Debug, Clone, Copy)]
pub(super) struct Allowance {
    used_len: u64,
    at: Instant,
    /// Whether the connection has had too much unanswered to be one that users share.
    is_bulk: bool,
}

impl Allowance {
    pub(super) fn new(now: Instant) -> Self {
        Self { used_len: 0, at: now, is_bulk: false }
    }

    /// Charges a write of `len` bytes at `rate` bytes per second, and returns its reply's delay.
    pub(super) fn spend(&mut self, len: usize, rate: u32, now: Instant) -> Duration {
        let bytes_in = |time: Duration| time.saturating_mul(rate).as_secs();
        let used_len = self.used_len.saturating_sub(bytes_in(now - self.at)) + len as u64;
        (self.used_len, self.at) = (used_len.min(BURST_LEN + bytes_in(DELAY_MAX)), now);
        Duration::from_secs(self.used_len.saturating_sub(BURST_LEN)) / rate.max(1)
    }

    /// Whether the last reply with a rate is long ago.
    pub(super) fn has_lapsed(&self, now: Instant) -> bool {
        self.at + 2 * DELAY_MAX < now
    }

    /// Whether a connection with `count` unanswered writes of `len` bytes in all has to wait for a
    /// reply first.
    pub(super) fn is_used_up(&mut self, count: usize, len: usize) -> bool {
        self.is_bulk |= SHARED_LEN_MAX.min(count * SESSION_LEN_USUAL).max(SESSION_LEN_MAX) < len;
        self.is_bulk && len != 0 && 2 * BURST_LEN <= self.used_len + len as u64
    }
}

/// Room for the large sessions of a few pages.
const BURST_LEN: u64 = SESSION_LEN_MAX as u64;
const SESSION_LEN_MAX: usize = 256 * 1024;
/// The writes of sessions that arrive at 1.4 MB/s within [`DELAY_MAX`].
const SHARED_LEN_MAX: usize = 1024 * 1024;
/// Sessions are smaller on average.
const SESSION_LEN_USUAL: usize = 32 * 1024;
/// Below the timeout of clients that wait for a second.
const DELAY_MAX: Duration = Duration::from_millis(750);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bulk_writer_is_held_back() {
        // The unanswered writes at most, their size, and whether 300 KB are then too much.
        for (count, len, is_held) in [(75, 10_000, false), (4, 100_000, true), (999, 2000, true)] {
            let mut allowance = Allowance::new(Instant::now());
            allowance.spend(1_000_000, 100_000, Instant::now());
            allowance.is_used_up(count, count * len);
            assert_eq!(allowance.is_used_up(30, 300_000), is_held, "{count} of {len}");
        }
    }

    #[test]
    fn only_a_connection_above_the_rate_waits() {
        // The size of each of 100 writes, the client's own pause, and the sum of the delays.
        let cases = [(10_000, 100, 0), (2000, 0, 0), (50_000, 0, 47), (1_000_000, 0, 75)];
        for (len, pause_ms, want_s) in cases {
            let mut now = Instant::now();
            let mut allowance = Allowance::new(now);
            let delays = (0..100).map(|_| {
                let delay = allowance.spend(len, 100_000, now);
                now += delay + Duration::from_millis(pause_ms);
                delay
            });
            let total: Duration = delays.sum();
            assert_eq!((total.as_secs(), total.is_zero()), (want_s, want_s == 0), "{len}");
        }
    }
}
