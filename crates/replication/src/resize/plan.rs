//! Plans a move as an operator has asked, and writes the plan into the map.

use std::collections::BTreeMap;
use std::time::Duration;

use engine::{HolderId, JoinAs, KeyMap, MapCommand, MoveLimits, Share};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::keeper::MapKeeper;
use super::preconditions::{check_newcomer, check_versions, first_map, holder};
use crate::link::survey::Survey;
use crate::members::error::MemberError::{self, Refused, Undecided};
use crate::peer::channels::Channels;
use crate::status::keys::{mebibytes, part_of, percent};

/// An operator's request. It can be repeated: during its move that sets the limits, and afterwards it
/// changes nothing.
#[derive(Debug, Clone)]
pub struct Resize {
    /// Whether the cluster gets its share of the keys; otherwise it gives all of them away.
    pub grows: bool,
    /// Peer addresses of the cluster that joins or leaves.
    pub cluster: Vec<String>,
    /// Peer addresses of other clusters. Needed only if they share the keys by parts, without a map.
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
struct Situation {
    map: KeyMap,
    /// Each cluster of the map that replies, and the one that joins.
    clusters: BTreeMap<HolderId, Survey>,
    own: HolderId,
    /// The cluster that joins or leaves.
    party: HolderId,
}

impl MapKeeper {
    pub(crate) async fn resize(&self, request: &Resize) -> Result<ResizePlan, MemberError> {
        let channels = self.dialer().channels();
        let situation = self.look_around(&channels, request).await?;
        let Situation { map, clusters, party, own } = &situation;
        let mut planned = situation.plan(request).map_err(Refused)?;
        let shown = situation.describe(&planned);
        if request.dry_run || planned == *map {
            return Ok(shown);
        }
        if map.receiver().is_some() {
            self.at_author(map, MapCommand::Limit(request.limits)).await?;
            return Ok(shown);
        }
        // This cluster first, because the others follow it.
        let unmapped =
            clusters.get_key_value(own).into_iter().chain(clusters.iter().filter(|it| it.0 != own));
        for (id, cluster) in unmapped.filter(|(_, cluster)| cluster.share.is_none()) {
            let role = if map.holder(*id).is_some() { JoinAs::Founder } else { JoinAs::Newcomer };
            let has_joined = cluster.join(&self.dialer(), (*id, role), map).await;
            // A founder refuses only if it has got the map from a node meanwhile.
            if !has_joined.map_err(|_| interrupted())? && role == JoinAs::Newcomer {
                return Err(interrupted());
            }
        }
        let mut listed = map.clone();
        if let Some(new) = clusters.get(party).filter(|_| map.holder(*party).is_none()) {
            listed = map.successor();
            listed.holders.push(holder(new));
            self.at_author(map, MapCommand::Amend { map: &listed.encode() }).await?;
        }
        if situation.needs_all_nodes(request) {
            self.tell_all_nodes(&channels, &listed).await?;
        }
        planned.version = listed.successor().version;
        self.at_author(&listed, MapCommand::Amend { map: &planned.encode() }).await?;
        tracing::info!(bytes = shown.bytes, "a move of keys between clusters begins");
        Ok(shown)
    }

    async fn look_around(
        &self,
        channels: &Channels,
        request: &Resize,
    ) -> Result<Situation, MemberError> {
        let own =
            Survey::of(channels, &self.home.peers()).await.map_err(|_| MemberError::NoLeader)?;
        let mut named = Vec::new();
        for addresses in &request.others {
            named.push(Survey::of(channels, addresses).await.map_err(Refused)?);
        }
        let party = Survey::of(channels, &request.cluster).await.map(|cluster| {
            let id = cluster.holder_id();
            named.push(cluster);
            id
        });
        let mut map = match &own.share {
            Some(share) => (*share.map).clone(),
            None => first_map(&own, &named).map_err(Refused)?,
        };
        // A cluster without keys can leave although it is gone.
        let mut gone = map.holders.iter().filter(|it| !request.grows && map.share_ppm(it.id) == 0);
        let gone = gone.find(|holder| request.cluster.iter().any(|it| holder.peers.contains(it)));
        let party = party.or_else(|why| gone.map(|holder| holder.id).ok_or(Refused(why)))?;
        if named.iter().map(Survey::holder_id).any(|id| id != party && map.holder(id).is_none()) {
            return Err(Refused("clusters join one at a time: name one new cluster".to_owned()));
        }
        let own_id = own.holder_id();
        let mut clusters: BTreeMap<_, _> =
            named.into_iter().chain([own]).map(|it| (it.holder_id(), it)).collect();
        while let Some(next) =
            map.holders.iter().find(|it| it.id != party && !clusters.contains_key(&it.id))
        {
            let cluster = Survey::of(channels, &next.peers).await.map_err(Refused)?;
            if cluster.holder_id() != next.id {
                let peers = next.peers.join(",");
                return Err(Refused(format!(
                    "the cluster at {peers} has lost its keys: see raftcached status"
                )));
            }
            clusters.insert(next.id, cluster);
        }
        for share in clusters.values().filter_map(|cluster| cluster.share.as_ref()) {
            if share.map.whole == map.whole && map.version < share.map.version {
                map = (*share.map).clone();
            }
        }
        if map.holders.iter().any(|it| it.id != party && !clusters.contains_key(&it.id)) {
            return Err(interrupted());
        }
        Ok(Situation { map, clusters, own: own_id, party })
    }

    /// Has the author of `map` execute a command that makes a newer map, and gives that to this cluster.
    async fn at_author(&self, map: &KeyMap, command: MapCommand<'_>) -> Result<(), MemberError> {
        let until = || Instant::now() + self.replica().timing.budget;
        let done = async {
            let (routes, _) =
                self.router.learn(until(), |_, known| map.version <= known.version).await?;
            let author = routes.holder(map.author())?;
            author.confirms(MapCommand::Adopt { map: &map.encode() }).await;
            author.confirms(command).await.then_some(())?;
            let (_, newer) =
                self.router.learn(until(), |_, known| map.version < known.version).await?;
            self.home.confirms(MapCommand::Adopt { map: &newer.encode() }).await.then_some(())
        };
        done.await.ok_or_else(interrupted)
    }

    /// Waits until every node has `map`. Any node may be the survivor that its cluster is recovered from,
    /// and must know then which other clusters to ask.
    async fn tell_all_nodes(&self, channels: &Channels, map: &KeyMap) -> Result<(), MemberError> {
        let until = Instant::now() + 2 * self.replica().timing.budget;
        let is_told = |cluster: Survey| {
            let mut shares = cluster.nodes().map(|node| Share::decode(&node.share));
            cluster.check_whole().is_ok()
                && shares.all(|share| share.is_some_and(|it| map.version <= it.map.version))
        };
        for holder in &map.holders {
            while !Survey::of(channels, &holder.peers).await.is_ok_and(is_told) {
                if until < Instant::now() {
                    return Err(interrupted());
                }
                sleep(ASK_EVERY).await;
            }
        }
        Ok(())
    }
}

impl Situation {
    /// The map with the plan in it; the same map if there is nothing to do.
    fn plan(&self, request: &Resize) -> Result<KeyMap, String> {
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

    /// Whether some node may not know all clusters yet: see [`MapKeeper::tell_all_nodes`].
    fn needs_all_nodes(&self, request: &Resize) -> bool {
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

    fn describe(&self, planned: &KeyMap) -> ResizePlan {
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

fn interrupted() -> MemberError {
    Undecided("a failure or another change came between: repeat the command".to_owned())
}

const ASK_EVERY: Duration = Duration::from_millis(20);
