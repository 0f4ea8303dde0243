//! Plans a move as an operator has asked.

use engine::{ALL_PPM, HolderId, KeyMap};

use super::preconditions::{check_newcomer, holder};
use super::request::{Resize, ResizeAction, ResizePlan};
use super::situation::Situation;
use crate::facts::risks;
use crate::words::{mebibytes, part_of, percent};

impl Situation {
    /// The cluster that joins or leaves: the last one that the request names.
    pub(super) fn party(&self, request: &Resize) -> Result<HolderId, String> {
        let Some(((party, others), peers)) = self.named.split_last().zip(request.clusters.last())
        else {
            return Err("--cluster must name the shard that joins or leaves".to_owned());
        };
        // A cluster without keys can leave although it is gone.
        let leaves = request.action == ResizeAction::Shrink;
        let gone = self.map.holders.iter().find(|it| leaves && it.is_at(peers));
        let party = party.clone().or_else(|why| gone.map(|holder| holder.id).ok_or(why));
        let hint = "--cluster takes the addresses that are in that shard's --join";
        let party = party.map_err(|why| format!("{why}; {hint}"))?;
        let others = others.iter().cloned().collect::<Result<Vec<_>, _>>()?;
        if leaves && !others.is_empty() && !others.contains(&party) {
            return Err("shards leave one at a time: give --cluster once".to_owned());
        }
        if others.iter().any(|id| *id != party && self.map.holder(*id).is_none()) {
            return Err("shards join one at a time: name one new cluster".to_owned());
        }
        Ok(party)
    }

    /// The map with the plan of a move in it; the same map if there is nothing to do.
    pub(super) fn plan(&self, request: &Resize, party: Option<HolderId>) -> Result<KeyMap, String> {
        let mut map = self.map.clone();
        let keyless = party.filter(|id| map.after_move().share_ppm(*id) + map.share_ppm(*id) == 0);
        self.check_replies(keyless.as_slice())?;
        if map.is_moving() {
            return self.plan_during_move(request, party);
        }
        if self.is_done(request, party)? {
            return Ok(map);
        }
        self.check_version("move keys")?;
        for cluster in self.clusters.values().filter(|_| self.needs_all_nodes(request)) {
            cluster.check_whole().map_err(|why| format!("all nodes must be up, but {why}"))?;
        }
        let grows = request.action == ResizeAction::Grow;
        if let Some(new) = party.filter(|_| grows).and_then(|id| self.clusters.get(&id)) {
            let first = map.holders.iter().find(|it| map.share_ppm(it.id) != 0);
            let first = first.and_then(|holder| self.clusters.get(&holder.id));
            first.map_or(Ok(()), |first| check_newcomer(new, first, &map))?;
            map.holders.extend(self.map.holder(new.holder_id()).is_none().then(|| holder(new)));
        }
        let stays = |id| if Some(id) == party { grows } else { self.map.share_ppm(id) != 0 };
        map.plan_shares(|id| if stays(id) { self.memory_of(id) } else { 0 });
        if map.receiver().is_none() && map.holders == self.map.holders {
            return Ok(self.map.clone());
        }
        map.limits = request.limits;
        map.planned_bytes = self.bytes_of(map.planned_ppm());
        self.check_room(&map)?;
        Ok(map)
    }

    /// Only the request that began the move is granted again, and its cancellation.
    fn plan_during_move(
        &self,
        request: &Resize,
        party: Option<HolderId>,
    ) -> Result<KeyMap, String> {
        let mut map = self.map.clone();
        map.limits = request.limits;
        let leaves = |id| map.holder(id).is_some_and(|holder| holder.leaves);
        let is_same = match party {
            _ if request.action == ResizeAction::Cancel => {
                self.check_version("cancel a move")?;
                map.cancel();
                return self.check_room(&map).map(|()| map);
            }
            _ if map.is_reversed() => false,
            Some(id) if request.action == ResizeAction::Grow => {
                map.moves_keys_to(id) && !leaves(map.author())
            }
            Some(id) => leaves(id),
            None => !leaves(map.author()),
        };
        let why = "another move is under way: raftcached status shows when it has ended, and \
                   raftcached shard cancel ends it";
        if is_same { Ok(map) } else { Err(why.to_owned()) }
    }

    /// Whether the request asks for what is the case already, while no keys move.
    fn is_done(&self, request: &Resize, party: Option<HolderId>) -> Result<bool, String> {
        let map = &self.map;
        let Some(party) = party else {
            return Ok(request.action == ResizeAction::Cancel || map.holders.len() == 1);
        };
        let is_only = map.share_ppm(party) == ALL_PPM;
        if is_only && request.action == ResizeAction::Shrink {
            return Err(
                "--cluster names the only shard there is, so no other one can take its keys"
                    .to_owned(),
            );
        }
        if is_only && map.holders.len() == 1 {
            return Err(
                "--cluster names the only shard there is: to add one, run raftcached grow on \
                        a machine of the cluster that is in use, and name the new one"
                    .to_owned(),
            );
        }
        if request.action == ResizeAction::Grow {
            return Ok(map.share_ppm(party) != 0);
        }
        let share = self.clusters.get(&party).and_then(|cluster| cluster.share.as_ref());
        if map.holder(party).is_none() && share.is_none_or(|share| share.map.whole != map.whole) {
            return Err(format!(
                "the shard at {} does not share the keys with this one: see raftcached status",
                request.clusters.last().map(|peers| peers.join(",")).unwrap_or_default()
            ));
        }
        Ok(map.holder(party).is_none())
    }

    /// Whether some node may not know all clusters yet: see `wait_for_map_on_all_nodes`.
    pub(super) fn needs_all_nodes(&self, request: &Resize) -> bool {
        request.action == ResizeAction::Grow || self.map.version.step == 0
    }

    fn check_room(&self, planned: &KeyMap) -> Result<(), String> {
        let after = planned.after_move();
        for (id, cluster) in self.clusters.iter().filter(|_| !planned.limits.may_evict) {
            let gained = self.bytes_of(after.share_ppm(*id).saturating_sub(planned.share_ppm(*id)));
            let free = cluster.leader.memory_limit.saturating_sub(cluster.leader.bytes);
            if free < gained {
                return Err(format!(
                    "the shard at {} would get {} of items and has room for {}: give it more \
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
            let (now, then) = (self.map.share_ppm(holder.id), after.share_ppm(holder.id));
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
            let cluster = self.clusters.get(&holder.id).filter(|_| (1..ALL_PPM).contains(&then));
            let risk = cluster.and_then(|cluster| risks::of_forgetting(cluster.nodes()));
            steps.extend(risk.map(|risk| format!("warning: at {peers}: {risk}")));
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
