//! Returns leadership to a voter with a higher `--leader-priority`.
//!
//! ```text
//!   look: obstacles by the records ──▶ probation ──▶ ask the voters anew ──▶ transfer
//! ```
//!
//! Priorities travel with the roll call, and all other state is in the leader's memory.
//!
//! No voter is fit while the voters change or a member loads a snapshot. An unknown priority ranks
//! as 0. Repeated attempts back off, because a node may crash or be slow only while it leads.

mod probation;

use std::collections::BTreeSet;

use consensus::raft::peers::Records;
use consensus::raft::view::RaftView;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use transport::pb;
use transport::peer::member::ReplicaId;

use self::probation::Probation;
use crate::members::Members;
use crate::members::fitness::Fitness;
use crate::members::successor::{Field, Need, outranking};

/// This node's priority, and what it remembers as a leader about higher ones.
pub(crate) struct Priority {
    own: u32,
    watch: Mutex<Watch>,
}

#[derive(Default)]
struct Watch {
    probation: Probation,
    /// The time of the last look, and the commit index then.
    looked: Option<(Instant, u64)>,
    /// The term of the last look, and why the preferred member did not lead.
    delay: Option<(u64, String)>,
    /// The term for which an operator has chosen this leader.
    suspended_in: Option<u64>,
}

impl Priority {
    pub(super) fn new(own: u32) -> Self {
        Self { own, watch: Mutex::default() }
    }

    pub(crate) fn report(&self, view: &RaftView) -> pb::Priority {
        let watch = self.watch.lock();
        let is_current = |term| view.leads() && term == view.term();
        let delay = watch.delay.as_ref().filter(|(term, _)| is_current(*term));
        pb::Priority {
            value: self.own,
            delay: delay.map(|(_, why)| why.clone()).unwrap_or_default(),
            is_suspended: watch.suspended_in.is_some_and(is_current),
        }
    }
}

impl Members {
    /// Looks at the members that outrank this leader, and returns those that may take over now.
    pub(crate) fn due_preferred(
        &self,
        view: &RaftView,
        records: &Records,
    ) -> Option<BTreeSet<ReplicaId>> {
        let (timing, now) = (&self.replica.timing, Instant::now());
        let watch = &mut *self.priority.watch.lock();
        if watch.looked.is_some_and(|(at, _)| now < at + timing.call()) {
            return None;
        }
        let (_, committed) = watch.looked.replace((now, view.commit_index()))?;
        let preferred = outranking(view, records, self.priority.own);
        if preferred.is_empty() || watch.suspended_in == Some(view.term()) {
            watch.delay = None;
            watch.probation.restart();
            return None;
        }
        let fitness = &Fitness::of(&self.recorded(), timing);
        let field = Field { view, records, fitness, lately: timing.call() };
        let fit = preferred.iter().copied().filter(|id| field.obstacle(*id, committed).is_none());
        let length = watch.probation.length(timing.probation, now);
        let passed = watch.probation.observe(view.term(), fit, length, now);

        let first = *preferred.first()?;
        let waits = || format!("it must first stay fit for {} s", length.as_secs());
        let why = field.obstacle(first, committed).map_or_else(waits, str::to_owned);
        let delay = format!("{} does not lead because {why}", view.member(first)?.name);
        if watch.delay.as_ref().is_none_or(|(_, before)| *before != delay) {
            tracing::info!(target: "details", "the preferred node {delay}");
        }
        watch.delay = Some((view.term(), delay));
        (!passed.is_empty()).then_some(passed)
    }

    /// Transfers leadership to the best of the voters that have `passed` their probation in `term`.
    pub(crate) async fn return_leadership(&self, term: u64, passed: BTreeSet<ReplicaId>) {
        let Ok(successor) = self.choose_successor(&Need::Preferred(passed)).await else { return };
        let view = self.replica.view();
        // The voter may have restarted with another priority since the last roll call.
        let preferred = outranking(&view, &self.replica.peers.of(&view), self.priority.own);
        if view.term() != term
            || !preferred.contains(&successor.id)
            || self.priority.report(&view).is_suspended
        {
            return;
        }
        self.priority.watch.lock().probation.note_transfer(Instant::now());
        let name = &successor.member.name;
        tracing::info!("transferring leadership to {name}: it has a higher leader priority");
        if let Err(error) = self.transfer(successor).await {
            tracing::warn!(%error, "cannot transfer leadership to the preferred node");
        }
    }

    /// Ignores higher priorities for the rest of this leader's term. Without any, nothing is
    /// suspended, so that a forgotten transfer does not defeat priorities that are set later.
    pub(super) fn suspend_priorities(&self, view: &RaftView) {
        if !outranking(view, &self.replica.peers.of(view), self.priority.own).is_empty()
            && self.priority.watch.lock().suspended_in.replace(view.term()) != Some(view.term())
        {
            tracing::info!("leader priorities are suspended: an operator has chosen this leader");
        }
    }

    /// Tells the new leader `name` that an operator has chosen it, by a transfer to itself.
    pub(crate) async fn confirm_leader(&self, name: &str) {
        let view = self.replica.view();
        if self.priority.own == 0 && outranking(&view, &self.replica.peers.of(&view), 0).is_empty()
        {
            return;
        }
        let is_told = async || {
            if name == self.identity().me().name {
                return self.move_leader(name).await.is_ok();
            }
            let (leader, voters) = (self.replica.view().leader(), self.replica.other_voters());
            match voters.iter().find(|it| Some(it.id) == leader && it.member.name == name) {
                Some(leader) => self.ask_to_move(leader, name.to_owned()).await.is_ok(),
                None => false,
            }
        };
        // The old leader may have learnt of its successor before this node.
        let told = timeout(self.replica.timing.transfer(), async {
            while !is_told().await {
                sleep(self.replica.timing.heartbeat).await;
            }
        });
        if told.await.is_err() {
            tracing::warn!("{name} has not confirmed that it leads: leader priorities still apply");
        }
    }
}
