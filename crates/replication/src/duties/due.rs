//! Decides what a leader has to do for its group, from its view of the group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use consensus::raft::disk_space::DiskSpace;
use consensus::raft::quorum::spare_voters;
use consensus::raft::view::RaftView;
use transport::peer::member::ReplicaId;

use crate::members::seats::Seats;

/// A duty of the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Duty {
    /// Make these replicas the voters.
    Voters(BTreeSet<ReplicaId>),
    /// Make these replicas the voters, because the others will not return.
    WithoutDead(BTreeSet<ReplicaId>),
    /// Remove a learner that has died.
    WithoutLearner(ReplicaId),
    /// Transfer leadership to the voter of this name; `None`: to the best one.
    Transfer { to: Option<String>, why: &'static str },
}

/// The leader's next duty, if any. `successor` takes over from a leader whose disk fails, and comes
/// with the reason. A learner that has not answered within `lately` is not promoted.
pub(super) fn due(
    view: &RaftView,
    successor: Option<(String, &'static str)>,
    lately: Duration,
) -> Option<Duty> {
    if !view.leads() {
        return None;
    }
    if let Some((to, why)) = successor {
        return Some(Duty::Transfer { to: Some(to), why });
    }
    let voters = due_voters(view, lately)?;
    // The next leader completes the change that is under way.
    let is_replaced = !voters.contains(&view.id());
    let transfer = Duty::Transfer { to: None, why: "this node is being replaced" };
    Some(if is_replaced { transfer } else { Duty::Voters(voters) })
}

/// The removal of dead members that is due, if no other change is under way.
pub(super) fn due_removal(view: &RaftView, seats: &Seats, voters_max: usize) -> Option<Duty> {
    if !view.is_settled() || 1 < view.voter_sets().len() {
        return None;
    }
    // A learner is about to take the vote of a dead voter.
    let without_dead = || seats.voters_without_dead(voters_max).filter(|_| !view.is_changing());
    seats
        .given_up_learner()
        .map(Duty::WithoutLearner)
        .or_else(|| without_dead().map(Duty::WithoutDead))
}

/// The new set of voters, if a change is due. A caught-up learner replaces its predecessor, or
/// becomes an additional voter. A change that was interrupted in its joint phase is completed.
fn due_voters(view: &RaftView, lately: Duration) -> Option<BTreeSet<ReplicaId>> {
    if !view.is_settled() {
        return None;
    }
    if let [_, .., target] = view.voter_sets() {
        return Some(target.clone());
    }
    // While there are no writes, a dead replica does not lag behind.
    let is_ready = |id: &ReplicaId| {
        view.lag(*id).is_some_and(|lag| lag <= CAUGHT_UP_ENTRIES)
            && view.answered_within(*id, lately)
    };
    let caught_up = view.learners().find(is_ready)?;
    let member = view.member(caught_up)?;
    let name = if member.replaces.is_empty() { &member.name } else { &member.replaces };
    let mut voters = view.voters();
    let is_predecessor =
        |id: &ReplicaId| view.member(*id).is_some_and(|member| member.name == *name);
    if let Some(predecessor) = voters.iter().copied().find(is_predecessor) {
        voters.remove(&predecessor);
    }
    voters.insert(caught_up);
    Some(voters)
}

/// The name of a voter that has answered `lately`, and is known to have room on its disk.
pub(super) fn successor(view: &RaftView, space: &DiskSpace, lately: Duration) -> Option<String> {
    let has_room = |id: &ReplicaId| space.has_room(*id, view.id(), false);
    let voters = view.voters();
    let id = voters.iter().find(|id| has_room(id) && view.answered_within(**id, lately))?;
    view.member(*id).map(|member| member.name.clone())
}

/// The name of the voter with the longest log, if the voters that have stored more than this
/// leader's `durable` entries are a quorum without it. Otherwise all disks may be stuck, and reads
/// go on only if the leader stays.
pub(super) fn successor_of_stuck(
    view: &RaftView,
    durable: u64,
    lately: Duration,
) -> Option<String> {
    let is_ahead = |(id, matched): &(ReplicaId, u64)| {
        *id != view.id() && durable < *matched && view.answered_within(*id, lately)
    };
    let ahead: BTreeMap<_, _> = view.replicas().filter(is_ahead).collect();
    spare_voters(view.voter_sets(), |id| ahead.contains_key(&id))?;
    let id = view.voters().into_iter().max_by_key(|id| ahead.get(id))?;
    view.member(id).map(|member| member.name.clone())
}

/// A learner that lags by at most this many entries needs no snapshot and counts as caught up.
const CAUGHT_UP_ENTRIES: u64 = 64;

#[cfg(test)]
mod tests {
    use consensus::raft::view::testing::{LAST, leading};
    use transport::peer::member::Member;

    use super::*;

    /// A leader's view: its sets of voters, and each member's name and last entry.
    fn view(sets: &[&[ReplicaId]], members: &[(ReplicaId, &str, u64)]) -> RaftView {
        let ids: Vec<_> = members.iter().map(|(id, ..)| *id).collect();
        let members = members.iter().map(|(id, name, matched)| {
            (*id, Member { name: (*name).to_owned(), ..Member::default() }, *matched)
        });
        leading(sets, &members.collect::<Vec<_>>()).heard_from(&ids)
    }

    const LATELY: Duration = Duration::from_secs(1);

    fn voters(view: &RaftView) -> Option<Vec<ReplicaId>> {
        match due(view, None, LATELY)? {
            Duty::Voters(voters) => Some(voters.into_iter().collect()),
            other @ (Duty::WithoutDead(_) | Duty::WithoutLearner(_) | Duty::Transfer { .. }) => {
                panic!("{other:?}")
            }
        }
    }

    #[test]
    fn a_caught_up_learner_takes_its_namesakes_vote() {
        let members = [(1, "n1", LAST), (2, "n2", LAST), (3, "n3", 5), (4, "n3", LAST)];
        assert_eq!(voters(&view(&[&[1, 2, 3]], &members)), Some(vec![1, 2, 4]));
        let members = [(1, "n1", LAST), (2, "n2", LAST), (3, "n3", 5), (4, "n3", 5)];
        let view = view(&[&[1, 2, 3]], &members);
        assert_eq!(voters(&view), None, "it has to catch up first");
        assert!(view.is_changing());
    }

    /// Any leader can promote the learner, because the membership names the voter to replace.
    #[test]
    fn a_learner_takes_the_vote_it_was_invited_to_take() {
        let members = [(1, "n1", LAST), (2, "n2", LAST), (3, "n3", LAST), (4, "n4", LAST)];
        assert_eq!(voters(&view(&[&[1, 2, 3]], &members)), Some(vec![1, 2, 3, 4]));
        let members = members.map(|(id, name, matched)| {
            let replaces = if id == 4 { "n2" } else { "" }.to_owned();
            (id, Member { name: name.to_owned(), replaces, ..Member::default() }, matched)
        });
        let view = leading(&[&[1, 2, 3]], &members).heard_from(&[1, 2, 3, 4]);
        assert_eq!(voters(&view), Some(vec![1, 3, 4]));
    }

    #[test]
    fn a_learner_of_a_new_name_gets_a_vote_of_its_own() {
        let members = [(1, "n1", LAST), (2, "n2", LAST)];
        assert_eq!(voters(&view(&[&[1]], &members)), Some(vec![1, 2]));
    }

    /// Otherwise, the first node would never have a quorum again.
    #[test]
    fn a_learner_that_has_died_gets_no_vote() {
        let members = [(1, "n1", LAST), (2, "n2", LAST)];
        assert_eq!(voters(&view(&[&[1]], &members).heard_from(&[1])), None);
    }

    /// A leader may be deposed between the two steps. Unless a later leader ends the joint phase,
    /// no dead node can be replaced.
    #[test]
    fn a_change_cut_off_in_its_joint_phase_is_completed() {
        let members = [(1, "n1", LAST), (2, "n2", LAST), (3, "n3", 5), (4, "n3", LAST)];
        let view = view(&[&[1, 2, 3], &[1, 2, 4]], &members);
        assert_eq!(voters(&view), Some(vec![1, 2, 4]));
        assert!(view.is_changing());
    }

    #[test]
    fn one_change_waits_for_the_other() {
        let members = [(1, "n1", LAST), (2, "n2", LAST), (3, "n3", 5), (4, "n3", LAST)];
        let view = view(&[&[1, 2, 3]], &members).unsettled();
        assert_eq!(voters(&view), None);
        assert!(view.is_changing());
    }

    #[test]
    fn a_whole_cluster_is_left_alone() {
        let members = [(1, "n1", LAST), (2, "n2", LAST), (3, "n3", LAST)];
        let view = view(&[&[1, 2, 3]], &members);
        assert_eq!(voters(&view), None);
        assert!(!view.is_changing());
    }

    /// The next leader completes the change.
    #[test]
    fn a_leader_that_is_replaced_hands_over_first() {
        let members = [(1, "n1", LAST), (2, "n2", LAST), (3, "n1", LAST)];
        let due = due(&view(&[&[1, 2]], &members), None, LATELY);
        assert!(matches!(due, Some(Duty::Transfer { to: None, .. })), "{due:?}");
    }

    #[test]
    fn a_leader_whose_disk_is_stuck_hands_over_only_if_a_quorum_stores_without_it() {
        let successor = |n2, n3| {
            let members = [(1, "n1", 7), (2, "n2", n2), (3, "n3", n3)];
            successor_of_stuck(&view(&[&[1, 2, 3]], &members), 8, LATELY)
        };
        assert_eq!(successor(20, 19).as_deref(), Some("n2"));
        assert_eq!([successor(20, 7), successor(7, 7)], [None, None]);
    }

    #[test]
    fn a_leader_without_space_hands_over_to_one_that_has_some() {
        let members = [(1, "n1", LAST), (2, "n2", LAST), (3, "n3", LAST)];
        let view = view(&[&[1, 2, 3]], &members).heard_from(&[2, 3]);
        let space = DiskSpace::default();
        let successor = |space| successor(&view, space, LATELY);
        assert_eq!(successor(&space), None, "nobody has said so");
        space.heard(2, true);
        space.heard(3, false);
        assert_eq!(successor(&space).as_deref(), Some("n3"));
        let due = due(&view, successor(&space).map(|to| (to, "disk full")), LATELY);
        assert!(matches!(due, Some(Duty::Transfer { to: Some(to), .. }) if to == "n3"));
    }
}
