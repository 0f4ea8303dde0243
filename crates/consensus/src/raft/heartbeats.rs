//! The stream of heartbeats to one follower.
//!
//! openraft sends no heartbeat while it waits for a reply, so `Link` abandons each after one
//! interval. openraft also refuses writes when no quorum has replied within a lease. On a full or
//! long link every reply takes longer, so the reply to an earlier heartbeat stands in for the
//! newest. Reads do not rely on openraft's view: see `confirmations`.

use std::collections::VecDeque;

use tokio::sync::mpsc;
use tokio::time::sleep_until;
use transport::pb;
use transport::peer::call::Messages;
use transport::peer::member::ReplicaId;

use crate::raft::confirmations::Message;
use crate::raft::network::{AppendResult, Closed, Network, refused, unreachable};
use crate::raft::types::AppendRequest;

pub(super) struct Heartbeats {
    requests: mpsc::Sender<pb::AppendRequest>,
    replies: Messages<pb::AppendReply>,
    /// Oldest first; all but the last are abandoned.
    unanswered: VecDeque<Message>,
}

impl Heartbeats {
    pub(super) fn new(
        requests: mpsc::Sender<pb::AppendRequest>,
        replies: Messages<pb::AppendReply>,
    ) -> Self {
        Self { requests, replies, unanswered: VecDeque::new() }
    }

    /// Sends a heartbeat to `target`, and returns the answer for openraft. Cancel safe.
    pub(super) async fn exchange(
        &mut self,
        request: AppendRequest,
        network: &Network,
        target: ReplicaId,
    ) -> AppendResult {
        let timing = &network.channels.timing;
        let newest = Message::new(request.vote.leader_id);
        let request = pb::AppendRequest { only_lease: true, ..network.message(request) };
        self.requests.try_send(request).map_err(|_| unreachable(Closed))?;
        self.unanswered.push_back(newest);
        let (due, mut is_followed) = (newest.sent_at + timing.heartbeat * 3 / 4, false);
        loop {
            let reply = tokio::select! {
                biased;
                reply = self.replies.message() => reply.map_err(refused)?,
                () = sleep_until(due), if is_followed => return Ok(Ok(None)),
            };
            let reply = reply.ok_or_else(|| unreachable(Closed))?;
            let answered = self.unanswered.pop_front();
            let round_trip = answered.map(|message| message.sent_at.elapsed()).unwrap_or_default();
            network.vitals.note(round_trip);
            network.leading.catch_ups.hear(target, round_trip, || network.log.appended());
            if self.unanswered.is_empty() {
                return network.hear(reply, answered, target);
            }
            is_followed = answered
                .is_some_and(|message| message.sent_at.elapsed() < timing.proof())
                && network.hear(reply, answered, target)?.is_ok();
        }
    }
}
