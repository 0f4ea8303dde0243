//! Logs who was refused, and who did what concerns all items, at a rate that no client can raise.
//!
//! No line has a text that a client has chosen, because that may be a key, a value or a password.

use std::collections::BTreeMap;
use std::fmt::Display;

use parking_lot::Mutex;

use crate::clock::coarse_ms;

/// The rate of each kind of line, so that a flood of one kind hides no other.
#[derive(Debug, Default)]
pub(crate) struct Audit(Mutex<BTreeMap<&'static str, LogRate>>);

/// Limits the rate of one kind of line.
#[derive(Debug, Default)]
pub(crate) struct LogRate {
    ends_ms: u64,
    logged: u32,
    /// The lines that were left out since the last one.
    suppressed: u64,
}

impl Audit {
    /// Logs the refusal of a client whose user is not known.
    pub(crate) fn refused(&self, client: &dyn Display, why: &'static str) {
        self.refused_user(client, || None, why);
    }

    pub(crate) fn refused_user(
        &self,
        client: &dyn Display,
        user: impl FnOnce() -> Option<String>,
        why: &'static str,
    ) {
        if let Some(suppressed) = self.due(why, 1, coarse_ms()) {
            let user = user();
            tracing::warn!(target: TARGET, %client, user, suppressed, "client refused: {why}");
        }
    }

    /// The number of suppressed lines, if a line about this kind of action is due.
    pub(crate) fn admit(&self, action: &'static str) -> Option<u64> {
        self.due(action, ACTIONS_MAX, coarse_ms())
    }

    fn due(&self, kind: &'static str, lines_max: u32, now_ms: u64) -> Option<u64> {
        self.0.lock().entry(kind).or_default().admit(lines_max, PERIOD_MS, now_ms)
    }
}

impl LogRate {
    /// The number of suppressed lines, if the current period has room for another line.
    pub(crate) fn admit(&mut self, lines_max: u32, period_ms: u64, now_ms: u64) -> Option<u64> {
        if self.ends_ms <= now_ms {
            (self.ends_ms, self.logged) = (now_ms + period_ms, 0);
        }
        if lines_max <= self.logged {
            self.suppressed += 1;
            return None;
        }
        self.logged += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

pub(crate) const TARGET: &str = "audit";
const PERIOD_MS: u64 = 10_000;
/// The lines of one period for each kind of action. A deployment may flush every database.
const ACTIONS_MAX: u32 = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_hides_no_other_kind() {
        let audit = Audit::default();
        let lines = [("a", 0), ("a", 0), ("a", 1), ("b", 2), ("a", 3), ("a", PERIOD_MS)];
        let due = lines.map(|(kind, now_ms)| audit.due(kind, 2, now_ms));
        assert_eq!(due, [Some(0), Some(0), None, Some(0), None, Some(2)]);
    }
}
