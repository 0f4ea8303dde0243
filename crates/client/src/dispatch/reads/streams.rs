//! The streams that carry an agent's reads, and which request each reply belongs to.
//!
//! A new stream costs three round trips and a TLS handshake, so requests share a stream for as long
//! as it answers promptly. A replica answers each request of a stream once, in order.
//!
//! Requests share no stream on a full link, where they must pass each other, or towards nodes
//! before 0.4, which prove one read of a stream at a time.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::time::{Duration, Instant};
use transport::pb;
use transport::peer::member::{Peer, ReplicaId};

use crate::dispatch::nodes::{LATE_AFTER, NodeKey};
use crate::dispatch::outside::Outside;
use crate::dispatch::{Action, StreamId};

/// The streams, by their last use. The last is used first, so that the others are closed.
#[derive(Default)]
pub(super) struct Streams(Vec<Stream>);

struct Stream {
    id: StreamId,
    to: (NodeKey, ReplicaId),
    /// Whether the stream is open, and its replica works on several requests at once.
    takes_pipelines: bool,
    /// The requests without a reply, oldest in front.
    asked: VecDeque<Asked>,
    used_at: Instant,
}

struct Asked {
    /// The number of the request; `None` if it has ended, so that its reply is dropped.
    number: Option<u64>,
    /// Until when other requests may queue behind this one.
    shares_until: Instant,
}

impl Stream {
    fn is_shared(&self, now: Instant) -> bool {
        let allows = |asked: &Asked| asked.number.is_some() && now < asked.shares_until;
        self.takes_pipelines && self.asked.iter().all(allows)
    }
}

impl Streams {
    /// Whether a stream to `node` takes further small requests.
    pub(super) fn has_shared(&self, node: NodeKey, now: Instant) -> bool {
        self.0.iter().any(|stream| stream.to.0 == node && stream.is_shared(now))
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
                outside.actions.push_back(Action::Read(stream.id, message.clone()));
                Stream { used_at: now, ..stream }
            }
            None => {
                let id = outside.open(node, |id| Action::OpenRead(id, peer));
                Stream { id, to, takes_pipelines: false, asked: VecDeque::new(), used_at: now }
            }
        };
        let shares_until = if goes_alone { now } else { now + LATE_AFTER };
        stream.asked.push_back(Asked { number: Some(number), shares_until });
        let id = stream.id;
        self.0.push(stream);
        id
    }

    /// Returns the request for which the stream was opened, and which must be sent now.
    pub(super) fn opened(&mut self, id: StreamId, takes_pipelines: bool) -> Option<u64> {
        let stream = self.0.iter_mut().find(|stream| stream.id == id)?;
        debug_assert_eq!(stream.asked.len(), 1, "a stream was shared before it was open");
        stream.takes_pipelines = takes_pipelines;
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
        for asked in self.0.iter_mut().flat_map(|stream| &mut stream.asked) {
            asked.number.take_if(|it| *it == number);
        }
    }

    pub(super) fn close(&mut self, id: StreamId, outside: &mut Outside) {
        self.0.retain(|stream| stream.id != id);
        outside.close(id);
    }

    /// Closes the streams that owe only unwanted replies, and all long idle streams but the last.
    pub(super) fn close_unused(&mut self, outside: &mut Outside) {
        let last = self.0.last().map(|stream| stream.id);
        self.0.retain(|Stream { id, asked, used_at, .. }| {
            if asked.iter().any(|it| it.number.is_some()) || asked.is_empty() && last == Some(*id) {
                return true;
            }
            let stays = asked.is_empty() && outside.now < *used_at + IDLE_MAX;
            if stays {
                outside.timers.wake_at(*used_at + IDLE_MAX)
            } else {
                outside.close(*id)
            }
            stays
        });
    }
}

/// Idle streams are closed after this time, because each is a connection to a node.
const IDLE_MAX: Duration = Duration::from_secs(2);
