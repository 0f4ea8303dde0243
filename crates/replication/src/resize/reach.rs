//! Before keys move to a new cluster, all nodes must know it, and all endpoints must reach it.

use std::time::Duration;

use client::link::survey::{Survey, first_reply};
use engine::{Holder, KeyMap, Share};
use tokio::time::{Instant, sleep};
use transport::pb;

use super::begin::interrupted;
use super::keeper::MapKeeper;
use crate::members::error::MemberError;
use crate::words::some_of;
use client::agent::report::AgentStatus;

impl MapKeeper {
    /// Waits until every node has `map`. Any node may be the survivor that its cluster is recovered
    /// from, and must know then which other clusters to ask.
    pub(super) async fn wait_for_map_on_all_nodes(&self, map: &KeyMap) -> Result<(), MemberError> {
        let until = Instant::now() + 2 * self.replica().timing.budget;
        let is_supported = |cluster: Survey| {
            let mut shares = cluster.nodes().map(|node| Share::decode(&node.share));
            cluster.check_whole().is_ok()
                && shares.all(|share| share.is_some_and(|it| map.version <= it.map.version))
        };
        for holder in &map.holders {
            while !Survey::of(self.facts.outside(), &holder.peers).await.is_ok_and(is_supported) {
                if until < Instant::now() {
                    return Err(interrupted());
                }
                sleep(ASK_EVERY).await;
            }
        }
        Ok(())
    }

    /// Waits until all agents and nodes reach `new`, which is on `map`, and its nodes reach all
    /// clusters. The error names those that do not.
    pub(super) async fn check_reach(&self, map: &KeyMap, new: &Survey) -> Result<(), String> {
        let Some(new) = map.holder(new.holder_id()) else { return Ok(()) };
        let (begun, budget) = (Instant::now(), self.replica().timing.budget);
        let mut pause = ASK_EVERY;
        loop {
            let (nodes, agents) =
                (self.nodes_cut_off(map, new).await, self.agents_cut_off(map, new).await);
            let patience = if nodes.is_empty() { AGENTS_WITHIN } else { 2 * budget };
            let all = [nodes, agents].concat();
            if all.is_empty() {
                return Ok(());
            }
            if patience < begun.elapsed() {
                return Err(format!(
                    "no key has moved, because these do not reach all shards: {}. Check the \
                     firewall, the names and the certificates for {}",
                    some_of(&all),
                    new.peers.join(",")
                ));
            }
            sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
    }

    async fn nodes_cut_off(&self, map: &KeyMap, new: &Holder) -> Vec<String> {
        let mut names = Vec::new();
        for holder in &map.holders {
            let others = map.holders.iter().filter(|it| (it.id == new.id) != (holder.id == new.id));
            let wanted: Vec<_> = others.map(|other| other.peers.join(",")).collect();
            let found = Survey::of(self.facts.outside(), &holder.peers).await;
            let nodes = found.iter().flat_map(Survey::nodes);
            let nodes = nodes.filter(|node| wanted.iter().any(|it| !node.reached.contains(it)));
            names.extend(nodes.filter_map(|it| Some(format!("node {}", it.member.as_ref()?.peer))));
        }
        names
    }

    async fn agents_cut_off(&self, map: &KeyMap, new: &Holder) -> Vec<String> {
        let old = map.holders.iter().find(|holder| holder.id != new.id);
        let Some(old) = old else { return Vec::new() };
        let Some(agents) = self.agents_of(old).await else {
            return vec![format!("perhaps the agents of {}", old.peers.join(","))];
        };
        let peers = new.peers.join(",");
        let agents = agents.iter().filter(|agent| !agent.reached.contains(&peers));
        agents.map(|agent| format!("agent {} ({})", agent.name, agent.address)).collect()
    }

    /// The agents that call a cluster's leader.
    async fn agents_of(&self, holder: &Holder) -> Option<Vec<AgentStatus>> {
        let channels = self.facts.outside();
        let leader = Survey::of(channels, &holder.peers).await.ok()?.leader.member?.peer;
        let request = pb::StatusRequest { wants_agents: true, ..Default::default() };
        let reply = first_reply(channels, &[leader], request, channels.timing.call()).await?;
        serde_json::from_str(&reply.agents).ok()
    }
}

pub(super) const ASK_EVERY: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// An idle agent asks for the map every five seconds, and one that has ended is listed for twelve.
const AGENTS_WITHIN: Duration = Duration::from_secs(14);
