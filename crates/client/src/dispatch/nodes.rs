//! One record of each node that an endpoint calls, and the choices that follow from the records.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use transport::forward::stream::Route;
use transport::peer::leader::Leader;
use transport::peer::member::{Member, Peer, ReplicaId};

use super::backoff::{Backoff, PAUSE_MAX, PAUSE_MAX_OF_SHARDS, Pauses};
use super::health::NodeHealth;

/// An address, and the node that must answer there, if it is known.
pub(crate) type Contact = (String, Option<String>);

/// Names a record for as long as it exists.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct NodeKey(u64);

#[derive(Debug, Default)]
pub(super) struct Node {
    pub(super) key: NodeKey,
    pub(super) contact: Contact,
    /// The name of the last member that has answered at this address.
    pub(super) answerer: Option<String>,
    /// The member that is called at this address, as it advertises itself.
    pub(super) member: Option<Member>,
    /// That member with this address, while requests may go to its cluster.
    pub(super) peer: Option<Arc<Peer>>,
    pub(super) backoff: Backoff,
    /// Since when no new connection has succeeded, and no stream has carried a message.
    pub(super) unreached_since: Option<Instant>,
    /// Whether the node is a new leader, to which the first stream for writes has neither opened
    /// nor failed. All agents call it at once, so its silence is no reason for a detour.
    pub(super) is_untried: bool,
    /// When a stream last carried a message of the node.
    pub(super) heard_at: Option<Instant>,
    /// Since when probes have failed although polls succeed, and when the next probe is due.
    pub(super) blocked_since: Option<Instant>,
    pub(super) probe_at: Option<Instant>,

    /// The result of the last poll that has ended.
    pub(super) said: Option<Said>,
    /// When the last poll began, and whether it is under way.
    pub(super) asked_at: Option<Instant>,
    pub(super) is_asked: bool,
    /// The node counts as silent if nothing is heard for this long during that poll.
    pub(super) patience: Duration,
    /// How long the last poll that has ended took, and whether it failed.
    pub(super) took: Duration,
    pub(super) has_failed: bool,
    /// Whether something has happened since then that the node may know more about.
    pub(super) is_doubted: bool,
    /// Whether the node should get a report that is newer than that poll.
    pub(super) lacks_report: bool,
    /// The replica that has sent the last reply.
    pub(super) replica: Option<ReplicaId>,
}

/// The result of a poll.
#[derive(Debug, Clone)]
pub(super) struct Said {
    pub(super) health: NodeHealth,
    /// Whether the node has answered as a member of the known cluster.
    pub(super) is_member: bool,
    /// The newest term that was known then. The result says nothing about a later one.
    pub(super) term: u64,
    pub(super) asked_at: Instant,
    /// Since when the node has not answered, or has waited for its map; and the cause.
    pub(super) trouble: Option<(Instant, String)>,
}

/// The records, and the leader among them.
#[derive(Debug)]
pub(super) struct Nodes {
    pub(super) all: Vec<Node>,
    keys: u64,
    pub(super) leader: Leader,
    leader_key: Option<NodeKey>,
    pub(super) term: u64,
    /// Whether the cluster shares the keys with others.
    pub(super) is_shard: bool,
    longest_pause: Duration,
}

impl Node {
    pub(super) fn health(&self) -> Option<NodeHealth> {
        self.said.as_ref().map(|said| said.health)
    }

    pub(super) fn may_fall_silent(&self) -> bool {
        self.health() != Some(NodeHealth::Silent) || self.unreached_since.is_none()
    }

    /// Takes the result of a poll, or of its lateness. `said.trouble` keeps an earlier start.
    pub(super) fn note(&mut self, mut said: Said) {
        let before = self.said.take();
        if said.health == NodeHealth::Silent {
            self.unreached_since.get_or_insert(said.asked_at);
        } else if before.as_ref().is_some_and(|before| before.health < said.health) {
            self.backoff.reset();
            self.unreached_since = None;
        }
        if let (Some(trouble), Some((since, _))) =
            (&mut said.trouble, before.and_then(|it| it.trouble))
        {
            trouble.0 = since;
        }
        self.said = Some(said);
    }

