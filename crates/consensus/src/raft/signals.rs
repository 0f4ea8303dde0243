//! Signals between the replicas of a group, beside the log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;
use transport::timing::Timing;

use crate::raft::addresses::AddressBook;
use crate::raft::append_stream::registry::AppendStreams;
use crate::raft::catch_up::CatchUps;
use crate::raft::confirmations::Confirmations;
use crate::raft::disk_space::DiskSpace;
use crate::raft::lease::Lease;
use crate::raft::pasts::Pasts;
use crate::raft::patience::Patience;
use crate::raft::quiet::Quiet;
use crate::raft::removals::Removals;
use crate::raft::reversions::Reversions;
use crate::raft::view::RaftView;
use crate::raft::vitals::Vitals;

/// The signals as this replica knows them.
#[derive(Debug)]
pub struct Signals {
    /// The addresses at which members are reached.
    pub addresses: AddressBook,
    /// The followers that are catching up.
    pub catch_ups: Arc<CatchUps>,
    /// The followers' confirmations of this leader.
    pub confirmations: Confirmations,
    /// Which disks are short of space.
    pub disk_space: DiskSpace,
    /// The leader's lease.
    pub lease: Lease,
    /// How far the logs of restarted replicas reach.
    pub pasts: Pasts,
    /// The adaptive election timeout.
    pub patience: Patience,
    /// Whether clients use the cluster.
    pub quiet: Quiet,
    /// The leader's streams to its followers.
    pub streams: Arc<AppendStreams>,
    /// The members that were removed, and why.
    pub removals: Removals,
    pub(super) reversions: Reversions,
    /// The signs that a node is slow.
    pub vitals: Vitals,
    /// Every member has the log up to this index, as the leader says.
    common: AtomicU64,
    /// The highest commit index that has left this node in a message to a follower.
    announced: AtomicU64,
    /// Milliseconds without a leader before this node led; 0 if it has never followed another
    /// leader.
    gap_ms: AtomicU64,
    /// Whether this node is shutting down: it neither stands for election nor takes leadership.
    is_retiring: AtomicBool,
    /// Whether this leader sends no heartbeats for now.
    silent: AtomicBool,
    /// Notified at each heartbeat of a leader.
    pub heartbeat_heard: Notify,
    /// Notified when a message looks late, which may mean that this node's clock is ahead.
    pub late_message: Notify,
    /// Notified each time that `Duties` looks at the group.
    looked: Notify,
}

impl Signals {
    /// `reads_by_lease`: see [`Lease::is_used`].
    pub fn new(timing: &Timing, reads_by_lease: bool) -> Self {
        Self {
            addresses: AddressBook::default(),
            catch_ups: Arc::new(CatchUps::new(*timing)),
            confirmations: Confirmations::default(),
            disk_space: DiskSpace::default(),
            lease: Lease::new(reads_by_lease),
            pasts: Pasts::default(),
            patience: Patience::new(timing.heartbeat, timing.lease),
            quiet: Quiet::new(),
            streams: Arc::default(),
            removals: Removals::default(),
            reversions: Reversions::default(),
            vitals: Vitals::new(timing.noticeable()),
            common: AtomicU64::new(0),
            announced: AtomicU64::new(0),
            gap_ms: AtomicU64::new(0),
            is_retiring: AtomicBool::new(false),
            silent: AtomicBool::new(false),
            heartbeat_heard: Notify::new(),
            late_message: Notify::new(),
            looked: Notify::new(),
        }
    }

    /// Wakes the tasks that wait in [`Signals::next_look`].
    pub fn look(&self) {
        self.looked.notify_waiters();
    }

    /// Waits until `Duties` looks at the group again, after `pause` at the earliest. Another timer
    /// would wake an idle node more often.
    pub async fn next_look(&self, pause: Duration) {
        let begun = Instant::now();
        loop {
            self.looked.notified().await;
            if pause <= begun.elapsed() {
                return;
            }
        }
    }

    /// The index up to which every member has the log; no follower will ask for entries before it.
    pub fn common(&self) -> u64 {
        self.common.load(Ordering::Relaxed)
    }

    /// Sets the index that [`Signals::common`] returns.
    pub(crate) fn set_common(&self, index: u64) {
        self.common.store(index, Ordering::Relaxed);
    }

    /// The index up to which a follower may have applied this leader's log, and shown it to readers.
    pub(crate) fn announced(&self) -> u64 {
        self.announced.load(Ordering::Acquire)
    }

    pub(super) fn announce(&self, commit: u64) {
        self.announced.fetch_max(commit, Ordering::AcqRel);
    }

    /// Notes how much of the log each member has, as this leader sees it.
    pub fn note_logs(&self, view: &RaftView) {
        for (id, index) in view.replicas().filter(|(id, _)| *id != view.id()) {
            // A follower that has acknowledged nothing may not have heard of this leader's term.
            if index != 0 {
                self.pasts.note(id, view.term(), index);
            }
        }
        self.set_common(view.replicas().map(|(_, index)| index).min().unwrap_or_default());
    }

    /// Milliseconds without a leader before this node led for the last time.
    pub fn gap_ms(&self) -> u64 {
        self.gap_ms.load(Ordering::Relaxed)
    }

    /// Notes for how long there was no leader before this node.
    pub(crate) fn set_gap(&self, gap: Duration) {
        let ms = u64::try_from(gap.as_millis()).unwrap_or(u64::MAX);
        self.gap_ms.store(ms.max(1), Ordering::Relaxed);
    }

    /// Sets whether this leader sends no heartbeats, so that the others can elect another leader.
    pub fn set_silent(&self, silent: bool) {
        self.silent.store(silent, Ordering::Relaxed);
    }

    pub(super) fn is_silent(&self) -> bool {
        self.silent.load(Ordering::Relaxed)
    }

    /// Notes that this node is shutting down.
    pub(super) fn retire(&self) {
        self.is_retiring.store(true, Ordering::Release);
    }

    /// Whether this node is shutting down.
    pub fn is_retiring(&self) -> bool {
        self.is_retiring.load(Ordering::Acquire)
    }
}
