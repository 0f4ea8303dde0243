//! The members' leader priorities, for the operator.

use transport::pb;
use transport::peer::member::Member;

use crate::members::heard::MemberStatus;
use crate::words::command_on;

fn priority(member: &MemberStatus) -> Option<&pb::Priority> {
    member.reply()?.priority.as_ref()
}

pub(super) fn are_suspended(leader: &MemberStatus) -> bool {
    priority(leader).is_some_and(|it| it.is_suspended)
}

/// Lists the priorities, if any is set.
pub(super) fn note(members: &[MemberStatus]) -> Option<String> {
    let known = members.iter().filter_map(|it| Some((&it.member.name, priority(it)?.value)));
    known.clone().any(|(_, value)| value != 0).then(|| {
        let all: Vec<_> = known.map(|(name, value)| format!("{name} has {value}")).collect();
        format!("Leader priorities: {}.", all.join(", "))
    })
}

/// Why a member with a higher priority than `leader` does not lead.
pub(super) fn delay(
    leader: &MemberStatus,
    members: &[MemberStatus],
    me: &Member,
) -> Option<String> {
    let name = &leader.member.name;
    let said = priority(leader)?;
    if !said.is_suspended {
        return (!said.delay.is_empty()).then(|| format!("The preferred node {}.", said.delay));
    }
    // Without a name, a repeated command would move leadership away again.
    let preferred = members.iter().max_by_key(|it| priority(it).map(|said| said.value))?;
    let preferred = Some(&preferred.member.name).filter(|it| *it != name);
    let end = command_on(me, &format!("member move-leader {}", preferred.map_or("NAME", |it| it)));
    Some(format!(
        "Leader priorities are suspended until the next election or transfer, because an operator \
         has chosen {name}. To end this, run {end}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::fitness::tests::{Change, answers, priority};
    use crate::status::verdict::tests::here;

    #[test]
    fn priorities_are_shown_only_if_set() {
        let cases: &[(Change, &str)] = &[
            (|it| it[1].priority = priority(0), ""),
            (
                |it| {
                    it[0].priority =
                        Some(pb::Priority { is_suspended: true, ..Default::default() });
                    it[1].priority = priority(2);
                },
                "Leader priorities: n1 has 0, n2 has 2. Leader priorities are suspended until the \
                 next election or transfer, because an operator has chosen n1. To end this, run \
                 as root on the machine of n1: raftcached member move-leader n2 --cluster a:1",
            ),
            (|it| it[0].priority = priority(2), "Leader priorities: n1 has 2."),
        ];
        for (change, want) in cases {
            let all = answers(3, *change);
            let notes: Vec<_> =
                note(&all).into_iter().chain(delay(&all[0], &all, &here().me)).collect();
            assert_eq!(notes.join(" "), *want);
        }
    }
}
