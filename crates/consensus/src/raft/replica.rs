//! This replica: the interface to openraft for the folders above, and the state that its tasks
//! share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use engine::Applied;
use futures_util::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{ClientWriteResult, VoteRequest};
use openraft::type_config::alias::WatchReceiverOf;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use transport::env::fatal::FatalSignal;
use transport::env::loading::Loading;
use transport::env::world::Offload;
use transport::pb::check_request::What;
use transport::peer::channels::Channels;
use transport::peer::contact::LeaderContact;
use transport::peer::leader::{Leader, LeaderWatch};
use transport::peer::member::{Member, ReplicaId};
use transport::timing::Timing;

use crate::apply::applied::AppliedIndex;
use crate::raft::config::options;
use crate::raft::disk_space::DiskSpace;
use crate::raft::error::StartError;
use crate::raft::leading::Leading;
use crate::raft::network::Network;
use crate::raft::patience::Patience;
use crate::raft::peers::Peers;
use crate::raft::responder::StampedResponder;
use crate::raft::state_machine::StateMachine;
use crate::raft::storage::Storage;
use crate::raft::storage::log::ReplicaLog;
use crate::raft::storage::snapshot_file::SnapshotStore;
use crate::raft::types::{BatchEntry, EntryResult, LogId, Metrics, SnapshotData, TypeConfig, Vote};
use crate::raft::view::RaftView;
use crate::raft::vitals::Vitals;
use crate::time::clock::ClusterClock;
use crate::time::stamps::Stamp;

pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// The replica of this node, shared by its tasks.
pub struct Replica {
    pub(super) raft: Raft,
    /// One record of each member.
    pub peers: Arc<Peers>,
    /// The lease, and the traffic to the followers.
    pub leading: Arc<Leading>,
    /// How long this replica waits for a silent leader.
    pub patience: Arc<Patience>,
    /// The signs that this node is slow.
    pub vitals: Arc<Vitals>,
    /// Whether there is room for writes.
    pub disk_space: Arc<DiskSpace>,
    is_retiring: AtomicBool,
    members_changed: watch::Receiver<()>,
    /// The log and the vote.
    pub log: ReplicaLog,
    /// `None` without a data directory.
    pub snapshots: Option<Arc<SnapshotStore>>,
    /// The connections to peers.
    pub channels: Arc<Channels>,
    /// The timeouts.
    pub timing: Timing,
    /// Cluster time.
    pub clock: Arc<ClusterClock>,
    /// How far the log is applied.
    pub applied: Arc<AppliedIndex>,
    /// The items.
    pub reader: engine::Reader,
    /// Who leads.
    pub leader: LeaderWatch,
    /// When a leader and a quorum were last heard.
    pub contact: Arc<LeaderContact>,
    /// The reason to stop, once there is one.
    pub fatal: FatalSignal,
    /// Runs expensive work off the raft thread.
    pub offload: Offload,
    /// The progress of loading the state.
    pub loading: Loading,
}

/// Raft has stopped, and never goes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("raft has stopped")]
pub struct Stopped;

fn stopped<E>(_: E) -> Stopped {
    Stopped
}

