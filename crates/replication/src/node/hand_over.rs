//! A stopping voter without a data directory serves until another node has a copy and its vote.
//!
//! The voter extends systemd's timeout only when a copy gets further than any before it, so that a
//! copy which keeps starting over cannot hold a shutdown up.
//!
//! If all voters that stay are new, the node later waits until every agent has asked for the
//! members again. That takes up to 5 s, or 12 s if an agent has just vanished.
//!
//! A stopping voter's vote counts as free, so the cluster briefly has one voter more instead of one
//! fewer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use canary::Canary;
use consensus::raft::peers::Removal;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};
use transport::peer::member::ReplicaId;

use crate::facts::NodeFacts;
use crate::members::Members;
use crate::node::Node;
use crate::node::outlook::{Outlook, PATIENCE, Wait, is_leaving, staying};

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

/// The standbys and learners that have been seen during this stop.
#[derive(Debug, Default)]
struct Successors {
    standbys: BTreeSet<String>,
    learners: BTreeSet<ReplicaId>,
    high_water: HighWater,
}

impl Successors {
    /// Reads the records, and returns whether a copy has advanced.
    fn advance(&mut self, members: &Members) -> bool {
        let replica = &members.replica;
        let view = replica.view();
        self.learners.extend(view.learners());
        self.learners.retain(|id| !is_leaving(members, *id));
        self.standbys.extend(members.standbys.waiting(&view));
        self.standbys.retain(|name| view.members().all(|(_, member)| member.name != *name));
        let mut has_advanced = false;
        for said in view.learners().filter_map(|id| replica.peers.get(id).said) {
            let lag = replica.applied.index().saturating_sub(said.applied);
            has_advanced |= self.high_water.rises(said.loaded_items, lag);
        }
        has_advanced
    }

    fn has_silent(&self, members: &Members) -> bool {
        let removal = |id| members.replica.peers.get(id).removal;
        self.standbys.iter().any(|name| members.standbys.is_silent(name))
            || self.learners.iter().any(|id| removal(*id) == Some(Removal::Silent))
    }
}

impl Node {
    /// Marks this node as stopping. If its items end with the process, it then waits for a standby or
    /// a learner to become a voter, and calls `on_progress` whenever a copy has advanced.
    pub fn hand_over(&self, on_progress: impl Fn() + Send + Sync + 'static) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.announce_stop();
            let facts = Arc::clone(self.facts());
            let wait = async move {
                let members = &facts.members;
                if !members.replica.view().voters().contains(&members.identity().id) {
                    members.withdraw_standby().await;
                } else if members.leaves() {
                    await_successor(&facts, on_progress).await;
                }
            };
            tokio::select! {
                biased;
                _ = self.stopped() => {}
                _ = self.on_raft_thread(wait.boxed()) => {}
            }
        })
    }

    /// Since when agents can know a voter that stays; `None` if they have always known one, or this
    /// node keeps its vote. Ask before [`Node::leave`], after which no member answers this node.
    pub fn successors_arrived_at(&self) -> Option<Instant> {
        let members = &self.members;
        let arrived_at = |id| members.replica.peers.get(id).arrived_at;
        staying(members).into_iter().map(arrived_at).min().flatten().filter(|_| members.leaves())
    }

    /// Waits until each agent has asked for the members since `time`. An agent asks only every few
    /// seconds, and may know no other address. This node answers even after it has left.
    pub async fn await_agents(&self, time: Instant) {
        let unaware = || self.facts().agents.without_call_since(time);
        if let Some(agent) = unaware() {
            tracing::info!(agent, "waiting until all agents know the new voters");
        }
        while unaware().is_some() {
            sleep(LOOK_AGAIN).await;
        }
    }
}

async fn await_successor(facts: &NodeFacts, on_progress: impl Fn()) {
    let (members, hurries) = (&facts.members, Canary::LastCopiesGiveUp.is_planted());
    let mut until = Instant::now() + PATIENCE;
    let mut successors = Successors::default();
    let mut waits = || {
        if successors.advance(members) {
            on_progress();
        }
        let has_lost_successor = successors.has_silent(members);
        match (Outlook { has_lost_successor, ..Outlook::of(members) }).wait() {
            Wait::Indefinitely if !hurries => until = Instant::now() + PATIENCE,
            Wait::Briefly | Wait::Indefinitely => {}
            Wait::No => return false,
        }
        Instant::now() < until
    };
    for round in 0_u64.. {
        // The records of the roll call are enough to keep waiting, but not to go.
        facts.ask_members().await;
        if !waits() {
            return;
        }
        if round == 0 {
            tracing::info!("waiting until another node has taken this node's vote");
        }
        while waits() {
            sleep(LOOK_AGAIN).await;
        }
    }
}

const LOOK_AGAIN: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_that_starts_over_is_no_progress() {
        let mut high_water = HighWater::default();
        let steps =
            [(10, 900), (50, 950), (0, 960), (50, 970), (60, 980), (0, 30), (0, 40), (0, 5)];
        let rises = steps.map(|(items, lag)| high_water.rises(items, lag));
        assert_eq!(rises, [true, true, false, false, true, true, false, true]);
    }
}
