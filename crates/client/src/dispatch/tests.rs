//! Scripted tests of the dispatcher's rules: no socket, no task, and a clock that only the script
//! moves.

use std::collections::BTreeSet;
use std::time::Duration;

use engine::{BatchHeader, CasUnique, Command, Outcome, Store, Unavailable, UnixMillis, Wanted};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use transport::forward::copy::ReadCell;
use transport::forward::message::{Proof, Verdict};
use transport::peer::member::{Member, ReplicaId};

use super::backoff::PAUSE_MAX;
use super::health::Health;
use super::view::{ClusterView, Sought};
use super::*;
use crate::read::fetcher::Fetched;
use crate::write::proposal::Proposal;

mod aliases;
mod discovery;
mod requests;
mod storms;

const CLUSTER: u64 = 5;
const STORED: Result<Outcome, Unavailable> = Ok(Outcome::Stored(CasUnique(0)));

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// How the node `nN`, which is replica N at the address `nN`, behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Node {
    Up,
    /// Its machine refuses connections.
    Killed,
    /// A firewall drops its packets.
    Dropped,
    /// It needs this long for a poll or a new stream.
    Slow(Duration),
}

/// A dispatcher, and a cluster that replies to its polls and opens its streams. The test replies to
/// requests.
struct Script {
    dispatcher: Dispatcher,
    now: Instant,
    nodes: [Node; 3],
    /// The fate of polls on their way to the addresses `nN`.
    advertised: Node,
    /// Whether the name server confirms each address.
    has_dns: bool,
    /// The cluster in which the nodes are.
    cluster: u64,
    /// The status of each node, apart from its identity.
    status: pb::StatusReply,
    batcher: Arc<Batcher>,
    fetcher: Arc<Fetcher>,
    sought: Arc<Mutex<Sought>>,
    view: watch::Receiver<ClusterView>,
    health: watch::Receiver<Health>,
    /// The open streams, each with the node at which it arrives.
    streams: Vec<(StreamId, ReplicaId)>,
    /// Timeouts that will come.
    later: Vec<(Instant, Event)>,
    /// The requests that have arrived, and that the test has not taken yet.
    sent: Vec<(StreamId, ReplicaId, Request)>,
    asked: Vec<(StreamId, ReplicaId)>,
    opened_for_reads: Vec<ReplicaId>,
    /// How often the dispatcher's own timer has woken it.
    wake_ups: usize,
    /// The times at which a new connection was tried, and all polls.
    connections: Vec<Instant>,
    polls: Vec<(Instant, ReplicaId)>,
    /// The polls that wait for the next leader.
    held_polls: usize,
    /// The addresses to which a connection for polls is open.
    polled_at: BTreeSet<String>,
    probes: usize,
}

fn member(id: ReplicaId) -> Member {
    Member { name: format!("n{id}"), peer: format!("n{id}"), cluster: CLUSTER, ..Member::default() }
}

fn leader(id: ReplicaId) -> Leader {
    Leader::Peer(Arc::new(Peer { id, member: member(id) }))
}

impl Script {
    /// An agent that has found three nodes, of which n1 leads.
    fn agent() -> Self {
        let mut script = Self::idle_agent();
        script.tell(Event::Allow(CLUSTER));
        script
    }

    fn idle_agent() -> Self {
        Self::new(|identity, script, senders| {
            let sought = Arc::clone(&script.sought);
            let lookout = Lookout::new(sought, senders, Arc::default(), script.now);
            let queues = (Arc::clone(&script.batcher), Arc::clone(&script.fetcher));
            Dispatcher::of_guest(identity, Timing::default(), queues, lookout, script.now)
        })
    }

    /// A follower of n1.
    fn node(barrier: &Arc<Barrier>) -> Self {
        let mut script = Self::new(|identity, script, _| {
            let queues = (Arc::clone(&script.batcher), Arc::clone(barrier));
            Dispatcher::of_member(
                identity,
                Timing::default(),
                queues,
                Arc::new(Current),
                script.now,
            )
        });
        script.tell(Event::Leader(leader(1)));
        script
    }

