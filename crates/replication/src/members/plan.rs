//! Plans an operator's change of the members. This is a pure function of the membership.
//!
//! # Rules
//!
//! 1. *One at a time.* A learner, or voters in two sets, are a change under way: nothing else is
//!    begun. Only giving up a learner is always allowed, for it never voted, and a voter that
//!    stops may leave beside a learner.
//! 2. *Never below the quorum.* A voter is removed only if `fitness` finds that the others can do
//!    without it.
//! 3. *The membership records a change in progress*, so that the next leader ends it: a learner
//!    is to vote, `Member::replaces` says instead of whom, two sets are to become the second.

use std::collections::BTreeSet;

use consensus::raft::quorum::majority;
use transport::peer::member::ReplicaId;

use crate::members::error::MemberError;

/// An operator's change of the members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberChange {
    /// The node called `name` that waits at `peer` gets a vote.
    Add {
        /// The node's name.
        name: String,
        /// The node's peer address, `host:port`.
        peer: String,
    },
    /// The node called `name`, dead or alive, is no member any more.
    Remove {
        /// The node's name.
        name: String,
    },
    /// The node called `new` that waits at `peer` gets the vote of `old`, in one change.
    Replace {
        /// Name of the voter.
        old: String,
        /// Name of the node that waits.
        new: String,
        /// The new node's peer address, `host:port`.
        peer: String,
    },
    /// The replica `id` ends and never comes back: it gives up its place.
    Leave {
        /// The replica id, because the name may already belong to a successor.
        id: ReplicaId,
    },
}

/// One member, as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemberRow {
    pub(crate) id: ReplicaId,
    pub(crate) name: String,
    pub(crate) peer: String,
    pub(crate) votes: bool,
    pub(crate) alive: bool,
    /// Whether the cluster could not count on the member after the change, even if it answers.
    pub(crate) is_impaired: bool,
    /// Number of log entries that the member lacks.
    pub(crate) lag: u64,
}

/// The members at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemberTable {
    pub(crate) leader: ReplicaId,
    /// The members, ordered by id.
    pub(crate) seats: Vec<MemberRow>,
    /// Whether there is one set of voters and it is committed.
    pub(crate) settled: bool,
    /// Whether the others can do without the voter that the change removes.
    pub(crate) may_remove: Result<(), MemberError>,
}

/// The plan of a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The steps in order, as text for the operator.
    pub(crate) steps: Vec<String>,
    pub(crate) action: Action,
}

/// The leader's part of a plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    /// Invite a waiting node to join.
    Invite { name: String, peer: String, replaces: String },
    /// Transfer leadership first, because this leader is to be removed.
    MoveLeader,
    /// Remove a learner; with `then_voter`, also the voter whose place it was to take.
    Forget { id: ReplicaId, then_voter: bool },
    /// Make these the voters.
    Keep(BTreeSet<ReplicaId>),
}

/// Plans `change`, or says why it is refused.
pub(crate) fn plan(view: &MemberTable, change: &MemberChange) -> Result<Plan, MemberError> {
    match change {
        MemberChange::Add { name, peer } => plan_add(view, name, peer),
        MemberChange::Remove { name } => {
            let named = |votes| {
                view.seats.iter().find(move |seat| seat.votes == votes && seat.name == *name)
            };
            match (named(false), named(true)) {
                (Some(learner), Some(voter)) => Ok(plan_remove_both(view, learner, voter)),
                (Some(seat), None) | (None, Some(seat)) => plan_remove(view, seat),
                (None, None) => Err(unknown(view, name)),
            }
        }
        MemberChange::Leave { id } => {
            let seat = view.seats.iter().find(|seat| seat.id == *id);
            // The process ends anyway, and must not leave a dead voter behind for a learner's sake.
            let mut voters = view.clone();
            voters.seats.retain(|seat| seat.votes);
            plan_remove(&voters, seat.ok_or_else(|| unknown(view, &id.to_string()))?)
        }
        MemberChange::Replace { old, new, peer } => plan_replace(view, old, new, peer),
    }
}

