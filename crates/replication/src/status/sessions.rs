//! Whose count of the sessions is shown, and the note about a mass loss.

use crate::facts::sessions::{SessionLoss, SessionStatus, is_recent};
use crate::members::heard::MemberStatus;

impl SessionStatus {
    /// The counts of the leader of the newest term, if it has reported them.
    pub(super) fn of_leader(answers: &[MemberStatus]) -> Option<Self> {
        let replies = answers.iter().filter_map(MemberStatus::reply);
        let leader = replies.max_by_key(|said| (said.term, !said.sessions.is_empty()))?;
        serde_json::from_str(&leader.sessions).ok()
    }

    pub(super) fn has_recent_eviction(&self) -> bool {
        self.last_eviction_ms.is_some_and(|at_ms| is_recent(at_ms, self.now_ms))
    }

    /// For the operator: whether many users have lately been logged out.
    pub(super) fn note(&self) -> Option<String> {
        let SessionLoss { at_ms, count, cause } = self.mass_loss.as_ref()?;
        let ago_s = self.now_ms.saturating_sub(*at_ms) / 1000;
        Some(format!(
            "Many users were logged out {ago_s} s ago: {count} sessions were {cause} within a \
             minute. See docs/operating/users-are-logged-out.md."
        ))
    }
}
