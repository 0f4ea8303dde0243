//! The shared state of a dispatcher's parts: the time, nodes, open streams, timers and actions.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::time::Instant;
use transport::peer::identity::Identity;
use transport::timing::Timing;

use super::backoff::longest_pause;
use super::nodes::{Node, NodeKey, Nodes};
use super::timers::Timers;
use super::{Action, Opening, StreamEvent, StreamId};

pub(super) struct Outside {
    pub(super) now: Instant,
    pub(super) identity: Arc<Identity>,
    pub(super) timing: Timing,
    pub(super) nodes: Nodes,
    pub(super) timers: Timers,
    pub(super) actions: VecDeque<Action>,
    streams: Vec<Stream>,
    stream_count: u64,
}

struct Stream {
    id: StreamId,
    node: NodeKey,
    is_forward: bool,
    /// How and when it was asked for, until it is open.
    opening: Option<(Opening, Instant)>,
}

impl Outside {
    pub(super) fn new(identity: Arc<Identity>, timing: Timing, now: Instant) -> Self {
        let nodes = Nodes::new(longest_pause(identity.id));
        let (timers, actions, streams, stream_count) = Default::default();
        Self { now, identity, timing, nodes, timers, actions, streams, stream_count }
    }

    pub(super) fn open(&mut self, node: NodeKey, opening: Opening) -> StreamId {
        self.stream_count += 1;
        let id = StreamId(self.stream_count);
        let is_forward = matches!(opening, Opening::Forward(_));
        self.streams.push(Stream {
            id,
            node,
            is_forward,
            opening: Some((opening.clone(), self.now)),
        });
        self.actions.push_back(Action::Open(id, opening));
        id
    }

    /// The node to which the stream for writes is open.
    pub(super) fn writes_to(&self) -> Option<NodeKey> {
        self.streams.iter().find(|it| it.is_forward && it.opening.is_none()).map(|it| it.node)
    }

    /// Since when the oldest stream to `node` has been opening.
    pub(super) fn opening_since(&self, node: NodeKey) -> Option<Instant> {
        let streams = self.streams.iter().filter(|stream| stream.node == node);
        streams.filter_map(|stream| Some(stream.opening.as_ref()?.1)).min()
    }

    /// Notes that `node` has answered on a connection that was begun at `began`. Nodes admit their
    /// callers in order, so a stream that was opening well before is stuck, and starts over.
    pub(super) fn reopen_overtaken(&mut self, node: NodeKey, began: Instant) {
        for Stream { id, opening, .. } in self.streams.iter_mut().filter(|it| it.node == node) {
            if let Some((opening, since)) = opening
                && *since + self.timing.call() < began
            {
                *since = self.now;
                self.actions.extend([Action::Close(*id), Action::Open(*id, opening.clone())]);
            }
        }
    }

    /// Notes that `node` is tried now.
    pub(super) fn attempt(&mut self, node: NodeKey) {
        self.nodes.get(node).into_iter().for_each(|node| node.backoff.attempt(self.now));
    }

    pub(super) fn close(&mut self, stream: StreamId) {
        self.streams.retain(|known| known.id != stream);
        self.actions.push_back(Action::Close(stream));
    }

    /// Notes that the node of `stream` has served a request.
    pub(super) fn served(&mut self, stream: StreamId) {
        self.node_of(stream).into_iter().for_each(|node| node.backoff.reset());
    }

    /// Notes that the node of `stream` has failed a request, which another node may serve.
    pub(super) fn refused(&mut self, stream: StreamId) {
        self.pause(stream);
        self.nodes.doubt();
    }

    /// Pauses the attempts at the node of `stream`.
    pub(super) fn pause(&mut self, stream: StreamId) {
        let now = self.now;
        self.node_of(stream).into_iter().for_each(|node| node.backoff.fail(now));
    }

    /// Notes what `event` says about the node's reachability. False if the stream was closed before.
    pub(super) fn note(&mut self, stream: StreamId, event: &StreamEvent) -> bool {
        let Some(known) = self.streams.iter_mut().find(|known| known.id == stream) else {
            return false;
        };
        let (opening, Some(node)) = (known.opening.take(), self.nodes.get(known.node)) else {
            return true;
        };
        node.is_untried &= !(known.is_forward && opening.is_some());
        if !matches!(event, StreamEvent::Broken) {
            (node.heard_at, node.unreached_since) = (Some(self.now), None);
        } else if let Some((_, since)) = opening {
            node.unreached_since.get_or_insert(since);
            self.nodes.doubt();
        }
        true
    }

    fn node_of(&mut self, stream: StreamId) -> Option<&mut Node> {
        self.nodes.get(self.streams.iter().find(|known| known.id == stream)?.node)
    }
}
