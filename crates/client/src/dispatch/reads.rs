//! Sends an agent's reads to the leader, and to other replicas while no reply is arriving.
//!
//! A replica answers by the rules that hold for its own clients, after the read began. So a reply
//! may be lost, or come twice, and the read is still linearizable.

mod streams;

use std::sync::Arc;
use std::time::Duration;

use smallvec::SmallVec;
use tokio::time::Instant;
use transport::env::flow::Progress;
use transport::forward::message::Reply;
use transport::pb;

use self::streams::Streams;
use super::health::NodeHealth;
use super::nodes::{LATE_AFTER, Node, NodeKey};
use super::outside::Outside;
use super::{Action, StreamEvent, StreamId};
use crate::read::fetcher::Fetcher;
use crate::read::traffic::{Findings, Round, Traffic};

pub(super) struct Reads {
    pub(super) fetcher: Arc<Fetcher>,
    traffic: Traffic,
    under_way: Vec<Request>,
    request_count: u64,
    streams: Streams,
}

/// One request, which several replicas may have got.
struct Request {
    number: u64,
    round: Round,
    message: pb::ReadRequest,
    born: Instant,
    /// The budget counts from here: `born`, or the last byte of a reply.
    since: Instant,
    /// When the next replica is asked.
    ask_at: Instant,
    /// The term in which the last replica was asked.
    term: u64,
    attempts: SmallVec<Attempt, 2>,
}

/// A request on one stream, without a reply.
struct Attempt {
    stream: StreamId,
    node: NodeKey,
    progress: Progress,
}

impl Reads {
    pub(super) fn new(fetcher: Arc<Fetcher>, budget: Duration) -> Self {
        Self {
            fetcher,
            traffic: Traffic::new(budget),
            under_way: Vec::new(),
            request_count: 0,
            streams: Streams::default(),
        }
    }

    /// Since when the oldest read has waited without a byte of its reply.
    pub(super) fn waiting_since(&self) -> Option<Instant> {
        self.under_way.iter().map(|request| request.since).min()
    }

    pub(super) fn handle(&mut self, id: StreamId, event: StreamEvent, outside: &mut Outside) {
        match event {
            StreamEvent::Opened(_) => {
                let number = self.streams.opened(id, outside.now);
                if let Some(request) = self.under_way.iter().find(|it| Some(it.number) == number) {
                    outside.actions.push_back(Action::Read(id, request.message.clone()));
                }
            }
            StreamEvent::Reply(Reply::Progress) => {
                let attempts = self.under_way.iter().flat_map(|request| &request.attempts);
                attempts.filter(|it| it.stream == id).for_each(|it| it.progress.note(outside.now));
            }
            StreamEvent::Found(reply) => {
                let number = self.streams.answered(id, outside);
                let mut requests = self.under_way.iter_mut().enumerate();
                let Some((place, request)) = requests.find(|it| Some(it.1.number) == number) else {
                    return;
                };
                if let Some(findings) = Findings::of(reply) {
                    outside.served(id);
                    self.end(place, Some(findings), outside.now);
                } else {
                    request.fail(id, outside);
                }
            }
            StreamEvent::Reply(_) | StreamEvent::Broken => {
                self.under_way.iter_mut().for_each(|request| request.fail(id, outside));
                self.streams.close(id, outside);
            }
        }
    }

    fn end(&mut self, place: usize, findings: Option<Findings>, now: Instant) {
        let request = self.under_way.remove(place);
        self.streams.withdraw(request.number);
        self.traffic.end(request.round, findings, &self.fetcher, now);
    }

    pub(super) fn advance(&mut self, outside: &mut Outside) {
        let (now, budget) = (outside.now, outside.timing.budget);
        self.under_way.iter_mut().for_each(Request::renew);
        while let Some(late) = self.under_way.iter().position(|it| it.since + budget <= now) {
            self.end(late, None, now);
        }
        let first = outside.nodes.replicas().next().map(|(node, _)| node.key);
        let is_full = self.traffic.was_full_within(LATE_AFTER, now);
        let is_pipelined = !is_full && first.is_some_and(|node| self.streams.has_shared(node, now));
        let held_until = loop {
            match self.traffic.begin(&self.fetcher, is_pipelined, now) {
                Ok(round) => {
                    self.request_count += 1;
                    self.under_way.push(Request::new(
                        self.request_count,
                        round,
                        &self.traffic,
                        now,
                    ));
                }
                Err(until) => break until,
            }
        };
        held_until.into_iter().for_each(|until| outside.timers.hold_until(until));
        for request in &mut self.under_way {
            outside.timers.wake_at(request.since + budget);
            request.ask(&mut self.streams, is_full, outside);
        }
        self.streams.close_unused(outside);
    }
}

