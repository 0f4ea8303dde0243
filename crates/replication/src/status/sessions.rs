//! Whose count of the sessions is shown, and the notes about logouts.

use crate::facts::sessions::{SessionLoss, SessionStatus, is_recent};
use crate::members::heard::MemberStatus;

impl SessionStatus {
    /// The counts of the leader of the newest term, if it has reported them.
    pub(super) fn of_leader(answers: &[MemberStatus]) -> Option<Self> {
        let replies = answers.iter().filter_map(MemberStatus::reply);
        let leader = replies.max_by_key(|said| (said.term, !said.sessions.is_empty()))?;
        serde_json::from_str(&leader.sessions).ok()
    }

    /// For the operator: whether users have lately lost their sessions to eviction.
    pub(super) fn eviction_note(&self) -> Option<String> {
        let (what, count, at_ms, advice) = match &self.returned {
            Some(it) => (
                "Sessions of users who had come back",
                it.evicted,
                it.last_eviction_ms?,
                "They are safe for two hours, in up to half of the memory: raise -m.",
            ),
            None => (
                "Sessions",
                self.evicted,
                self.last_eviction_ms?,
                "Finish the upgrade to protect those of users who come back, or raise -m.",
            ),
        };
        let ago_s = self.now_ms.saturating_sub(at_ms) / 1000;
        is_recent(at_ms, self.now_ms).then(|| {
            format!("{what} are evicted: {count} so far, the last {ago_s} s ago. {advice}")
        })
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

/// For the operator: the last flush that a leader has refused, which `noreply` hides from its
/// client.
pub(super) fn refused_flush_note(answers: &[MemberStatus]) -> Option<String> {
    let refusals = || answers.iter().filter_map(|answer| answer.reply()?.refused_flush);
    let last = refusals().min_by_key(|refusal| refusal.age_ms)?;
    let (ago_s, sessions) = (last.age_ms / 1000, last.sessions);
    let count: u64 = refusals().map(|refusal| refusal.count).sum();
    Some(format!(
        "A flush was refused {ago_s} s ago ({count} so far), because it would have ended \
         {sessions} sessions. To clear the rest of the cache, run raftcached delete --all \
         --keep-sessions. To log everybody out, run raftcached delete --all --end-sessions."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::sessions::ReturnedSessions;

    #[test]
    fn only_recent_evictions_of_sessions_that_came_back_are_noted() {
        let note = |last_eviction_ms, now_ms| {
            let returned =
                Some(ReturnedSessions { evicted: 3, last_eviction_ms, ..Default::default() });
            // The sessions of a crawler.
            let (evicted, last_eviction_ms) = (900, Some(now_ms));
            SessionStatus { returned, now_ms, evicted, last_eviction_ms, ..Default::default() }
                .eviction_note()
        };
        assert!(note(Some(5), 899_005).unwrap().contains("3 so far, the last 899 s ago"));
        assert_eq!([note(None, 1005), note(Some(5), 900_005)], [None, None]);
    }
}
