//! The ways out when a cluster does not reply: it is written off, or found at new addresses.

use client::link::survey::Survey;
use engine::{ALL_PPM, Holder, HolderId, KeyMap};
use futures_util::future::join_all;
use transport::pb;

use super::begin::interrupted;
use super::keeper::MapKeeper;
use super::preconditions::holder;
use super::request::{Resize, ResizePlan};
use super::situation::Situation;
use crate::members::error::MemberError::{self, Refused};
use crate::words::{part_of, percent};

impl MapKeeper {
    pub(super) async fn write_off(
        &self,
        situation: &Situation,
        request: &Resize,
    ) -> Result<ResizePlan, MemberError> {
        let lost = situation.lost(request).map_err(Refused)?;
        if lost.is_empty() {
            let steps = vec!["no shard at these addresses is on the map any more".to_owned()];
            return Ok(ResizePlan { steps, ..ResizePlan::default() });
        }
        let Situation { map, clusters, .. } = situation;
        // A cluster that is about to leave gets keys only if no other one is left.
        let stays = |id| map.holder(id).is_some_and(|it| !it.leaves && !lost.contains(&id));
        let has_stayers = clusters.keys().any(|id| stays(*id));
        let weight =
            |id| if stays(id) || !has_stayers { situation.memory_of(id).max(1) } else { 0 };
        let write_off = |map: &mut KeyMap| map.write_off(&lost, weight);
        let mut planned = map.clone();
        write_off(&mut planned);
        let mut shown = situation.describe(&planned);
        shown.steps.splice(..0, lost.iter().map(|id| situation.loss(*id)));
        if request.dry_run {
            return Ok(shown);
        }
        // The first round may only bring the other clusters to the same map.
        for _ in 0..WRITE_OFF_ROUNDS {
            let share = self.home.share().ok_or_else(interrupted)?;
            let agreed = self.reconcile(&share, &lost, &write_off).await;
            if agreed.is_some_and(|map| lost.iter().all(|id| map.holder(*id).is_none())) {
                tracing::warn!("{}", shown.steps.first().map_or("", String::as_str));
                return Ok(shown);
            }
        }
        Err(interrupted())
    }

    /// Tells all nodes where the clusters are. Each leader then has its addresses written into the map.
    pub(super) async fn locate(
        &self,
        situation: &Situation,
        request: &Resize,
    ) -> Result<ResizePlan, MemberError> {
        let Situation { map, clusters, named, .. } = situation;
        for (found, peers) in named.iter().zip(&request.clusters) {
            if map.holder(found.clone().map_err(Refused)?).is_none() {
                let peers = peers.join(",");
                return Err(Refused(format!("the shard at {peers} holds none of these keys")));
            }
        }
        let mut steps = Vec::new();
        for known in &map.holders {
            let Some(found) = clusters.get(&known.id).map(holder) else { continue };
            self.check_no_namesake(known, &found.peers).await.map_err(Refused)?;
            let (old, new) = (known.peers.join(","), found.peers.join(","));
            steps.push(if old == new {
                format!("{old}: found")
            } else {
                format!("{old}: now at {new}")
            });
            if !request.dry_run {
                self.tell_addresses(&found, clusters.values().flat_map(Survey::peers).collect())
                    .await;
            }
        }
        steps.extend(
            situation.silent.keys().map(|id| {
                format!("{}: NOT FOUND, so its keys still fail", situation.peers_of(*id))
            }),
        );
        Ok(ResizePlan { steps, ..ResizePlan::default() })
    }

    /// Has the `nodes` look for a cluster at the addresses of `moved`.
    pub(super) async fn tell_addresses(&self, moved: &Holder, nodes: Vec<String>) {
        let channels = self.facts.outside();
        let (moved_holder, moved_to) = (moved.id, moved.peers.clone());
        let request = pb::StatusRequest { moved_holder, moved_to, ..Default::default() };
        let limit = channels.timing.call();
        join_all(nodes.iter().map(|node| channels.status_at(node, None, request.clone(), limit)))
            .await;
    }
}

impl Situation {
    /// The clusters of the map that a write-off names, if no node hears from their leaders.
    fn lost(&self, request: &Resize) -> Result<Vec<HolderId>, String> {
        let former =
            self.clusters.values().filter_map(|it| it.share.as_ref()).flat_map(|it| &it.former);
        let mut lost = Vec::new();
        for addresses in &request.clusters {
            let named: Vec<_> = self.map.holders.iter().filter(|it| it.is_at(addresses)).collect();
            let (holder, peers) = match named[..] {
                [holder] => (holder, holder.peers.join(",")),
                [] if former.clone().any(|it| it.is_at(addresses)) => continue,
                _ => {
                    return Err(format!(
                        "{} are not the addresses of one shard of the map: see raftcached status",
                        addresses.join(",")
                    ));
                }
            };
            let mut nodes = self.clusters.values().flat_map(|cluster| cluster.nodes());
            if !self.silent.contains_key(&holder.id) || nodes.any(|it| it.reached.contains(&peers))
            {
                return Err(format!(
                    "the shard at {peers} has a leader, so it is not lost: raftcached shrink \
                     removes it and keeps its items"
                ));
            }
            lost.push(holder.id);
        }
        lost.sort_unstable();
        lost.dedup();
        self.check_replies(&lost)?;
        if self.map.holders.len() == lost.len() {
            return Err(
                "no shard would be left: start an empty one at the same addresses".to_owned()
            );
        }
        Ok(lost)
    }

    /// Says what is lost with a cluster.
    fn loss(&self, id: HolderId) -> String {
        let left = self.clusters.iter().map(|(id, it)| (self.map.share_ppm(*id), it.leader.items));
        let (left_ppm, items) = left.fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
        let ppm = self.map.share_ppm(id);
        let all = items.saturating_mul(ALL_PPM).checked_div(left_ppm);
        let count =
            all.map(|all| format!(", about {} items", part_of(all, ppm))).unwrap_or_default();
        format!(
            "{}: the items of {} of the keys ARE LOST{count}; their users are logged out",
            self.peers_of(id),
            percent(ppm)
        )
    }
}

const WRITE_OFF_ROUNDS: usize = 4;
