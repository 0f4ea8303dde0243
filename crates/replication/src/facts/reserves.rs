//! The reserves that follow from the options of all voters, and their part of the status.

use std::collections::BTreeMap;

use engine::{
    Evictions, ReserveStats, Reserves, STATE_VERSION_OF_RESERVES, STATE_VERSION_OF_SESSIONS,
    UnixMillis,
};
use serde::{Deserialize, Serialize};

use crate::members::heard::MemberStatus;
use crate::status::Reporter;
use crate::status::options::difference;
use crate::status::sessions::is_recent;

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

/// Stands for the prefix of the session reserve. No [`prefix_text`] has a space.
pub(crate) const SESSION_KEYS: &str = "session keys";

/// A prefix in printable ASCII that needs no quoting in a list or a metric label. Other bytes are
/// percent-encoded.
pub fn prefix_text(prefix: &[u8]) -> String {
    let spell = |byte: &u8| {
        let is_plain = byte.is_ascii_graphic() && !br#"%,;"\"#.contains(byte);
        if is_plain { char::from(*byte).to_string() } else { format!("%{byte:02X}") }
    };
    prefix.iter().map(spell).collect()
}

impl Reporter {
    /// The reserves that the cluster should have now, by what `members` say.
    pub(crate) fn agreed_reserves(&self, members: &[MemberStatus]) -> Reserves {
        let now = self.members.replica.reader.reserves();
        let percents = self.of_voters(members, session_percent_of);
        agree(&now, &self.of_voters(members, reserves_of))
            .with_sessions(agree_on_sessions(now.session_percent(), &percents))
    }

    pub(super) fn reserve_statuses(&self) -> Vec<ReserveStatus> {
        let status = |ReserveStats { prefix, reserved, bytes, items, evictions }| ReserveStatus {
            prefix: if prefix.is_empty() { SESSION_KEYS.to_owned() } else { prefix_text(&prefix) },
            reserved_bytes: reserved,
            bytes,
            items,
            evictions,
        };
        self.members.replica.reader.reserve_stats().into_iter().map(status).collect()
    }

    /// For the operator: the reasons why reserves do not work as the options say.
    pub(crate) fn reserve_notes(&self, members: &[MemberStatus]) -> Vec<String> {
        let reader = &self.members.replica.reader;
        let (now, agreed) = (reader.reserves(), self.agreed_reserves(members));
        let sum = now.iter().fold(0_u64, |sum, (_, bytes)| sum.saturating_add(bytes));
        let note = if agreed.iter().len() == 0 {
            None
        } else if reader.state_version() < STATE_VERSION_OF_RESERVES {
            Some("--reserve has no effect until the upgrade is finished.")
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
            difference("--reserve", &spell(&now), members, |it| Some(spell(&reserves_of(it)?)));
        let sessions_differ = difference(
            "--session-reserve",
            &spell_sessions(now.session_percent()),
            members,
            |it| session_percent_of(it).map(spell_sessions),
        );
        let waits =
            agreed.session_percent() != 0 && reader.state_version() < STATE_VERSION_OF_SESSIONS;
        let waits =
            waits.then_some("--session-reserve has no effect until the upgrade is finished.");
        let notes = note.into_iter().chain(waits).map(str::to_owned);
        differs.into_iter().chain(sessions_differ).chain(notes).collect()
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

/// `None` if the member is down.
fn reserves_of(member: &MemberStatus) -> Option<Reserves> {
    Reserves::decode(&member.reply()?.reserves)
}

/// Each prefix of any voter, with its largest size. A voter whose options are not known counts as
/// if it had those of `now`, which also stay in force if there are too many prefixes.
fn agree(now: &Reserves, voters: &[Option<Reserves>]) -> Reserves {
    let mut largest = BTreeMap::new();
    for (prefix, bytes) in voters.iter().flat_map(|it| it.as_ref().unwrap_or(now).iter()) {
        let known = largest.entry(prefix.to_vec()).or_default();
        *known = bytes.max(*known);
    }
    Reserves::new(largest).filter(|_| !voters.is_empty()).unwrap_or_else(|| now.clone())
}

fn session_percent_of(member: &MemberStatus) -> Option<u8> {
    member.reply()?.session_percent?.try_into().ok()
}

/// The largest percentage of any voter. A voter whose options are not known counts as `now`.
fn agree_on_sessions(now: u8, voters: &[Option<u8>]) -> u8 {
    voters.iter().map(|percent| percent.unwrap_or(now)).max().unwrap_or(now)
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

    #[test]
    fn the_session_reserve_shrinks_only_when_all_voters_say_so() {
        let voters = [[Some(0), Some(70)], [Some(0), None], [Some(0), Some(0)]];
        assert_eq!(voters.map(|voters| agree_on_sessions(50, &voters)), [70, 50, 0]);
    }

    #[test]
    fn a_reserve_shrinks_only_when_all_voters_say_so() {
        let of = |prefixes: &str, bytes| {
            Reserves::new(prefixes.bytes().map(|it| (vec![it], bytes)).collect())
        };
        let cases = [
            ([of("a", 1), of("a", 2)], "--reserve a=2"),
            ([of("a", 1), None], "--reserve a=5"),
            ([of("b", 1), None], "--reserve a=5,b=1"),
            ([of("", 0), of("", 0)], "no --reserve"),
            ([of("bcdef", 1), of("ghij", 1)], "--reserve a=5"),
        ];
        for (voters, want) in cases {
            assert_eq!(spell(&agree(&of("a", 5).unwrap(), &voters)), want, "case: {voters:?}");
        }
    }
}
