//! The operator's next step for each node that is down or has a full disk.

use transport::peer::member::Member;

use crate::members::heard::{Heard, MemberStatus};
use crate::status::verdict::{Here, names};
use crate::words::command_on;

/// The notes of the node `here`.
pub(super) fn advice(answers: &[MemberStatus], here: &Here, has_quorum: bool) -> Vec<String> {
    let mut notes = Vec::new();
    for answer in answers {
        let Heard::Unreachable { is_gone, lives: false, .. } = answer.said else { continue };
        let Member { name, .. } = &answer.member;
        let is_back = answers.iter().any(|other| other.member.name == *name && other.is_alive());
        // Only a quorum can give a vote to a node that has restarted empty.
        let start_helps = has_quorum || answer.voter && !here.diskless.contains(&answer.id);
        let step = match (is_gone, start_helps) {
            _ if is_back => continue,
            (true, true) => format!("Start {name} again."),
            (true, false) => continue,
            (false, _) => {
                format!("Check that {name} runs, and that {} can reach it.", here.me.name)
            }
        };
        notes.push(if has_quorum {
            let remove = command_on(&here.me, &format!("member remove {name}"));
            format!("{step} Only if it is lost for good, run {remove}")
        } else {
            step
        });
    }
    let full = names(answers, MemberStatus::lacks_space);
    notes.extend((!full.is_empty()).then(|| format!("Make room on the disk of {full}.")));
    notes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::fitness::tests::answers;
    use crate::status::verdict::tests::here;

    #[test]
    fn a_start_is_advised_only_where_it_helps() {
        let (ended, silent) = (
            || Heard::unreachable(String::new(), true),
            || Heard::unreachable(String::new(), false),
        );
        let remove = "Start n3 again. Only if it is lost for good, run as root on the machine of \
                      n1: raftcached member remove n3 --cluster a:1";
        let cases = [
            (ended(), true, vec![3], remove),
            (ended(), false, vec![], "Start n3 again."),
            (ended(), false, vec![3], ""),
            (silent(), false, vec![3], "Check that n3 runs, and that n1 can reach it."),
            (Heard::Replaced, false, vec![], ""),
            (Heard::Starting("loading".to_owned()), true, vec![], ""),
        ];
        for (said, has_quorum, diskless, want) in cases {
            let mut answers = answers(3, |_| ());
            answers[2].said = said;
            assert_eq!(advice(&answers, &Here { diskless, ..here() }, has_quorum).concat(), want);
        }
    }
}
