//! Changes of the members, each made only if the members have not changed meanwhile.
//!
//! Every change of the voters passes through a joint phase. openraft would skip it for a single
//! voter, but nodes of all versions tell from that phase which voters are coming and going.

use std::collections::{BTreeMap, BTreeSet};

use canary::Canary;
use futures_util::future::BoxFuture;
use openraft::errors::{
    ChangeMembershipError, ClientWriteError, ForwardReason, PreconditionFailed, RaftError,
};
use openraft::raft::Precondition;
use openraft::{ChangeMembers, EntryPayload};
use transport::peer::member::{Member, ReplicaId};

use crate::raft::peers::Removal;
use crate::raft::replica::Replica;
use crate::raft::types::{LogId, Membership, TypeConfig};
use crate::raft::view::{MembershipId, RaftView};

/// One change of the members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Adds a learner, and removes the `stale` learners that it replaces.
    Admit {
        /// The learner's id.
        id: ReplicaId,
        /// The learner's name and addresses.
        member: Member,
        /// The learners to remove.
        stale: BTreeSet<ReplicaId>,
    },
    /// Removes a learner.
    Forget(ReplicaId),
    /// Removes a learner for which no vote is left. The node starts again, without a copy.
    TurnAway(ReplicaId),
    /// Members that are at other addresses now.
    Move(BTreeMap<ReplicaId, Member>),
    /// These replicas vote from now on. Replicas that lose their vote are no longer members.
    Voters(BTreeSet<ReplicaId>),
    /// As `Voters`, where the removed voters have been silent for long.
    WithoutSilent(BTreeSet<ReplicaId>),
}

/// Why a change was not made.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotChanged {
    /// Another change came first: nothing was done, and the change is to be decided anew.
    #[error("another change of the members came first")]
    Stale,
    /// The leader has yet to commit an entry, its lease has lapsed, or leadership is being
    /// transferred: nothing was done.
    #[error("the leader accepts no change at the moment")]
    Later,
    /// The change may still happen. The text says what is known.
    #[error("{0}")]
    Undecided(String),
}

impl Replica {
    /// Makes `change` if the membership is still the one on which it was decided, `decided_on`.
    ///
    /// A new set of voters replaces the whole old set. A set that was computed before another
    /// change would undo that change, and could remove a new voter.
    pub fn change_members(
        &self,
        decided_on: MembershipId,
        change: Change,
    ) -> BoxFuture<'_, Result<(), NotChanged>> {
        Box::pin(async move {
            let view = self.view();
            if let Change::Voters(voters) | Change::WithoutSilent(voters) = &change
                && !voters.contains(&view.id())
            {
                // A removed leader would go on leading, so its successor has to make this change.
                return Err(NotChanged::Later);
            }
            // The reasons are noted before the change, because a removed replica soon asks for its
            // reason.
            // In the joint phase, the leader that began the change has already noted the reason.
            let others = |voters| match view.voter_sets() {
                [now] => now - voters,
                _ => BTreeSet::new(),
            };
            match &change {
                Change::Voters(voters) => self.peers.note_removal(others(voters), Removal::Wanted),
                Change::WithoutSilent(voters) => {
                    self.peers.note_removal(others(voters), Removal::Silent)
                }
                Change::Forget(id) => self.peers.note_removal([*id], Removal::Wanted),
                Change::TurnAway(id) => self.peers.note_removal([*id], Removal::Silent),
                Change::Admit { .. } | Change::Move(_) => {}
            }
            let change = match change {
                Change::Admit { id, member, stale } => ChangeMembers::Batch(vec![
                    ChangeMembers::RemoveNodes(stale),
                    ChangeMembers::AddNodes([(id, member)].into()),
                ]),
                Change::Forget(id) | Change::TurnAway(id) => {
                    ChangeMembers::RemoveNodes([id].into())
                }
                Change::Move(members) => ChangeMembers::SetNodes(members),
                Change::Voters(voters) | Change::WithoutSilent(voters) => {
                    ChangeMembers::ReplaceAllVoters(voters)
                }
            };
            let MembershipId(seen) = decided_on;
            let is_untouched = || self.view().membership_id() == decided_on;
            let changed = self.append_change(&view, seen, change).await;
            changed.map_err(|error| {
                match error.api_error() {
            // The second step of a change has a guard of its own, with another expectation.
            Some(ClientWriteError::PreconditionFailed(
                PreconditionFailed::LastMembershipLogIdMismatch { expected, .. },
            )) if *expected == seen => NotChanged::Stale,
            // With another membership, the joint step is made and only the second was refused.
            Some(ClientWriteError::ForwardToLeader(refusal))
                if refusal.reason != ForwardReason::NotLeader && is_untouched() =>
            {
                NotChanged::Later
            }
            Some(ClientWriteError::ChangeMembershipError(
                ChangeMembershipError::UncommittedLeaderLog(_),
            )) if is_untouched() => NotChanged::Later,
            Some(ClientWriteError::ForwardToLeader(_)) => NotChanged::Undecided(
                "this node stopped being the leader during the change: see raftcached member list"
                    .to_owned(),
            ),
            _ => NotChanged::Undecided(error.to_string()),
        }
            })
        })
    }

    /// Appends the one or two entries of `change`, if the last membership is the entry `seen`.
    async fn append_change(
        &self,
        view: &RaftView,
        seen: Option<LogId>,
        change: ChangeMembers<ReplicaId, Member>,
    ) -> Result<(), RaftError<TypeConfig, ClientWriteError<TypeConfig>>> {
        let follows = |id| Precondition::LastMembershipLogId { last_membership_log_id: id };
        let mut unchanged = (!Canary::StaleChange.is_planted()).then(|| follows(seen));
        if let ChangeMembers::ReplaceAllVoters(voters) = &change
            && let Some(joint) = joint_phase(view, voters)
        {
            let joint = self.raft.append_membership(joint, EntryPayload::Blank, unchanged).await?;
            unchanged = Some(follows(Some(joint.log_id)));
        }
        self.raft.change_membership_if(change, false, unchanged).await.map(drop)
    }
}

/// The membership on the way to `voters`. `None` if it is not needed, or if one of them is no
/// member, which openraft refuses.
fn joint_phase(view: &RaftView, voters: &BTreeSet<ReplicaId>) -> Option<Membership> {
    let [now] = view.voter_sets() else { return None };
    let members: BTreeMap<_, _> = view.members().map(|(id, it)| (id, it.clone())).collect();
    Membership::new(vec![now.clone(), voters.clone()], members).ok().filter(|_| now != voters)
}