impl Replica {
    /// Starts raft on `storage`, with elections disabled. Also returns the sender that publishes
    /// the leader.
    pub fn open(
        storage: &Storage,
        network: Network,
        state_machine: StateMachine,
        loading: Loading,
    ) -> BoxFuture<'_, Result<(Self, watch::Sender<Leader>), StartError>> {
        Box::pin(async move {
            let Network {
                channels,
                clock,
                log,
                offload,
                peers,
                leading,
                patience,
                vitals,
                disk_space,
            } = network.clone();
            let (id, timing) = (channels.identity.id, channels.timing);
            let (applied, reader) = state_machine.read_handles();
            let options = options(&timing)?;
            // Raft applies the committed entries after the snapshot before it returns.
            let raft = tokio::select! {
                biased;
                raft = Raft::new(id, options, network, log.clone(), state_machine) => raft,
                never = storage.report_replay(&applied, &loading) => match never {},
            };
            let raft = raft.map_err(|error| storage.error(&error))?;
            let (sender, leader) = LeaderWatch::new(view(&raft).current_leader());
            let (contact, fatal) = (Arc::new(LeaderContact::new()), FatalSignal::new());
            let replica = Self {
                members_changed: watch_members(&raft),
                raft,
                peers,
                leading,
                patience,
                vitals,
                disk_space,
                is_retiring: AtomicBool::new(false),
                log,
                snapshots: storage.disk.as_ref().map(|disk| Arc::clone(&disk.snapshots)),
                channels,
                timing,
                clock,
                applied,
                reader,
                leader,
                contact,
                fatal,
                offload,
                loading,
            };
            Ok((replica, sender))
        })
    }
    /// The group as this replica sees it now.
    pub fn view(&self) -> RaftView {
        view(&self.raft)
    }

    /// Follows everything that openraft reports, which changes with each entry.
    pub fn watch(&self) -> Watch {
        Watch(Reports::All(self.raft.metrics()))
    }

    /// Follows changes of the leader and of the members.
    pub fn watch_members(&self) -> Watch {
        Watch(Reports::Members(self.members_changed.clone()))
    }

    /// Waits until `is_so` is true of the leader and the members. False if raft has stopped before.
    pub async fn wait_until(&self, is_so: impl Fn(&RaftView) -> bool) -> bool {
        let mut changes = self.watch_members();
        while !is_so(&self.view()) {
            if changes.changed().await.is_err() {
                return false;
            }
        }
        true
    }

    /// Waits until raft reports a fatal error, and says which.
    pub async fn died(&self) -> String {
        let mut changes = self.watch_members();
        loop {
            if let Err(fatal) = &self.raft.metrics().borrow_watched().running_state {
                return fatal.to_string();
            }
            if changes.changed().await.is_err() {
                return "the raft task has stopped".to_owned();
            }
        }
    }

    /// Hands a batch to the log under the time of its stamp; batches keep the order of these calls.
    pub(crate) async fn propose(&self, stamp: Stamp, body: Bytes) -> Result<Proposed, Stopped> {
        let proposal = BatchEntry { stamped_at: stamp.at(), body };
        let (responder, proposed) = StampedResponder::new(stamp);
        // If tokio made this task yield here, a later batch of the same stream could overtake.
        let write = self.raft.client_write_ff(proposal, Some(responder));
        tokio::task::unconstrained(write).await.map_err(stopped)?;
        Ok(Proposed(proposed))
    }

    /// Forms a new group of these members.
    pub fn initialize(
        &self,
        members: BTreeMap<ReplicaId, Member>,
    ) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(
            async move { self.raft.initialize(members).await.map_err(|error| error.to_string()) },
        )
    }

    /// Sets whether raft's own timer may make this replica stand for election. On a leader, that
    /// would end a transfer after one election timeout.
    pub fn allow_elections(&self, allowed: bool) {
        let allowed = allowed && !self.is_retiring() && !self.is_electing();
        let config = self.raft.runtime_config();
        // Each call wakes raft.
        if config.is_elect_enabled() != allowed {
            config.elect(allowed);
        }
    }

    /// Whether an election that this replica takes part in may still wait for disks or messages.
    fn is_electing(&self) -> bool {
        self.log.is_electing(self.timing.vote()) || self.patience.awaits_ballots()
    }

    /// For how long the disk has been stuck, if it is.
    pub fn disk_stuck(&self) -> Option<Duration> {
        Some(self.log.waited_for()).filter(|waited| self.timing.disk_stuck() <= *waited)
    }

    /// Whether this replica has known no quorum for so long that it turns new clients away.
    pub fn is_isolated(&self) -> bool {
        self.contact.is_isolated(&self.timing)
    }

    /// Whether reads fail on this replica, because it lacks committed entries. A read must have
    /// timed out, so a replica that is only slow does not count. With a stuck disk, a shorter wait
    /// is proof enough, and a load balancer can then move the readers before they get an error.
    ///
    /// At worst, this stays true for one budget during which reads would have succeeded late.
    pub fn is_behind(&self) -> bool {
        self.applied.is_behind(self.disk_stuck().map(|_| self.timing.disk_stuck()))
    }

    /// Whether this replica leads, although its disk is stuck or full.
    pub fn needs_heir(&self) -> bool {
        (self.disk_space.is_short() || self.disk_stuck().is_some())
            && self.leader.current() == Leader::Me
    }

    /// Stands for no election any more and takes no leadership, because this node is about to end.
    pub fn retire(&self) {
        self.is_retiring.store(true, Ordering::Release);
        self.raft.runtime_config().elect(false);
    }

    /// Ends [`Replica::retire`], because the cluster may have no other candidate.
    pub fn stand_again(&self) {
        self.is_retiring.store(false, Ordering::Release);
    }

    /// Whether [`Replica::retire`] is in force.
    pub fn is_retiring(&self) -> bool {
        self.is_retiring.load(Ordering::Acquire)
    }

    /// Sets whether this leader sends no heartbeats, so that the others can elect another leader.
    /// They are told, because they would wait for a leader that has been late before.
    pub fn set_silent(&self, is_silent: bool) {
        if self.leading.is_silent.swap(is_silent, Ordering::Relaxed) || !is_silent {
            return;
        }
        for peer in self.other_voters() {
            let (channels, limit) = (Arc::clone(&self.channels), self.timing.call());
            tokio::spawn(async move {
                channels.check(&peer, Some(What::FallsSilent(true)), limit).await.ok()
            });
        }
    }

    /// Stands for election now, unless an election may be under way.
    pub async fn campaign(&self) -> Result<(), Stopped> {
        if self.is_electing() {
            return Ok(());
        }
        self.raft.trigger().elect(true).await.map_err(stopped)
    }

    /// Asks the voter `to` to take leadership over. This replica steps down if no other one leads
    /// in time. openraft's own timeout would leave it the leader until it wins a pre-vote, and its
    /// followers grant no lease any more.
    pub async fn transfer_to(self: &Arc<Self>, to: ReplicaId) -> Result<(), Stopped> {
        let (replica, view) = (Arc::clone(self), self.view());
        // The successor does not take over before it has the whole log.
        self.leading.streams.hurry(view.last_index());
        // A task, because the caller may be cancelled.
        tokio::spawn(async move {
            tokio::time::sleep(replica.timing.transfer()).await;
            replica.step_down(view.term()).await;
        });
        self.raft.trigger().transfer_leader(to).await.map_err(stopped)
    }

    /// Ends this replica's leadership of `term`, so that it can stand for election again.
    async fn step_down(&self, term: u64) {
        let view = self.view();
        if !view.leads() || view.term() != term {
            return;
        }
        tracing::warn!("no other node has taken leadership over: stepping down");
        let _withdrawn = self.leading.lease.withdraw();
        // openraft has no call for this. A vote for a replica that does not exist elects nobody,
        // and in the same term it disturbs no leader that has been elected meanwhile.
        let vote = Vote::new(term, ReplicaId::MAX);
        let last_log_id = Some(LogId::new(view.leader_id(), view.last_index()));
        let leadership_transfer_from = Some(view.0.vote);
        let _ = self.raft.vote(VoteRequest { vote, last_log_id, leadership_transfer_from }).await;
    }

    /// Sends a heartbeat to all followers now, unless this leader is silent.
    pub async fn send_heartbeat(&self) -> Result<(), Stopped> {
        if self.leading.is_silent.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.raft.trigger().heartbeat().await.map_err(stopped)
    }

    /// Triggers a snapshot of the applied state. openraft purges nothing that no snapshot covers.
    pub async fn make_snapshot(&self) -> Result<(), Stopped> {
        self.raft.trigger().snapshot().await.map_err(stopped)
    }

    /// Drops the log up to and including the entry `index`, which counts from 1.
    pub async fn purge(&self, index: u64) -> Result<(), Stopped> {
        self.raft.trigger().purge_log(index.saturating_sub(1)).await.map_err(stopped)
    }

    /// Gives up on followers that need entries up to `index` from the log: they get a snapshot.
    pub fn outrun_followers(&self, index: u64) {
        self.leading.streams.cut(index.saturating_sub(1));
    }

    /// A frozen view of this replica's state.
    pub fn freeze(&self) -> BoxFuture<'_, Result<engine::Frozen, String>> {
        Box::pin(async move {
            let snapshot = self.raft.get_snapshot().await.map_err(|error| error.to_string())?;
            match snapshot.map(|snapshot| snapshot.snapshot) {
                Some(SnapshotData::Frozen(frozen)) => Ok(*frozen),
                Some(SnapshotData::Restored(..) | SnapshotData::Saved) | None => {
                    Err("the state machine returned no snapshot".to_owned())
                }
            }
        })
    }

    /// The latest send time up to which a quorum has confirmed this leader; `None` if this node
    /// does not lead, or has not applied an entry of its own term.
    pub fn confirmed_at(&self, view: &RaftView, now: Instant) -> Option<Instant> {
        self.leading.confirmations.quorum(&view.0, now)
    }

    /// As [`Replica::confirmed_at`], also before the first commit. It proves nothing to a reader.
    pub fn followed_at(&self, view: &RaftView, now: Instant) -> Option<Instant> {
        self.leading.confirmations.followed(&view.0, now)
    }

    /// The shortest lease that a follower grants, and at most `own`.
    pub fn granted_lease(&self, view: &RaftView, own: Duration) -> Duration {
        self.leading.confirmations.lease(&view.0, own)
    }

    /// The longest time for which a follower may wait for this leader, by its own options.
    pub fn longest_patience(&self, view: &RaftView) -> Duration {
        Patience::most_with(
            self.leading.confirmations.longest_lease(&view.0).max(self.timing.lease),
        )
    }

    /// The time from which the leader's next message is overdue.
    pub fn overdue(&self) -> Instant {
        self.contact.heard() + self.patience.next() * 3 / 2
    }

    /// Whether all followers have accepted a message of the last `period`, which makes a heartbeat
    /// needless. A quiet leader looks too seldom to skip one, and a catch-up needs them all.
    pub fn are_all_in_touch(&self, view: &RaftView, period: Duration) -> bool {
        let Leading { confirmations, quiet, catch_ups, .. } = &*self.leading;
        quiet.interval().is_none()
            && !catch_ups.is_under_way()
            && view.members().all(|(id, _)| id == view.id() || confirmations.is_fresh(id, period))
    }

    /// Decides how often this leader sends heartbeats. They are rare only while all members answer,
    /// because a leader that misses a member must notice soon whether it still has a quorum.
    pub fn set_pace(&self, view: &RaftView) {
        let Self { leading, peers, timing, .. } = self;
        let would_wait =
            |id| id == view.id() || peers.get(id).answered_within(timing.alive_within());
        let all_would_wait = view.members().all(|(id, _)| would_wait(id))
            // The rate of a catch-up follows the heartbeats.
            && !leading.catch_ups.is_under_way();
        let lease = self.granted_lease(view, timing.lease);
        let interval = all_would_wait.then(|| timing.quiet_heartbeat(lease));
        leading.quiet.look(timing.quiet_after, interval);
    }

    /// Stops Raft, and waits until it has stopped.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let _ = self.raft.shutdown().await;
        })
    }
}

