//! A stream of batches and barriers to the leader, in this process or another.

use std::sync::Arc;

use engine::UnixMillis;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use tokio::sync::mpsc;
use tokio::time::{Duration, Instant};
use tokio_stream::wrappers::ReceiverStream;

use crate::env::flow::Progress;
use crate::forward::message::{Reply, Request};
use crate::pb;
use crate::peer::call::Messages;
use crate::peer::channels::{Channels, read_clock, versions};
use crate::peer::leader::{Leader, LeaderWatch};
use crate::peer::member::ReplicaId;

/// Opens streams to the leader; cheap to clone.
#[derive(Clone)]
pub struct Forward {
    /// The connections to a leader in another process.
    pub channels: Arc<Channels>,
    /// Tells where the next stream goes.
    pub leader: LeaderWatch,
    /// Serves a stream on this node until either end is closed.
    pub serve_here: Arc<dyn Fn(LeadersEnd) -> BoxFuture<'static, ()> + Send + Sync>,
}

/// The sender's end of a stream.
pub struct Stream {
    requests: mpsc::Sender<Request>,
    replies: Replies,
    /// The leader's cluster time, and the local moment at which it came, if another process leads.
    clock: Option<(UnixMillis, Instant)>,
    /// Whether the leader knows [`Request::Part`].
    pub takes_uploads: bool,
    progress: Arc<Progress>,
}

enum Replies {
    /// The task that waits for replies serves the leader's end: another task would be woken for
    /// each of them.
    Here(mpsc::Receiver<Reply>, BoxFuture<'static, ()>),
    Elsewhere(Box<Messages<pb::ForwardReply>>),
}

/// The leader's end of a stream.
pub struct LeadersEnd {
    /// The sender's requests, in order.
    pub requests: BoxStream<'static, Request>,
    /// The way back to the sender.
    pub replies: mpsc::Sender<Reply>,
    /// Whether the sender has a replica in which it finds the outcomes of a batch. Otherwise,
    /// outcomes are sent, however large they are.
    pub finds_outcomes: bool,
    /// Whether the sender knows [`Reply::Progress`].
    pub hears_progress: bool,
    /// Whether the sender has only the rights of an agent's certificate.
    pub is_restricted: bool,
    /// The replica or agent at the other end.
    pub sender: ReplicaId,
}

impl Forward {
    /// Opens a stream to `leader`; `None` if it cannot be reached, or there is none. The stream
    /// notes `progress` while its requests wait for bytes that are moving.
    pub async fn open(&self, leader: &Leader, progress: &Arc<Progress>) -> Option<Stream> {
        let (requests, outbound) = mpsc::channel(REQUESTS_MAX);
        let outbound = ReceiverStream::new(outbound);
        let (replies, clock, takes_uploads) = match leader {
            Leader::Nobody => return None,
            Leader::Me => {
                self.channels.leader_link.restore();
                let (replies, inbound) = mpsc::channel(REPLIES_MAX);
                let serving = (self.serve_here)(LeadersEnd {
                    requests: outbound.boxed(),
                    replies,
                    finds_outcomes: false,
                    hears_progress: true,
                    is_restricted: false,
                    sender: self.channels.identity.id,
                });
                (Replies::Here(inbound, serving), None, true)
            }
            Leader::Peer(peer) => {
                let outbound = outbound.map(pb::ForwardRequest::from);
                let (channels, member) = (&self.channels, &peer.member);
                let opened = channels.forward(peer, progress, outbound).await;
                let opened = opened.inspect_err(|why| channels.leader_link.fail(member, why));
                let (metadata, replies, _) = opened.ok()?.into_parts();
                channels.leader_link.restore();
                let clock = read_clock(&metadata).map(|at| (at, Instant::now()));
                let takes_uploads = versions(metadata.as_ref()).is_some_and(|it| 4 <= it.max);
                (Replies::Elsewhere(Box::new(replies)), clock, takes_uploads)
            }
        };
        Some(Stream { requests, replies, clock, takes_uploads, progress: Arc::clone(progress) })
    }
}

impl Stream {
    /// Cluster time at `moment`, or a little less, because the message of the leader took some
    /// time.
    pub fn cluster_time(&self, moment: Instant) -> Option<UnixMillis> {
        let (said, heard_at) = self.clock?;
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let later = ms(moment.saturating_duration_since(heard_at));
        let earlier = ms(heard_at.saturating_duration_since(moment));
        Some(UnixMillis((said.0 + later).saturating_sub(earlier)))
    }

    /// Sends a request. Returns `false` if the stream is broken or its queue is full.
    pub fn send(&self, request: Request) -> bool {
        self.requests.try_send(request).is_ok()
    }

    /// The next reply; `None`: the stream is broken. Cancel safe.
    pub async fn next(&mut self) -> Option<Reply> {
        loop {
            match self.receive().await {
                Some(Reply::Progress) => self.progress.note(),
                reply => return reply,
            }
        }
    }

    async fn receive(&mut self) -> Option<Reply> {
        match &mut self.replies {
            Replies::Here(replies, serving) => tokio::select! {
                biased;
                () = serving => None,
                reply = replies.recv() => reply,
            },
            Replies::Elsewhere(replies) => Reply::read(replies.message().await.ok()??),
        }
    }
}

impl LeadersEnd {
    /// The leader's end of the stream of `sender`, and the replies to be sent there.
    pub fn of_peer(
        requests: Messages<pb::ForwardRequest>,
        sender: ReplicaId,
        finds_outcomes: bool,
        hears_progress: bool,
        is_restricted: bool,
    ) -> (Self, BoxStream<'static, pb::ForwardReply>) {
        let (replies, outbound) = mpsc::channel(REPLIES_MAX);
        // The stream ends with the first request that cannot be read.
        let read = move |request| Request::read(request, sender);
        let requests =
            requests.scan((), move |(), request| std::future::ready(request.ok().and_then(read)));
        let outbound = ReceiverStream::new(outbound).map(pb::ForwardReply::from).boxed();
        let requests = requests.boxed();
        (
            Self { requests, replies, finds_outcomes, hears_progress, is_restricted, sender },
            outbound,
        )
    }
}

/// Room for all requests that a node has in flight, and a few retries of each.
const REQUESTS_MAX: usize = 64;
/// Replies that wait for the network.
const REPLIES_MAX: usize = 64;
