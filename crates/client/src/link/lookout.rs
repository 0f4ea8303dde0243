//! Asks all nodes for the members of the cluster and its leader.
//!
//! Nodes are polled every few seconds, at once when a request doubts the leader, and again and again
//! during an outage. A node then holds its reply until it knows the next leader, so that hundreds
//! of agents do not take its CPU time. Each call carries the agent's report, and the leader gets
//! each new one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use engine::{EngineStats, Evictions, Holder, HolderId, Part, Share};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use transport::pb;
use transport::peer::channels::Channels;
use transport::peer::leader::{Leader, LeaderWatch};
use transport::peer::member::{Member, Peer, ReplicaId, members_from, peers_of};
use transport::peer::trouble::why;

use super::Dialer;
use super::health::{Health, NodeHealth};
use super::poller::{Asked, Poller};

/// The cluster, as the nodes described it last.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ClusterView {
    /// The cluster id; 0 if no node has answered yet.
    pub(crate) cluster: u64,
    pub(crate) term: u64,
    /// The leader of this term; 0: not known.
    pub(crate) leader: ReplicaId,
    pub(crate) members: BTreeMap<ReplicaId, Member>,
    /// The leader's counters, as far as nodes report them, and when it was asked for them.
    pub(crate) stats: EngineStats,
    pub(crate) counted_at: Option<Instant>,
    /// The leader's `-m`; 0: not known.
    pub(crate) memory_limit_max: u64,
    /// Whether the leader evicts items when the memory is full.
    pub(crate) evicts: bool,
    /// Whether the nodes know the call `List`.
    pub(crate) lists: bool,
    /// The part of the keys that the cluster holds, if other clusters hold the rest.
    pub(crate) part: Option<Part>,
    /// The cluster's copy of the map of the keys, if any, as of the log index `share_at`.
    pub(crate) share: Option<Arc<Share>>,
    pub(crate) share_at: u64,
    /// The state version that the cluster may write, or a lower one.
    pub(crate) state_version: u8,
    /// Whether agents call that cannot follow a map of the keys.
    pub(crate) has_old_agents: bool,
    /// When a node reported this view; `None`: no node has answered yet.
    pub(crate) heard_at: Option<Instant>,
}

impl ClusterView {
    pub(crate) fn leader(&self) -> Leader {
        let leads = |member: &Member| Peer { id: self.leader, member: member.clone() };
        let peer = self.members.get(&self.leader).map(leads);
        peer.map_or(Leader::Nobody, |peer| Leader::Peer(Arc::new(peer)))
    }

    /// The cluster's name in a map of the keys.
    pub(crate) fn holder_id(&self) -> HolderId {
        self.share.as_ref().map_or(self.cluster, |share| share.id)
    }

    /// The peer addresses of the nodes, for messages.
    pub(crate) fn addresses(&self) -> String {
        peers_of(self.members.values()).join(",")
    }
}

/// The cluster that a lookout looks for.
#[derive(Default)]
pub(crate) struct Sought {
    /// Addresses that the operator gave.
    pub(crate) given: Vec<String>,
    /// The cluster's entry in the map of the keys. Other clusters at its addresses are ignored.
    pub(crate) holder: Option<Holder>,
    /// Addresses at which the cluster is said to be, which `holder` lacks.
    pub(crate) hinted: Vec<String>,
    /// Set when a node without a map has replied, which may belong to a cluster that came back
    /// empty.
    pub(crate) is_unmapped: bool,
}

/// The task that polls the nodes of one cluster.
pub(crate) struct Lookout {
    channels: Arc<Channels>,
    sought: Arc<Mutex<Sought>>,
    watch: LeaderWatch,
    view: watch::Sender<ClusterView>,
    health: watch::Sender<Health>,
    report: watch::Sender<String>,
    /// When a node of the cluster last answered.
    heard_at: Instant,
    /// The cluster id that each contact reported last; 0 if an unexpected node answered.
    answers: BTreeMap<Contact, u64>,
    /// Why the addresses do not answer, until the cluster is found.
    silent: SilentAddresses,
}

/// An address, and the node that must answer there, if it is known.
pub(super) type Contact = (String, Option<String>);