impl Request {
    fn new(number: u64, round: Round, traffic: &Traffic, now: Instant) -> Self {
        let (message, born) = (traffic.request(&round), traffic.birth(&round));
        Self {
            number,
            round,
            message,
            born,
            since: born,
            ask_at: now,
            term: 0,
            attempts: SmallVec::new(),
        }
    }

    fn renew(&mut self) {
        let renewed = self.attempts.iter().map(|it| it.progress.renew(self.born));
        self.since = renewed.fold(self.since, Instant::max);
    }

    /// Ends the attempt on `stream`, if there is one.
    fn fail(&mut self, stream: StreamId, outside: &mut Outside) {
        if let Some(position) = self.attempts.iter().position(|it| it.stream == stream) {
            self.attempts.remove(position);
            outside.refused(stream);
            self.ask_at = outside.now;
        }
    }

    /// Asks the next replica, if that is due. While the path `is_full`, a short reply can pass the
    /// others only on a stream of its own.
    fn ask(&mut self, streams: &mut Streams, is_full: bool, outside: &mut Outside) {
        let Outside { now, timing, nodes, timers, .. } = outside;
        let (now, budget, is_new_term) = (*now, timing.budget, self.term != nodes.term);
        // A lost packet holds a transfer up for hundreds of milliseconds.
        let patience = if is_new_term { LATE_AFTER } else { budget / 2 };
        if self.attempts.iter().any(|it| it.progress.is_within(patience, now)) {
            self.ask_at = now + LATE_AFTER;
        } else if is_new_term {
            self.ask_at = now;
        }
        self.term = nodes.term;
        if now < self.ask_at {
            return timers.wake_at(self.ask_at);
        }
        let is_new = |node: NodeKey| self.attempts.iter().all(|it| it.node != node);
        // Followers serve reads until a new leader has admitted the stream for writes. If two nodes
        // are slow to admit callers, the handshakes of a third would only add to the load.
        let opening = self.attempts.iter().filter(|it| streams.is_opening(it.stream)).count();
        let is_new_leader = nodes.leader_node().is_some_and(|it| it.is_untried);
        let may_open = is_new_term || opening + usize::from(is_new_leader) < 2;
        let is_cheap = |node: &Node| {
            let follows = !is_new_leader || node.health() == Some(NodeHealth::Follows);
            let is_open = || streams.has_shared(node.key, now);
            if node.is_untried { is_open() } else { follows && (may_open || is_open()) }
        };
        let mut replicas = nodes.replicas().filter(|(node, _)| is_new(node.key) && is_cheap(node));
        // While another replica may still answer, a slow one is asked only well after its own
        // usual time, because the attempt that loses costs a connection.
        let has_hope = !self.attempts.is_empty() && !is_new_term;
        let put_off = |node| has_hope.then(|| self.ask_at + 2 * nodes.slowness(node));
        let due = |node| Some(nodes.due(node, false, now)?.max(put_off(node).unwrap_or(now)));
        let next = replicas.find(|(node, _)| match due(node) {
            Some(due) if now < due => {
                timers.wake_at(due);
                false
            }
            due => due.is_some(),
        });
        let next = next.map(|(node, peer)| (node.key, Arc::clone(peer)));
        drop(replicas);
        let Some((node, peer)) = next else { return };
        let request = (self.number, &self.message);
        let stream = streams.send(request, is_full || self.round.is_large(), (node, peer), outside);
        outside.attempt(node);
        self.attempts.push(Attempt { stream, node, progress: Progress::renewing(budget) });
        // A link that drops packets times out much later. A large reply is costly to ask for twice.
        self.ask_at = now + if self.round.is_large() { budget / 4 } else { LATE_AFTER };
        outside.timers.wake_at(self.ask_at);
    }
}
