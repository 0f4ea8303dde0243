//! Logs refused peers at a limited rate, so that no peer can flood the log.

use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Why a connection or a call was refused; each kind is counted apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusalKind {
    /// The system call `accept` failed.
    Accept,
    /// A call without a whole envelope, of another cluster, or for another replica.
    Envelope,
    /// More connections than a cluster can need.
    Crowd,
    /// A caller without TLS, or with an invalid certificate.
    Handshake,
    /// A peer that this node has dialled has no TLS, or a wrong certificate.
    Dial,
    /// The caller's certificate is of another node.
    Name,
    /// A peer refuses this node.
    Unwelcome,
    /// No version of the protocol in common.
    Version,
}

/// Logs at most one line for each kind of refusal every few seconds.
#[derive(Debug, Default)]
pub struct Refusals {
    told: Mutex<[LastLogged; KINDS]>,
}

#[derive(Debug, Clone, Copy, Default)]
struct LastLogged {
    last: Option<Instant>,
    /// The number of refusals suppressed since `last`.
    unsaid: u64,
}

impl Refusals {
    /// Logs a refusal if none of its kind was logged a moment ago.
    pub fn log(&self, kind: RefusalKind, why: fmt::Arguments<'_>) {
        match self.due(kind, Instant::now()) {
            None => {}
            Some(0) => tracing::warn!("{why}"),
            Some(unsaid) => tracing::warn!("{why} (and {unsaid} more since the last such line)"),
        }
    }

    /// If a refusal of this kind may be logged now, returns how many were suppressed before it.
    fn due(&self, kind: RefusalKind, now: Instant) -> Option<u64> {
        let mut told = self.told.lock();
        let told = told.get_mut(kind as usize)?;
        if told.last.is_some_and(|last| now - last < SAY_EVERY) {
            told.unsaid += 1;
            return None;
        }
        told.last = Some(now);
        Some(std::mem::take(&mut told.unsaid))
    }
}

const KINDS: usize = RefusalKind::Version as usize + 1;
const SAY_EVERY: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_is_said_once_in_a_while() {
        let refusals = Refusals::default();
        let now = Instant::now();
        assert_eq!(refusals.due(RefusalKind::Accept, now), Some(0));
        assert_eq!(refusals.due(RefusalKind::Accept, now), None);
        assert_eq!(refusals.due(RefusalKind::Version, now), Some(0), "a kind of its own");
        assert_eq!(refusals.due(RefusalKind::Accept, now + SAY_EVERY / 2), None);
        assert_eq!(refusals.due(RefusalKind::Accept, now + SAY_EVERY), Some(2));
        assert_eq!(refusals.due(RefusalKind::Accept, now + SAY_EVERY * 2), Some(0));
    }
}
