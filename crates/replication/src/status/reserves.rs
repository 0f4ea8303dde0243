//! The reserves that follow from `--reserve` on all voters, and their part of the status.

use std::collections::BTreeMap;

use engine::{ReserveStats, Reserves, STATE_VERSION_OF_RESERVES};
use serde::{Deserialize, Serialize};

use crate::status::Reporter;
use crate::status::heard::MemberStatus;
use crate::status::options::difference;

/// The memory that is reserved for the keys with one prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReserveStatus {
    /// The prefix as `--reserve` takes it; see [`prefix_text`].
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
        agree(&self.members.replica.reader.reserves(), &self.of_voters(members, reserves_of))
    }

    pub(super) fn reserve_statuses(&self) -> Vec<ReserveStatus> {
        let status = |ReserveStats { prefix, reserved, bytes, items, evictions }| ReserveStatus {
            prefix: prefix_text(&prefix),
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
        let note = if agreed == Reserves::default() {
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
        differs.into_iter().chain(note.map(str::to_owned)).collect()
    }
}

/// `None` if the member is down, or its version does not know the option.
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

fn spell(reserves: &Reserves) -> String {
    let each = reserves.iter().map(|(prefix, bytes)| format!("{}={bytes}", prefix_text(prefix)));
    let list = each.collect::<Vec<_>>().join(",");
    if list.is_empty() { "no --reserve".to_owned() } else { format!("--reserve {list}") }
}

#[cfg(test)]
mod tests {
    use super::*;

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
