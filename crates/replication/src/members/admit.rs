//! Takes a replica in as a learner, on the leader.
//!
//! A node without a data directory comes back under its old name and a new id. It is added as a
//! learner, catches up, and takes its predecessor's vote in one membership change.

use std::collections::BTreeSet;

use canary::Canary;
use consensus::raft::membership::Change;
use consensus::raft::peers::Removal;
use consensus::raft::view::RaftView;
use transport::peer::member::{Member, ReplicaId};

use crate::members::Members;

/// Why a replica was not taken in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NotAdmitted {
    /// The leader is busy or has no quorum: retry.
    Later,
    /// Ask again when the leader can reach the replica.
    Unreachable,
    /// The cluster already has as many voters as `--voters` allows.
    Enough,
    /// The reason why this replica can never join.
    Never(String),
}

impl Members {
    /// Adds a replica as a learner, and returns the cluster id. Idempotent.
    pub(crate) async fn admit(
        &self,
        id: ReplicaId,
        member: Member,
        is_named: bool,
    ) -> Result<u64, NotAdmitted> {
        let (cluster, view) = (self.identity().cluster(), self.replica.view());
        if view.voters().contains(&id) {
            // A voter is accepted even without a quorum, because a founder that restarted before it
            // heard from the leader may be the voter that the quorum lacks.
            return Ok(cluster);
        }
        if self.replica.timing.lease <= self.replica.contact.without_quorum() {
            // Without a quorum, the change could never be committed.
            return Err(NotAdmitted::Later);
        }
        if view.member(id).is_some() {
            return Ok(cluster);
        }
        if self.replica.peers.get(id).removal == Some(Removal::Silent) {
            // The replica learns of its removal with its next call, and starts anew.
            return Err(NotAdmitted::Later);
        }
        if 1 < view.voter_sets().len() {
            // A change of the voters is between its two steps, and this one would delay its end.
            return Err(NotAdmitted::Later);
        }
        if !member.replaces.is_empty() && !has_voter(&view, &member.replaces) {
            return Err(NotAdmitted::Never(format!(
                "there is no voter `{}` to replace",
                member.replaces
            )));
        }
        // This replica takes the place of a member that had its name or its address.
        let earlier: Vec<_> = view
            .members()
            .filter(|(_, other)| other.name == member.name || other.peer == member.peer)
            .collect();
        for (old, other) in &earlier {
            if other.peer != member.peer && self.finds(*old, other).await {
                return Err(NotAdmitted::Never(format!(
                    "the name `{}` is in use by a live node at {}: give this node another name, \
                     and an empty data directory if it has one",
                    other.name, other.peer
                )));
            }
        }
        if !self.finds(id, &member).await {
            // An unreachable node could never catch up, and must not get a vote by claiming an
            // address.
            return Err(NotAdmitted::Unreachable);
        }
        let voters = view.voters();
        let mut member = member;
        if let Some((_, other)) = earlier.iter().find(|(id, _)| voters.contains(id))
            && member.replaces.is_empty()
            && !has_voter(&view, &member.name)
        {
            tracing::info!("{} at {} takes the place of {}", member.name, member.peer, other.name);
            member.replaces = other.name.clone();
        }
        let takes_a_place = !member.replaces.is_empty() || has_voter(&view, &member.name);
        if !takes_a_place {
            let earlier: Vec<_> = earlier.iter().map(|(id, _)| *id).collect();
            self.check_room(&view, &earlier, is_named).await?;
        }
        // Earlier learners never voted and are simply removed. An earlier voter must be replaced.
        let stale = earlier.iter().map(|(old, _)| *old).filter(|old| !voters.contains(old));
        let stale = stale.filter(|_| !Canary::OlderLearnerStays.is_planted()).collect();
        let succeeds = view.members().map(|(_, member)| member.succeeds).max().unwrap_or_default();
        let member = Member { cluster, succeeds, founded_with: 0, ..member };
        let name = member.name.clone();
        let change = Change::Admit { id, member, stale };
        let changed = self.replica.change_members(view.membership_id(), change).await;
        changed.map_err(|_| NotAdmitted::Later)?;
        tracing::info!(name, id, "new replica joins as a learner");
        Ok(cluster)
    }

    /// Checks that there is a vote for one more node, which takes the place of the `earlier` ones.
    async fn check_room(
        &self,
        view: &RaftView,
        earlier: &[ReplicaId],
        is_named: bool,
    ) -> Result<(), NotAdmitted> {
        if view.members().count() - earlier.len() < self.rules.count_max {
            return Ok(());
        }
        let mut seats = self.probe_seats(view).await;
        seats.0.retain(|seat| !earlier.contains(&seat.id));
        match seats.free_for(is_named, self.rules.count_max) {
            0 if seats.are_in_doubt() => Err(NotAdmitted::Later),
            0 => Err(NotAdmitted::Enough),
            _ => Ok(()),
        }
    }

    pub(crate) fn voter_count(&self) -> u32 {
        u32::try_from(self.replica.view().voters().len()).unwrap_or(u32::MAX)
    }
}

fn has_voter(view: &RaftView, name: &str) -> bool {
    let voters: BTreeSet<_> = view.voters();
    voters.iter().any(|id| view.member(*id).is_some_and(|member| member.name == name))
}
