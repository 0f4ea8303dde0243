//! Collects the records of agents from all members.

use client::link::survey::first_reply;
use futures_util::future::join_all;
use transport::pb;
use transport::peer::member::{Member, Peer, ReplicaId};

use super::record::{AgentRecord, merge};
use crate::facts::NodeFacts;

impl NodeFacts {
    /// The agents that have called any member, and those that tell another shard that they cannot.
    pub(crate) async fn gather_agents(&self) -> Vec<AgentRecord> {
        let replica = &self.members.replica;
        let share = replica.reader.share();
        // Agents call only the clusters of the map.
        if let Some(share) = share.as_ref().filter(|it| it.map.holder(it.id).is_none()) {
            let peers: Vec<_> = share.map.holders.iter().flat_map(|it| it.peers.clone()).collect();
            return merge(self.agents_at(&peers).await);
        }
        let other =
            share.as_ref().and_then(|own| own.map.holders.iter().find(|it| it.id != own.id));
        let other = other.map(|holder| self.addresses_of(holder)).unwrap_or_default();
        let view = replica.view();
        let ask = async |(id, member): (ReplicaId, &Member)| {
            if id == view.id() {
                return Some(self.agents.records());
            }
            let peer = Peer { id, member: member.clone() };
            records_in(&replica.channels.status_with(&peer, request()).await.ok()?)
        };
        let members: Vec<_> = view.members().collect();
        let (lists, elsewhere) =
            tokio::join!(join_all(members.into_iter().map(ask)), self.agents_at(&other));
        let is_cut_off = |it: &AgentRecord| it.is_live() && !it.status.unreached.is_empty();
        let elsewhere = elsewhere.into_iter().filter(|it| is_cut_off(it) || it.status.has_stopped);
        let records = merge(lists.into_iter().flatten().flatten().chain(elsewhere).collect());
        self.agents.adopt(&records);
        records
    }

    /// The agents that one of the nodes at `peers` knows.
    async fn agents_at(&self, peers: &[String]) -> Vec<AgentRecord> {
        let limit = self.members.replica.timing.call();
        let reply = first_reply(self.outside(), peers, request(), limit).await;
        reply.as_ref().and_then(records_in).unwrap_or_default()
    }
}

fn request() -> pb::StatusRequest {
    pb::StatusRequest { wants_agents: true, reads_agent_records: true, ..Default::default() }
}

fn records_in(reply: &pb::StatusReply) -> Option<Vec<AgentRecord>> {
    serde_json::from_str(&reply.agent_records).ok()
}
