//! Calls silent members, because a member that has lost its memory may not know its cluster. Also
//! finds out whether this replica's cluster has a successor.

use std::time::Duration;

use canary::Canary;
use consensus::raft::peers::Event;
use consensus::raft::view::RaftView;
use futures_util::future::join_all;
use transport::env::fatal::Fatal;
use transport::pb;
use transport::peer::member::{Member, ReplicaId};

use crate::members::Members;

impl Members {
    /// Invites silent members back. A member that has lost its memory is at its old address with a
    /// new id, and may not know its cluster: a first node, restarted with its original options, would
    /// form a second cluster.
    ///
    /// A former member is invited too, but only under its old name, because an operator may have
    /// given its address to another node. A former member that never forms a cluster is left to the
    /// operator, whose invitation may name a voter to replace.
    ///
    /// A host name may lead to an address that has passed to another installation, which may even
    /// have the same node names. So DNS must confirm it, unless the node advertises that very name.
    pub(crate) async fn call_back(&self, view: &RaftView) {
        let (silent, left) = (self.silent(view), self.replica.peers.missed());
        let silent = silent.iter().map(|(id, member)| self.call(*id, member, false));
        // Every node calls former members, because the leader may have joined after they left.
        let left = left.iter().take(FORMER_MAX).map(|(id, member)| self.call(*id, member, true));
        tokio::join!(join_all(silent), join_all(left));
    }

    /// The members that this node has to call: a leader calls those that do not answer; a node that
    /// has heard of no leader lately, all others.
    pub(crate) fn silent(&self, view: &RaftView) -> Vec<(ReplicaId, Member)> {
        let call_after = self.replica.timing.alive_within();
        let is_led = !view.leads() && self.replica.contact.heard().elapsed() < call_after;
        if view.member(view.id()).is_none() || is_led {
            return Vec::new();
        }
        let answers = |id| view.leads() && self.replica.peers.get(id).answered_within(call_after);
        let silent = view.members().filter(|(id, _)| *id != view.id() && !answers(*id));
        silent.map(|(id, member)| (id, member.clone())).collect()
    }

    async fn call(&self, id: ReplicaId, member: &Member, has_left: bool) {
        let hello = self.look(&member.peer, None, self.replica.timing.call_back()).await;
        if !has_left {
            let has_answered = hello.as_ref().is_some_and(|hello| hello.id == id);
            self.replica.peers.note(id, Event::CalledBack(has_answered));
        }
        let Some(hello) = hello else { return };
        let cluster = self.identity().cluster();
        if hello.cluster == cluster {
            return;
        }
        if has_left && hello.only_joins && !Canary::RemovedCalledBack.is_planted() {
            return;
        }
        if (has_left || hello.cluster != 0) && hello.name != member.name {
            // Another node has the address now, and a cluster of its own.
            return;
        }
        let is_its_own = hello.member.is_some_and(|it| it.peer == member.peer)
            || Canary::StrangerInvited.is_planted();
        let (channels, limit) = (&self.replica.channels, self.replica.timing.call_back());
        if hello.id != id && !is_its_own && !channels.confirms(&member.peer, limit).await {
            return;
        }
        // The node may have stopped while joining: it then has its id, but knows no member.
        let replaces = if hello.id == id { member.replaces.clone() } else { String::new() };
        let (id, peer, join) = (hello.id, member.peer.clone(), String::new());
        let request = pb::InviteRequest { id, join, replaces, peer, misses_it: cluster };
        let _ = self.invite(request, limit).await;
    }

    /// Before this replica may help to elect a leader, asks the other members and the nodes in
    /// `join` whether an operator has begun another cluster with a copy of this one, and whether
    /// this replica had more than its `past`.
    pub(crate) async fn check_past(&self, past: pb::Past, join: &[String]) {
        let addresses = self.addresses_of_others(&self.replica.view(), join).await;
        let limit = self.replica.timing.call();
        join_all(addresses.iter().map(|address| self.look(address, Some(past), limit))).await;
    }

    /// Asks the node at `address` for its cluster. Stops this replica if that node belongs to a
    /// successor cluster, or knows that this replica's log was ahead of `past`.
    async fn look(
        &self,
        address: &str,
        past: Option<pb::Past>,
        limit: Duration,
    ) -> Option<pb::HelloReply> {
        let reply = self.replica.channels.hello_within(limit, address, None, past).await.ok()?;
        if reply.had_more && !Canary::OldImageTrusted.is_planted() {
            let why = format!(
                "{} has seen log entries of this node that its data directory lacks",
                reply.name
            );
            self.replica.fatal.raise(Fatal::Strayed(why));
        }
        let succeeds = reply.member.as_ref().map_or(0, |member| member.succeeds);
        let is_noticed = !Canary::SuccessorIgnored.is_planted();
        if succeeds != 0 && succeeds == self.identity().cluster() && is_noticed {
            self.replica.fatal.raise(Fatal::Succeeded { by: address.to_owned() });
        }
        Some(reply)
    }
}

/// How many nodes that have left are called.
const FORMER_MAX: usize = 16;