impl Lookout {
    pub(crate) fn new(
        dialer: &Dialer,
        channels: Arc<Channels>,
        sought: Arc<Mutex<Sought>>,
        watch: LeaderWatch,
        view: watch::Sender<ClusterView>,
    ) -> Self {
        let heard_at = Instant::now();
        let (answers, silent) = (BTreeMap::new(), SilentAddresses::default());
        let (health, report) = (watch::Sender::default(), dialer.report.clone());
        Self { channels, sought, watch, view, health, report, heard_at, answers, silent }
    }

    pub(super) fn health(&self) -> watch::Receiver<Health> {
        self.health.subscribe()
    }

    /// Runs until the task is dropped.
    pub(crate) async fn run(mut self, news: Arc<Notify>) {
        let mut asked = FuturesUnordered::new();
        let mut under_way = BTreeSet::new();
        // The contact that has just been asked, the least pause before its next call, and its report.
        let mut last: Option<(Contact, Duration, watch::Receiver<String>)> = None;
        loop {
            let contacts = self.contacts();
            let gone = last.take_if(|(contact, ..)| !contacts.contains(contact));
            if let Some(((address, name), ..)) = gone {
                self.channels.forget(&address, name.as_deref());
            }
            for contact in contacts.into_iter().filter(|it| under_way.insert(it.clone())) {
                let again = last.as_ref().filter(|it| it.0 == contact);
                let report = again.map_or_else(|| self.report.subscribe(), |it| it.2.clone());
                asked.push(self.poller(report).ask(contact, again.map(|it| it.1)));
            }
            // There is always a contact, so `asked` is never empty.
            let Some(Asked { contact, pause, at, reply, report }) = asked.next().await else {
                return;
            };
            under_way.remove(&contact);
            let pause = if reply.is_ok() { ASK_AGAIN } else { 2 * pause.unwrap_or(ASK_AGAIN) };
            let health = match reply {
                Ok(reply) => {
                    if reply.awaits_map && self.view.borrow().cluster == 0 {
                        let why =
                            "it waits for the map of the keys, which raftcached grow gives it";
                        self.silent.note(contact.0.clone(), why.to_owned(), self.heard_at);
                    }
                    let health = self.hear(contact.clone(), reply, at);
                    news.notify_one();
                    health
                }
                Err(status) => {
                    if self.view.borrow().cluster == 0 {
                        self.silent.note(contact.0.clone(), why(&status), self.heard_at);
                    }
                    NodeHealth::Silent
                }
            };
            let contacts = self.contacts();
            let is_asked = |address: &str| contacts.iter().any(|it| it.0 == address);
            self.health.send_modify(|all| all.note(&contact.0, health, is_asked));
            last = Some((contact, pause.min(SILENT_PAUSE_MAX), report));
        }
    }

    fn poller(&self, report: watch::Receiver<String>) -> Poller {
        Poller {
            channels: Arc::clone(&self.channels),
            sought: Arc::clone(&self.sought),
            watch: self.watch.clone(),
            view: self.view.subscribe(),
            health: self.health.subscribe(),
            report,
        }
    }

    /// All members by name, and the given addresses that belong to no member.
    fn contacts(&self) -> Vec<Contact> {
        let view = self.view.borrow();
        let members = view.members.values();
        let is_of_member = |address: &&String| !members.clone().any(|it| it.peer == **address);
        let sought = self.sought.lock();
        let mapped = sought.holder.iter().flat_map(|holder| &holder.peers);
        let given = sought
            .given
            .iter()
            .chain(mapped)
            .chain(&sought.hinted)
            .filter(is_of_member)
            .map(|address| (address.clone(), None));
        let named = |member: &Member| (member.peer.clone(), Some(member.name.clone()));
        given.chain(view.members.values().map(named)).collect()
    }

    /// Takes the reply to a call that was made at `asked_at`.
    fn hear(&mut self, contact: Contact, reply: pb::StatusReply, asked_at: Instant) -> NodeHealth {
        let health = NodeHealth::of(&reply);
        let is_current = self.update_view(contact, reply, asked_at).is_some();
        if is_current { health } else { NodeHealth::WithoutQuorum }
    }

