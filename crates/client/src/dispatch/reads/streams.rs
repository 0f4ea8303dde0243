//! The streams that carry an agent's reads, and which request each reply belongs to.
//!
//! A new stream costs three round trips and a TLS handshake, so requests share a stream for as long
//! as it answers promptly. A replica answers each request of a stream once, in order.
//!
//! A stream outlives the request for which it was opened, also while it is still opening. Otherwise
//! each slow read would cost handshakes, which would make the next read slower still.
//!
//! Requests share no stream on a full link, where they must pass each other.

use std::collections::VecDeque;
use std::sync::Arc;

use canary::Canary;
use tokio::time::{Duration, Instant};
use transport::pb;
use transport::peer::member::{Peer, ReplicaId};

use crate::dispatch::nodes::{LATE_AFTER, NodeKey};
use crate::dispatch::outside::Outside;
use crate::dispatch::{Action, Opening, StreamId};

/// The streams, by their last use. The last is used first, so that the others are closed.
#[derive(Default)]
pub(super) struct Streams(Vec<Stream>);

struct Stream {
    id: StreamId,
    to: (NodeKey, ReplicaId),
    is_open: bool,
    /// The requests without a reply, oldest in front.
    asked: VecDeque<Asked>,
    used_at: Instant,
}

struct Asked {
    /// The number of the request; `None` if it has ended, so that its reply is dropped.
    number: Option<u64>,
    /// Until when other requests may queue behind this one; `None` if its reply may fill the link.
    shares_until: Option<Instant>,
}

impl Stream {
    fn is_shared(&self, now: Instant) -> bool {
        let allows = |asked: &Asked| asked.number.is_some() && Some(now) < asked.shares_until;
        self.is_open && self.asked.iter().all(allows)
    }

    fn closes_at(&self, is_last: impl FnOnce() -> bool) -> Option<Instant> {
        if !self.is_open {
            let is_wasted = Canary::HandshakesWasted.is_planted() && self.asked.is_empty();
            return is_wasted.then_some(self.used_at);
        }
        let fills_link = self.asked.iter().any(|it| it.shares_until.is_none());
        if self.asked.iter().any(|it| it.number.is_some()) || !fills_link && is_last() {
            return None;
        }
        Some(if fills_link { self.used_at } else { self.used_at + IDLE_MAX })
    }
}

impl Streams {
    /// Whether a stream to `node` takes further small requests.
    pub(super) fn has_shared(&self, node: NodeKey, now: Instant) -> bool {
        self.0.iter().any(|stream| stream.to.0 == node && stream.is_shared(now))
    }

    pub(super) fn is_opening(&self, id: StreamId) -> bool {
        self.0.iter().any(|stream| stream.id == id && !stream.is_open)
    }

    /// Sends a request, or opens a stream for it.
    pub(super) fn send(
        &mut self,
        (number, message): (u64, &pb::ReadRequest),
        goes_alone: bool,
        (node, peer): (NodeKey, Arc<Peer>),
        outside: &mut Outside,
    ) -> StreamId {
        let now = outside.now;
        let to = (node, peer.id);
        let fits = |it: &Stream| it.asked.is_empty() || !goes_alone && it.is_shared(now);
        let mut stream = match self.0.iter().rposition(|it| it.to == to && fits(it)) {
            Some(position) => {
                let stream = self.0.remove(position);
                if stream.is_open {
                    outside.actions.push_back(Action::Read(stream.id, message.clone()));
                }
                Stream { used_at: now, ..stream }
            }
            None => {
                let id = outside.open(node, Opening::Read(peer));
                let asked = VecDeque::new();
                Stream { id, to, is_open: false, asked, used_at: now }
            }
        };
        let shares_until = (!goes_alone).then(|| now + LATE_AFTER);
        stream.asked.push_back(Asked { number: Some(number), shares_until });
        let id = stream.id;
        self.0.push(stream);
        id
    }

    /// Returns the request that has waited for the stream, and must be sent now.
    pub(super) fn opened(&mut self, id: StreamId, now: Instant) -> Option<u64> {
        let stream = self.0.iter_mut().find(|stream| stream.id == id)?;
        debug_assert!(stream.asked.len() <= 1, "a stream was shared before it was open");
        (stream.is_open, stream.used_at) = (true, now);
        stream.asked.front()?.number
    }

    /// Returns the request that a reply belongs to, unless that has ended.
    pub(super) fn answered(&mut self, id: StreamId, outside: &mut Outside) -> Option<u64> {
        let stream = self.0.iter_mut().find(|stream| stream.id == id);
        let asked = stream.and_then(|stream| stream.asked.pop_front());
        if asked.is_none() {
            self.close(id, outside);
        }
        asked?.number
    }

    /// Notes that a request needs no reply any more.
    pub(super) fn withdraw(&mut self, number: u64) {
        for Stream { is_open, asked, .. } in &mut self.0 {
            asked.iter_mut().for_each(|it| it.number = it.number.filter(|it| *it != number));
            asked.retain(|it| *is_open || it.number.is_some());
        }
    }

    pub(super) fn close(&mut self, id: StreamId, outside: &mut Outside) {
        self.0.retain(|stream| stream.id != id);
        outside.close(id);
    }

    /// Closes the streams that no request has needed for a while, except the last one of each node.
    /// One that owes an unwanted large reply is closed at once, to free the link.
    pub(super) fn close_unused(&mut self, outside: &mut Outside) {
        let mut place = 0;
        while let Some([stream, later @ ..]) = self.0.get(place..) {
            let is_last = || later.iter().all(|it| it.to != stream.to);
            match stream.closes_at(is_last) {
                Some(at) if at <= outside.now => outside.close(self.0.remove(place).id),
                closes_at => {
                    closes_at.into_iter().for_each(|at| outside.timers.wake_at(at));
                    place += 1;
                }
            }
        }
    }
}

/// Idle streams are closed after this time, because each is a connection to a node.
const IDLE_MAX: Duration = Duration::from_secs(2);