fn plan_add(view: &MemberTable, name: &str, peer: &str) -> Result<Plan, MemberError> {
    view.is_free(name, peer)?;
    view.check_idle()?;
    let namesake = view.seats.iter().any(|seat| seat.votes && seat.name == name);
    let voters = view.voters().count() + usize::from(!namesake);
    let alive = view.alive().count() + 1;
    let vote = if namesake { "replaces the dead voter of this name" } else { "becomes a voter" };
    let steps = vec![
        format!("{name} at {peer} joins as a learner and receives all items"),
        format!("when {name} has caught up, it {vote}: {}", arithmetic(voters, alive)),
    ];
    let (name, peer) = (name.to_owned(), peer.to_owned());
    Ok(Plan { steps, action: Action::Invite { name, peer, replaces: String::new() } })
}

fn plan_remove(view: &MemberTable, seat: &MemberRow) -> Result<Plan, MemberError> {
    let name = &seat.name;
    if !seat.votes {
        let steps = vec![format!("{name} is removed; it was not a voter yet")];
        return Ok(Plan { steps, action: Action::Forget { id: seat.id, then_voter: false } });
    }
    view.check_idle()?;
    let voters = view.voters().count();
    if voters == 1 {
        return Err(MemberError::Refused(format!(
            "{name} is the last voter and cannot be removed"
        )));
    }
    let left = view.alive().count() - usize::from(seat.is_up());
    view.may_remove.clone()?;
    let removed = format!("{name} is removed: {}", arithmetic(voters - 1, left));
    if seat.id == view.leader {
        let steps = vec![
            format!("{name} is the leader: transferring leadership to another voter"),
            removed,
        ];
        return Ok(Plan { steps, action: Action::MoveLeader });
    }
    let keep = view.voters().map(|voter| voter.id).filter(|id| *id != seat.id).collect();
    Ok(Plan { steps: vec![removed], action: Action::Keep(keep) })
}

/// A node that has lost its memory is a member twice until it has caught up: as a learner, and as
/// the voter that it was before. The plan removes the learner in any case.
fn plan_remove_both(view: &MemberTable, learner: &MemberRow, voter: &MemberRow) -> Plan {
    let MemberRow { name, peer, .. } = learner;
    let mut rest = view.clone();
    rest.seats.retain(|seat| seat.id != learner.id);
    let voter = plan_remove(&rest, voter);
    let then_voter = voter.is_ok();
    let mut steps = vec![format!("{name} at {peer} no longer joins")];
    match voter {
        Ok(plan) => steps.extend(plan.steps),
        Err(why) => steps.push(format!("the vote of {name} stays: {why}")),
    }
    Plan { steps, action: Action::Forget { id: learner.id, then_voter } }
}

fn plan_replace(view: &MemberTable, old: &str, new: &str, peer: &str) -> Result<Plan, MemberError> {
    let seat = view.voters().find(|seat| seat.name == old).ok_or_else(|| unknown(view, old))?;
    if old == new {
        return Err(MemberError::Refused(format!(
            "{new} cannot replace itself: restart {new}, and it takes its old place in the cluster"
        )));
    }
    if view.seats.iter().any(|seat| seat.name == new) {
        return Err(MemberError::Refused(format!("the name {new} is in use by a member")));
    }
    view.is_free(new, peer)?;
    view.check_idle()?;
    let alive = view.alive().count() - usize::from(seat.is_up()) + 1;
    let mut steps = vec![format!("{new} at {peer} joins as a learner and receives all items")];
    if seat.id == view.leader {
        steps.push(format!("{old} is the leader: transferring leadership to another voter"));
    }
    let change = arithmetic(view.voters().count(), alive);
    steps.push(format!("when {new} has caught up, it replaces {old}: {change}"));
    let (name, peer) = (new.to_owned(), peer.to_owned());
    Ok(Plan { steps, action: Action::Invite { name, peer, replaces: old.to_owned() } })
}

impl MemberRow {
    fn is_up(&self) -> bool {
        self.alive && !self.is_impaired
    }
}

impl MemberTable {
    fn voters(&self) -> impl Iterator<Item = &MemberRow> {
        self.seats.iter().filter(|seat| seat.votes)
    }

    fn alive(&self) -> impl Iterator<Item = &MemberRow> {
        self.voters().filter(|seat| seat.is_up())
    }