    /// `None` if the node is not in the sought cluster, or does not know its current leader.
    fn update_view(
        &mut self,
        contact: Contact,
        mut reply: pb::StatusReply,
        asked_at: Instant,
    ) -> Option<()> {
        let pb::Member { cluster, name, .. } = reply.member.take()?;
        let members = members_from(std::mem::take(&mut reply.members)).ok()?;
        let share = Share::decode(&reply.share).map(Arc::new);
        if cluster == 0
            || members.is_empty()
            || !self.is_sought(cluster, share.as_deref())
            || reply.awaits_map
        {
            return None;
        }
        let known = self.view.borrow().clone();
        // A member may have moved, and another node may have its old address.
        let is_known_node = contact.1.as_ref().is_none_or(|known| *known == name);
        let answer = if is_known_node { cluster } else { 0 };
        let is_news = self.answers.insert(contact, answer) != Some(answer);
        let contacts = self.contacts();
        self.answers.retain(|contact, _| contacts.contains(contact));
        if !self.follows(cluster, &members, &known) {
            if is_news {
                // The cluster's other nodes may have lost their memory, too.
                self.watch.doubt();
            }
            return None;
        }
        let is_other = known.cluster != cluster;
        if is_other {
            let identity = &self.channels.identity;
            identity.leave(known.cluster);
            identity.enter(cluster);
            tracing::info!(cluster, "found the cluster");
        }
        self.heard_at = Instant::now();
        let pb::StatusReply { term, leader, .. } = reply;
        let part = reply.part.and_then(|part| part_from(&part));
        let is_newer = is_other || known.share_at <= reply.applied;
        let (share, share_at) =
            if is_newer { (share, reply.applied) } else { (known.share, known.share_at) };
        // A node in an older term, or without a leader, must not overwrite the known leader.
        if !is_other && (term < known.term || leader == 0) {
            self.view.send_modify(|view| (view.share, view.share_at) = (share, share_at));
            return None;
        }
        // A follower's counters may be older than those that the leader has reported.
        let leads = leader == reply.id;
        let is_first = is_other || known.counted_at.is_none();
        let limits = reply.started_with.unwrap_or_default();
        self.view.send_replace(ClusterView {
            cluster,
            term,
            leader,
            members,
            stats: if leads || is_first { stats_of(&reply) } else { known.stats },
            counted_at: if leads { Some(asked_at) } else { known.counted_at },
            memory_limit_max: if leads { limits.memory_limit } else { known.memory_limit_max },
            evicts: limits.evict,
            lists: reply.counters.is_some() || known.lists && !leads,
            // A lagging node may not know the part yet.
            part: part.or(known.part.filter(|_| !is_other)),
            share,
            share_at,
            state_version: u8::try_from(reply.state_in_use).unwrap_or(u8::MAX),
            has_old_agents: !reply.old_agents.is_empty(),
            heard_at: Some(self.heard_at),
        });
        Some(())
    }

    fn is_sought(&self, cluster: u64, share: Option<&Share>) -> bool {
        let Sought { holder: Some(holder), is_unmapped, .. } = &mut *self.sought.lock() else {
            return true;
        };
        *is_unmapped |= share.is_none();
        holder.id == share.map_or(cluster, |share| share.id)
    }

    /// Whether `cluster` is the known cluster or replaces it: either an operator has recovered
    /// `cluster` from a copy of the items, or the known cluster is gone.
    fn follows(
        &self,
        cluster: u64,
        members: &BTreeMap<ReplicaId, Member>,
        known: &ClusterView,
    ) -> bool {
        let is_replaced = |contact: &Contact| self.answers.get(contact) == Some(&cluster);
        [0, cluster].contains(&known.cluster)
            || members.values().any(|member| member.succeeds == known.cluster)
            || GONE_AFTER <= self.heard_at.elapsed()
            // All nodes of the known cluster have lost their memory.
            || self.contacts().iter().all(is_replaced)
    }
}

fn stats_of(reply: &pb::StatusReply) -> EngineStats {
    let pb::StatusReply { items, bytes, memory_limit, .. } = *reply;
    let pb::Counters {
        total_items,
        evictions,
        evicted_unexpired,
        reclaimed,
        flushed,
        out_of_memory,
        evicted_in_use: in_use,
        evicted_unused: unused,
    } = reply.counters.unwrap_or_default();
    EngineStats {
        items,
        total_items,
        bytes,
        memory_limit,
        evictions,
        evicted_unexpired,
        reclaimed,
        flushed,
        out_of_memory,
        unreserved_evictions: Evictions { in_use, unused, ..Evictions::default() },
        ..EngineStats::default()
    }
}

