//! Decides for how long the cluster needs a stopping voter that has no data directory.
//!
//! Its exit cannot be undone, so a call that times out is no reason for it: that peer may only
//! lack CPU time. A peer counts as lost once its machine says so, or is silent for [`PATIENCE`].

use std::collections::BTreeSet;
use std::time::Duration;

use consensus::raft::quorum::{majority, spare_voters};
use tokio::time::Instant;
use transport::peer::member::ReplicaId;

use crate::members::Members;

/// The cluster, as a stopping voter sees it.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Outlook {
    pub(super) voters: usize,
    /// The voters that are not lost, this one among them.
    pub(super) living: usize,
    /// The voters that answer and are not stopping.
    pub(super) staying: usize,
    /// Some voter is neither lost nor stopping.
    pub(super) has_survivor: bool,
    /// A standby or a learner is on its way to a vote.
    pub(super) has_successor: bool,
    /// A standby or a learner has fallen silent during this stop. It may only have paused.
    pub(super) has_lost_successor: bool,
    /// The voters that stay are fewer than `--voters`.
    pub(super) is_short: bool,
    /// The cluster has a quorum, or the living voters are one.
    pub(super) may_commit: bool,
}

/// How long a voter waits for a successor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    No,
    /// Until [`PATIENCE`] has passed.
    Briefly,
    /// The items would be lost, so only the service manager sets a limit.
    Indefinitely,
}

impl Outlook {
    pub(super) fn of(members: &Members) -> Self {
        let replica = &members.replica;
        let view = replica.view();
        let lives = |id| !replica.peers.get(id).reach.is_lost(PATIENCE, Instant::now());
        let voters = view.voters();
        let living = voters.iter().copied().filter(|id| lives(*id));
        let is_changing = 1 < view.voter_sets().len() || !view.is_settled();
        Self {
            voters: voters.len(),
            living: living.clone().count(),
            staying: staying(members).len(),
            has_survivor: living.clone().any(|id| id != view.id() && !is_leaving(members, id)),
            has_successor: !members.standbys.waiting(&view).is_empty()
                || view.learners().any(|id| !is_leaving(members, id))
                || matches!(view.voter_sets(), [old, new] if !new.is_subset(old)),
            has_lost_successor: false,
            is_short: members.seats(&view).voters().free(members.voters_max()) != 0 || is_changing,
            may_commit: !replica.is_isolated() || spare_voters(view.voter_sets(), lives).is_some(),
        }
    }

    pub(super) fn wait(self) -> Wait {
        match self {
            Self { may_commit: false, .. } => Wait::No,
            Self { staying: 0, has_successor: true, .. } => Wait::Indefinitely,
            Self { staying: 0, has_lost_successor: true, .. }
            | Self { has_successor: true, is_short: true, .. } => Wait::Briefly,
            _ => Wait::No,
        }
    }

    /// Whether an exit with this vote may cost the survivors a quorum that they would have after
    /// its removal.
    pub(super) fn needs_vote(self) -> bool {
        (self.has_survivor || self.has_successor)
            && self.staying < majority(self.voters)
            && majority(self.voters.saturating_sub(1)) < self.living
    }
}

/// The other voters that answer and are not stopping.
pub(super) fn staying(members: &Members) -> BTreeSet<ReplicaId> {
    let view = members.replica.view();
    let stays = |id: &ReplicaId| {
        let record = members.replica.peers.get(*id);
        *id != view.id() && !record.reach.is_failing() && record.said.is_some_and(|it| !it.leaves)
    };
    view.voter_sets().first().into_iter().flatten().copied().filter(stays).collect()
}

pub(super) fn is_leaving(members: &Members, id: ReplicaId) -> bool {
    members.replica.peers.get(id).said.is_some_and(|said| said.leaves)
}

/// Leaves time for the rest of the shutdown within the 30 s that Kubernetes grants by default.
pub(super) const PATIENCE: Duration = Duration::from_secs(20);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_copies_wait_without_a_limit() {
        let alone = Outlook { is_short: true, may_commit: true, ..Outlook::default() };
        let last = Outlook { has_successor: true, ..alone };
        let cases = [
            (alone, Wait::No),
            (last, Wait::Indefinitely),
            (Outlook { may_commit: false, ..last }, Wait::No),
            (Outlook { has_lost_successor: true, ..alone }, Wait::Briefly),
            (Outlook { staying: 1, has_lost_successor: true, ..alone }, Wait::No),
            (Outlook { staying: 1, ..last }, Wait::Briefly),
            (Outlook { staying: 3, is_short: false, ..last }, Wait::No),
        ];
        for (outlook, want) in cases {
            assert_eq!(outlook.wait(), want, "{outlook:?}");
        }
    }

    #[test]
    fn a_vote_is_held_while_its_removal_can_save_the_quorum() {
        // The voters, the living and the staying ones, and whether one survives.
        let cases = [
            ("the others are a quorum", (3, 3, 2, true), false),
            ("another one stops or pauses", (3, 3, 1, true), true),
            ("another one is lost", (3, 2, 1, true), false),
            ("all stop", (3, 3, 0, false), false),
            ("the successors lack CPU time", (6, 6, 0, true), true),
            ("half of them stop", (6, 6, 3, true), true),
        ];
        for (case, (voters, living, staying, has_survivor), want) in cases {
            let outlook = Outlook { voters, living, staying, has_survivor, ..Outlook::default() };
            assert_eq!(outlook.needs_vote(), want, "{case}");
        }
    }
}
