//! Confirmations of this leader by its followers, with the time at which the confirmed message was
//! sent.
//!
//! A follower that accepts a message will not vote for another candidate for the length of a lease,
//! and has not done so before. So a quorum of answers to messages sent after a moment proves that
//! no other leader had committed anything by then (Raft dissertation 6.4).
//!
//! Streams are answered in order, so each answer is matched to exactly one message here. openraft
//! (`last_quorum_acked`, `ReadPolicy`) counts an answer for every message that ends at the same
//! entry. A leader that stalls between two such messages, and is replaced meanwhile, would count
//! the first answer for the second message and serve stale reads:
//! `crates/sim/regressions/221-answer-counted-twice.toml`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use canary::Canary;
use openraft::ServerState;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::Instant;
use transport::peer::member::ReplicaId;

use crate::raft::quorum::majority;
use crate::raft::types::{LeaderId, LogId, Metrics};

/// The latest confirmation of each follower.
#[derive(Debug, Default)]
pub(crate) struct Confirmations {
    last: Mutex<BTreeMap<ReplicaId, Message>>,
    /// For how long each follower votes for no other candidate after it has accepted a message.
    promises: Mutex<BTreeMap<ReplicaId, Duration>>,
    changed: Notify,
}

/// An append: the leader that sent it, and the time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Message {
    pub(super) leader: LeaderId,
    pub(super) sent_at: Instant,
}

impl Message {
    /// A message that `leader` is about to send.
    pub(super) fn new(leader: LeaderId) -> Self {
        Self { leader, sent_at: Instant::now() }
    }
}

impl Confirmations {
    /// Notes that `follower` has accepted `message`.
    pub(crate) fn confirm(&self, follower: ReplicaId, message: Message, lease: Duration) {
        self.promises.lock().insert(follower, lease);
        let mut last = self.last.lock();
        last.retain(|_, known| message.leader <= known.leader);
        let known = last.entry(follower).or_insert(message);
        if (known.leader, known.sent_at) < (message.leader, message.sent_at) {
            *known = message;
        }
        drop(last);
        self.changed.notify_waiters();
    }

    /// The shortest lease that a follower grants, and at most `own`. Nodes may have different
    /// options, as they do while an operator changes them one by one.
    pub(crate) fn lease(&self, metrics: &Metrics, own: Duration) -> Duration {
        let promises = self.promises.lock();
        let voters = metrics.membership_config.membership().voter_ids();
        let granted = voters.filter_map(|id| promises.get(&id)).copied().min();
        granted.map_or(own, |lease| lease.min(own))
    }

    /// The longest lease that a follower grants.
    pub(crate) fn longest_lease(&self, metrics: &Metrics) -> Duration {
        let promises = self.promises.lock();
        let voters = metrics.membership_config.membership().voter_ids();
        voters.filter_map(|id| promises.get(&id)).copied().max().unwrap_or_default()
    }

    /// Whether `follower` has accepted a message that was sent within `limit`.
    pub(crate) fn is_fresh(&self, follower: ReplicaId, limit: Duration) -> bool {
        self.last.lock().get(&follower).is_some_and(|message| message.sent_at.elapsed() < limit)
    }

    /// Resolves at the next confirmation.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// The latest send time up to which a quorum has confirmed this leader; `None` if this node
    /// does not lead, or has not applied an entry of its own term.
    pub(crate) fn quorum(&self, metrics: &Metrics, now: Instant) -> Option<Instant> {
        let is_own = |last: LogId| last.leader_id == metrics.vote.leader_id;
        metrics.last_applied.is_some_and(is_own).then(|| self.followed(metrics, now))?
    }

    /// As [`Confirmations::quorum`], also while the leader waits for its first commit.
    pub(crate) fn followed(&self, metrics: &Metrics, now: Instant) -> Option<Instant> {
        (metrics.state == ServerState::Leader && metrics.vote.committed).then_some(())?;
        let leader = metrics.vote.leader_id;
        let last = self.last.lock();
        let sent_at = |id: &ReplicaId| match last.get(id) {
            _ if *id == metrics.id => Some(now),
            Some(message) if message.leader == leader => Some(message.sent_at),
            Some(_) | None => None,
        };
        let configs = metrics.membership_config.membership().get_joint_config();
        // In a change of the voters both sets must agree; `None` is less than any time.
        let confirmed = configs.iter().map(|voters| latest_of_majority(voters, sent_at));
        if Canary::OneMajority.is_planted() {
            return confirmed.max().flatten();
        }
        confirmed.min().flatten()
    }
}

/// The latest time that a majority of `voters` has reached.
fn latest_of_majority(
    voters: &BTreeSet<ReplicaId>,
    reached: impl Fn(&ReplicaId) -> Option<Instant>,
) -> Option<Instant> {
    let mut times: Vec<_> = voters.iter().filter_map(reached).collect();
    times.sort_unstable_by(|one, other| other.cmp(one));
    times.get(majority(voters.len()).checked_sub(1)?).copied()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use transport::peer::member::Member;

    use super::*;
    use crate::raft::types::{LogId, Membership, StoredMembership, Vote};

    const LEASE: Duration = Duration::from_millis(75);

    fn message(term: u64, sent_at: Instant) -> Message {
        Message { leader: LeaderId { term, node_id: 1 }, sent_at }
    }

    #[test]
    fn a_majority_has_reached_the_time_of_its_slowest() {
        let begin = Instant::now();
        let after = |secs| begin + Duration::from_secs(secs);
        let voters = BTreeSet::from([1, 2, 3, 4, 5]);
        let times = BTreeMap::from([(1, after(9)), (3, after(5)), (4, after(7))]);
        assert_eq!(latest_of_majority(&voters, |id| times.get(id).copied()), Some(after(5)));
        let times = BTreeMap::from([(1, after(9)), (4, after(7))]);
        assert_eq!(latest_of_majority(&voters, |id| times.get(id).copied()), None);
    }

    /// Followers that have not heard of the change may elect a leader by the old majority alone.
    #[test]
    fn while_the_voters_change_both_majorities_must_agree() {
        let (leader, begin) = (LeaderId { term: 3, node_id: 1 }, Instant::now());
        let configs: Vec<BTreeSet<ReplicaId>> = vec![[1, 2, 3].into(), [1, 3, 4].into()];
        let nodes: BTreeMap<_, _> = (1..=4).map(|id| (id, Member::default())).collect();
        let membership = Membership::new(configs, nodes).unwrap();
        let mut metrics = Metrics::new_initial(1);
        metrics.state = ServerState::Leader;
        metrics.vote = Vote { leader_id: leader, committed: true };
        metrics.last_applied = Some(LogId::new(leader, 7));
        metrics.membership_config = Arc::new(StoredMembership::new(None, membership));
        let confirmations = Confirmations::default();
        confirmations.confirm(4, message(3, begin), LEASE);
        assert_eq!(confirmations.quorum(&metrics, begin), None, "a majority of the new ones only");
        confirmations.confirm(3, message(3, begin), LEASE);
        assert_eq!(confirmations.quorum(&metrics, begin), Some(begin));
    }

    #[test]
    fn what_another_leader_sent_confirms_nobody() {
        let begin = Instant::now();
        let confirmations = Confirmations::default();
        confirmations.confirm(7, message(2, begin), LEASE);
        confirmations.confirm(8, message(3, begin), LEASE);
        assert_eq!(confirmations.last.lock().keys().copied().collect::<Vec<_>>(), [8]);
        confirmations.confirm(8, message(2, begin + Duration::from_secs(1)), LEASE);
        assert_eq!(confirmations.last.lock()[&8].leader.term, 3);
    }
}
