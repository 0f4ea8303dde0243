//! Plans a move as an operator has asked.

use std::collections::BTreeMap;

use engine::{HolderId, KeyMap, MoveLimits};
use serde::{Deserialize, Serialize};

use super::preconditions::{check_newcomer, check_versions, holder};
use crate::link::survey::Survey;
use crate::status::keys::{mebibytes, part_of, percent};

/// An operator's request. It can be repeated: during its move that sets the limits, and afterwards
/// it changes nothing.
#[derive(Debug, Clone)]
pub struct Resize {
    /// Whether the cluster gets its share of the keys; otherwise it gives all of them away.
    pub grows: bool,
    /// Peer addresses of the cluster that joins or leaves.
    pub cluster: Vec<String>,
    /// Peer addresses of other clusters. Needed only if they share the keys by parts, without a
    /// map.
    pub others: Vec<Vec<String>>,
    /// The limits of the move.
    pub limits: MoveLimits,
    /// Whether to plan only.
    pub dry_run: bool,
}

/// The plan of a move.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ResizePlan {
    /// Lines for the operator.
    pub steps: Vec<String>,
    /// The estimated bytes of the items that are still to move, as `-m` counts them.
    pub bytes: u64,
    /// The least time that the move takes at the allowed rate.
    pub seconds: u64,
}

/// The clusters at the moment of a request.
pub(super) struct Situation {
    pub(super) map: KeyMap,
    /// Each cluster of the map that replies, and the one that joins.
    pub(super) clusters: BTreeMap<HolderId, Survey>,
    pub(super) own: HolderId,
    /// The cluster that joins or leaves.
    pub(super) party: HolderId,
}

impl Situation {
    /// The map with the plan in it; the same map if there is nothing to do.
    pub(super) fn plan(&self, request: &Resize) -> Result<KeyMap, String> {
        let (mut map, party) = (self.map.clone(), self.party);
        let (now, then) = (map.share_ppm(party), map.after_move().share_ppm(party));
        let leaves = |id| self.map.holder(id).is_some_and(|holder| holder.leaves);
        let is_shrinking = map.holders.iter().any(|holder| holder.leaves);
        if map.receiver().is_some() || is_shrinking {
            let is_same = if request.grows { !is_shrinking && now < then } else { leaves(party) };
            if !is_same {
                return Err("another move is under way: raftcached status shows when it has ended"
                    .to_owned());
            }
            map.limits = request.limits;
            return Ok(map);
        }
        if map.holders.len() == 1 && now != 0 {
            return Err(
                "--cluster names the only cluster there is: to add one, run raftcached grow on \
                        a machine of the cluster that is in use, and name the new one"
                    .to_owned(),
            );
        }
        let party_share = self.clusters.get(&party).and_then(|cluster| cluster.share.as_ref());
        let has_left = party_share.is_some_and(|share| share.map.whole == map.whole);
        if !request.grows && map.holder(party).is_none() && !has_left {
            return Err(format!(
                "the cluster at {} does not share the keys with this one: see raftcached status",
                request.cluster.join(",")
            ));
        }
        let is_done = if request.grows { now != 0 } else { map.holder(party).is_none() };
        if is_done {
            return Ok(map);
        }
        for cluster in self.clusters.values() {
            check_versions(cluster)?;
            if self.needs_all_nodes(request) {
                cluster.check_whole().map_err(|why| format!("all nodes must be up, but {why}"))?;
            }
        }
        let memory = |id| self.clusters.get(&id).map_or(0, |cluster| cluster.leader.memory_limit);
        match (self.clusters.get(&party), self.clusters.get(&self.own)) {
            (Some(new), Some(own)) if request.grows => {
                check_newcomer(new, own, &map)?;
                map.holders.extend(self.map.holder(party).is_none().then(|| holder(new)));
                map.plan_growth(party, memory);
            }
            _ => map.plan_departure(party, memory),
        }
        map.limits = request.limits;
        map.planned_bytes = self.bytes_of(map.after_move().share_ppm(party).abs_diff(now));
        self.check_room(&map)?;
        Ok(map)
    }

    /// Whether some node may not know all clusters yet: see `wait_for_map_on_all_nodes`.
    pub(super) fn needs_all_nodes(&self, request: &Resize) -> bool {
        request.grows || self.map.version.step == 0
    }

    fn check_room(&self, planned: &KeyMap) -> Result<(), String> {
        let after = planned.after_move();
        for (id, cluster) in self.clusters.iter().filter(|_| !planned.limits.may_evict) {
            let gained = self.bytes_of(after.share_ppm(*id).saturating_sub(planned.share_ppm(*id)));
            let free = cluster.leader.memory_limit.saturating_sub(cluster.leader.bytes);
            if free < gained {
                return Err(format!(
                    "the cluster at {} would get {} of items and has room for {}: give it more \
                     memory, or add --allow-eviction",
                    cluster.peers().join(","),
                    mebibytes(gained),
                    mebibytes(free)
                ));
            }
        }
        Ok(())
    }

    pub(super) fn describe(&self, planned: &KeyMap) -> ResizePlan {
        let (after, mut steps) = (planned.after_move(), Vec::new());
        let is_on_disk = |id| self.clusters.get(&id).is_some_and(|it| it.leader.on_disk);
        let has_disks = self.map.holders.iter().any(|holder| is_on_disk(holder.id));
        for holder in &planned.holders {
            let (now, then) = (planned.share_ppm(holder.id), after.share_ppm(holder.id));
            let peers = holder.peers.join(",");
            steps.push(format!(
                "{peers}: {} of the keys now, {} afterwards",
                percent(now),
                percent(then)
            ));
            if now < then && has_disks && !is_on_disk(holder.id) {
                steps.push(format!(
                    "warning: {peers} has no --data-dir, and keeps its items in memory only"
                ));
            }
        }
        let bytes = part_of(planned.planned_bytes, planned.left_ppm());
        let rate = planned.limits.bytes_per_second.max(1);
        let seconds = bytes.div_ceil(rate);
        steps.push(match planned.receiver() {
            Some(_) => {
                format!("about {} to move: {seconds} s at {}/s", mebibytes(bytes), mebibytes(rate))
            }
            None => "no keys have to move".to_owned(),
        });
        ResizePlan { steps, bytes, seconds }
    }

    /// The bytes of this share of all items.
    fn bytes_of(&self, ppm: u64) -> u64 {
        part_of(self.clusters.values().map(|cluster| cluster.leader.bytes).sum(), ppm)
    }
}
