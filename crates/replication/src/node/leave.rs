//! A node that stops: whether it may, and how one without a data directory passes its vote on.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use canary::Canary;
use futures_util::FutureExt as _;
use tokio::time::{Instant, sleep, timeout};
use transport::env::fatal::Fatal;

use crate::members::error::MemberError;
use crate::members::plan::MemberChange;
use crate::node::Node;
use crate::node::life::NodeState;
use crate::status::Reporter;

impl Node {
    /// Whether the cluster keeps its quorum when this node ends.
    ///
    /// # Errors
    ///
    /// [`MemberError::Refused`], with the number of voters that would remain.
    pub async fn check_end(&self) -> Result<(), MemberError> {
        let (reporter, leaves) = (Arc::clone(self.reporter()), self.is_in_memory());
        let checked = self.on_raft_thread(async move { reporter.check_end(leaves).await }.boxed());
        checked.await.unwrap_or(Ok(()))
    }

    /// Waits until a standby or a learner has become a voter in this node's place, if there is one
    /// and this node's items end with the process. The node serves clients meanwhile.
    ///
    /// Gives up after 20 s, unless this is the last voter.
    pub async fn hand_over(&self) {
        let is_serving = *self.state.borrow() == NodeState::Serving;
        if !is_serving || !self.is_in_memory() || self.members.leaves.swap(true, Ordering::Relaxed)
        {
            return;
        }
        let reporter = Arc::clone(self.reporter());
        let wait = async move {
            let (begun, mut is_logged) = (Instant::now(), false);
            let is_last = || reporter.members.replica.view().voters().len() == 1;
            while awaits_successor(&reporter) && (begun.elapsed() < HAND_OVER_MAX || is_last()) {
                if !std::mem::replace(&mut is_logged, true) {
                    tracing::info!("waiting until another node has taken this node's vote");
                }
                sleep(LOOK_AGAIN).await;
                reporter.ask_members().await;
            }
        };
        tokio::select! {
            biased;
            _ = self.stopped() => {}
            _ = self.on_raft_thread(wait.boxed()) => {}
        }
    }

    /// Gives up this replica's vote if its memory ends with the process: its id never comes back,
    /// and the quorum would have to do without it for ever. The last voter stays.
    ///
    /// Several nodes may leave at the same moment, the leader among them. So a refusal is not
    /// final.
    pub(super) async fn leave(&self) {
        let id = self.members.identity().id;
        let is_removed = *self.state.borrow() == NodeState::Dead(Fatal::Removed);
        if is_removed || !self.is_in_memory() {
            return;
        }
        let mut refusal = "there was no answer in time".to_owned();
        let leave = async {
            while 1 < self.view().voters.len() {
                match self.change_members(MemberChange::Leave { id }, false).await {
                    Ok(_) | Err(MemberError::Unknown(_)) => return true,
                    Err(error) => refusal = error.to_string(),
                }
                if Canary::LeaverGivesUp.is_planted() {
                    return false;
                }
                sleep(LEAVE_AGAIN).await;
            }
            false
        };
        // The successor may be stopping as well, so that one transfer can fail.
        let limit = 3 * self.members.replica.timing.transfer();
        match timeout(limit, leave).await {
            Ok(true) => tracing::info!("left the cluster"),
            Ok(false) | Err(_) if self.view().voters.len() < 2 => {}
            Ok(false) | Err(_) => tracing::info!("this node keeps its vote: {refusal}"),
        }
    }

    /// Whether this replica's state is lost when the process ends.
    fn is_in_memory(&self) -> bool {
        self.storage.disk.is_none()
    }
}

/// Whether the voters that stay are too few, and a node is on its way to a vote. Without a quorum,
/// none can get one.
fn awaits_successor(reporter: &Reporter) -> bool {
    let (members, replica) = (&reporter.members, &reporter.members.replica);
    let view = replica.view();
    let seats = members.seats(&view);
    // The leader removes a learner that has died.
    let is_coming = !members.standbys.waiting(&view).is_empty() || view.learners().count() != 0;
    let is_short = seats.voters().free(members.voters_max()) != 0 || 1 < view.voter_sets().len();
    is_coming && is_short && !replica.contact.is_isolated(&replica.timing)
}

/// Leaves time for the rest of the shutdown within the 30 s that Kubernetes grants by default.
const HAND_OVER_MAX: Duration = Duration::from_secs(20);
const LOOK_AGAIN: Duration = Duration::from_millis(100);
const LEAVE_AGAIN: Duration = Duration::from_millis(20);
