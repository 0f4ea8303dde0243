//! Reads of an agent: the keys of all clients that wait at a moment go to one replica together.
//!
//! ```text
//!  sessions ──keys──▶ Fetcher ──▶ FetchKeeper ──▶ the leader; another replica if that takes long
//! ```
//!
//! A replica answers by the rules that hold for its own clients, after the read began. So a reply
//! may be lost, or come twice, and the read is still linearizable.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::{Lookup, Unavailable, UnixMillis, Wanted, decode_lookups};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_stream::wrappers::ReceiverStream;

use super::lookout::ClusterView;
use crate::env::alarm::ring;
use crate::env::pace::Pace;
use crate::env::rounds::ThreadCells;
use crate::pb;
use crate::peer::call::Messages;
use crate::peer::channels::Channels;
use crate::peer::leader::{Leader, LeaderWatch};
use crate::peer::member::{Peer, ReplicaId};

/// Replies for some keys, from one cluster or several.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fetched {
    /// Expiry was judged at this time.
    pub at: UnixMillis,
    /// The keys with their results, in the order of the request.
    pub known: VecDeque<(Box<[u8]>, Lookup)>,
}

impl Fetched {
    /// Takes the first reply, with its deadline as seen from `at`, which may be another cluster's
    /// time.
    pub(crate) fn pop(&mut self, at: UnixMillis) -> Option<(Box<[u8]>, Lookup)> {
        let mut first = self.known.pop_front()?;
        if let (_, Lookup::Hit(item, _)) = &mut first {
            item.shift_deadline(self.at, at);
        }
        Some(first)
    }
}

/// The queue of reads that wait to be sent.
#[derive(Debug, Default)]
pub(crate) struct Fetcher {
    queue: Mutex<Queue>,
    wanted: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<PendingRead>,
    pace: Pace<()>,
}

#[derive(Debug)]
struct PendingRead {
    wanted: Vec<Wanted>,
    born: Instant,
    answer: oneshot::Sender<Result<Fetched, Unavailable>>,
}

impl Fetcher {
    pub(crate) async fn fetch(&self, wanted: Vec<Wanted>) -> Result<Fetched, Unavailable> {
        let (answer, answered) = oneshot::channel();
        self.add(PendingRead { wanted, born: Instant::now(), answer });
        // The keeper is gone only when the process ends.
        answered.await.unwrap_or(Err(Unavailable::Draining))
    }

    fn add(&self, waiting: PendingRead) {
        let mut queue = self.queue.lock();
        let is_first = queue.waiting.is_empty();
        queue.waiting.push_back(waiting);
        if queue.pace.ask() || is_first {
            self.wanted.notify_one();
        }
    }

    /// Takes the oldest waiting reads, as many as one request has room for, if the request may
    /// leave while `under_way` others have no answer.
    ///
    /// # Errors
    ///
    /// When the request leaves at the latest; `None` if no read waits.
    fn take(&self, under_way: usize) -> Result<VecDeque<PendingRead>, Option<Instant>> {
        let mut queue = self.queue.lock();
        if queue.waiting.is_empty() {
            return Err(None);
        }
        queue.pace.check(under_way, false).map_err(Some)?;
        queue.pace.leave(ThreadCells::default());
        let (waiting, mut len) = (&mut queue.waiting, 0);
        let fits = waiting.iter().take_while(|waiting| {
            let is_first = len == 0;
            len +=
                waiting.wanted.iter().map(|wanted| wanted.key.len() + KEY_OVERHEAD).sum::<usize>();
            is_first || len <= REQUEST_LEN_MAX
        });
        let count = fits.count();
        Ok(waiting.drain(..count).collect())
    }

    fn put_back(&self, rest: VecDeque<PendingRead>) {
        let mut queue = self.queue.lock();
        rest.into_iter().rev().for_each(|one| queue.waiting.push_front(one));
    }
}

/// The task that sends the reads of a [`Fetcher`] to replicas.
pub(crate) struct FetchKeeper {
    fetcher: Arc<Fetcher>,
    replicas: Replicas,
}

/// The replicas that can be asked.
#[derive(Clone)]
struct Replicas {
    channels: Arc<Channels>,
    leader: LeaderWatch,
    view: watch::Receiver<ClusterView>,
}

/// A stream to one replica, with no request under way.
struct ReadStream {
    replica: ReplicaId,
    requests: mpsc::Sender<pb::ReadRequest>,
    replies: Messages<pb::ReadReply>,
}

impl FetchKeeper {
    pub(crate) fn new(
        fetcher: Arc<Fetcher>,
        channels: Arc<Channels>,
        leader: LeaderWatch,
        view: watch::Receiver<ClusterView>,
    ) -> Self {
        Self { fetcher, replicas: Replicas { channels, leader, view } }
    }

