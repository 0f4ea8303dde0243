//! Keeps one connection to the rate that its leader allows while a replica catches up.
//!
//! The reply to a write is delayed, not the write, so that no operation budget can run out.

use std::time::Duration;

use tokio::time::Instant;

/// A leaky bucket. It exists only while replies name a rate.
#[derive(Debug, Clone, Copy)]
pub(super) struct Allowance {
    used_len: u64,
    at: Instant,
}

impl Allowance {
    pub(super) fn new(now: Instant) -> Self {
        Self { used_len: 0, at: now }
    }

    /// Charges a write of `len` bytes at `rate` bytes per second, and returns its reply's delay.
    pub(super) fn spend(&mut self, len: usize, rate: u32, now: Instant) -> Duration {
        let bytes_in = |time: Duration| time.saturating_mul(rate).as_secs();
        let used_len = self.used_len.saturating_sub(bytes_in(now - self.at)) + len as u64;
        *self = Self { used_len: used_len.min(BURST_LEN + bytes_in(DELAY_MAX)), at: now };
        Duration::from_secs(self.used_len.saturating_sub(BURST_LEN)) / rate.max(1)
    }

    /// Whether the last reply with a rate is long ago.
    pub(super) fn has_lapsed(&self, now: Instant) -> bool {
        self.at + 2 * DELAY_MAX < now
    }

    /// Whether a connection with this many unanswered bytes has to wait for a reply first.
    pub(super) fn is_used_up(&self, backlog_len: usize) -> bool {
        backlog_len != 0 && 2 * BURST_LEN <= self.used_len + backlog_len as u64
    }
}

/// Room for the large sessions of a few pages.
const BURST_LEN: u64 = 256 * 1024;
/// Below the timeout of clients that wait for a second.
const DELAY_MAX: Duration = Duration::from_millis(750);

#[cfg(test)]
mod tests {
    use super::*;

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