    /// Whether a request could succeed. Otherwise only polls go to the node.
    fn is_promising(&self, term: u64) -> bool {
        match self.said.as_ref().filter(|said| term <= said.term).map(|said| said.health) {
            Some(NodeHealth::Silent) => self.unreached_since.is_none() || self.is_untried,
            Some(NodeHealth::WithoutQuorum) => false,
            Some(NodeHealth::Follows | NodeHealth::Leads) | None => true,
        }
    }
}

impl Nodes {
    pub(super) fn new(longest_pause: Duration) -> Self {
        let (all, leader, leader_key) = (Vec::new(), Leader::Nobody, None);
        Self { all, keys: 0, leader, leader_key, term: 0, is_shard: false, longest_pause }
    }

    pub(super) fn add(&mut self, contact: Contact) -> Node {
        self.keys += 1;
        Node { key: NodeKey(self.keys), contact, ..Node::default() }
    }

    pub(super) fn get(&mut self, key: NodeKey) -> Option<&mut Node> {
        self.all.iter_mut().find(|node| node.key == key)
    }

    /// Takes a leader that no poll has found. It is then the only node.
    pub(super) fn follow(&mut self, leader: Leader) {
        let node = self.add(Contact::default());
        (self.leader_key, self.leader) = ((leader != Leader::Nobody).then_some(node.key), leader);
        self.all = vec![node];
    }

    /// Takes the leader of `term` from a poll. `is_tried` holds for a node of which this endpoint
    /// already knows whether writes reach it.
    pub(super) fn elect(&mut self, leader: Leader, term: u64, is_tried: impl Fn(&Node) -> bool) {
        let is_at = |node: &&mut Node| match (&leader, &node.member) {
            (Leader::Peer(peer), Some(member)) => {
                (&peer.member.peer, &peer.member.name) == (&node.contact.0, &member.name)
            }
            _ => false,
        };
        let node = self.all.iter_mut().find(is_at);
        self.leader_key = node.as_ref().map(|node| node.key);
        if (&leader, term) != (&self.leader, self.term) {
            node.into_iter().for_each(|node| node.backoff.reset());
            let elected = self.leader_key.filter(|_| self.term != 0 && self.term != term);
            for node in &mut self.all {
                node.is_untried = Some(node.key) == elected && !is_tried(node);
            }
            (self.leader, self.term) = (leader, term);
        }
    }

    /// Whether one or two members are known, or at least half of the members are silent.
    pub(super) fn are_few(&self) -> bool {
        let members = self.all.iter().filter(|node| node.peer.is_some());
        let silent = members.clone().filter(|it| it.health() == Some(NodeHealth::Silent)).count();
        let count = members.count();
        (1..=2).contains(&count) || 1 < silent && count <= 2 * silent
    }

    /// The follower whose polls keep to the budget while all nodes are silent. Agents pick different
    /// ones. If the leader seemed silent for longer than its followers, writes would take a detour.
    pub(super) fn hurried(&self, agent: u64) -> Option<NodeKey> {
        if self.all.iter().any(|node| node.health() != Some(NodeHealth::Silent)) {
            return None;
        }
        let members = self.all.iter().filter(|it| it.member.is_some()).map(|it| it.key);
        let followers = members.filter(|it| Some(*it) != self.leader_key);
        followers.cycle().nth(agent.to_le_bytes()[0].into())
    }

    /// Has all nodes polled again.
    pub(super) fn doubt(&mut self) {
        self.all.iter_mut().for_each(|node| node.is_doubted = true);
    }

