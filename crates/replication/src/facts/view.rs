//! One replica's view at a moment, for tests that compare several replicas.

use std::collections::BTreeSet;

use crate::facts::NodeFacts;

/// One replica's state. Indices count from 1; 0 means that there is no entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct View {
    /// The id of the replica's cluster.
    pub cluster: u64,
    /// The replica's id.
    pub replica: u64,
    /// The replica's current term.
    pub term: u64,
    /// Whether the replica leads in `term`.
    pub leads: bool,
    /// The leader that the replica knows of.
    pub leader: Option<u64>,
    /// The index of the last entry in the log.
    pub last_index: u64,
    /// The last index that the replica knew to be committed in `term`.
    pub committed: u64,
    /// The index of the last applied entry.
    pub applied: u64,
    /// The state version in use.
    pub state_version: u8,
    /// Index and digest of the state after each of the last entries applied, oldest first.
    pub digests: Vec<(u64, u64)>,
    /// The voters of the last membership in the replica's log.
    pub voters: BTreeSet<u64>,
    /// The sets of which each needs a majority: one, or two while the voters change.
    pub voter_sets: Vec<BTreeSet<u64>>,
    /// The members of that membership that do not vote.
    pub learners: BTreeSet<u64>,
    /// Whether the last membership is committed, has one set of voters, and no learners.
    pub settled: bool,
    /// Whether the replica answers clients.
    pub serving: bool,
    /// Whether the replica has been found slow since its start.
    pub was_slow: bool,
    /// Whether the replica knows that its disk is full.
    pub is_short_of_space: bool,
}

impl NodeFacts {
    /// This replica's view of the cluster.
    pub(crate) fn view(&self) -> View {
        let replica = &self.members.replica;
        let view = replica.view();
        View {
            cluster: self.members.identity().cluster(),
            replica: view.id(),
            term: view.term(),
            leads: view.is_elected(),
            leader: view.leader(),
            last_index: view.last_index(),
            committed: view.commit_index(),
            applied: replica.applied.index(),
            state_version: replica.reader.state_version(),
            digests: replica.applied.digests(),
            voters: view.voters(),
            voter_sets: view.voter_sets().to_vec(),
            learners: view.learners().collect(),
            settled: !view.is_changing(),
            serving: self.readiness.is_serving(),
            was_slow: replica.vitals.has_finding(),
            is_short_of_space: replica.log.is_short(),
        }
    }
}
