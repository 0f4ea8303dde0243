//! Decides when a new connection to a node is tried: now and then, and when the leader asks.
//!
//! A probe follows a poll that the node has answered in time. So it needs no timer, and its failure
//! means that only new connections fail. An overloaded node gets no probes, which would fail and be
//! repeated by every agent. Its last result stands until it recovers, or until the leader asks.
//!
//! Only a failure that is reported in time refuses a stop, and the leader listens for 0.9 s. A probe
//! for which it has asked therefore ends after 0.6 s. If that one is unfinished, the last result
//! stands too.

use std::time::Duration;

use transport::forward::message::Request;
use transport::pb;
use transport::peer::member::{ReplicaId, members_from};
use transport::peer::probe::Probed;

use super::Lookout;
use crate::dispatch::health::NodeHealth;
use crate::dispatch::nodes::NodeKey;
use crate::dispatch::outside::Outside;
use crate::dispatch::{Action, StreamId};

/// The stream on which the leader has asked for a probe, and that probe's number.
pub(crate) type AskedBy = Option<(StreamId, u64)>;

impl Lookout {
    /// Probes the node `key`, whose poll has just ended, if that is due.
    pub(super) fn probe_if_due(key: NodeKey, outside: &mut Outside) {
        let Outside { now, identity, timing, nodes, actions, .. } = outside;
        let Some(node) = nodes.get(key) else { return };
        if node.health() == Some(NodeHealth::Silent) {
            node.blocked_since = None;
            return;
        }
        if timing.call() <= node.took {
            return;
        }
        // Agents that start together must not probe together.
        let phase = PROBE_EVERY * u32::try_from(identity.id % 1000).unwrap_or(0) / 1000;
        let due = node.probe_at.get_or_insert(*now + phase);
        if let Some(peer) = node.peer.as_deref().filter(|_| due <= now) {
            *due = *now + PROBE_EVERY;
            actions.push_back(Action::Probe(vec![peer.clone()], None, timing.overloaded_call()));
        }
    }

    /// Begins the probe for which the leader has asked on `stream`.
    pub(in crate::dispatch) fn probe_now(
        &self,
        stream: StreamId,
        probe: pb::Probe,
        outside: &mut Outside,
    ) {
        let voters = members_from(probe.voters).unwrap_or_default();
        let is_known = |id: &ReplicaId| outside.nodes.replicas().any(|(_, peer)| peer.id == *id);
        if !voters.keys().all(is_known) {
            outside.nodes.doubt();
        }
        let voters = voters.iter().map(|(id, it)| self.view.borrow().peer(*id, it)).collect();
        let asked_by = Some((stream, probe.number));
        outside.actions.push_back(Action::Probe(voters, asked_by, outside.timing.probe()));
    }

    /// Takes the result of a probe for each replica.
    pub(in crate::dispatch) fn note_probes(
        &mut self,
        results: &[(ReplicaId, Probed)],
        asked_by: AskedBy,
        outside: &mut Outside,
    ) {
        for node in &mut outside.nodes.all {
            let Some(peer) = node.peer.as_deref() else { continue };
            match results.iter().find(|(id, _)| *id == peer.id) {
                Some((_, Probed::Reached)) => node.blocked_since = None,
                Some((_, Probed::Failed(why))) if node.health() != Some(NodeHealth::Silent) => {
                    if node.blocked_since.is_none() {
                        tracing::warn!(
                            "cannot open a new connection to {}: {why}",
                            peer.member.name
                        );
                        node.blocked_since = Some(outside.now);
                    }
                    node.probe_at = Some(outside.now + RETRY_AFTER);
                }
                Some(_) | None => {}
            }
        }
        self.update_health(outside);
        if let Some((stream, number)) = asked_by {
            let is_blocked = |id| {
                outside
                    .nodes
                    .replicas()
                    .any(|(it, peer)| peer.id == id && it.blocked_since.is_some())
            };
            let reached = results.iter().filter(|(id, probed)| match probed {
                Probed::Reached => true,
                Probed::Unfinished => !is_blocked(*id),
                Probed::Failed(_) => false,
            });
            let reaches = reached.map(|(id, _)| *id).collect();
            let probed = pb::Probed { number, reaches, agent: self.report.clone() };
            outside.actions.push_back(Action::Forward(stream, Request::Probed(probed)));
        }
    }
}

/// With the wait for the next poll and for the next report, a fault shows within a minute.
const PROBE_EVERY: Duration = Duration::from_secs(40);
/// A failed probe is repeated with the next regular poll.
const RETRY_AFTER: Duration = Duration::from_secs(3);
