//! Keeps the log short: in memory by its length, on disk by snapshots.
//!
//! The log in memory keeps up to 7 MiB that every member has, and grows to a tenth of `-m` for a
//! lagging one. Writers then wait up to 500 ms for live followers, but not again for one that
//! stays slow.
//!
//! On disk, a longer log would save writes but slow restarts. A snapshot that does not fit is
//! deleted and retried every second, while the log grows and `status` warns.

mod patience;
mod turns;

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use consensus::lead::backpressure::Backpressure;
use consensus::raft::replica::{Replica, Stopped};
use consensus::raft::storage::snapshot_file::{Latest, SnapshotStore};
use consensus::raft::view::RaftView;
use tokio::time::{sleep, timeout};
use transport::peer::member::ReplicaId;

use self::patience::Patience;
use self::turns::Turns;

/// Keeps the log in memory short: nothing that every member has is kept for long.
///
/// While a follower is behind, the log grows. When it has almost reached its limit, writers are
/// slowed down for a moment, so that a live follower can catch up. After that, the follower needs a
/// snapshot. A follower that has proved slow must catch up by itself before writers wait for it
/// again.
pub(crate) struct MemoryTrimmer {
    pub(crate) replica: Arc<Replica>,
    /// Bytes of the log that stay although all replicas have them.
    pub(crate) bytes_usual: usize,
    /// Limit of the log in bytes, unless a follower is catching up.
    pub(crate) bytes_max: usize,
    pub(crate) backpressure: Arc<Backpressure>,
    pub(crate) patience: Patience,
}

impl MemoryTrimmer {
    /// Runs until raft stops.
    pub(crate) async fn run(mut self) {
        loop {
            let room = (self.bytes_usual / 4 * 3).saturating_sub(self.replica.log.bytes());
            self.replica.log.grown(room as u64).await;
            if self.replica.log.bytes() < self.bytes_usual / 4 * 3 {
                continue;
            }
            self.patience.forgive(|| {
                let recent = self.replica.log.purge_point(self.bytes_usual / 4).unwrap_or(0);
                laggards(&self.replica.view(), recent)
            });
            let common = self.replica.log.purge_point(self.bytes_usual / 2);
            let common = common.filter(|point| *point <= self.replica.peers.common());
            if let Some(point) = common
                && self.purge(point).await.is_err()
            {
                return;
            }
            let limit = self.limit();
            if common.is_some() || self.replica.log.bytes() < limit - self.bytes_max / 4 {
                // Raft purges asynchronously, and scanning the log is too costly to repeat at once.
                sleep(PURGE_PAUSE).await;
                continue;
            }
            let Some(mut point) = self.replica.log.purge_point(limit - self.bytes_max / 2) else {
                continue;
            };
            let (has_ended, late) = self.hold_writers(point).await;
            self.patience.record(late, &laggards(&self.replica.view(), point));
            if !has_ended {
                // The follower starts over, and writers must not wait for it again at once.
                point = self.replica.log.purge_point(limit / 2).unwrap_or(point);
            }
            self.report_laggards(&self.replica.view(), point);
            if self.purge(point).await.is_err() {
                return;
            }
            self.replica.outrun_followers(point);
            sleep(PURGE_PAUSE).await;
        }
    }

    /// The limit of the log. A snapshot is of no use without the entries that follow it, so during a
    /// catch-up, the log may have half the size of the cache.
    fn limit(&self) -> usize {
        let Replica { peers, reader, timing, .. } = &*self.replica;
        if !peers.any(|it| it.is_catching_up() && it.answered_within(timing.voter_gone())) {
            return self.bytes_max;
        }
        usize::try_from(reader.settings().memory_limit / 2)
            .unwrap_or(usize::MAX)
            .max(self.bytes_max)
    }

    /// openraft purges only entries that a snapshot covers. This snapshot is a view, which is
    /// dropped at once.
    async fn purge(&self, point: u64) -> Result<(), Stopped> {
        self.replica.make_snapshot().await?;
        self.replica.purge(point).await
    }

    /// Lets writers wait for the followers that lack `point`, for a limited time. Returns whether
    /// all have it now, and those for which the wait was noticeable.
    async fn hold_writers(&self, point: u64) -> (bool, BTreeSet<ReplicaId>) {
        let timing = &self.replica.timing;
        let mut waiting = pin!(timeout(timing.slow_follower(), self.wait_for_followers(point)));
        if let Ok(ended) = timeout(timing.alive_within(), &mut waiting).await {
            return (ended.is_ok(), BTreeSet::new());
        }
        let late = laggards(&self.replica.view(), point);
        (waiting.await.is_ok(), late)
    }

    /// Waits until all live followers have the entries up to `point`. Meanwhile, writers are slowed
    /// down. When the log has reached its limit, writers are stopped, but only for followers that
    /// have answered this leader.
    async fn wait_for_followers(&self, point: u64) {
        let hold = self.backpressure.slow_down();
        let lately = self.replica.timing.alive_within();
        let may_be_there = |view: &RaftView, id| {
            self.replica.peers.get(id).takes_entries(lately, Some(view.leader_id()))
        };
        let too_long = async {
            while self.replica.log.bytes() < self.limit() {
                self.replica.log.grown(1).await;
            }
        };
        tokio::select! {
            biased;
            () = self.caught_up(point, may_be_there) => return,
            () = too_long => {}
        }
        self.backpressure.stop(&hold);
        self.caught_up(point, |_, id| self.is_live(id)).await;
    }

