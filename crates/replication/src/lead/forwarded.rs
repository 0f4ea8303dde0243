//! The leader's end of a node's stream: batches and barriers in, their replies out.

use bytes::Bytes;
use canary::Canary;
use engine::UnixMillis;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;

use crate::forward::message::{Reply, Request, Verdict};
use crate::forward::stream::LeadersEnd;
use crate::lead::Lead;

/// One endpoint's stream, with its pending requests.
struct ForwardedStream {
    lead: Lead,
    end: LeadersEnd,
    pending: FuturesUnordered<BoxFuture<'static, Reply>>,
}

impl Lead {
    /// Serves a stream until either end is closed.
    pub(crate) async fn serve(self, end: LeadersEnd) {
        ForwardedStream { lead: self, end, pending: FuturesUnordered::new() }.run().await;
    }
}

impl ForwardedStream {
    async fn run(mut self) {
        loop {
            let has_room = self.pending.len() < PENDING_MAX;
            let reply = tokio::select! {
                Some(reply) = self.pending.next() => Some(reply),
                request = self.end.requests.next(), if has_room => match request {
                    Some(Request::Batch { seq, body, until }) => {
                        self.batch(seq, body, until);
                        None
                    }
                    Some(Request::Barrier { number }) => self.barrier(number),
                    None => return,
                }
            };
            if let Some(reply) = reply
                && self.end.replies.send(reply).await.is_err()
            {
                return;
            }
        }
    }

    fn batch(&mut self, seq: u64, body: Bytes, until: Option<UnixMillis>) {
        let (lead, finds_outcomes) = (self.lead.clone(), self.end.finds_outcomes);
        self.pending.push(Box::pin(async move {
            let mut verdict = lead.propose(body, until).await;
            if let Verdict::Done(outcomes) = &verdict
                && finds_outcomes
                && ITEMS_SENT_MAX < outcomes.item_bytes()
                && !Canary::RepliesUnbounded.is_planted()
            {
                // Hundreds of clients that fetch one large value would cost a copy for each.
                let index = lead.replica.applied.index();
                lead.replica.signals.streams.hurry(index);
                verdict = Verdict::ReadLocally { index };
            }
            Reply::Batch { seq, verdict }
        }));
    }

    fn barrier(&mut self, number: u64) -> Option<Reply> {
        // The usual case needs no future.
        if let Some(proof) = self.lead.prove_by_lease() {
            self.lead.replica.signals.streams.hurry(proof.index);
            return Some(Reply::Barrier { number, proof: Some(proof) });
        }
        let lead = self.lead.clone();
        self.pending.push(Box::pin(async move {
            let proof = lead.prove().await;
            lead.replica.signals.streams.hurry(proof.map_or(0, |proof| proof.index));
            Reply::Barrier { number, proof }
        }));
        None
    }
}

/// Outcomes with more item bytes are not sent to a node that can find them in its own replica.
const ITEMS_SENT_MAX: u64 = 64 * 1024;

/// Batches and barriers of one node under way on the leader.
const PENDING_MAX: usize = 64;