fn view(raft: &Raft) -> RaftView {
    RaftView(raft.metrics().borrow_watched().clone())
}

/// Signals changes of the vote, the role, the leader and the members, until raft stops. openraft
/// reports them together with the time of the last append, which would wake every watcher.
fn watch_members(raft: &Raft) -> watch::Receiver<()> {
    let (mut reports, (sender, changes)) = (raft.server_metrics(), watch::channel(()));
    tokio::spawn(async move {
        let mut known = None;
        while reports.changed().await.is_ok() {
            let mut report = reports.borrow_watched().clone();
            report.last_leader_contact = None;
            if known.as_ref() != Some(&report) {
                known = Some(report);
                sender.send_replace(());
            }
        }
    });
    changes
}

/// A batch that was handed to raft.
pub(crate) struct Proposed(oneshot::Receiver<ClientWriteResult<TypeConfig>>);

impl Proposed {
    /// The result of applying the batch. `None`: the batch was not appended, or its fate is
    /// unknown; it may be sent again, because each number of an origin is applied once.
    pub(crate) async fn applied(self) -> Option<Applied> {
        match self.0.await.ok()?.ok()?.data {
            EntryResult::Applied(applied) => Some(applied),
            EntryResult::Nothing => Some(Applied::Forgotten),
        }
    }
}

/// Watches openraft's metrics for changes.
pub struct Watch(Reports);

enum Reports {
    All(WatchReceiverOf<TypeConfig, Metrics>),
    Members(watch::Receiver<()>),
}

impl Watch {
    /// Waits for the next change.
    pub async fn changed(&mut self) -> Result<(), Stopped> {
        match &mut self.0 {
            Reports::All(metrics) => metrics.changed().await.map_err(stopped),
            Reports::Members(changes) => changes.changed().await.map_err(stopped),
        }
    }
}

#[cfg(test)]
mod tests;
