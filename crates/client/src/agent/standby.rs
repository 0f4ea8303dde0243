//! A node for which its cluster had no vote asks again, until one is free.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep_until};
use transport::pb;
use transport::peer::channels::Channels;

use crate::agent::AgentConfig;
use crate::link::Dialer;

/// Calls every member once a second, because each may have to wait for a successor.
pub struct Standby {
    name: String,
    channels: Channels,
    given: Vec<String>,
    /// The cluster that answered last, and the peer addresses of its members.
    cluster: u64,
    members: BTreeSet<String>,
    asks_at: Option<Instant>,
}

impl Standby {
    /// A standby called `name`, of the cluster at the addresses of `config`.
    pub fn new(name: String, config: AgentConfig) -> Self {
        let AgentConfig { clusters, tls, timing, net } = config;
        let (channels, given) = (Dialer::new(tls, timing, net).channels(), clusters.concat());
        Self { name, channels, given, cluster: 0, members: BTreeSet::new(), asks_at: None }
    }

    /// Resolves with the leader's peer address once a vote is free for this node. Cancel safe.
    pub async fn called_up(&mut self) -> String {
        loop {
            if let Some(at) = self.asks_at {
                sleep_until(at).await;
            }
            self.asks_at = Some(Instant::now() + ASK_EVERY);
            let mut replies = self.ask(self.members.iter()).await;
            replies.retain(|(_, reply)| cluster_of(reply) == self.cluster);
            if replies.is_empty() {
                replies = self.ask(self.given.iter()).await;
            }
            let newest = replies.iter().max_by_key(|(_, reply)| (reply.term, reply.commit));
            let Some((_, newest)) = newest else { continue };
            let members = newest.members.iter().filter_map(|of| of.member.as_ref());
            let members: BTreeSet<_> = members.map(|member| member.peer.clone()).collect();
            self.members.difference(&members).for_each(|left| self.channels.forget(left, None));
            (self.cluster, self.members) = (cluster_of(newest), members);
            if let Some((leader, _)) = replies.into_iter().find(|(_, it)| it.calls_standby_up) {
                return leader;
            }
        }
    }

    async fn ask(
        &self,
        addresses: impl Iterator<Item = &String>,
    ) -> Vec<(String, pb::StatusReply)> {
        let ask = async |address: &String| {
            let request = pb::StatusRequest { standby: self.name.clone(), ..Default::default() };
            let reply =
                self.channels.status_at(address, None, request, self.channels.timing.call());
            Some((address.clone(), reply.await.ok().filter(|reply| cluster_of(reply) != 0)?))
        };
        join_all(addresses.map(ask)).await.into_iter().flatten().collect()
    }
}

fn cluster_of(reply: &pb::StatusReply) -> u64 {
    reply.member.as_ref().map_or(0, |member| member.cluster)
}

const ASK_EVERY: Duration = Duration::from_secs(1);
