//! Decides what a leader has to do for its group, from its view and the members' records.

use std::collections::BTreeSet;
use std::time::Duration;

use consensus::raft::peers::Records;
use consensus::raft::view::RaftView;
use transport::peer::member::ReplicaId;

use crate::members::fitness::is_impaired;
use crate::members::seats::Seats;
use crate::members::successor::Need;

/// A duty of the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Duty {
    /// Make these replicas the voters.
    Voters(BTreeSet<ReplicaId>),
    /// Make these replicas the voters, because the others will not return.
    WithoutDead(BTreeSet<ReplicaId>),
    /// Remove a learner that has died.
    WithoutLearner(ReplicaId),
    /// Transfer leadership to the best voter that meets `need`.
    Transfer { need: Need, why: &'static str },
    /// Transfer leadership to one of these voters, which have a higher priority.
    Prefer(BTreeSet<ReplicaId>),
}

/// The leader's next duty, if any. A learner that has not answered within `lately` is not promoted.
pub(super) fn due(view: &RaftView, records: &Records, lately: Duration) -> Option<Duty> {
    if !view.leads() {
        return None;
    }
    let voters = due_voters(view, records, lately)?;
    // The next leader completes the change that is under way.
    let is_replaced = !voters.contains(&view.id());
    let transfer = Duty::Transfer { need: Need::Quorum, why: "this node is being replaced" };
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
fn due_voters(view: &RaftView, records: &Records, lately: Duration) -> Option<BTreeSet<ReplicaId>> {
    if !view.is_settled() {
        return None;
    }
    if let [_, .., target] = view.voter_sets() {
        return Some(target.clone());
    }
    let said = |id: &ReplicaId| records.get(*id)?.said.as_deref();
    // While there are no writes, a dead replica does not lag behind.
    let is_ready = |id: &ReplicaId| {
        view.lag(*id).is_some_and(|lag| lag <= CAUGHT_UP_ENTRIES)
            && records.has_answered(*id, lately)
            && !said(id).is_some_and(|said| said.leaves)
    };
    let caught_up =
        view.learners().filter(is_ready).min_by_key(|id| said(id).is_some_and(is_impaired))?;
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

/// A learner that lags by at most this many entries needs no snapshot and counts as caught up.
const CAUGHT_UP_ENTRIES: u64 = 64;

#[cfg(test)]
mod tests {
    use consensus::raft::peers::{Event, Peers};
    use consensus::raft::view::testing::{LAST, leading};
    use transport::pb;
    use transport::peer::member::Member;

    use super::*;

    /// A leader's view: its sets of voters, and each member's name and last entry.
    fn view(sets: &[&[ReplicaId]], members: &[(ReplicaId, &str, u64)]) -> RaftView {
        let members = members.iter().map(|(id, name, matched)| {
            (*id, Member { name: (*name).to_owned(), ..Member::default() }, *matched)
        });
        leading(sets, &members.collect::<Vec<_>>())
    }

    fn heard_from(ids: &[ReplicaId]) -> Peers {
        let peers = Peers::default();
        ids.iter().for_each(|id| peers.note(*id, Event::Accepted));
        peers
    }

    const LATELY: Duration = Duration::from_secs(1);

    fn voters(view: &RaftView) -> Option<Vec<ReplicaId>> {
        match due(view, &heard_from(&[1, 2, 3, 4]).of(view), LATELY)? {
            Duty::Voters(voters) => Some(voters.into_iter().collect()),
            other @ (Duty::WithoutDead(_)
            | Duty::WithoutLearner(_)
            | Duty::Transfer { .. }
            | Duty::Prefer(_)) => {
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
        let view = leading(&[&[1, 2, 3]], &members);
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
        let view = view(&[&[1]], &members);
        assert_eq!(due(&view, &heard_from(&[]).of(&view), LATELY), None);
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
        let view = view(&[&[1, 2]], &members);
        let due = due(&view, &heard_from(&[2, 3]).of(&view), LATELY);
        assert!(matches!(due, Some(Duty::Transfer { need: Need::Quorum, .. })), "{due:?}");
    }

    #[test]
    fn a_learner_that_stops_gets_no_vote_and_an_impaired_one_comes_last() {
        let view = view(&[&[1]], &[(1, "n1", LAST), (2, "n2", LAST), (3, "n3", LAST)]);
        let full = pb::StatusReply { short_of_space: true, ..Default::default() };
        let stopping = pb::StatusReply { leaves: true, ..Default::default() };
        for (said, answering, want) in
            [(&full, [2, 3], Some(3)), (&full, [2, 2], Some(2)), (&stopping, [2, 2], None)]
        {
            let peers = heard_from(&answering);
            peers.edit(2, |record| record.said = Some(said.clone().into()));
            let want = want.map(|id| Duty::Voters([1, id].into()));
            assert_eq!(due(&view, &peers.of(&view), LATELY), want);
        }
    }
}
