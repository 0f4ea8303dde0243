//! Decides when each node is asked for its status.
//!
//! Nodes are polled every few seconds, at once after a doubt, and with growing pauses while requests
//! wait or no leader answers. A node then holds its reply until it knows the next leader, so that
//! hundreds of agents do not take its CPU time. A node that replies late is asked later, and gets
//! more time.
//!
//! A node counts as silent when a poll is late: after 300 ms while a request waits, otherwise after
//! a second, or after twice its last poll if that is longer. The poll goes on, because giving
//! it up costs a handshake. It fails after the operation budget, or after
//! [`Timing::overloaded_call`](transport::timing::Timing::overloaded_call) if it needs a new
//! connection or some node is overloaded. While all nodes are silent, one follower keeps to the
//! budget: the agent may be cut off behind a proxy that accepts connections, and needs only one node
//! to serve again.

use std::time::Duration;

use tokio::time::Instant;
use transport::pb;

use super::Lookout;
use crate::dispatch::Action;
use crate::dispatch::backoff::PAUSE_MIN;
use crate::dispatch::health::NodeHealth;
use crate::dispatch::nodes::{LATE_AFTER, Node, NodeKey, Said};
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
            match self.due(node, outside, waiting_since, is_busy) {
                Some(due) if outside.now < due => outside.timers.wake_at(due),
                Some(_) | None => self.poll(node.key, waiting_since, is_busy, outside),
            }
        }
    }

    /// Marks a node as silent when its poll is late. A node that has the open stream for writes, or
    /// whose streams have carried a message during the poll, is marked only if the write of
    /// `waiting_since` is late too. A stream breaks by itself when its keep-alives end.
    pub(in crate::dispatch) fn note_silence(
        &mut self,
        waiting_since: Option<Instant>,
        outside: &mut Outside,
    ) {
        let writes_to = outside.writes_to();
        let Outside { now, nodes, timers, .. } = outside;
        let mut is_news = false;
        for node in nodes.all.iter_mut().filter(|node| node.is_asked && node.may_fall_silent()) {
            let takes_writes = writes_to == Some(node.key) && node.said.is_some();
            let is_heard = takes_writes || node.asked_at < node.heard_at;
            let since = if is_heard {
                waiting_since.and(waiting_since.max(node.heard_at).max(node.asked_at))
            } else {
                node.asked_at
            };
            let Some(asked_at) = since else { continue };
            if *now < asked_at + node.patience {
                timers.wake_at(asked_at + node.patience);
                continue;
            }
            let (health, trouble) =
                (NodeHealth::Silent, Some((asked_at, "no answer in time".to_owned())));
            node.note(Said { health, is_member: false, term: nodes.term, asked_at, trouble });
            is_news = true;
        }
        if is_news {
            self.update_nodes(outside);
            self.update_health(outside);
        }
    }

    /// When `node` is polled next; `None` if it never was.
    fn due(
        &self,
        node: &Node,
        outside: &Outside,
        waiting_since: Option<Instant>,
        is_busy: bool,
    ) -> Option<Instant> {
        let (nodes, is_silent) = (&outside.nodes, node.health() == Some(NodeHealth::Silent));
        let is_queued = waits_for_admission(outside);
        let is_idle = !is_busy || is_queued;
        let (asked_at, pauses) = (node.asked_at?, nodes.pauses(node, is_idle && !node.is_doubted));
        // While another node knows the leader, a silent follower has no news.
        let is_needless = is_silent
            && node.peer.is_some()
            && self.health.borrow().led_since.is_some()
            && nodes.leader_node().is_some_and(|leader| leader.key != node.key);
        let every = if self.has_few_nodes { ASK_FEW_EVERY } else { ASK_EVERY };
        let late_after = LATE_AFTER + nodes.grace(node);
        let due = match (self.outage_since, waiting_since) {
            _ if !node.is_doubted && (is_needless || is_queued && !is_busy) => asked_at + every,
            (Some(since), _) => pauses.after(asked_at, since.max(self.news_at)),
            (None, _) if node.is_doubted => asked_at + PAUSE_MIN,
            (None, Some(since)) => pauses.after(asked_at, since).max(since + late_after),
            (None, None) => asked_at + every,
        };
        let report_at = asked_at + (REPORT_SPACING * node.took).clamp(PAUSE_MIN, every);
        let due = if node.lacks_report { due.min(report_at) } else { due };
        let rested_at = if is_silent {
            node.backoff.due(pauses)
        } else {
            Some(asked_at + node.took + nodes.slowness(node))
        };
        Some(rested_at.map_or(due, |at| at.max(due)))
    }

    fn poll(
        &self,
        key: NodeKey,
        waiting_since: Option<Instant>,
        is_busy: bool,
        outside: &mut Outside,
    ) {
        let Outside { now, identity, timing, nodes, timers, actions, .. } = outside;
        // The followers of a silent leader elect another before the leader's own poll is late.
        let may_elect = waiting_since.is_some_and(|since| since + LATE_AFTER <= *now)
            && nodes.leader_node().is_some_and(|leader| leader.key != key);
        let awaits = nodes.term != 0 && (may_elect || self.outage_since.is_some());
        let awaits_term = if awaits { nodes.term + 1 } else { 0 };
        let request = pb::StatusRequest {
            expected_holder: self.sought.lock().holder.as_ref().map_or(0, |holder| holder.id),
            awaits_term,
            agent: self.report.clone(),
            ..Default::default()
        };
        let is_hurried = nodes.hurried(identity.id) == Some(key);
        let is_overloaded = nodes.all.iter().any(|it| !it.has_failed && timing.call() <= it.took);
        let Some(node) = nodes.get(key) else { return };
        let has_hung = timing.call() <= node.took;
        let longest = if is_hurried && has_hung { timing.budget } else { timing.overloaded_call() };
        let least = if is_busy { Duration::ZERO } else { timing.budget / 2 };
        node.patience = (2 * node.took).clamp(least, longest).max(timing.call());
        let if_open = if is_overloaded && !is_hurried { longest } else { timing.budget };
        let limits = [if_open, longest].map(|limit| limit.max(node.patience));
        if node.may_fall_silent() {
            timers.wake_at(*now + node.patience);
        }
        (node.asked_at, node.is_asked) = (Some(*now), true);
        (node.is_doubted, node.lacks_report) = (false, false);
        let (contact, request) = (node.contact.clone(), Box::new(request));
        let confirms = self.has_stranger_at(&contact);
        actions.push_back(Action::Poll { contact, request, limits, confirms });
    }
}

/// Whether a stream waits for its handshake at a leader that is new, or has replied since. Frequent
/// polls would only take that leader's time, and a stream that fails has all nodes polled.
fn waits_for_admission(outside: &Outside) -> bool {
    let Some(leader) = outside.nodes.leader_node() else { return false };
    let led_at =
        leader.said.as_ref().filter(|it| it.health == NodeHealth::Leads).map(|it| it.asked_at);
    outside
        .opening_since(leader.key)
        .is_some_and(|since| leader.is_untried || Some(since) <= led_at)
}

/// A report waits this many times as long as the last poll took, and at most for the regular poll.
/// So reports come every second while the node replies within 50 ms.
const REPORT_SPACING: u32 = 20;
const ASK_EVERY: Duration = Duration::from_secs(5);
/// The first two nodes of a cluster may both die once others have joined, and only they can name those.
/// And the verdict depends on an agent that misses most members, so its report must be current.
const ASK_FEW_EVERY: Duration = Duration::from_secs(1);
