//! The reserves, and the reasons why they may not protect sessions.

use engine::{ReserveStats, Reserves, STATE_VERSION_BASE};
use serde::{Deserialize, Serialize};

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

fn spell_sessions(percent: u8) -> String {
    format!("--session-reserve {percent}%")
}

fn spell(reserves: &Reserves) -> String {
    let each = reserves.iter().map(|(prefix, bytes)| format!("{}={bytes}", prefix_text(prefix)));
    let list = each.collect::<Vec<_>>().join(",");
    if list.is_empty() { "no --reserve".to_owned() } else { format!("--reserve {list}") }
}
