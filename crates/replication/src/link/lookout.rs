//! Asks all nodes for the members of the cluster and its leader.
//!
//! Nodes are polled every few seconds, and almost without a pause while the leader does not answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::{Holder, HolderId, Part, Share};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};
use tonic::Status;

use crate::pb;
use crate::peer::channels::Channels;
use crate::peer::leader::{Leader, LeaderWatch};
use crate::peer::member::{Member, Peer, ReplicaId, members_from, peers_of};
use crate::peer::trouble::why;

/// The cluster, as the nodes described it last.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ClusterView {
    /// The cluster id; 0 if no node has answered yet.
    pub(crate) cluster: u64,
    pub(crate) term: u64,
    /// The leader of this term; 0: not known.
    pub(crate) leader: ReplicaId,
    pub(crate) members: BTreeMap<ReplicaId, Member>,
    pub(crate) items: u64,
    pub(crate) bytes: u64,
    pub(crate) memory_limit: u64,
    /// The part of the keys that the cluster holds, if other clusters hold the rest.
    pub(crate) part: Option<Part>,
    /// The cluster's copy of the map of the keys, if any, as of the log index `share_at`.
    pub(crate) share: Option<Arc<Share>>,
    pub(crate) share_at: u64,
    /// The state version that the cluster may write, or a lower one.
    pub(crate) state_version: u8,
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
pub(crate) struct Sought {
    /// Addresses that the operator gave.
    pub(crate) given: Vec<String>,
    /// The cluster's entry in the map of the keys. Other clusters at its addresses are ignored.
    pub(crate) holder: Option<Holder>,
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
    /// When a node of the cluster last answered.
    heard_at: Instant,
    /// The cluster id that each contact reported last; 0 if an unexpected node answered.
    answers: BTreeMap<Contact, u64>,
    /// Why the addresses do not answer, until the cluster is found.
    silent: SilentAddresses,
}

/// An address, and the node that must answer there, if it is known.
type Contact = (String, Option<String>);

impl Lookout {
    pub(crate) fn new(
        channels: Arc<Channels>,
        sought: Arc<Mutex<Sought>>,
        watch: LeaderWatch,
        view: watch::Sender<ClusterView>,
    ) -> Self {
        let heard_at = Instant::now();
        let (answers, silent) = (BTreeMap::new(), SilentAddresses::default());
        Self { channels, sought, watch, view, heard_at, answers, silent }
    }