    /// Runs until the task is dropped.
    pub(crate) async fn run(self) {
        let mut idle: Vec<Box<ReadStream>> = Vec::new();
        let mut rounds = FuturesUnordered::new();
        let mut alarm = self.replicas.channels.alarm();
        loop {
            let held_until = loop {
                if ROUNDS_MAX <= rounds.len() {
                    break None;
                }
                let waiting = match self.fetcher.take(rounds.len()) {
                    Ok(waiting) => waiting,
                    Err(until) => break until,
                };
                let (begun, count) = (Instant::now(), waiting.len());
                let round = self.replicas.clone().serve(waiting, idle.pop());
                rounds.push(round.map(move |served| (begun, count, served)));
            };
            tokio::select! {
                Some((begun, count, (stream, rest))) = rounds.next() => {
                    idle.extend(stream);
                    let answered = count - rest.len();
                    self.fetcher.queue.lock().pace.answered(begun.elapsed(), answered);
                    self.fetcher.put_back(rest);
                }
                () = self.fetcher.wanted.notified() => {}
                () = ring(&mut alarm, held_until) => {}
            }
        }
    }
}

impl Replicas {
    /// Answers as many waiting reads as one reply covers. Returns a stream for reuse, and the
    /// remaining reads.
    async fn serve(
        self,
        mut waiting: VecDeque<PendingRead>,
        mut idle: Option<Box<ReadStream>>,
    ) -> (Option<Box<ReadStream>>, VecDeque<PendingRead>) {
        let request = request(waiting.iter().flat_map(|waiting| &waiting.wanted));
        let budget = self.channels.timing.budget;
        let mut leader = self.leader.fresh();
        let deadline = waiting.front().map_or_else(Instant::now, |oldest| oldest.born) + budget;
        let mut asked = FuturesUnordered::new();
        for count in 0.. {
            if let Some(replica) = self.choose(count) {
                let stream = idle.take().filter(|stream| stream.replica == replica.id);
                asked.push(ask(Arc::clone(&self.channels), replica, stream, request.clone()));
            }
            let patience = sleep_until(deadline.min(Instant::now() + ASK_ANOTHER_AFTER));
            tokio::select! {
                biased;
                Some(reply) = asked.next() => {
                    if let Some((stream, at, lookups)) = reply {
                        answer(&mut waiting, at, lookups);
                        return (Some(stream), waiting);
                    }
                    sleep(RETRY_AFTER).await;
                }
                () = leader.changed() => {}
                () = patience => {}
            }
            // A leader that is alive would have answered by now.
            self.leader.doubt();
            if deadline <= Instant::now() {
                break;
            }
        }
        while let Some(late) = waiting.pop_front_if(|one| budget <= one.born.elapsed()) {
            // The client may have gone.
            let _ = late.answer.send(Err(Unavailable::NoQuorum));
        }
        (None, waiting)
    }

    /// The replica for attempt `count`: the leader first, then the other members in turn.
    fn choose(&self, count: usize) -> Option<Arc<Peer>> {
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

fn request<'a>(wanted: impl Iterator<Item = &'a Wanted>) -> pb::ReadRequest {
    let mut request = pb::ReadRequest::default();
    for (position, Wanted { key, is_use }) in (0..).zip(wanted) {
        request.keys.push(Bytes::copy_from_slice(key));
        if !is_use {
            request.looks.push(position);
        }
    }
    request
}

/// Asks one replica; `None` if the replica fails or cannot prove that it is up to date.
async fn ask(
    channels: Arc<Channels>,
    replica: Arc<Peer>,
    stream: Option<Box<ReadStream>>,
    request: pb::ReadRequest,
) -> Option<(Box<ReadStream>, UnixMillis, Vec<Lookup>)> {
    let mut stream = match stream {
        Some(stream) => stream,
        None => open(channels, replica).boxed().await?,
    };
    stream.requests.try_send(request).ok()?;
    let pb::ReadReply { proven, at, findings } = stream.replies.message().await.ok()??;
    let lookups = decode_lookups(&findings).filter(|lookups| proven && !lookups.is_empty())?;
    Some((stream, UnixMillis(at), lookups))
}

async fn open(channels: Arc<Channels>, replica: Arc<Peer>) -> Option<Box<ReadStream>> {
    let (requests, outbound) = mpsc::channel(1);
    let replies = channels.read(&replica, ReceiverStream::new(outbound)).await.ok()?;
    Some(Box::new(ReadStream { replica: replica.id, requests, replies }))
}

/// Gives each waiting read its results, in order. Reads without a result stay in `waiting`.
fn answer(waiting: &mut VecDeque<PendingRead>, at: UnixMillis, lookups: Vec<Lookup>) {
    let mut lookups = lookups.into_iter().peekable();
    while lookups.peek().is_some()
        && let Some(PendingRead { wanted, answer, .. }) = waiting.pop_front()
    {
        let keys = wanted.into_iter().map(|wanted| wanted.key);
        let _ = answer.send(Ok(Fetched { at, known: keys.zip(&mut lookups).collect() }));
    }
}

/// Rounds under way at the same time, each on a stream of its own.
const ROUNDS_MAX: usize = 8;
/// Another replica is asked after this time, because a link that drops packets times out much
/// later.
const ASK_ANOTHER_AFTER: Duration = Duration::from_millis(100);
const RETRY_AFTER: Duration = Duration::from_millis(2);
/// Limit for the keys of one request, in bytes. A node accepts twice as much.
const REQUEST_LEN_MAX: usize = 32 * 1024;
/// Tag and length of a key on the wire, and its position in `looks`.
const KEY_OVERHEAD: usize = 8;
