//! Logs the requests and connections that a limit has refused, at a rate that no client can raise.

use std::collections::BTreeMap;
use std::fmt::Display;

use parking_lot::Mutex;

use crate::clock::coarse_ms;

/// For each reason, when it may be logged again, and how often it was suppressed until then.
#[derive(Debug, Default)]
pub(crate) struct Refusals(Mutex<BTreeMap<&'static str, (u64, u64)>>);

impl Refusals {
    pub(crate) fn log(&self, client: &dyn Display, why: &'static str) {
        if let Some(suppressed) = self.due(why, coarse_ms()) {
            tracing::warn!(%client, suppressed, "client refused: {why}");
        }
    }

    /// The number of suppressed lines, if a line is due.
    fn due(&self, why: &'static str, now_ms: u64) -> Option<u64> {
        let mut reasons = self.0.lock();
        let (due_ms, suppressed) = reasons.entry(why).or_default();
        if now_ms < *due_ms {
            *suppressed += 1;
            return None;
        }
        *due_ms = now_ms + LOG_EVERY_MS;
        Some(std::mem::take(suppressed))
    }
}

const LOG_EVERY_MS: u64 = 10_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_hides_no_other_reason() {
        let refusals = Refusals::default();
        let lines = [("a", 0), ("a", 1), ("b", 2), ("a", 3), ("a", LOG_EVERY_MS)];
        let due = lines.map(|(why, now_ms)| refusals.due(why, now_ms));
        assert_eq!(due, [Some(0), None, Some(0), None, Some(2)]);
    }
}