    /// Runs until the task is dropped.
    pub(crate) async fn run(mut self, news: Arc<Notify>) {
        let mut asked = FuturesUnordered::new();
        let mut under_way: BTreeMap<Contact, ()> = BTreeMap::new();
        let mut pause = Duration::ZERO;
        loop {
            for contact in self.contacts() {
                if under_way.insert(contact.clone(), ()).is_none() {
                    let (channels, watch) = (Arc::clone(&self.channels), self.watch.clone());
                    let holder = self.sought.lock().holder.as_ref().map(|holder| holder.id);
                    asked.push(ask(channels, watch, contact, holder, pause));
                }
            }
            // There is always a contact, so `asked` is never empty.
            let Some((contact, reply)) = asked.next().await else { return };
            under_way.remove(&contact);
            match reply {
                Ok(reply) => {
                    self.hear(contact, reply);
                    news.notify_one();
                }
                Err(status) if self.view.borrow().cluster == 0 => {
                    self.silent.note(contact.0, &status, self.heard_at);
                }
                Err(_) => {}
            }
            pause = ASK_EVERY;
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
            .filter(is_of_member)
            .map(|address| (address.clone(), None));
        let named = |member: &Member| (member.peer.clone(), Some(member.name.clone()));
        given.chain(view.members.values().map(named)).collect()
    }

    fn hear(&mut self, contact: Contact, reply: pb::StatusReply) {
        let Some(pb::Member { cluster, name, .. }) = reply.member else { return };
        let Ok(members) = members_from(reply.members) else { return };
        if cluster == 0 || members.is_empty() {
            return;
        }
        let share = Share::decode(&reply.share).map(Arc::new);
        if !self.is_sought(cluster, share.as_deref()) || reply.awaits_map {
            return;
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
            return;
        }
        let is_other = known.cluster != cluster;
        if is_other {
            let identity = &self.channels.identity;
            identity.leave(known.cluster);
            identity.enter(cluster);
            tracing::info!(cluster, "found the cluster");
        }
        self.heard_at = Instant::now();
        let pb::StatusReply { term, leader, items, bytes, memory_limit, .. } = reply;
        let part = reply.part.and_then(|part| part_from(&part));
        let is_newer = is_other || known.share_at <= reply.applied;
        let (share, share_at) =
            if is_newer { (share, reply.applied) } else { (known.share, known.share_at) };
        // A node in an older term, or without a leader, must not overwrite the known leader.
        if !is_other && (term < known.term || leader == 0) {
            self.view.send_modify(|view| (view.share, view.share_at) = (share, share_at));
            return;
        }
        self.view.send_replace(ClusterView {
            cluster,
            term,
            leader,
            members,
            items,
            bytes,
            memory_limit,
            // A lagging node may not know the part yet.
            part: part.or(known.part.filter(|_| !is_other)),
            share,
            share_at,
            state_version: u8::try_from(reply.state_in_use).unwrap_or(u8::MAX),
            heard_at: Some(self.heard_at),
        });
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

pub(crate) fn part_from(part: &pb::Part) -> Option<Part> {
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
    fn note(&mut self, address: String, status: &Status, since: Instant) {
        self.why.insert(address, why(status));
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

/// Asks a node after a pause, which ends when the leader does not answer.
async fn ask(
    channels: Arc<Channels>,
    watch: LeaderWatch,
    contact: Contact,
    holder: Option<HolderId>,
    pause: Duration,
) -> (Contact, Result<pb::StatusReply, Status>) {
    if !pause.is_zero() {
        sleep(ASK_AGAIN).await;
        tokio::select! {
            () = sleep(pause) => {}
            () = watch.doubted() => {}
        }
    }
    let (address, name) = &contact;
    let reply = channels.status_at(address, name.as_deref(), holder).await;
    (contact, reply)
}

const SILENT_AFTER: Duration = Duration::from_secs(2);
const ASK_EVERY: Duration = Duration::from_secs(5);
/// The polling interval while the leader does not answer.
const ASK_AGAIN: Duration = Duration::from_millis(5);
/// A cluster of which no node answers for so long may be forgotten for another one.
const GONE_AFTER: Duration = Duration::from_secs(15);

#[cfg(test)]
mod tests {
    use super::super::Dialer;
    use super::*;
    use crate::env::world::World;
    use crate::time::timing::Timing;

    /// A lookout that knows cluster 5, with the nodes n1 and n2 at addresses of the same name.
    fn lookout() -> Lookout {
        let channels =
            Dialer { tls: None, timing: Timing::default(), net: World::real().net }.channels();
        let sought = Sought { given: vec!["n1".to_owned()], holder: None, is_unmapped: false };
        let (_, watch) = LeaderWatch::new(Leader::Nobody);
        let (view, _) = watch::channel(ClusterView::default());
        let mut lookout =
            Lookout::new(Arc::new(channels), Arc::new(Mutex::new(sought)), watch, view);
        lookout.hear(("n1".to_owned(), None), reply("n1", 5, &["n1", "n2"]));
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
            lookout.hear((name.to_owned(), Some(name.to_owned())), reply(name, 6, &["n1", "n2"]));
        }
        assert_eq!(lookout.view.borrow().cluster, 5);
    }

    #[test]
    fn another_cluster_is_followed_when_it_has_all_nodes() {
        let mut lookout = lookout();
        let mut hear = |at: &str, name, cluster| {
            let contact = (at.to_owned(), Some(at.to_owned()));
            lookout.hear(contact, reply(name, cluster, &["n1", "n2"]));
            lookout.view.borrow().cluster
        };
        assert_eq!(hear("n1", "n1", 6), 5, "n2 may have the items");
        assert_eq!(hear("n2", "other", 6), 5, "n2 may live elsewhere");
        assert_eq!(hear("n2", "n2", 5), 5);
        assert_eq!(hear("n2", "n2", 7), 5, "the nodes are in different clusters");
        assert_eq!(hear("n2", "n2", 6), 6);
    }
}
