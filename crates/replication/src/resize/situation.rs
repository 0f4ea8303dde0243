//! Asks all clusters how they are, before an operator's request is planned.

use std::collections::BTreeMap;

use client::link::survey::Survey;
use engine::{HolderId, KeyMap};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use transport::peer::channels::Channels;
use transport::peer::leader::Leader;

use super::keeper::MapKeeper;
use super::preconditions::{check_one_cluster, first_map};
use super::reach::ASK_EVERY;
use super::request::{Resize, ResizeAction};
use crate::members::error::MemberError::{self, Refused};

/// The clusters at the moment of a request.
pub(super) struct Situation {
    /// The newest map, or the first one that the clusters would get.
    pub(super) map: KeyMap,
    /// Each cluster that replies: this one, those of the map, and those that the request names.
    pub(super) clusters: BTreeMap<HolderId, Survey>,
    /// The clusters of the map that do not reply, each with the reason.
    pub(super) silent: BTreeMap<HolderId, String>,
    pub(super) own: HolderId,
    /// For each cluster of the request: the one that replies there, or why none does.
    pub(super) named: Vec<Result<HolderId, String>>,
}

impl MapKeeper {
    /// A cluster is usually added right after its start. `grow` waits up to one budget for it, so
    /// that it does not refuse a cluster for a state that passes within milliseconds.
    pub(super) async fn survey_for(&self, request: &Resize) -> Result<Situation, MemberError> {
        let until = Instant::now() + self.replica().timing.budget;
        // All attempts share their connections, and the rate limit on logging refused ones.
        let channels = self.dialer().channels();
        loop {
            let situation = self.survey_clusters(&channels, &request.clusters).await?;
            let may_wait = request.action == ResizeAction::Grow && Instant::now() < until;
            if !may_wait || situation.map.is_moving() || situation.has_party_started() {
                return Ok(situation);
            }
            sleep(ASK_EVERY).await;
        }
    }

    async fn survey_clusters(
        &self,
        channels: &Channels,
        named: &[Vec<String>],
    ) -> Result<Situation, MemberError> {
        let own = Survey::of(channels, &self.home.peers()).await.map_err(|why| {
            match self.replica().leader.current() {
                Leader::Nobody => MemberError::NoLeader,
                Leader::Me | Leader::Peer(_) => {
                    Refused(format!("in the shard of this node, {why}"))
                }
            }
        })?;
        let found = join_all(named.iter().map(|peers| Survey::of(channels, peers))).await;
        let named =
            found.iter().map(|it| it.as_ref().map(Survey::holder_id).map_err(String::clone));
        let named = named.collect();
        let found: Vec<_> = found.into_iter().flatten().collect();
        found.iter().try_for_each(check_one_cluster).map_err(Refused)?;
        let map = match &own.share {
            Some(share) => (*share.map).clone(),
            None => first_map(&own, &found).map_err(Refused)?,
        };
        let own_id = own.holder_id();
        let clusters = found.into_iter().chain([own]).map(|it| (it.holder_id(), it)).collect();
        let mut situation =
            Situation { map, clusters, silent: BTreeMap::new(), own: own_id, named };
        loop {
            situation.learn_map();
            let Situation { map, clusters, silent, .. } = &mut situation;
            let is_asked = |id| clusters.contains_key(&id) || silent.contains_key(&id);
            let next: Vec<_> = map.holders.iter().filter(|it| !is_asked(it.id)).collect();
            if next.is_empty() {
                silent.retain(|id, _| map.holder(*id).is_some());
                return Ok(situation);
            }
            let addresses: Vec<_> = next.iter().map(|it| self.facts.addresses_of(it)).collect();
            let found = join_all(addresses.iter().map(|peers| Survey::of(channels, peers))).await;
            for (holder, found) in next.into_iter().zip(found) {
                match found {
                    Ok(cluster) if cluster.holder_id() == holder.id => {
                        drop(clusters.insert(holder.id, cluster))
                    }
                    Ok(_) => drop(silent.insert(holder.id, "another cluster is there".to_owned())),
                    Err(why) => drop(silent.insert(holder.id, why)),
                }
            }
        }
    }
}

impl Situation {
    fn learn_map(&mut self) {
        for share in self.clusters.values().filter_map(|cluster| cluster.share.as_ref()) {
            if share.map.whole == self.map.whole && self.map.version < share.map.version {
                self.map = (*share.map).clone();
            }
        }
    }

    /// Whether all nodes of the last cluster that the request names are up. A new cluster must also
    /// have raised its state version, which it does by itself before it serves.
    pub(super) fn has_party_started(&self) -> bool {
        let party = self.named.last().and_then(|id| self.clusters.get(id.as_ref().ok()?));
        party.is_some_and(|party| {
            party.check_whole().is_ok() && (party.leader.serving || party.is_current())
        })
    }

    /// The clusters without a map. This one comes first, because the others follow it.
    pub(super) fn unmapped(&self) -> impl Iterator<Item = (&HolderId, &Survey)> {
        let others = self.clusters.iter().filter(|it| *it.0 != self.own);
        let all = self.clusters.get_key_value(&self.own).into_iter().chain(others);
        all.filter(|(_, cluster)| cluster.share.is_none())
    }

    /// Checks that all clusters of the map reply, except for those that are `excused`.
    pub(super) fn check_replies(&self, excused: &[HolderId]) -> Result<(), String> {
        let Some((id, why)) = self.silent.iter().find(|(id, _)| !excused.contains(id)) else {
            return Ok(());
        };
        Err(format!(
            "the shard at {} does not serve its keys: {why}. Start its nodes; if they have new \
             addresses, see raftcached shard locate; if it is lost for good, see raftcached shard \
             write-off, which takes all lost shards at once",
            self.peers_of(*id)
        ))
    }

    /// Checks that all clusters that reply have the state version that they need to `task`.
    pub(super) fn check_version(&self, task: &str) -> Result<(), String> {
        self.clusters.values().find(|it| !it.is_current()).map_or(Ok(()), |old| {
            let wait =
                if old.leader.serving { "" } else { "try again if it has just started, or else " };
            Err(format!(
                "the shard at {} cannot {task} yet: {wait}upgrade its nodes, and start \
                 those that are down",
                old.peers().join(",")
            ))
        })
    }

    /// The addresses that the map has for a cluster.
    pub(super) fn peers_of(&self, id: HolderId) -> String {
        self.map.holder(id).map(|holder| holder.peers.join(",")).unwrap_or_default()
    }

    /// The memory limit of a cluster; 0 if it does not reply.
    pub(super) fn memory_of(&self, id: HolderId) -> u64 {
        self.clusters.get(&id).map_or(0, |cluster| cluster.leader.memory_limit.max(1))
    }
}
