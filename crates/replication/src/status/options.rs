//! Warnings when the options of the voters differ.

use std::collections::BTreeMap;

use engine::Settings;

use crate::facts::limits::{FormatOption, OPTIONS};
use crate::members::heard::MemberStatus;

/// A line for each option that is not the same on all voters; the cluster's limits are those of
/// `now`.
pub(super) fn differences(now: Settings, members: &[MemberStatus]) -> Vec<String> {
    let line = |(option, spell): (&str, FormatOption)| {
        // A node without the option counts with the default, for which its machine may be sized.
        let given = |voter: &MemberStatus| Some(spell(&voter.limits(Settings::default())?));
        difference(option, &spell(&now), members, given)
    };
    OPTIONS.into_iter().filter_map(line).collect()
}

/// A line about `option`, if `spell` differs among the voters for which it is known.
pub(super) fn difference(
    option: &str,
    now: &str,
    members: &[MemberStatus],
    spell: impl Fn(&MemberStatus) -> Option<String>,
) -> Option<String> {
    let mut nodes = BTreeMap::<_, Vec<_>>::new();
    for voter in members.iter().filter(|member| member.voter) {
        if let Some(value) = spell(voter) {
            nodes.entry(value).or_default().push(&*voter.member.name);
        }
    }
    let parts = nodes.iter().map(|(value, names)| format!("{value} on {}", names.join(", ")));
    let parts = parts.collect::<Vec<_>>().join("; ");
    (1 < nodes.len()).then(|| {
        format!(
            "The nodes have different options: {parts}. The cluster uses {now}. Restart nodes so \
             that all have the same {option}."
        )
    })
}

#[cfg(test)]
mod tests {
    use transport::pb;
    use transport::peer::member::Member;

    use super::*;
    use crate::facts::limits::tests::{LARGE, SMALL, started};
    use crate::members::heard::Heard;

    #[test]
    fn what_differs_is_named_with_its_nodes() {
        let member = |(name, options): (&str, Option<Settings>)| MemberStatus {
            id: 1,
            member: Member { name: name.to_owned(), ..Member::default() },
            voter: name != "learner",
            said: Heard::Status(std::sync::Arc::new(pb::StatusReply {
                started_with: options.map(pb::Limits::from),
                ..pb::StatusReply::default()
            })),
        };
        let members = |options: [Option<Settings>; 3]| {
            let named = ["n1", "n2", "n3"].into_iter().zip(options);
            named.chain([("learner", Some(started(7, false, 7)))]).map(member).collect::<Vec<_>>()
        };
        let same = members([Some(SMALL), None, Some(SMALL)]);
        assert_eq!(differences(SMALL, &same), Vec::<String>::new());
        let lines = differences(LARGE, &members([Some(LARGE), Some(SMALL), Some(LARGE)]));
        assert_eq!(
            lines,
            [
                "The nodes have different options: -m 256 on n1, n3; -m 64 on n2. The cluster uses \
                 -m 256. Restart nodes so that all have the same -m.",
                "The nodes have different options: -I 1024 on n2; -I 2048 on n1, n3. The cluster \
                 uses -I 2048. Restart nodes so that all have the same -I.",
            ]
        );
    }
}