    fn new(
        dispatcher: impl FnOnce(
            Arc<Identity>,
            &Self,
            (watch::Sender<ClusterView>, watch::Sender<Health>),
        ) -> Dispatcher,
    ) -> Self {
        let (now, timing) = (Instant::now(), Timing::default());
        let identity = Arc::new(Identity::new(256, Member::default(), String::new()));
        let ((hear, view), (judge, health)) =
            (watch::channel(ClusterView::default()), watch::channel(Health::new(now)));
        let of = |id| pb::MemberOf { id, member: Some((&member(id)).into()) };
        let members = [1, 2, 3].map(of).to_vec();
        let mut script = Self {
            dispatcher: Dispatcher::of_writer(Arc::clone(&identity), timing, Arc::default(), now),
            now,
            nodes: [Node::Up; 3],
            advertised: Node::Up,
            has_dns: true,
            cluster: CLUSTER,
            status: pb::StatusReply { term: 1, leader: 1, members, ..Default::default() },
            batcher: Arc::new(Batcher::new(timing.budget)),
            fetcher: Arc::default(),
            sought: Arc::new(Mutex::new(Sought { given: vec!["n2".into()], ..Sought::default() })),
            view,
            health,
            streams: Vec::new(),
            later: Vec::new(),
            sent: Vec::new(),
            asked: Vec::new(),
            opened_for_reads: Vec::new(),
            wake_ups: 0,
            connections: Vec::new(),
            polls: Vec::new(),
            held_polls: 0,
            polled_at: BTreeSet::new(),
            probes: 0,
        };
        script.dispatcher = dispatcher(identity, &script, (hear, judge));
        script
    }

    fn tell(&mut self, event: Event) {
        self.dispatcher.handle(event, self.now);
        self.run();
    }

    /// Does all that is due now.
    fn run(&mut self) {
        loop {
            self.dispatcher.advance(self.now);
            let actions = std::mem::take(&mut self.dispatcher.outside.actions);
            let events: Vec<_> = actions.into_iter().filter_map(|it| self.act(it)).collect();
            if events.is_empty() {
                return;
            }
            events.into_iter().for_each(|event| self.dispatcher.handle(event, self.now));
        }
    }

    fn act(&mut self, action: Action) -> Option<Event> {
        let node_of = |stream| self.streams.iter().find(|it| it.0 == stream).map(|it| it.1);
        match action {
            Action::Open(stream, Opening::Forward(Route { to: Leader::Peer(to), via })) => {
                return self.open(stream, via.unwrap_or(to).id);
            }
            Action::Open(stream, Opening::Read(replica)) => {
                self.opened_for_reads.push(replica.id);
                return self.open(stream, replica.id);
            }
            Action::Forward(stream, request) => self.sent.push((stream, node_of(stream)?, request)),
            Action::Read(stream, _) => self.asked.push((stream, node_of(stream)?)),
            Action::Close(stream) => {
                self.streams.retain(|it| it.0 != stream);
                self.later.retain(|it| !matches!(it.1, Event::Stream(of, _) if of == stream));
            }
            Action::Poll { contact, limits, confirms, request } => {
                self.held_polls += usize::from(self.status.term < request.awaits_term);
                let id = contact.0[contact.0.len() - 1..].parse().unwrap();
                let address = contact.0.clone();
                self.polls.push((self.now, id));
                let member = Some(pb::Member { cluster: self.cluster, ..(&member(id)).into() });
                let reply = Box::new(pb::StatusReply { id, member, ..self.status.clone() });
                let failure = Event::Polled(contact.clone(), Err("no reply".to_owned()), false);
                let is_lost = contact.0.starts_with('n') && self.advertised != Node::Up;
                let state = if is_lost { self.advertised } else { self.state(id) };
                let success = Event::Polled(contact, Ok(reply), confirms && self.has_dns);
                let limit = limits[usize::from(!self.polled_at.remove(&address))];
                if state == Node::Up || matches!(state, Node::Slow(delay) if delay < limit) {
                    self.polled_at.insert(address);
                }
                return self.call(state, success, failure, limit);
            }
            Action::Probe(peers, asked_by, limit) => {
                self.probes += peers.len();
                let result = |id| match self.state(id) {
                    Node::Slow(delay) if limit <= delay => Probed::Unfinished,
                    Node::Up | Node::Slow(_) => Probed::Reached,
                    Node::Killed | Node::Dropped => Probed::Failed("no reply".to_owned()),
                };
                let results = peers.iter().map(|peer| (peer.id, result(peer.id)));
                return Some(Event::Probed(results.collect(), asked_by));
            }
            Action::Forget(_) => {}
            Action::Open(..) | Action::Find { .. } => panic!("{action:?}"),
        }
        None
    }

    fn open(&mut self, stream: StreamId, id: ReplicaId) -> Option<Event> {
        if matches!(self.state(id), Node::Up | Node::Slow(_)) {
            self.connections.push(self.now);
            self.streams.push((stream, id));
        }
        let greeting = Greeting { clock: Some(UnixMillis(1_000_000)) };
        let [opened, broken] = [StreamEvent::Opened(greeting), StreamEvent::Broken]
            .map(|it| Event::Stream(stream, it));
        self.call(self.state(id), opened, broken, Timing::default().overloaded_call())
    }

