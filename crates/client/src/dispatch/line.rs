//! A stream that follows the leader. Writes have one, and barriers another, so that reads do not
//! wait behind large batches.

use transport::forward::message::Request;
use transport::forward::stream::Route;
use transport::peer::leader::Leader;

use super::nodes::NodeKey;
use super::outside::Outside;
use super::{Action, Opening, StreamId};

#[derive(Default)]
pub(super) struct Line(Option<Stream>);

struct Stream {
    id: StreamId,
    route: Route,
    node: NodeKey,
    is_open: bool,
}

impl Line {
    pub(super) fn is(&self, stream: StreamId) -> bool {
        self.0.as_ref().is_some_and(|own| own.id == stream)
    }

    /// The stream, if it is open.
    pub(super) fn open(&self) -> Option<StreamId> {
        self.0.as_ref().filter(|stream| stream.is_open).map(|stream| stream.id)
    }

    /// The follower that passes the open stream on, if one does.
    pub(super) fn relay(&self) -> Option<NodeKey> {
        self.0.as_ref().filter(|it| it.is_open && it.route.via.is_some()).map(|it| it.node)
    }

    pub(super) fn note_opened(&mut self) {
        self.0.iter_mut().for_each(|stream| stream.is_open = true);
    }

    /// Closes a stream that takes the wrong way, and opens one when its node may be tried. Returns
    /// that node if it has opened one.
    pub(super) fn follow_leader(
        &mut self,
        is_idle: bool,
        outside: &mut Outside,
    ) -> Option<NodeKey> {
        let (now, in_use) = (outside.now, self.0.as_ref().map(|stream| stream.node));
        let Some((route, node)) = outside.nodes.route(in_use, outside.timing.call(), now) else {
            self.close("no leader is known", outside);
            return None;
        };
        if self.0.as_ref().is_some_and(|it| it.node == node.key && it.route == route) {
            return None;
        }
        let (node, due) = (node.key, outside.nodes.due(node, is_idle, now));
        self.close("the leader or the way to it has changed", outside);
        match due {
            Some(due) if due <= now => {
                if let Some(relay) = &route.via {
                    let relay = &relay.member.name;
                    tracing::info!(target: "details", relay, "relay chosen: it still follows the unreachable leader");
                }
                let id = outside.open(node, Opening::Forward(route.clone()));
                self.0 = Some(Stream { id, route, node, is_open: false });
                return Some(node);
            }
            Some(due) => outside.timers.wake_at(due),
            None => {}
        }
        None
    }

    /// Does nothing while no stream is open: the next one carries all that has no reply.
    pub(super) fn send(&self, request: Request, outside: &mut Outside) {
        outside.actions.extend(self.open().map(|stream| Action::Forward(stream, request)));
    }

    pub(super) fn served(&self, outside: &mut Outside) {
        self.open().into_iter().for_each(|stream| outside.served(stream));
    }

    /// Closes the stream because of its node. An idle endpoint does not poll the nodes before its
    /// next attempt has failed, because all agents lose their streams at once.
    pub(super) fn fail(&mut self, why: &str, is_idle: bool, outside: &mut Outside) {
        match &self.0 {
            Some(stream) if is_idle => outside.pause(stream.id),
            Some(stream) => outside.refused(stream.id),
            None => {}
        }
        self.close(why, outside);
    }

    /// Closes the stream because of what it has carried. One that is still opening stays.
    pub(super) fn discard(&mut self, why: &str, outside: &mut Outside) {
        if self.open().is_some() {
            self.close(why, outside);
        }
    }

    /// Logs only a stream that was open, because attempts to open one repeat throughout an outage.
    pub(super) fn close(&mut self, why: &str, outside: &mut Outside) {
        let Some(stream) = self.0.take() else { return };
        if stream.is_open {
            let leader = match &stream.route.to {
                Leader::Peer(peer) => &peer.member.name,
                Leader::Me | Leader::Nobody => "this node",
            };
            tracing::info!(target: "details", leader, "stream to the leader closed: {why}");
        }
        outside.close(stream.id);
    }
}
