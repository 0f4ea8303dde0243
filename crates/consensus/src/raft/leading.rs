//! The state that counts only while this replica leads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use transport::timing::Timing;

use crate::raft::append_stream::registry::AppendStreams;
use crate::raft::catch_up::CatchUps;
use crate::raft::confirmations::Confirmations;
use crate::raft::guests::Guests;
use crate::raft::lease::Lease;
use crate::raft::peers::Peers;
use crate::raft::quiet::Quiet;

/// A leader's right to answer reads, and its traffic to the followers.
#[derive(Debug)]
pub struct Leading {
    /// The read lease.
    pub lease: Lease,
    /// The followers' confirmations, on which the lease rests.
    pub(crate) confirmations: Confirmations,
    /// The highest commit index that has left this node in a message to a follower.
    announced: AtomicU64,
    /// The streams to the followers.
    pub streams: Arc<AppendStreams>,
    /// The throttles of followers that catch up.
    pub catch_ups: Arc<CatchUps>,
    /// The streams of agents and other clusters.
    pub guests: Guests,
    /// Whether clients use the cluster.
    pub quiet: Quiet,
    /// Whether this leader sends no heartbeats for now.
    pub(super) is_silent: AtomicBool,
    gap_ms: AtomicU64,
}

impl Leading {
    pub(super) fn new(lease: Lease, peers: &Arc<Peers>, timing: Timing) -> Self {
        Self {
            lease,
            confirmations: Confirmations::default(),
            announced: AtomicU64::new(0),
            streams: Arc::new(AppendStreams::new(Arc::clone(peers))),
            catch_ups: Arc::new(CatchUps::new(Arc::clone(peers), timing)),
            guests: Guests::default(),
            quiet: Quiet::new(),
            is_silent: AtomicBool::new(false),
            gap_ms: AtomicU64::new(0),
        }
    }

    /// The index up to which a follower may have applied this leader's log, and shown it to readers.
    pub(crate) fn announced(&self) -> u64 {
        self.announced.load(Ordering::Acquire)
    }

    pub(super) fn announce(&self, commit: u64) {
        self.announced.fetch_max(commit, Ordering::AcqRel);
    }

    /// Milliseconds without a leader before this node led for the last time; 0 if it did not
    /// follow another leader just before.
    pub fn gap_ms(&self) -> u64 {
        self.gap_ms.load(Ordering::Relaxed)
    }

    pub(super) fn set_gap(&self, gap: Option<Duration>) {
        let ms = |gap: Duration| u64::try_from(gap.as_millis()).unwrap_or(u64::MAX).max(1);
        self.gap_ms.store(gap.map_or(0, ms), Ordering::Relaxed);
    }
}