    pub(super) fn pauses(&self, node: &Node, is_idle: bool) -> Pauses {
        // While one member answers, the shard has not been lost, and the others can wait.
        let has_map = |node: &Node| node.said.as_ref().is_some_and(|said| said.is_member);
        let may_wait = || node.health() == Some(NodeHealth::Silent) && self.all.iter().any(has_map);
        let longest =
            if !self.is_shard || may_wait() { self.longest_pause } else { PAUSE_MAX_OF_SHARDS };
        Pauses { longest, is_idle }
    }

    /// The time by which the node's last reply was late. It puts off polls and repeated reads, so
    /// that endpoints ask an overloaded node less, not more. News of another leader is late by one
    /// pause at worst, and only if all nodes are slow.
    pub(super) fn slowness(&self, node: &Node) -> Duration {
        let has_replied = node.health().is_some_and(|health| health != NodeHealth::Silent);
        let is_slow = has_replied && SLOW_AFTER < node.took;
        let late = if is_slow { node.took.saturating_sub(LATE_AFTER) } else { Duration::ZERO };
        late.min(self.pauses(node, false).longest)
    }

    /// The additional time that a request waits before a slow node is polled. Under overload,
    /// the poll costs the cluster more than the request does.
    pub(super) fn grace(&self, node: &Node) -> Duration {
        (4 * self.slowness(node)).min(PAUSE_MAX)
    }

    /// When `node` may get a request; `None`: not before a poll has changed its record.
    pub(super) fn due(&self, node: &Node, is_idle: bool, now: Instant) -> Option<Instant> {
        let due = || node.backoff.due(self.pauses(node, is_idle)).unwrap_or(now);
        node.is_promising(self.term).then(due)
    }

    pub(super) fn leader_node(&self) -> Option<&Node> {
        self.all.iter().find(|node| Some(node.key) == self.leader_key)
    }

    /// The members that can be asked for items, the leader first.
    pub(super) fn replicas(&self) -> impl Iterator<Item = (&Node, &Arc<Peer>)> {
        let others = self.all.iter().filter(|node| Some(node.key) != self.leader_key);
        let all = self.leader_node().into_iter().chain(others);
        all.filter_map(|node| Some((node, node.peer.as_ref()?)))
    }

    /// The way for writes, and its first node. `in_use` is the first node of the present way.
    ///
    /// A follower is used if it still followed the leader `patience` after this endpoint had lost
    /// it. By then, the follower would have noticed a dead leader.
    pub(super) fn route(
        &self,
        in_use: Option<NodeKey>,
        patience: Duration,
        now: Instant,
    ) -> Option<(Route, &Node)> {
        let leader = self.leader_node()?;
        let blocked_since = leader.blocked_since.filter(|_| in_use != Some(leader.key));
        // The earlier time, or taking the detour could remove the reason for it.
        let unreached_since = leader.unreached_since.filter(|_| !leader.is_untried);
        let lost_since = blocked_since.into_iter().chain(unreached_since).min();
        let relay = lost_since.and_then(|since| {
            let follows = |node: &Node| {
                node.said.as_ref().is_some_and(|said| {
                    (said.health, said.term) == (NodeHealth::Follows, self.term)
                        && since + patience <= said.asked_at
                })
            };
            let able = self.replicas().filter(|(node, _)| node.key != leader.key && follows(node));
            let able = able.filter(|(it, _)| it.blocked_since.is_none() || Some(it.key) == in_use);
            able.min_by_key(|(node, _)| (Some(node.key) != in_use, self.due(node, false, now)))
        });
        let route = Route { to: self.leader.clone(), via: relay.map(|(_, peer)| Arc::clone(peer)) };
        Some((route, relay.map_or(leader, |(node, _)| node)))
    }
}

/// A healthy node answers sooner, even a distant agent's poll that waits for the next leader.
const SLOW_AFTER: Duration = Duration::from_millis(300);
/// A request that has had no progress for this long is a reason to ask the nodes.
pub(super) const LATE_AFTER: Duration = Duration::from_millis(100);