    /// Checks that a new node may use this name and address.
    fn is_free(&self, name: &str, peer: &str) -> Result<(), MemberError> {
        let taken = self.seats.iter().find(|seat| seat.alive && seat.name == name);
        if let Some(seat) = taken {
            let at = &seat.peer;
            return Err(MemberError::Refused(format!(
                "the name {name} is in use by the node at {at}"
            )));
        }
        match self.seats.iter().find(|seat| seat.name != name && seat.peer == peer) {
            Some(seat) => {
                let other = &seat.name;
                Err(MemberError::Refused(format!("{peer} is the peer address of {other}")))
            }
            None => Ok(()),
        }
    }

    /// Refuses while another change is under way.
    pub(crate) fn check_idle(&self) -> Result<(), MemberError> {
        if let Some(learner) = self.seats.iter().find(|seat| !seat.votes) {
            let MemberRow { name, lag, alive, .. } = learner;
            let how = if *alive {
                format!("{name} is catching up, {lag} entries behind")
            } else {
                format!("{name} is joining but does not respond; to cancel: member remove {name}")
            };
            return Err(MemberError::Refused(format!("another change is in progress: {how}")));
        }
        if self.settled {
            return Ok(());
        }
        Err(MemberError::Refused(
            "another change is in progress: the set of voters is changing".to_owned(),
        ))
    }
}

fn unknown(view: &MemberTable, name: &str) -> MemberError {
    let names: BTreeSet<_> = view.seats.iter().map(|seat| seat.name.as_str()).collect();
    let names = names.into_iter().collect::<Vec<_>>().join(", ");
    MemberError::Unknown(format!("there is no voter called {name}; the members are {names}"))
}

fn arithmetic(voters: usize, alive: usize) -> String {
    let need = majority(voters);
    let plural = if voters == 1 { "" } else { "s" };
    let tolerance = tolerance(alive.saturating_sub(need));
    format!("{voters} voter{plural}, quorum {need}, {alive} up: {tolerance}")
}

