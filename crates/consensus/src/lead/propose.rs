//! Stamps and proposes batches on the leader, and returns their verdicts.

use bytes::Bytes;
use canary::Canary;
use engine::{Applied, BatchHeader, UnixMillis};
use tokio::time::{Instant, sleep};
use transport::forward::copy::OwnCopy;
use transport::forward::message::Verdict;

use crate::lead::Lead;
use crate::raft::view::RaftView;

impl Lead {
    /// Stamps a batch with cluster time and hands it to raft; waits for its outcomes, and for room
    /// for the next batch. A batch that arrives after the cluster time `until` is refused, and so
    /// is one whose sender has given it up: see [`GivenUp`](crate::lead::given_up::GivenUp).
    pub(crate) async fn propose(
        &self,
        body: Bytes,
        until: Option<UnixMillis>,
        is_restricted: bool,
    ) -> Verdict {
        let body = match self.admit(body, is_restricted).await {
            Ok(body) => body,
            Err(refusal) => return refusal,
        };
        if !self.await_turn().await || self.replica.clock.is_doubted(&self.replica.timing) {
            return Verdict::Retry;
        }
        let Ok(BatchHeader { origin, .. }) = BatchHeader::decode(&body) else {
            return Verdict::Forgotten;
        };
        let applied = self.replica.applied.newest_epoch(origin.node);
        let is_late = until.is_some_and(|until| until < self.replica.clock.now());
        let entering = self.given_up.enter(origin, applied);
        let entering = match entering {
            Err(refusal) if !Canary::LateBatchAccepted.is_planted() => return refusal,
            Ok(_) if is_late && !Canary::LateBatchAccepted.is_planted() => return Verdict::Retry,
            entering => entering,
        };
        let proposed = self.replica.propose(self.stamps.stamp(), body).await;
        drop(entering);
        let Ok(proposed) = proposed else { return Verdict::Retry };
        let applied = proposed.applied().await;
        self.backpressure.passed().await;
        match applied {
            Some(Applied::Outcomes(outcomes)) => Verdict::Done(outcomes),
            Some(Applied::Gap { next_seq }) => Verdict::Gap { next_seq },
            Some(Applied::Forgotten) => Verdict::Forgotten,
            None => Verdict::Retry,
        }
    }

    /// Waits until a batch may enter the log. Returns `false` if this node does not lead.
    ///
    /// Batches wait in the order of their arrival. One that overtook an earlier batch of its origin
    /// would be refused as a gap, and its sender would back off.
    async fn await_turn(&self) -> bool {
        let first = self.held.try_lock();
        // The lease is valid only after an entry of this term has been applied.
        if first.is_ok() && self.replica.leading.lease.is_valid() {
            return true;
        }
        let until = Instant::now() + self.replica.timing.leader_gone();
        let _first = match first {
            Ok(first) => first,
            Err(_) => self.held.lock().await,
        };
        self.await_heartbeats(until).await;
        // The log may have a batch of the same origin with a newer epoch, from an earlier leader.
        self.has_applied_past().await
    }

    /// Holds a batch back while a full link delays heartbeats. openraft would refuse the batch, and
    /// its sender would put all bytes in flight on that link again.
    async fn await_heartbeats(&self, until: Instant) {
        let (leading, timing) = (&self.replica.leading, &self.replica.timing);
        let is_delayed = || {
            !leading.lease.is_valid() && leading.streams.is_loaded() && {
                let view = self.replica.view();
                view.leads() && !view.has_quorum_within(timing.lease * 3 / 4)
            }
        };
        while is_delayed() && Instant::now() < until {
            sleep(timing.heartbeat / 10).await;
        }
    }

    /// Waits until this leader has applied an entry of its own term, and so all earlier entries.
    /// Returns `false` if this node does not lead.
    async fn has_applied_past(&self) -> bool {
        let mut changes = self.replica.watch();
        let has_applied = |view: &RaftView| view.applied_term() == view.term();
        while self.replica.view().leads() {
            if has_applied(&self.replica.view()) {
                return true;
            }
            if changes.changed().await.is_err() {
                return false;
            }
        }
        false
    }
}