    fn call(&mut self, state: Node, up: Event, down: Event, limit: Duration) -> Option<Event> {
        let (after, event, has_failed) = match state {
            Node::Up => (Duration::ZERO, up, false),
            Node::Slow(delay) if delay < limit => (delay, up, false),
            Node::Killed => (Duration::ZERO, down, true),
            Node::Dropped | Node::Slow(_) => (limit, down, true),
        };
        self.connections.extend(has_failed.then_some(self.now));
        if after.is_zero() {
            return Some(event);
        }
        self.later.push((self.now + after, event));
        None
    }

    fn state(&self, id: ReplicaId) -> Node {
        self.nodes[usize::try_from(id).unwrap() - 1]
    }

    fn set_state(&mut self, id: ReplicaId, state: Node) {
        self.nodes[usize::try_from(id).unwrap() - 1] = state;
        let broken = self.streams.extract_if(.., |it| it.1 == id && state == Node::Killed);
        for (stream, _) in broken.collect::<Vec<_>>() {
            self.dispatcher.handle(Event::Stream(stream, StreamEvent::Broken), self.now);
        }
        self.run();
    }

    /// Lets `time` pass, and runs the dispatcher only at its own deadlines.
    async fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            let (hold, other) = self.dispatcher.outside.timers.next();
            let timeouts = self.later.iter().map(|(at, _)| *at);
            let next = timeouts.chain(hold).chain(other).min();
            assert!(next.is_none_or(|next| self.now < next), "a deadline has passed already");
            self.jump(next.unwrap_or(end).min(end) - self.now).await;
            let now = self.now;
            self.wake_ups += usize::from(hold == Some(now) || other == Some(now));
            for (_, event) in self.later.extract_if(.., |it| it.0 <= now).collect::<Vec<_>>() {
                self.dispatcher.handle(event, now);
            }
            if next == Some(now) {
                self.run();
            }
        }
    }

    /// Lets `time` pass while the process is frozen. The queues stamp requests with tokio's clock.
    async fn jump(&mut self, time: Duration) {
        tokio::time::advance(time).await;
        self.now += time;
    }

    fn set(&mut self) -> Proposal {
        let store = Command::Store(Store { key: b"k", value: b"v", ..Store::default() });
        let proposal = self.batcher.propose(&store, 0).unwrap();
        self.run();
        proposal
    }

    fn get(&mut self) -> BoxFuture<'static, Result<Fetched, Unavailable>> {
        let (fetcher, key) = (Arc::clone(&self.fetcher), Box::from(*b"k"));
        let mut get =
            async move { fetcher.fetch(vec![Wanted { key, ..Wanted::item(b"", true) }]).await }
                .boxed();
        assert!((&mut get).now_or_never().is_none());
        self.run();
        get
    }

    /// The batches that have arrived since the last call.
    fn batches(&mut self) -> Vec<Batch> {
        let batch = |(stream, at, request)| {
            let Request::Batch { body, until, .. } = request else { panic!("{request:?}") };
            Batch { stream, at, header: BatchHeader::decode(&body).unwrap(), body, until }
        };
        self.sent.drain(..).map(batch).collect()
    }

    fn batch(&mut self) -> Batch {
        let [batch] = self.batches().try_into().unwrap();
        batch
    }

    fn reply(&mut self, stream: StreamId, reply: Reply) {
        self.tell(Event::Stream(stream, StreamEvent::Reply(reply)));
    }

    fn judge(&mut self, batch: &Batch, verdict: Verdict) {
        self.reply(
            batch.stream,
            Reply::Batch { seq: batch.header.seq, verdict, item_bytes: Vec::new(), write_rate: 0 },
        );
    }

    fn apply(&mut self, batch: &Batch) {
        self.judge(batch, Verdict::Done(Arc::new(engine::assumed_outcomes(&batch.body).unwrap())));
    }

    /// Answers a read with a miss, or refuses it.
    fn find(&mut self, stream: StreamId, proven: bool) {
        let reply = pb::ReadReply { proven, findings: vec![0].into(), ..Default::default() };
        self.tell(Event::Stream(stream, StreamEvent::Found(reply)));
    }
}

#[derive(Debug)]
struct Batch {
    stream: StreamId,
    at: ReplicaId,
    header: BatchHeader,
    body: bytes::Bytes,
    until: Option<UnixMillis>,
}

/// A copy that has applied every entry.
struct Current;

impl OwnCopy for Current {
    fn newest_epoch(&self, _: ReplicaId) -> Option<u64> {
        None
    }

    fn find(self: Arc<Self>, _: u64, _: Origin, _: u64) -> BoxFuture<'static, Verdict> {
        std::future::ready(Verdict::Forgotten).boxed()
    }

    fn admit_readers(&self, proof: Proof, _: Instant, cell: Arc<ReadCell>) {
        cell.complete(Ok(proof.at));
    }

    fn expire_readers(&self, _: Instant) -> bool {
        false
    }
}