/// Decodes a part; `None` if its numbers are out of range.
pub fn part_from(part: &pb::Part) -> Option<Part> {
    let (number, count) = (part.number.try_into().ok()?, part.count.try_into().ok()?);
    Some(Part { whole: part.whole, number, count })
}

/// The addresses that do not answer an agent which has not found its cluster.
#[derive(Default)]
struct SilentAddresses {
    why: BTreeMap<String, String>,
    told: String,
}

impl SilentAddresses {
    /// Logs the reasons when they change, except in the first seconds, when the nodes may still be
    /// starting.
    fn note(&mut self, address: String, why: String, since: Instant) {
        self.why.insert(address, why);
        let all = self.why.iter().map(|(address, why)| {
            let is_clients = address.ends_with(":11211");
            let hint =
                if is_clients { " (11211 is the port for clients, not for agents)" } else { "" };
            format!("{address}: {why}{hint}")
        });
        let all = all.collect::<Vec<_>>().join("; ");
        if SILENT_AFTER <= since.elapsed() && all != self.told {
            tracing::warn!("cannot reach the cluster, clients wait: {all}");
            self.told = all;
        }
    }
}

const SILENT_AFTER: Duration = Duration::from_secs(2);
/// The least pause between two calls to a node. It doubles while the node does not answer.
pub(super) const ASK_AGAIN: Duration = Duration::from_millis(5);
const SILENT_PAUSE_MAX: Duration = Duration::from_millis(100);
/// A cluster of which no node answers for so long may be forgotten for another one.
const GONE_AFTER: Duration = Duration::from_secs(15);

#[cfg(test)]
mod tests {
    use transport::env::world::World;
    use transport::timing::Timing;

    use super::*;

    /// A lookout that knows cluster 5, with the nodes n1 and n2 at addresses of the same name.
    fn lookout() -> Lookout {
        let dialer = Dialer::new(None, Timing::default(), World::real().net);
        let channels = dialer.channels();
        let sought = Sought { given: vec!["n1".to_owned()], ..Sought::default() };
        let (_, watch) = LeaderWatch::new(Leader::Nobody);
        let (view, _) = watch::channel(ClusterView::default());
        let mut lookout =
            Lookout::new(&dialer, Arc::new(channels), Arc::new(Mutex::new(sought)), watch, view);
        lookout.hear(("n1".to_owned(), None), reply("n1", 5, &["n1", "n2"]), Instant::now());
        assert_eq!(lookout.view.borrow().cluster, 5);
        lookout
    }

    /// The answer of the node `name`.
    fn reply(name: &str, cluster: u64, members: &[&str]) -> pb::StatusReply {
        let member = |name: &str| {
            let (name, peer) = (name.to_owned(), name.to_owned());
            Some(pb::Member { name, peer, cluster, ..pb::Member::default() })
        };
        let of = |(id, name): (u64, &&str)| pb::MemberOf { id, member: member(name) };
        let members = (cluster * 10..).zip(members).map(of).collect();
        pb::StatusReply { member: member(name), members, ..pb::StatusReply::default() }
    }

    #[test]
    fn a_cluster_of_the_map_is_never_exchanged_for_a_stranger() {
        let mut lookout = lookout();
        lookout.sought.lock().holder = Some(Holder { id: 5, peers: Vec::new(), leaves: false });
        for name in ["n1", "n2"] {
            lookout.hear(
                (name.to_owned(), Some(name.to_owned())),
                reply(name, 6, &["n1", "n2"]),
                Instant::now(),
            );
        }
        assert_eq!(lookout.view.borrow().cluster, 5);
    }

    #[test]
    fn another_cluster_is_followed_when_it_has_all_nodes() {
        let mut lookout = lookout();
        let mut hear = |at: &str, name, cluster| {
            let contact = (at.to_owned(), Some(at.to_owned()));
            lookout.hear(contact, reply(name, cluster, &["n1", "n2"]), Instant::now());
            lookout.view.borrow().cluster
        };
        assert_eq!(hear("n1", "n1", 6), 5, "n2 may have the items");
        assert_eq!(hear("n2", "other", 6), 5, "n2 may live elsewhere");
        assert_eq!(hear("n2", "n2", 5), 5);
        assert_eq!(hear("n2", "n2", 7), 5, "the nodes are in different clusters");
        assert_eq!(hear("n2", "n2", 6), 6);
    }
}
