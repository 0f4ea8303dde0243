//! Sends one read request to the leader, and to other replicas while no reply is arriving.
//!
//! A replica answers by the rules that hold for its own clients, after the read began. So a reply
//! may be lost, or come twice, and the read is still linearizable.

use std::sync::Arc;
use std::time::Duration;

use engine::{Lookup, UnixMillis, decode_lookups};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use smallvec::SmallVec;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use transport::env::alarm::Alarm;
use transport::env::flow::Progress;
use transport::pb;
use transport::peer::call::Messages;
use transport::peer::channels::Channels;
use transport::peer::leader::{Leader, LeaderWatch};
use transport::peer::member::{Peer, ReplicaId};

use super::lookout::ClusterView;

/// The replicas that can be asked.
pub(super) struct Replicas {
    pub(super) channels: Arc<Channels>,
    pub(super) leader: LeaderWatch,
    pub(super) view: watch::Receiver<ClusterView>,
}

/// A stream to one replica, with no request under way.
pub(super) struct ReadStream {
    replica: ReplicaId,
    requests: mpsc::Sender<pb::ReadRequest>,
    replies: Messages<pb::ReadReply>,
    progress: Arc<Progress>,
}

/// A replica's reply, decoded.
pub(super) struct Findings {
    pub(super) at: UnixMillis,
    pub(super) lookups: Vec<Lookup>,
    pub(super) served: Vec<pb::Served>,
    /// The size of the reply in bytes.
    pub(super) len: usize,
}

impl Replicas {
    /// Returns the first reply with its stream. `None` if a budget has passed since `born`, or since
    /// the last byte of a reply. A reply that `is_large` is costly to ask for twice.
    pub(super) async fn read(
        &self,
        request: pb::ReadRequest,
        mut idle: Option<Box<ReadStream>>,
        born: Instant,
        is_large: bool,
        alarm: &mut Alarm,
    ) -> Option<(Box<ReadStream>, Findings)> {
        let budget = self.channels.timing.budget;
        let mut leader = self.leader.fresh();
        let mut asked = FuturesUnordered::new();
        let mut transfers = SmallVec::<[Arc<Progress>; 2]>::new();
        let (mut count, mut since, mut ask_at) = (0, born, born);
        loop {
            let now = Instant::now();
            if since + budget <= now {
                return None;
            }
            // The pauses grow, so that a fleet of agents does not prolong an outage.
            let waited = now.saturating_duration_since(since);
            if ask_at <= now {
                if let Some(replica) = self.choose(count) {
                    let stream = idle.take().filter(|stream| stream.replica == replica.id);
                    let progress = stream.as_ref().map(|it| Arc::clone(&it.progress));
                    let progress = progress.unwrap_or_else(|| Arc::new(Progress::renewing(budget)));
                    progress.clear();
                    transfers.push(Arc::clone(&progress));
                    asked.push(ask(&self.channels, replica, stream, progress, request.clone()));
                }
                count += 1;
                ask_at =
                    now + if is_large { budget / 4 } else { ASK_ANOTHER_AFTER.max(waited / 2) };
            }
            let mut patience = budget / 2;
            tokio::select! {
                biased;
                Some(reply) = asked.next() => {
                    if reply.is_some() {
                        return reply;
                    }
                    ask_at = ask_at.min(Instant::now() + RETRY_AFTER.max(waited / 8));
                }
                () = leader.changed() => (ask_at, patience) = (now, ASK_ANOTHER_AFTER),
                () = alarm.wait((since + budget).min(now + ASK_ANOTHER_AFTER).min(ask_at)) => {}
            }
            since = transfers.iter().map(|it| it.renew(born)).fold(since, Instant::max);
            // An attempt that has failed has dropped its reference.
            transfers.retain(|progress| 1 < Arc::strong_count(progress));
            if transfers.iter().any(|progress| progress.is_within(patience)) {
                // A lost packet holds a transfer up for hundreds of milliseconds.
                ask_at = Instant::now() + ASK_ANOTHER_AFTER;
            }
            if !transfers.iter().any(|progress| progress.is_within(ASK_ANOTHER_AFTER)) {
                // A leader that is alive would have answered by now.
                self.leader.doubt();
            }
        }
    }

    /// The replica for attempt `count`: the leader first, then the other members in turn.
    pub(super) fn choose(&self, count: usize) -> Option<Arc<Peer>> {
        let leader = match self.leader.current() {
            Leader::Peer(peer) => Some(peer),
            Leader::Me | Leader::Nobody => None,
        };
        let view = self.view.borrow();
        let led_by = leader.as_ref().map(|leader| leader.id);
        let others = view.members.iter().filter(|(id, _)| Some(**id) != led_by);
        let turn = count.checked_rem(leader.iter().len() + others.clone().count())?;
        let others = others.map(|(id, member)| Arc::new(Peer { id: *id, member: member.clone() }));
        leader.into_iter().chain(others).nth(turn)
    }
}

/// Asks one replica; `None` if the replica fails or cannot prove that it is up to date.
async fn ask(
    channels: &Channels,
    replica: Arc<Peer>,
    stream: Option<Box<ReadStream>>,
    progress: Arc<Progress>,
    request: pb::ReadRequest,
) -> Option<(Box<ReadStream>, Findings)> {
    let mut stream = match stream {
        Some(stream) => stream,
        None => open(channels, replica, progress).boxed().await?,
    };
    stream.requests.try_send(request).ok()?;
    let pb::ReadReply { proven, at, findings, served } = stream.replies.message().await.ok()??;
    let lookups = decode_lookups(&findings)?;
    let count: usize = served.iter().map(|client| client.count as usize).sum();
    let is_whole = if served.is_empty() { !lookups.is_empty() } else { count == lookups.len() };
    let findings = Findings { at: UnixMillis(at), lookups, served, len: findings.len() };
    (proven && is_whole).then_some((stream, findings))
}

async fn open(
    channels: &Channels,
    replica: Arc<Peer>,
    progress: Arc<Progress>,
) -> Option<Box<ReadStream>> {
    let (requests, outbound) = mpsc::channel(1);
    let replies = channels.read(&replica, &progress, ReceiverStream::new(outbound)).await.ok()?;
    Some(Box::new(ReadStream { replica: replica.id, requests, replies, progress }))
}

/// Another replica is asked after this time, because a link that drops packets times out much
/// later.
const ASK_ANOTHER_AFTER: Duration = Duration::from_millis(100);
const RETRY_AFTER: Duration = Duration::from_millis(2);
