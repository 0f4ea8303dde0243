//! The leader's end of a node's stream: batches and barriers in, their replies out.
//!
//! The raft thread does this in one task, because a second thread would be woken twice for each
//! write. It therefore also encrypts the replies. It pauses after each 256 KiB, and large replies
//! are encoded elsewhere.

use std::sync::Arc;

use bytes::Bytes;
use canary::Canary;
use engine::{Command, Reader, UnixMillis, commands_of};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Duration, Instant, MissedTickBehavior, interval, interval_at};
use transport::env::flow::{DISPATCHES_MAX, PROGRESS_EVERY};
use transport::forward::message::{Reply, Request, Verdict, check_batch};
use transport::forward::stream::{LeadersEnd, Sender};
use transport::peer::member::ReplicaId;

use crate::lead::Lead;
use crate::lead::upload::Upload;

/// One endpoint's stream, with its pending requests.
struct ForwardedStream {
    lead: Lead,
    end: LeadersEnd,
    pending: FuturesUnordered<BoxFuture<'static, Reply>>,
    upload: Upload,
}

impl Lead {
    /// Serves a stream until either end is closed.
    pub fn serve(self, end: LeadersEnd) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let (pending, upload) = Default::default();
            ForwardedStream { lead: self, end, pending, upload }.run().await;
        })
    }

    /// Whether the follower `id` is to find the `item_bytes` of its batch in its own replica. Its
    /// reads would have waited for that replica anyway, but the writes beside them must not wait long.
    fn leaves_to(&self, id: ReplicaId, item_bytes: u64, body: &[u8]) -> bool {
        ITEMS_SENT_MAX < item_bytes
            || READS_SENT_MAX < item_bytes
                && commands_of(body).any(|command| matches!(command, Command::Read { .. }))
                && !self.replica.peers.get(id).is_catching_up()
    }
}

impl ForwardedStream {
    /// Returns `None` when the stream is closed or its sender breaks the protocol.
    async fn run(mut self) -> Option<()> {
        let mut ticks = interval(PROGRESS_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut clock = interval_at(Instant::now() + CLOCK_EVERY, CLOCK_EVERY);
        clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let Sender { id, finds_outcomes, .. } = self.end.sender;
        let is_remote = id != self.lead.replica.channels.identity.id;
        let leading = Arc::clone(&self.lead.replica.leading);
        let is_guest = is_remote && !finds_outcomes;
        let listed = is_guest.then(|| leading.guests.list(&self.end.replies));
        loop {
            let has_room = self.pending.len() < PENDING_MAX;
            let is_busy = !self.pending.is_empty() || self.upload.len() != 0;
            let reply = tokio::select! {
                Some(reply) = self.pending.next() => Some(reply),
                () = self.upload.turn() => Some(Reply::PartReceived),
                _ = ticks.tick(), if is_busy => self.tick(),
                _ = clock.tick(), if is_remote => Some(Reply::Clock(self.lead.replica.clock.now())),
                request = self.end.requests.next(), if has_room => match request? {
                    Request::Batch { seq, body, until } => {
                        self.batch(seq, body, until, None);
                        None
                    }
                    Request::Probed(probed) => {
                        listed.as_ref()?.note(probed);
                        None
                    }
                    Request::Barrier { number } => self.barrier(number),
                    Request::Part { bytes, left } => {
                        self.can_commit().then_some(())?;
                        self.upload.add(&bytes, left, &self.lead.log_room)?;
                        self.lead.replica.leading.streams.note_load(self.upload.len());
                        (left != 0).then_some(Reply::PartReceived)
                    }
                    Request::Uploaded { header, until } => {
                        let (body, room) = self.upload.finish(&header)?;
                        self.batch(check_batch(&body, id)?, body, until, room);
                        None
                    }
                }
            };
            if let Some(reply) = reply {
                self.end.replies.send(reply).await.ok()?;
            }
        }
    }

    /// Whether this node leads a quorum. Otherwise, moving bytes must not extend any deadline.
    fn can_commit(&self) -> bool {
        let replica = &self.lead.replica;
        replica.view().leads() && replica.contact.without_quorum() < replica.timing.leader_gone()
    }

    fn tick(&mut self) -> Option<Reply> {
        self.upload.expire_turn();
        let sources = [&self.lead.progress, &self.lead.replica.leading.streams.progress];
        let moves = sources.iter().any(|it| it.is_within(PROGRESS_EVERY * 3 / 2, Instant::now()));
        (moves && self.can_commit()).then_some(Reply::Progress)
    }

    fn batch(
        &mut self,
        seq: u64,
        body: Bytes,
        until: Option<UnixMillis>,
        room: Option<OwnedSemaphorePermit>,
    ) {
        let (lead, Sender { id, finds_outcomes, is_restricted, .. }) =
            (self.lead.clone(), self.end.sender);
        self.pending.push(Box::pin(async move {
            let len = body.len();
            lead.replica.leading.streams.note_load(len);
            let mut verdict = lead.propose(body.clone(), until, is_restricted).await;
            drop(room);
            if let Verdict::Done(_) = verdict {
                lead.progress.note_delivery(len, Instant::now());
            }
            if let Verdict::Done(outcomes) = &verdict
                && finds_outcomes
                && lead.leaves_to(id, outcomes.item_bytes(), &body)
                && !Canary::RepliesUnbounded.is_planted()
            {
                // Hundreds of clients that fetch one large value would cost a copy for each.
                let index = lead.replica.applied.index();
                lead.replica.leading.streams.hurry(index);
                verdict = Verdict::ReadLocally { index };
            }
            let item_bytes = if finds_outcomes {
                Vec::new()
            } else {
                large_rewrites(&body, &lead.replica.reader)
            };
            let write_rate = lead.replica.leading.catch_ups.write_rate();
            Reply::Batch { seq, verdict, item_bytes, write_rate }
        }));
    }

    fn barrier(&mut self, number: u64) -> Option<Reply> {
        // The usual case needs no future.
        if let Some(proof) = self.lead.prove_by_lease() {
            self.lead.replica.leading.streams.hurry(proof.index);
            return Some(Reply::Barrier { number, proof: Some(proof) });
        }
        let lead = self.lead.clone();
        self.pending.push(Box::pin(async move {
            let proof = lead.prove().await;
            lead.replica.leading.streams.hurry(proof.map_or(0, |proof| proof.index));
            Reply::Barrier { number, proof }
        }));
        None
    }
}

/// For each command up to the last that has rewritten a large item: that item's size, or else 0.
fn large_rewrites(body: &[u8], state: &Reader) -> Vec<u64> {
    let mut sizes = Vec::new();
    for (position, command) in commands_of(body).enumerate() {
        let item_bytes = if command.cost().rewrites { state.item_bytes(command.key()) } else { 0 };
        if REWRITE_REPORTED_MIN <= item_bytes {
            sizes.resize(position, 0);
            sizes.push(item_bytes);
        }
    }
    sizes
}

/// A full batch that rewrites smaller items takes a few milliseconds.
const REWRITE_REPORTED_MIN: u64 = 16 * 1024;

/// Outcomes with more item bytes are not sent to a node that can find them in its own replica.
const ITEMS_SENT_MAX: u64 = 64 * 1024;
/// The same for logged reads. Fewer bytes cost less than the early notice of the commit.
const READS_SENT_MAX: u64 = 1024;

/// Senders state deadlines in cluster time, which slews.
const CLOCK_EVERY: Duration = Duration::from_secs(5);

/// Batches and barriers of one node under way on the leader: a full window of each.
const PENDING_MAX: usize = 2 * DISPATCHES_MAX;
