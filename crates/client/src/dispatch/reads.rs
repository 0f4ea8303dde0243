//! Sends an agent's reads to the leader, and to other replicas while no reply is arriving.
//!
//! A replica answers by the rules that hold for its own clients, after the read began. So a reply
//! may be lost, or come twice, and the read is still linearizable.

use std::sync::Arc;
use std::time::Duration;

use smallvec::SmallVec;
use tokio::time::Instant;
use transport::env::flow::Progress;
use transport::forward::message::Reply;
use transport::pb;
use transport::peer::member::ReplicaId;

use super::nodes::{LATE_AFTER, NodeKey};
use super::outside::Outside;
use super::{Action, StreamEvent, StreamId};
use crate::read::fetcher::Fetcher;
use crate::read::traffic::{Findings, Round, Traffic};

pub(super) struct Reads {
    pub(super) fetcher: Arc<Fetcher>,
    traffic: Traffic,
    under_way: Vec<Request>,
    /// Streams without a request, with the time of their last one. The newest is used first, so that
    /// the others are closed.
    idle: Vec<(Stream, Instant)>,
}

/// One request, which several replicas may have got.
struct Request {
    round: Round,
    message: pb::ReadRequest,
    born: Instant,
    /// The budget counts from here: `born`, or the last byte of a reply.
    since: Instant,
    /// When the next replica is asked.
    ask_at: Instant,
    /// The term in which the last replica was asked.
    term: u64,
    attempts: SmallVec<[(Stream, Progress); 2]>,
}

#[derive(Clone, Copy)]
struct Stream {
    id: StreamId,
    node: NodeKey,
    replica: ReplicaId,
}

impl Reads {
    pub(super) fn new(fetcher: Arc<Fetcher>, budget: Duration) -> Self {
        Self { fetcher, traffic: Traffic::new(budget), under_way: Vec::new(), idle: Vec::new() }
    }

    /// Since when the oldest read has waited without a byte of its reply.
    pub(super) fn waiting_since(&self) -> Option<Instant> {
        self.under_way.iter().map(|request| request.since).min()
    }

    pub(super) fn handle(&mut self, id: StreamId, event: StreamEvent, outside: &mut Outside) {
        let place = self.under_way.iter_mut().enumerate().find_map(|(place, request)| {
            Some((place, request.attempts.iter().position(|it| it.0.id == id)?, request))
        });
        let Some((place, position, request)) = place else {
            self.idle.retain(|(stream, _)| stream.id != id);
            return outside.close(id);
        };
        let now = outside.now;
        let reply = match event {
            StreamEvent::Opened(_) => {
                return outside.actions.push_back(Action::Read(id, request.message.clone()));
            }
            StreamEvent::Reply(Reply::Progress) => {
                return request.attempts.get(position).into_iter().for_each(|it| it.1.note(now));
            }
            StreamEvent::Found(reply) => Some(reply),
            StreamEvent::Reply(_) | StreamEvent::Broken => None,
        };
        let (stream, _) = request.attempts.remove(position);
        let is_usable = reply.is_some();
        if let Some(findings) = reply.and_then(Findings::of) {
            outside.served(id);
            self.end(place, Some(findings), outside);
        } else {
            outside.refused(id);
            request.ask_at = now;
        }
        if is_usable { self.idle.push((stream, now)) } else { outside.close(id) }
    }

    fn end(&mut self, place: usize, findings: Option<Findings>, outside: &mut Outside) {
        let request = self.under_way.remove(place);
        request.attempts.iter().for_each(|(stream, _)| outside.close(stream.id));
        self.traffic.end(request.round, findings, &self.fetcher, outside.now);
    }

    pub(super) fn advance(&mut self, outside: &mut Outside) {
        let (now, budget) = (outside.now, outside.timing.budget);
        self.under_way.iter_mut().for_each(Request::renew);
        while let Some(late) = self.under_way.iter().position(|it| it.since + budget <= now) {
            self.end(late, None, outside);
        }
        let held_until = loop {
            match self.traffic.begin(&self.fetcher, now) {
                Ok(round) => self.under_way.push(Request::new(round, &self.traffic, now)),
                Err(until) => break until,
            }
        };
        held_until.into_iter().for_each(|until| outside.timers.hold_until(until));
        for request in &mut self.under_way {
            outside.timers.wake_at(request.since + budget);
            request.ask(&mut self.idle, outside);
        }
        while let [(oldest, used_at), _, ..] = self.idle[..] {
            if now < used_at + IDLE_MAX {
                return outside.timers.wake_at(used_at + IDLE_MAX);
            }
            outside.close(oldest.id);
            self.idle.remove(0);
        }
    }
}

impl Request {
    fn new(round: Round, traffic: &Traffic, now: Instant) -> Self {
        let (message, born) = (traffic.request(&round), traffic.birth(&round));
        Self { round, message, born, since: born, ask_at: now, term: 0, attempts: SmallVec::new() }
    }

    fn renew(&mut self) {
        let renewed = self.attempts.iter().map(|(_, progress)| progress.renew(self.born));
        self.since = renewed.fold(self.since, Instant::max);
    }

    /// Asks the next replica, if that is due.
    fn ask(&mut self, idle: &mut Vec<(Stream, Instant)>, outside: &mut Outside) {
        let Outside { now, timing, nodes, timers, .. } = outside;
        let (now, budget, is_new_term) = (*now, timing.budget, self.term != nodes.term);
        // A lost packet holds a transfer up for hundreds of milliseconds.
        let patience = if is_new_term { LATE_AFTER } else { budget / 2 };
        if self.attempts.iter().any(|(_, progress)| progress.is_within(patience, now)) {
            self.ask_at = now + LATE_AFTER;
        } else if is_new_term {
            self.ask_at = now;
        }
        self.term = nodes.term;
        if now < self.ask_at {
            return timers.wake_at(self.ask_at);
        }
        let is_new = |node: NodeKey| self.attempts.iter().all(|(stream, _)| stream.node != node);
        let mut replicas = nodes.replicas().filter(|(node, _)| is_new(node.key));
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
        let replica = peer.id;
        let id = match idle.iter().rposition(|(it, _)| (it.node, it.replica) == (node, replica)) {
            Some(position) => {
                let id = idle.remove(position).0.id;
                outside.actions.push_back(Action::Read(id, self.message.clone()));
                id
            }
            None => outside.open(node, |id| Action::OpenRead(id, peer)),
        };
        outside.attempt(node);
        self.attempts.push((Stream { id, node, replica }, Progress::renewing(budget)));
        // A link that drops packets times out much later. A large reply is costly to ask for twice.
        self.ask_at = now + if self.round.is_large() { budget / 4 } else { LATE_AFTER };
        outside.timers.wake_at(self.ask_at);
    }
}

/// All idle streams but one are closed after this time, because each is a connection to a node.
const IDLE_MAX: Duration = Duration::from_secs(2);
