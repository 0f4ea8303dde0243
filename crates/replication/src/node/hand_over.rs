//! A stopping voter without a data directory serves until another node has a copy and its vote.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use canary::Canary;
use consensus::raft::peers::Removal;
use futures_util::FutureExt as _;
use tokio::time::{Instant, sleep};
use transport::peer::member::ReplicaId;

use crate::members::Members;
use crate::node::Node;
use crate::status::Reporter;

/// The cluster, as a stopping voter sees it.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Outlook {
    /// The voters that answer and are not stopping.
    pub(super) staying: usize,
    /// A standby or a learner is on its way to a vote.
    pub(super) has_successor: bool,
    /// A standby or a learner has fallen silent during this stop. It may only have paused.
    has_lost_successor: bool,
    /// The voters that stay are fewer than `--voters`.
    is_short: bool,
    has_quorum: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wait {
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
        let seats = members.seats(&view);
        let stays = |id: &&ReplicaId| {
            let record = replica.peers.get(**id);
            **id != view.id()
                && record.failure.is_none()
                && record.said.is_some_and(|it| !it.leaves)
        };
        let is_changing = 1 < view.voter_sets().len() || !view.is_settled();
        Self {
            staying: view.voter_sets().first().into_iter().flatten().filter(stays).count(),
            has_successor: !members.standbys.waiting(&view).is_empty()
                || view.learners().any(|id| !is_leaving(members, id))
                || matches!(view.voter_sets(), [old, new] if !new.is_subset(old)),
            has_lost_successor: false,
            is_short: seats.voters().free(members.voters_max()) != 0 || is_changing,
            has_quorum: !replica.contact.is_isolated(&replica.timing),
        }
    }

    fn wait(self) -> Wait {
        match self {
            Self { staying: 0, has_successor: true, has_quorum: true, .. } => Wait::Indefinitely,
            Self { staying: 0, has_successor: true, .. }
            | Self { staying: 0, has_lost_successor: true, .. }
            | Self { has_successor: true, is_short: true, has_quorum: true, .. } => Wait::Briefly,
            _ => Wait::No,
        }
    }
}

fn is_leaving(members: &Members, id: ReplicaId) -> bool {
    members.replica.peers.get(id).said.is_some_and(|said| said.leaves)
}

/// The furthest that any copy has come, so that one which starts over shows no progress.
#[derive(Debug, Default)]
struct HighWater {
    loaded_items: u64,
    least_lag: Option<u64>,
}

impl HighWater {
    /// Takes the items that a learner has of its snapshot, and the entries that it lacks.
    fn rises(&mut self, loaded_items: u64, lag: u64) -> bool {
        let rises = self.loaded_items < loaded_items || self.least_lag.is_none_or(|it| lag < it);
        self.loaded_items = self.loaded_items.max(loaded_items);
        self.least_lag = Some(self.least_lag.unwrap_or(lag).min(lag));
        rises
    }
}

impl Node {
    /// Marks this node as stopping. If its items end with the process, it then waits for a standby or
    /// a learner to become a voter, and calls `on_progress` whenever a copy has advanced.
    pub async fn hand_over(&self, on_progress: impl Fn() + Send + 'static) {
        self.announce_stop();
        let reporter = Arc::clone(self.reporter());
        let wait = async move {
            let members = &reporter.members;
            if !members.replica.view().voters().contains(&members.identity().id) {
                members.withdraw_standby().await;
            } else if members.leaves() {
                await_successor(&reporter, on_progress).await;
            }
        };
        tokio::select! {
            biased;
            _ = self.stopped() => {}
            _ = self.on_raft_thread(wait.boxed()) => {}
        }
    }
}

async fn await_successor(reporter: &Reporter, on_progress: impl Fn()) {
    let replica = &reporter.members.replica;
    let hurries = Canary::LastCopiesGiveUp.is_planted();
    let mut until = Instant::now() + PATIENCE;
    let mut high_water = HighWater::default();
    let mut learners = BTreeSet::new();
    let mut standbys = BTreeSet::new();
    for round in 0_u64.. {
        let answers = reporter.ask_members().await;
        for learner in answers.iter().filter(|answer| !answer.voter) {
            learners.insert(learner.id);
            let Some(said) = learner.reply() else { continue };
            let lag = replica.applied.index().saturating_sub(said.applied);
            if high_water.rises(said.loaded_items, lag) {
                on_progress();
            }
        }
        learners.retain(|id| !is_leaving(&reporter.members, *id));
        let view = replica.view();
        standbys.extend(reporter.members.standbys.waiting(&view));
        standbys.retain(|name| view.members().all(|(_, member)| member.name != *name));
        let has_lost_successor = standbys.iter().any(|it| reporter.members.standbys.is_silent(it))
            || learners.iter().any(|id| replica.peers.get(*id).removal == Some(Removal::Silent));
        match (Outlook { has_lost_successor, ..Outlook::of(&reporter.members) }).wait() {
            Wait::Indefinitely if !hurries => until = Instant::now() + PATIENCE,
            Wait::Briefly | Wait::Indefinitely if Instant::now() < until => {}
            Wait::No | Wait::Briefly | Wait::Indefinitely => return,
        }
        if round == 0 {
            tracing::info!("waiting until another node has taken this node's vote");
        }
        sleep(LOOK_AGAIN).await;
    }
}

/// Leaves time for the rest of the shutdown within the 30 s that Kubernetes grants by default.
pub(super) const PATIENCE: Duration = Duration::from_secs(20);
const LOOK_AGAIN: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_copies_wait_without_a_limit() {
        let alone = Outlook { is_short: true, has_quorum: true, ..Outlook::default() };
        let last = Outlook { has_successor: true, ..alone };
        let cases = [
            (alone, Wait::No),
            (last, Wait::Indefinitely),
            (Outlook { has_quorum: false, ..last }, Wait::Briefly),
            (Outlook { has_lost_successor: true, ..alone }, Wait::Briefly),
            (Outlook { staying: 1, has_lost_successor: true, ..alone }, Wait::No),
            (Outlook { staying: 1, ..last }, Wait::Briefly),
            (Outlook { staying: 1, has_quorum: false, ..last }, Wait::No),
            (Outlook { staying: 3, is_short: false, ..last }, Wait::No),
        ];
        for (outlook, want) in cases {
            assert_eq!(outlook.wait(), want, "{outlook:?}");
        }
    }

    #[test]
    fn a_copy_that_starts_over_is_no_progress() {
        let mut high_water = HighWater::default();
        let steps =
            [(10, 900), (50, 950), (0, 960), (50, 970), (60, 980), (0, 30), (0, 40), (0, 5)];
        let rises = steps.map(|(items, lag)| high_water.rises(items, lag));
        assert_eq!(rises, [true, true, false, false, true, true, false, true]);
    }
}
