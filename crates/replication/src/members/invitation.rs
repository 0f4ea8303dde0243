//! The state of a node without a cluster: why it waits, and which node has invited it.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use engine::HolderId;
use parking_lot::Mutex;
use tokio::time::Instant;
use transport::peer::member::ReplicaId;

/// For this long, a node gives up a cluster that it formed alone when its old cluster calls,
/// because a network may come up late. Later, the operator must have noticed the new cluster.
const JUST_BEGUN: Duration = Duration::from_secs(600);
/// A cluster that misses a node, or another cluster, calls several times a second.
const MISSED_FOR: Duration = Duration::from_secs(5);

/// The state of a node that seeks a cluster: written by the formation and the peer server, read by
/// `status`.
#[derive(Debug, Default)]
pub(crate) struct JoinState {
    reason: Mutex<String>,
    invitation: Mutex<Option<Invitation>>,
    /// The age of the cluster that this node formed alone, if any, and when that age was noted.
    began_alone: Mutex<Option<(Duration, Instant)>>,
    /// The last call of another cluster that misses this node: the caller's address, and when it
    /// came.
    missed_by: Mutex<Option<(String, Instant)>>,
    /// The cluster that a caller's map of the keys has at this address, and when the call came.
    expected_as: Mutex<Option<(HolderId, Instant)>>,
    /// Why the last call of a node with another protocol was refused, and when it came.
    foreign_call: Mutex<Option<(String, Instant)>>,
    /// Replicas reached at the addresses that the operator gave.
    met: Mutex<BTreeSet<ReplicaId>>,
    /// Whether the options let this node form a cluster without any other.
    pub(crate) needs_nobody: AtomicBool,
    pub(super) is_named: AtomicBool,
}

/// An invitation to join a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Invitation {
    /// The peer address to join through.
    pub(crate) join: String,
    /// The name of the voter whose vote this node is to take; empty: the one of the same name, or
    /// none.
    pub(crate) replaces: String,
    /// The address at which the cluster has reached this node; empty if the cluster did not send
    /// it.
    pub(crate) peer: String,
}

impl JoinState {
    /// Sets the reason for waiting, which continues the word "waiting", and logs it if it has
    /// changed. The reason is empty once the node has a cluster.
    pub(crate) fn explain(&self, reason: String) {
        let mut current = self.reason.lock();
        if *current != reason {
            if !reason.is_empty() {
                tracing::info!("waiting {reason}");
            }
            *current = reason;
        }
    }

    /// The reason why this node waits; empty: it does not wait.
    pub(crate) fn reason(&self) -> String {
        self.reason.lock().clone()
    }

    /// Notes that this node began a cluster alone, and how long `ago`.
    pub(crate) fn begin_alone(&self, ago: Duration) {
        *self.began_alone.lock() = Some((ago, Instant::now()));
    }

    /// Whether this node has begun a cluster alone a short time ago.
    pub(crate) fn has_just_begun_alone(&self) -> bool {
        let begun = *self.began_alone.lock();
        begun.is_some_and(|(ago, at)| ago.saturating_add(at.elapsed()) < JUST_BEGUN)
    }

    /// Notes that the cluster of `peer` expects this node, which stays in its own cluster.
    pub(crate) fn miss(&self, peer: String) {
        let before = self.missed_by.lock().replace((peer, Instant::now()));
        if let (None, Some(note)) = (before, self.missed()) {
            tracing::warn!("{note}");
        }
    }

    /// A message for the operator, while another cluster misses this node.
    pub(crate) fn missed(&self) -> Option<String> {
        let missed_by = self.missed_by.lock();
        let (peer, _) = missed_by.as_ref().filter(|(_, at)| at.elapsed() < MISSED_FOR)?;
        Some(format!(
            "There are two clusters: the one of {peer} misses this node, which has been alone in \
             another one for more than {} minutes. Keep the one whose items are needed: start the \
             nodes of the other one without their data directories.",
            JUST_BEGUN.as_secs() / 60
        ))
    }

    /// Notes that a node has called whose protocol this one does not speak.
    pub(crate) fn note_foreign_call(&self, why: String) {
        *self.foreign_call.lock() = Some((why, Instant::now()));
    }

    /// Why such a call was refused, if one has come lately. Its cluster may miss this node, so a new
    /// cluster here would report false misses.
    pub(super) fn foreign_call(&self) -> Option<String> {
        self.foreign_call.lock().clone().filter(|(_, at)| at.elapsed() < MISSED_FOR).map(|it| it.0)
    }

    /// Notes that a caller's map of the keys has the cluster `holder` at this node's address.
    pub(crate) fn expect_as(&self, holder: HolderId) {
        *self.expected_as.lock() = Some((holder, Instant::now()));
    }

    /// Whether a caller has lately expected another cluster than `own` at this node's address.
    pub(crate) fn replaces_holder(&self, own: u64) -> bool {
        self.expected_as.lock().is_some_and(|(id, at)| id != own && at.elapsed() < MISSED_FOR)
    }

    /// Notes the replicas that were reached at the addresses that the operator gave.
    pub(crate) fn meet(&self, replicas: BTreeSet<ReplicaId>) {
        *self.met.lock() = replicas;
    }

    /// Whether the last round reached `replica` at an address that the operator gave.
    pub(crate) fn has_met(&self, replica: ReplicaId) -> bool {
        self.met.lock().contains(&replica)
    }

    /// Replaces an earlier invitation. Only the first invitation is logged, because several members
    /// may invite in turn, for as long as no leader can take this node in.
    pub(crate) fn invite(&self, invitation: Invitation) {
        let mut current = self.invitation.lock();
        if current.is_none() {
            tracing::info!("invited into the cluster of {}", invitation.join);
        }
        *current = Some(invitation);
    }

    /// The last invitation.
    pub(crate) fn invitation(&self) -> Option<Invitation> {
        self.invitation.lock().clone()
    }
}
