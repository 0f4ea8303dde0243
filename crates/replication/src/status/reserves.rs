//! The reserves, and the reasons why they may not protect sessions.

use engine::{Evictions, ReserveStats, Reserves, STATE_VERSION_BASE, UnixMillis};
use serde::{Deserialize, Serialize};

use crate::facts::sessions::is_recent;
use crate::members::heard::MemberStatus;
use crate::status::Reporter;
use crate::status::options::difference;
use crate::words::{SESSION_KEYS, prefix_text};

/// The memory that is reserved for the keys with one prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReserveStatus {
    /// The prefix as `--reserve` takes it, or `session keys`; see [`prefix_text`].
    pub prefix: String,
    /// The bytes up to which no item with this prefix is evicted.
    pub reserved_bytes: u64,
    /// Bytes of item memory, as accounted.
    pub bytes: u64,
    /// Items held.
    pub items: u64,
    /// Items evicted since the prefix was reserved.
    pub evictions: u64,
}

impl Reporter<'_> {
    pub(super) fn reserve_statuses(&self) -> Vec<ReserveStatus> {
        let status = |ReserveStats { prefix, reserved, bytes, items, evictions }| ReserveStatus {
            prefix: if prefix.is_empty() { SESSION_KEYS.to_owned() } else { prefix_text(&prefix) },
            reserved_bytes: reserved,
            bytes,
            items,
            evictions,
        };
        self.0.members.replica.reader.reserve_stats().into_iter().map(status).collect()
    }

    /// For the operator: the reasons why reserves do not work as the options say.
    pub(super) fn reserve_notes(&self, members: &[MemberStatus]) -> Vec<String> {
        let reader = &self.0.members.replica.reader;
        let (now, agreed) = (reader.reserves(), self.0.agreed_reserves(members));
        let sum = now.iter().fold(0_u64, |sum, (_, bytes)| sum.saturating_add(bytes));
        let has_prefixes = agreed.iter().len() != 0;
        let note = if reader.state_version() < STATE_VERSION_BASE {
            (has_prefixes || agreed.session_percent() != 0)
                .then_some("Reserves cannot be set or changed until the upgrade is finished.")
        } else if !has_prefixes {
            None
        } else if !reader.settings().evict {
            Some(
                "--reserve has no effect with -M: nothing is evicted, and any key can fill the \
                 memory.",
            )
        } else {
            (reader.stats().memory_limit < sum).then_some(
                "The reserves exceed the memory limit, so each is reduced in proportion. Raise the \
                 limit, or lower --reserve.",
            )
        };
        let differs =
            difference("--reserve", &spell(&now), members, |it| Some(spell(&it.reserves()?)));
        let sessions_differ = difference(
            "--session-reserve",
            &spell_sessions(now.session_percent()),
            members,
            |it| it.session_percent().map(spell_sessions),
        );
        differs.into_iter().chain(sessions_differ).chain(note.map(str::to_owned)).collect()
    }
}

/// For the operator: whether items in use have lately been evicted outside all reserves.
pub(super) fn eviction_note(evictions: Evictions, now: UnixMillis, advice: &str) -> Option<String> {
    let Evictions { in_use, last_in_use_at, .. } = evictions;
    let ago_s = now.0.saturating_sub(last_in_use_at.0) / 1000;
    (in_use != 0 && is_recent(last_in_use_at.0, now.0)).then(|| {
        format!(
            "Items in use are evicted outside any reserve: {in_use} so far, the last {ago_s} s ago. \
             {advice}"
        )
    })
}

pub(super) fn eviction_advice(has_reserve: bool, has_evicted_sessions: bool) -> &'static str {
    match (has_reserve, has_evicted_sessions) {
        (false, _) => {
            "If they are sessions, users are logged out. Protect them with --session-reserve or \
             --reserve on every node, as raftcached gen STORE prints, or raise -m."
        }
        (true, true) => {
            "Sessions are evicted too. Raise -m or their reserve, or give their prefix to \
             --reserve if no reserve counts them."
        }
        (true, false) => {
            "No known session is evicted. If a reserve counts all your sessions, only the cache \
             turns over; otherwise give their prefix to --reserve."
        }
    }
}

fn spell_sessions(percent: u8) -> String {
    format!("--session-reserve {percent}%")
}

fn spell(reserves: &Reserves) -> String {
    let each = reserves.iter().map(|(prefix, bytes)| format!("{}={bytes}", prefix_text(prefix)));
    let list = each.collect::<Vec<_>>().join(",");
    if list.is_empty() { "no --reserve".to_owned() } else { format!("--reserve {list}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_evictions_of_items_in_use_are_noted() {
        let note = |in_use, ago_s: u64| {
            let evictions = Evictions { in_use, unused: 9, last_in_use_at: UnixMillis(5) };
            eviction_note(evictions, UnixMillis(5 + ago_s * 1000), "")
        };
        assert!(note(3, 899).unwrap().contains("3 so far, the last 899 s ago"));
        assert_eq!([note(0, 1), note(3, 900)], [None, None]);
    }
}
