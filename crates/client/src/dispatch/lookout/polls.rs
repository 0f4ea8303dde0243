//! Decides when each node is asked for its status.
//!
//! Nodes are polled every few seconds, at once after a doubt, and with growing pauses while requests
//! wait or no leader answers. A node then holds its reply until it knows the next leader, so that
//! hundreds of agents do not take its CPU time. A node that replies late is asked later, and gets
//! more time.
//!
//! A poll times out after 300 ms while a request waits, and otherwise after a second. The timeout
//! grows to half of an outage, up to the operation budget. It also grows to three times the node's
//! last poll, up to [`Timing::overloaded_call`](transport::timing::Timing::overloaded_call). While
//! all nodes are silent, one follower keeps to the budget: the agent may be cut off behind a proxy
//! that accepts connections, and needs only one node to serve again.

use std::time::Duration;

use tokio::time::Instant;
use transport::pb;

use super::Lookout;
use crate::dispatch::Action;
use crate::dispatch::backoff::PAUSE_MIN;
use crate::dispatch::health::NodeHealth;
use crate::dispatch::nodes::{LATE_AFTER, Node, NodeKey, Nodes};
use crate::dispatch::outside::Outside;

impl Lookout {
    /// `waiting_since` is the time since which a request has had no progress. `relay` is the
    /// follower that passes writes on.
    pub(in crate::dispatch) fn advance(
        &mut self,
        waiting_since: Option<Instant>,
        is_busy: bool,
        relay: Option<NodeKey>,
        outside: &mut Outside,
    ) {
        if outside.nodes.all.is_empty() {
            self.update_nodes(outside);
        }
        if std::mem::replace(&mut self.relay, relay) != relay {
            self.update_health(outside);
            if let Some(node) = relay.and_then(|key| outside.nodes.get(key)) {
                let through = node.member.as_ref().map_or("", |member| &member.name);
                tracing::warn!("cannot reach the leader: writes go through {through}");
            } else {
                tracing::info!("writes no longer go through that follower");
            }
        }
        for place in 0..outside.nodes.all.len() {
            let Some(node) = outside.nodes.all.get(place).filter(|it| !it.is_asked) else {
                continue;
            };
            match self.due(node, &outside.nodes, waiting_since, is_busy) {
                Some(due) if outside.now < due => outside.timers.wake_at(due),
                Some(_) | None => self.poll(node.key, is_busy, outside),
            }
        }
    }

    /// When `node` is polled next; `None` if it never was.
    fn due(
        &self,
        node: &Node,
        nodes: &Nodes,
        waiting_since: Option<Instant>,
        is_busy: bool,
    ) -> Option<Instant> {
        let (asked_at, pauses) = (node.asked_at?, nodes.pauses(node, !is_busy && !node.is_doubted));
        let slowness = nodes.slowness(node);
        let due = match (self.outage_since, waiting_since) {
            (Some(since), _) => pauses.after(asked_at, since.max(self.news_at)),
            (None, _) if node.is_doubted => asked_at + PAUSE_MIN,
            (None, Some(since)) => pauses.after(asked_at, since).max(since + LATE_AFTER + slowness),
            (None, None) if self.has_few_nodes => asked_at + ASK_FEW_EVERY,
            (None, None) => asked_at + ASK_EVERY,
        };
        let is_silent = node.health() == Some(NodeHealth::Silent);
        let rested_at = if is_silent {
            node.backoff.due(pauses)
        } else {
            Some(asked_at + node.took + slowness)
        };
        Some(rested_at.map_or(due, |at| at.max(due)))
    }

    fn poll(&self, key: NodeKey, is_busy: bool, outside: &mut Outside) {
        let Outside { now, identity, timing, nodes, actions, .. } = outside;
        let awaits_term =
            self.outage_since.filter(|_| nodes.term != 0).map_or(0, |_| nodes.term + 1);
        let request = pb::StatusRequest {
            expected_holder: self.sought.lock().holder.as_ref().map_or(0, |holder| holder.id),
            awaits_term,
            agent: self.report.clone(),
            ..Default::default()
        };
        // The calls of hundreds of agents may be the cause of an outage, and each timeout costs a new
        // connection. So it is short only for requests that wait, and grows with the outage and with
        // the time that the node needs.
        let is_hurried = nodes.hurried(identity.id) == Some(key);
        let longest = if is_hurried { timing.budget } else { timing.overloaded_call() };
        let Some(node) = nodes.get(key) else { return };
        let outage = self.outage_since.map_or(Duration::ZERO, |since| *now - since);
        let least = if is_busy { Duration::ZERO } else { timing.budget / 2 };
        let needed = (3 * node.took).min(longest);
        let limit = least.max(outage / 2).min(timing.budget).max(needed).max(timing.call());
        (node.asked_at, node.is_asked, node.is_doubted) = (Some(*now), true, false);
        let (contact, request) = (node.contact.clone(), Box::new(request));
        let confirms = self.has_stranger_at(&contact);
        actions.push_back(Action::Poll { contact, request, limit, confirms });
    }
}

const ASK_EVERY: Duration = Duration::from_secs(5);
/// Only a lone node can name the nodes that join it. And the verdict depends on an agent that misses
/// most members, so its report must be current.
const ASK_FEW_EVERY: Duration = Duration::from_secs(1);
