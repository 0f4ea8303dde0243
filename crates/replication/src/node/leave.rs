//! A node that stops: whether it may, and how one without a data directory gives its vote up.
//!
//! Diskless voters give up their votes one at a time. Each tries for 3 s, or up to 2 minutes if the
//! others could lose their quorum.

use std::sync::Arc;
use std::time::Duration;

use canary::Canary;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};
use transport::env::fatal::Fatal;

use crate::members::Members;
use crate::members::error::MemberError;
use crate::members::fitness::Going;
use crate::members::plan::MemberChange;
use crate::members::stops::{last_copy, undecided};
use crate::node::Node;
use crate::node::life::NodeState;
use crate::node::outlook::Outlook;

impl Node {
    /// Marks this node as stopping, if the other voters prove that they can take over. Cancel safe.
    ///
    /// # Errors
    ///
    /// [`MemberError::Refused`], also if there is no proof in time.
    pub fn ask_to_stop(&self) -> BoxFuture<'_, Result<(), MemberError>> {
        Box::pin(async move {
            let members = &self.members;
            if members.stops.is_stopping() {
                return Ok(());
            }
            let id = members.identity().id;
            members.stops.note_request();
            let _announced = members.stops.announce(id);
            let going = if members.identity().on_disk { Going::Stops } else { Going::StopsForGood };
            let facts = Arc::clone(self.facts());
            let check = async move {
                facts.ask_self();
                if has_last_copy(&facts.members) {
                    return Err(last_copy());
                }
                facts.members.check_stop(id, going).await
            };
            let limit = members.replica.timing.stop_check();
            let begun = Instant::now();
            let checked = timeout(limit, self.on_raft_thread(check.boxed())).await.ok().flatten();
            // A proof from before a pause of this process is out of date.
            let checked = checked.filter(|_| begun.elapsed() < limit);
            checked.unwrap_or_else(|| Err(undecided()))?;
            self.announce_stop();
            Ok(())
        })
    }

    /// Marks this node as stopping without a check, so that no other stop counts on it.
    pub fn announce_stop(&self) {
        self.members.stops.decide();
    }

    /// Takes no more writes, and gives up this replica's vote if its memory ends with the process: its id never comes back,
    /// and the quorum would have to do without it for ever. The last voter stays.
    ///
    /// Several nodes may leave at the same moment, the leader among them. So a refusal is not
    /// final.
    pub fn leave(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.client.parts.writer.batcher.drain();
            let identity = self.members.identity();
            let is_removed = *self.state.borrow() == NodeState::Dead(Fatal::Removed);
            if is_removed || identity.on_disk {
                return;
            }
            let mut refusal = "there was no answer in time".to_owned();
            let leave = async {
                while 1 < self.view().voters.len() || self.view().learners.contains(&identity.id) {
                    match self.change_members(MemberChange::Leave { id: identity.id }, false).await
                    {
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
            let has_left = tokio::select! {
                biased;
                has_left = leave => has_left,
                // The reply to the request that has succeeded may be lost.
                fatal = self.stopped() => fatal == Fatal::Removed,
                () = self.hold_quorum() => false,
            };
            let replica = &self.members.replica;
            let voters = self.view().voters;
            if has_left {
                tracing::info!("left the cluster");
            } else if !voters.contains(&identity.id) || !replica.peers.has_others(identity.id) {
                // A node that was always alone stops as silently as memcached.
            } else if voters.len() == 1 {
                let items = replica.reader.stats().items;
                tracing::warn!(
                    items,
                    "this was the last voter, and it has no disk: the items are gone"
                );
            } else if Outlook::of(&self.members).staying != 0 {
                tracing::info!("this node keeps its vote: {refusal}");
            } else {
                tracing::warn!(
                    "no other voter answers and stays: unless one does, the items are gone"
                );
            }
        })
    }

    /// Resolves when the attempts to leave have lasted long enough. They go on for longer if the
    /// voters that stay would have no quorum beside this node's vote.
    async fn hold_quorum(&self) {
        let replica = &self.members.replica;
        let begun = Instant::now();
        // The successor may be stopping as well, so that one transfer can fail.
        let least = 3 * replica.timing.transfer();
        loop {
            sleep(replica.timing.call()).await;
            // After a failed transfer, only a stopping voter may have the log to be elected.
            if replica.contact.lacks_quorum(&replica.timing) {
                replica.stand_again();
            }
            let view = replica.view();
            let is_needed =
                view.voters().contains(&view.id()) && Outlook::of(&self.members).needs_vote();
            if least.max(if is_needed { HOLD_MAX } else { Duration::ZERO }) <= begun.elapsed() {
                return;
            }
        }
    }
}

/// Whether the items would end with this node, although other nodes have left that may be back soon.
fn has_last_copy(members: &Members) -> bool {
    let (replica, view) = (&members.replica, members.replica.view());
    !members.identity().on_disk
        && view.voters() == [view.id()].into()
        && replica.reader.stats().items != 0
        && !members.absent.list(&view).is_empty()
        && !Outlook::of(members).has_successor
}

const LEAVE_AGAIN: Duration = Duration::from_millis(20);
/// Ends the attempts if the cluster keeps refusing them. systemd gives up after 90 s by default.
const HOLD_MAX: Duration = Duration::from_secs(120);