    /// Waits until every follower for which `counts` is true has the entries up to `index`.
    async fn caught_up(&self, index: u64, counts: impl Fn(&RaftView, ReplicaId) -> bool) {
        let mut changes = self.replica.watch();
        let is_awaited = |id| self.needs(id, index) && self.patience.waits_for(id);
        let has_index = |view: &RaftView| {
            index
                <= slowest_matched(view, |id| id != view.id() && is_awaited(id) && counts(view, id))
        };
        while !has_index(&self.replica.view()) {
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Logs which followers need entries up to `point`, which are about to be purged.
    fn report_laggards(&self, view: &RaftView, point: u64) {
        let laggards = view.replicas().filter(|(id, matched)| *id != view.id() && *matched < point);
        for (id, matched) in laggards.filter(|(id, _)| self.is_live(*id) && self.needs(*id, point))
        {
            let name = view.member(id).map(|member| member.name.as_str()).unwrap_or_default();
            let lag = view.last_index().saturating_sub(matched);
            tracing::warn!(
                "{name} is {lag} entries behind, more than the log keeps: sending a snapshot"
            );
        }
    }

    /// Whether `id` will ask for the entry `index`, which it does not if its snapshot covers it.
    fn needs(&self, id: ReplicaId, index: u64) -> bool {
        self.replica.peers.get(id).snapshot_index < index
    }

    /// Whether `id` receives entries at the moment.
    fn is_live(&self, id: ReplicaId) -> bool {
        self.replica.peers.get(id).takes_entries(self.replica.timing.alive_within(), None)
    }
}

/// Keeps the log on disk short: writes a snapshot whenever the log has grown by `snapshot_every`
/// bytes and by at least half of the last snapshot, or at the last of its [`Turns`] before. Then
/// removes the entries before it that no live follower needs, and the others at a later turn.
///
/// Once in `erase_every`, it does so however short the log is, and begins a new segment before, so
/// that deleted items leave the disk of a quiet cluster.
pub(crate) async fn trim_disk_log(
    replica: Arc<Replica>,
    snapshots: Arc<SnapshotStore>,
    snapshot_every: u64,
    erase_every: Duration,
) {
    let (log, mut changes) = (&replica.log, replica.watch());
    // The log of earlier runs counts, or a restart would put off a snapshot until the disk is full.
    let inherited = log.disk_bytes_after(snapshots.latest().index);
    let mut covered = 0;
    let mut turns = Turns::new();
    let mut unpurged = None;
    // The replica's id is random, so that the members of a cluster erase at different times.
    let erase_ms = u64::try_from(erase_every.as_millis()).unwrap_or(u64::MAX).max(1);
    let round = || (replica.clock.now().0 + replica.view().id() % erase_ms) / erase_ms;
    let mut erased_round = round();
    loop {
        if let Some(saved) = unpurged {
            let Ok(point) = purge_behind(&replica, saved).await else { return };
            unpurged.take_if(|saved| saved.index <= point);
        }
        let period = snapshot_every.max(snapshots.latest().bytes / 2);
        if std::mem::replace(&mut erased_round, round()) < erased_round {
            log.end_segment();
            log.grown(1).await;
            let last = replica.view().last_index();
            while replica.applied.index() < last.min(replica.view().last_index()) {
                if changes.changed().await.is_err() {
                    return;
                }
            }
        } else if let missing @ 1.. = period.saturating_sub(inherited + log.appended() - covered)
            && !turns.wait(&replica, missing, period).await
        {
            continue;
        }
        let appended = inherited + log.appended();
        let before = snapshots.latest();
        let saved = loop {
            if replica.make_snapshot().await.is_err() {
                return;
            }
            // The request is repeated, because openraft ignores it if nothing was applied since the
            // last snapshot, or while one is being written.
            let saved = snapshots.newer_than(before.index);
            if let Ok(saved) = timeout(SNAPSHOT_ASKED_EVERY, saved).await {
                break saved;
            }
        };
        covered = appended;
        // openraft purges nothing that it does not know to be in a snapshot.
        while replica.view().snapshot_index() < saved.index {
            if changes.changed().await.is_err() {
                return;
            }
        }
        unpurged = Some(saved);
    }
}

/// Purges the log on disk as far as `saved` and the followers allow, and returns that index.
async fn purge_behind(replica: &Replica, saved: Latest) -> Result<u64, Stopped> {
    let mut point = saved.index;
    let cut = DISK_LOG_BYTES_MAX.max(2 * saved.bytes) < replica.log.disk_bytes();
    if !cut {
        let (view, lately) = (replica.view(), replica.timing.leader_gone());
        let counts = |id| id == view.id() || replica.peers.get(id).answered_within(lately);
        point = point.min(slowest_matched(&view, counts));
    }
    replica.purge(point).await?;
    if cut {
        replica.outrun_followers(point);
    }
    Ok(point)
}

/// The followers that lack entries up to `index`.
fn laggards(view: &RaftView, index: u64) -> BTreeSet<ReplicaId> {
    let lacking = view.replicas().filter(|(id, matched)| *id != view.id() && *matched < index);
    lacking.map(|(id, _)| id).collect()
}

/// The lowest matched index of the replicas for which `counts` is true; `u64::MAX` on a node that
/// does not lead.
fn slowest_matched(view: &RaftView, counts: impl Fn(ReplicaId) -> bool) -> u64 {
    let replicas = view.replicas().filter(|(id, _)| counts(*id));
    replicas.map(|(_, matched)| matched).min().unwrap_or(u64::MAX)
}

const SNAPSHOT_ASKED_EVERY: Duration = Duration::from_secs(10);
/// Entries that a live follower lacks stay until the log on disk is as long as this, or as two
/// snapshots.
const DISK_LOG_BYTES_MAX: u64 = 1024 * 1024 * 1024;
const PURGE_PAUSE: Duration = Duration::from_millis(5);
