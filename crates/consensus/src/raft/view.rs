//! The state of the group as openraft reports it, in the words of this crate.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::{Instant as _, ServerState};
use transport::peer::member::{Member, ReplicaId};

use crate::raft::types::{LeaderId, LogId, Metrics, log_index};

/// The group as one replica sees it at one moment. Indices count from 1; 0 means that there is no
/// entry.
#[derive(Debug, Clone)]
pub struct RaftView(pub(super) Metrics);

/// Identifies a membership in the log. A change is made only while the membership that it was
/// planned on is the latest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MembershipId(pub(super) Option<LogId>);

impl RaftView {
    /// The replica whose view this is.
    pub fn id(&self) -> ReplicaId {
        self.0.id
    }

    /// Whether this replica leads.
    pub fn leads(&self) -> bool {
        self.0.state == ServerState::Leader
    }

    /// Whether this replica leads, and a quorum has elected it.
    pub fn is_elected(&self) -> bool {
        self.leads() && self.0.vote.committed
    }

    /// `leader`, `follower`, `learner` or `candidate`.
    pub fn role(&self) -> String {
        format!("{:?}", self.0.state).to_lowercase()
    }

    /// The current term.
    pub fn term(&self) -> u64 {
        self.0.current_term
    }

    /// The leader that this replica knows of.
    pub fn leader(&self) -> Option<ReplicaId> {
        self.0.current_leader
    }

    /// The term and the candidate for which this replica has voted.
    pub fn leader_id(&self) -> LeaderId {
        self.0.vote.leader_id
    }

    /// The last entry of this replica's log.
    pub fn last_index(&self) -> u64 {
        self.0.last_log_index.map_or(0, |index| index + 1)
    }

    /// The last entry that this replica knows to be committed.
    pub fn commit_index(&self) -> u64 {
        self.0.local_committed.map_or(0, |log_id| log_index(&log_id).0)
    }

    /// The last entry that is in a snapshot.
    pub fn snapshot_index(&self) -> u64 {
        self.0.snapshot.map_or(0, |log_id| log_index(&log_id).0)
    }

    /// The term of the last entry that this replica has applied.
    pub fn applied_term(&self) -> u64 {
        self.0.last_applied.map_or(0, |last| last.leader_id.term)
    }

    /// All members: voters and learners.
    pub fn members(&self) -> impl Iterator<Item = (ReplicaId, &Member)> {
        self.0.membership_config.nodes().map(|(id, member)| (*id, member))
    }

    /// The member with this id, voter or learner.
    pub fn member(&self, id: ReplicaId) -> Option<&Member> {
        self.0.membership_config.get_node(&id)
    }

    /// The members that vote; during a change of the voters, the old and the new ones.
    pub fn voters(&self) -> BTreeSet<ReplicaId> {
        self.0.membership_config.membership().voter_ids().collect()
    }

    /// Whether this replica votes, and the change that gave it the vote has ended. Between the two
    /// steps of a change, the old voters must be a quorum too, without this replica.
    pub fn has_final_vote(&self) -> bool {
        let committed = self.0.committed_membership_config.membership().get_joint_config();
        let votes_in =
            |sets: &[BTreeSet<_>]| sets.first().is_some_and(|set| set.contains(&self.id()));
        votes_in(committed) && votes_in(self.voter_sets())
    }

    /// The members that do not vote yet.
    pub fn learners(&self) -> impl Iterator<Item = ReplicaId> {
        self.0.membership_config.membership().non_write_voter_ids()
    }

    /// One set of voters, or, between the two steps of a change, the old and the new one.
    pub fn voter_sets(&self) -> &[BTreeSet<ReplicaId>] {
        self.0.membership_config.membership().get_joint_config()
    }

    /// Whether the last membership is committed: only then may another one follow.
    pub fn is_settled(&self) -> bool {
        self.0.membership_config == self.0.committed_membership_config
    }

    /// Whether a change of the members is under way, or waits for a learner to catch up.
    pub fn is_changing(&self) -> bool {
        !self.is_settled() || 1 < self.voter_sets().len() || 0 < self.learners().count()
    }

    /// The last membership in this replica's log.
    pub fn membership_id(&self) -> MembershipId {
        MembershipId(*self.0.membership_config.log_id())
    }

    /// The log index of the last membership.
    pub fn membership_index(&self) -> u64 {
        self.0.membership_config.log_id().map_or(0, |log_id| log_index(&log_id).0)
    }

    /// The log index of the last membership that is committed, and whether `id` is in it.
    pub fn committed_membership(&self, id: ReplicaId) -> (u64, bool) {
        let committed = &self.0.committed_membership_config;
        let index = committed.log_id().map_or(0, |log_id| log_index(&log_id).0);
        (index, committed.get_node(&id).is_some())
    }

    /// How many entries the member `id` has yet to get from this leader.
    pub fn lag(&self, id: ReplicaId) -> Option<u64> {
        let matched = self.0.replication.as_ref()?.get(&id)?.as_ref()?;
        Some(self.0.last_log_index?.saturating_sub(matched.index))
    }

    /// The replicas of this leader, itself among them, and up to which entry each has its log.
    pub fn replicas(&self) -> impl Iterator<Item = (ReplicaId, u64)> {
        let replicas = self.0.replication.iter().flatten();
        replicas.map(|(id, matched)| (*id, matched.map_or(0, |log_id| log_index(&log_id).0)))
    }

    /// Whether openraft has counted the answers of a quorum within `limit`.
    pub(crate) fn has_quorum_within(&self, limit: Duration) -> bool {
        self.0.last_quorum_acked.is_some_and(|last| last.elapsed() < limit)
            || self.voters().len() == 1
    }
}

/// Views for tests.
#[cfg(any(test, feature = "testing"))]
pub mod testing {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use super::*;
    use crate::raft::types::{Membership, StoredMembership};

    /// The index of the last entry in the log of [`leading`].
    pub const LAST: u64 = 1000;

    fn log_id(index: u64) -> LogId {
        LogId::new(LeaderId { term: 1, node_id: 1 }, index)
    }

    /// The view of replica 1 as the leader of a group whose log ends at [`LAST`]: the sets of
    /// voters, and each member with the last entry that it has.
    pub fn leading(sets: &[&[ReplicaId]], members: &[(ReplicaId, Member, u64)]) -> RaftView {
        let nodes: BTreeMap<_, _> =
            members.iter().map(|(id, member, _)| (*id, member.clone())).collect();
        let sets = sets.iter().map(|ids| ids.iter().copied().collect()).collect();
        let membership = Membership::new(sets, nodes).expect("the test lists each voter");
        let stored = Arc::new(StoredMembership::new(Some(log_id(9)), membership));
        let mut metrics = Metrics::new_initial(1);
        metrics.state = ServerState::Leader;
        metrics.last_log_index = Some(LAST);
        metrics.membership_config = Arc::clone(&stored);
        metrics.committed_membership_config = stored;
        let matched = members.iter().map(|(id, _, matched)| (*id, Some(log_id(*matched))));
        metrics.replication = Some(matched.collect());
        RaftView(metrics)
    }

    impl RaftView {
        /// This view in term 1, with the entries up to `index` committed and applied.
        #[cfg(test)]
        pub(crate) fn committed(mut self, index: Option<u64>) -> Self {
            (self.0.current_term, self.0.local_committed) = (1, index.map(log_id));
            self.0.last_applied = self.0.local_committed;
            self
        }

        /// This view, with the last membership not yet committed.
        pub fn unsettled(mut self) -> Self {
            self.0.committed_membership_config = Arc::default();
            self
        }
    }
}