/// How many more voters may fail before the quorum is lost, in words.
pub(crate) fn tolerance(failures: usize) -> String {
    match failures {
        0 => "tolerates no failure".to_owned(),
        1 => "tolerates 1 failure".to_owned(),
        more => format!("tolerates {more} failures"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A table of voters, each given by its name and whether it is alive. The first voter leads.
    fn view(members: &[(&str, bool)]) -> MemberTable {
        let seats = members.iter().zip(1..).map(|((name, alive), id)| MemberRow {
            id,
            name: (*name).to_owned(),
            peer: format!("h{id}:1"),
            votes: true,
            alive: *alive,
            is_impaired: false,
            lag: 0,
        });
        MemberTable { leader: 1, seats: seats.collect(), settled: true, may_remove: Ok(()) }
    }

    fn learner(alive: bool) -> MemberRow {
        let (name, peer) = ("n9".to_owned(), "h9:1".to_owned());
        MemberRow { id: 9, name, peer, votes: false, alive, is_impaired: false, lag: 12 }
    }

    fn add(name: &str, peer: &str) -> MemberChange {
        MemberChange::Add { name: name.to_owned(), peer: peer.to_owned() }
    }

    fn remove(name: &str) -> MemberChange {
        MemberChange::Remove { name: name.to_owned() }
    }

    fn replace(old: &str, new: &str, peer: &str) -> MemberChange {
        let [old, new, peer] = [old, new, peer].map(str::to_owned);
        MemberChange::Replace { old, new, peer }
    }

    type Members = &'static [(&'static str, bool)];

    const ALL: Members = &[("n1", true), ("n2", true), ("n3", true)];
    const N3_DEAD: Members = &[("n1", true), ("n2", true), ("n3", false)];

    #[test]
    fn arithmetic_of_what_is_done() {
        let cases: &[(Members, MemberChange, &str)] = &[
            (ALL, remove("n2"), "n2 is removed: 2 voters, quorum 2, 2 up: tolerates no failure"),
            (
                N3_DEAD,
                remove("n3"),
                "n3 is removed: 2 voters, quorum 2, 2 up: tolerates no failure",
            ),
            (&[("n1", true), ("n2", true)], remove("n2"), "1 voter, quorum 1, 1 up: tolerates no"),
            (ALL, add("n4", "h4:1"), "4 voters, quorum 3, 4 up: tolerates 1 failure"),
            (&[("n1", true)], add("n2", "h2:1"), "2 voters, quorum 2, 2 up: tolerates no failure"),
            (
                N3_DEAD,
                add("n3", "h5:1"),
                "of this name: 3 voters, quorum 2, 3 up: tolerates 1 failure",
            ),
            (N3_DEAD, replace("n3", "n4", "h4:1"), "3 voters, quorum 2, 3 up: tolerates 1 failure"),
            (ALL, replace("n2", "n4", "h4:1"), "3 voters, quorum 2, 3 up: tolerates 1 failure"),
        ];
        for (members, change, want) in cases {
            let plan = plan(&view(members), change).unwrap();
            let last = plan.steps.last().unwrap();
            assert!(last.contains(want), "case: {change:?}: {last}");
        }
    }

    #[test]
    fn refusals_say_why() {
        let refused = |why: &str| MemberError::Refused(why.to_owned());
        let cases: &[(Members, MemberChange, MemberError)] = &[
            (&[("n1", true)], remove("n1"), refused("n1 is the last voter and cannot be removed")),
            (ALL, add("n2", "h9:1"), refused("the name n2 is in use by the node at h2:1")),
            (ALL, add("n4", "h2:1"), refused("h2:1 is the peer address of n2")),
            (ALL, replace("n1", "n2", "h9:1"), refused("the name n2 is in use by a member")),
            (ALL, replace("n1", "n4", "h2:1"), refused("h2:1 is the peer address of n2")),
        ];
        for (members, change, want) in cases {
            assert_eq!(plan(&view(members), change).as_ref(), Err(want), "case: {change:?}");
        }
        for change in [remove("n7"), replace("n7", "n8", "h8:1")] {
            let have = plan(&view(ALL), &change);
            assert!(matches!(have, Err(MemberError::Unknown(_))), "case: {change:?}: {have:?}");
        }
        let same = plan(&view(ALL), &replace("n1", "n1", "h9:1"));
        assert!(
            matches!(same, Err(MemberError::Refused(why)) if why.contains("cannot replace itself"))
        );
    }

    #[test]
    fn one_change_at_a_time() {
        let mut busy = view(ALL);
        busy.seats.push(learner(true));
        let mut stuck = view(ALL);
        stuck.seats.push(learner(false));
        let joint = MemberTable { settled: false, ..view(ALL) };
        for change in [add("n4", "h4:1"), remove("n2"), replace("n2", "n4", "h4:1")] {
            for (view, want) in [
                (&busy, "n9 is catching up, 12 entries"),
                (&stuck, "to cancel: member remove n9"),
                (&joint, "voters"),
            ] {
                let have = plan(view, &change).unwrap_err().to_string();
                assert!(have.contains(want), "case: {change:?}: {have}");
            }
        }
        // A learner can be given up at any time.
        let given_up = Action::Forget { id: 9, then_voter: false };
        for view in [busy, stuck] {
            assert_eq!(plan(&view, &remove("n9")).unwrap().action, given_up);
        }
    }

    #[test]
    fn a_leader_does_not_remove_itself() {
        assert_eq!(plan(&view(ALL), &remove("n1")).unwrap().action, Action::MoveLeader);
        let keep = BTreeSet::from([1, 3]);
        assert_eq!(plan(&view(ALL), &remove("n2")).unwrap().action, Action::Keep(keep));
    }

    #[test]
    fn a_name_that_is_there_twice_goes_wholly() {
        let with_learner = |members| {
            let mut view = view(members);
            view.seats.push(MemberRow { name: "n3".to_owned(), ..learner(false) });
            view
        };
        let both = plan(&with_learner(N3_DEAD), &remove("n3")).unwrap();
        assert_eq!(both.action, Action::Forget { id: 9, then_voter: true });
        assert!(both.steps[1].contains("n3 is removed: 2 voters"), "{both:?}");
        let may_remove = Err(MemberError::Refused("removing n3 would lose the quorum".to_owned()));
        let too_few = MemberTable { may_remove, ..with_learner(N3_DEAD) };
        let one = plan(&too_few, &remove("n3")).unwrap();
        assert_eq!(one.action, Action::Forget { id: 9, then_voter: false });
        assert!(one.steps[1].contains("the vote of n3 stays: removing n3 would lose"), "{one:?}");
    }
}
