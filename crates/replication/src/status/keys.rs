//! The part of the status about the clusters that share the keys.

use std::sync::Arc;

use client::link::survey::{Survey, first_reply};
use engine::{ALL_PPM, Holder, HolderId, KeyMap};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use transport::pb;

use crate::facts::limits::disagreement;
use crate::status::last_seen::add_last_nodes;
use crate::status::{ClusterStatus, NodeStatus, Reporter};
use crate::words::{mebibytes, part_of, percent};

/// The map of the keys, and the move that is under way.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeysStatus {
    /// The clusters, in the order in which they joined.
    pub clusters: Vec<HolderStatus>,
    /// The move that is under way, if any.
    pub moving: Option<MoveStatus>,
    /// The peer addresses of clusters that have left. An empty cluster there gets the map.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former: Vec<Vec<String>>,
}

/// One of the clusters that share the keys.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HolderStatus {
    /// The shard's short name: four hexadecimal digits that stay for as long as it holds keys.
    #[serde(default)]
    pub name: String,
    /// The peer addresses of the cluster's nodes.
    pub peers: Vec<String>,
    /// Whether the node that was asked belongs to this cluster.
    pub is_own: bool,
    /// The cluster's share of all keys, in millionths.
    pub share_ppm: u64,
    /// Items held.
    pub items: u64,
    /// Bytes of item memory, as accounted.
    pub bytes: u64,
    /// The memory limit for items, in bytes.
    pub memory_limit: u64,
    /// The reason why the cluster does not serve its keys.
    pub problem: Option<String>,
    /// The status of another cluster, as one of its nodes sees it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<ClusterStatus>,
    /// The peer addresses of nodes of other clusters that do not reach this one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreached_by: Vec<String>,
    /// The options in which the cluster differs from the first one, if clients can notice them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other_options: Option<String>,
    /// Seconds since another shard last gave its status, if it gives none now and that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent_seconds: Option<u64>,
    /// The last known nodes of another shard that gives no status.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_nodes: Vec<NodeStatus>,
}

impl HolderStatus {
    /// The shard as messages call it.
    pub fn label(&self) -> String {
        format!("shard {}", self.name)
    }
}

/// The progress of a move.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveStatus {
    /// The part that is done, in millionths.
    pub done_ppm: u64,
    /// The estimated bytes of the items that are still to move.
    pub bytes_left: u64,
    /// The least time that the rest takes at the allowed rate.
    pub seconds_left: u64,
    /// The reason why the move waits.
    pub obstacle: Option<String>,
}

impl std::fmt::Display for MoveStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "moving keys: {} done, {} left",
            percent(self.done_ppm),
            mebibytes(self.bytes_left)
        )?;
        match &self.obstacle {
            Some(obstacle) => write!(f, "; waiting, because {obstacle}"),
            None => write!(f, ", at least {} s", self.seconds_left),
        }
    }
}

impl Reporter<'_> {
    /// Asks all clusters of the map; `None` if there is no map.
    pub(super) async fn gather_keys(&self, with_nodes: bool) -> Option<KeysStatus> {
        let Self(facts) = self;
        let (own, last) = (facts.members.replica.reader.share()?, &facts.shards.last_statuses);
        let (known, channels) = (facts.newest_map(&own), facts.outside());
        let ask = async |holder: &Holder| {
            let addresses = facts.addresses_of(holder);
            let peers = if with_nodes && holder.id != own.id { &addresses[..] } else { &[] };
            let request = pb::StatusRequest {
                wants_cluster: true,
                wants_own_only: true,
                ..Default::default()
            };
            let status = first_reply(channels, peers, request, 2 * channels.timing.call());
            let (found, status) = tokio::join!(Survey::of(channels, &addresses), status);
            let status = status.and_then(|reply| {
                let status = serde_json::from_str(&reply.cluster).ok()?;
                last.lock().insert(holder.id, (Instant::now(), reply.cluster));
                Some(status)
            });
            (found, status.map(|status| ClusterStatus { keys: None, ..status }))
        };
        let asked: Vec<_> = known.holders.iter().map(ask).collect();
        let (found, statuses): (Vec<_>, Vec<_>) = join_all(asked).await.into_iter().unzip();
        let shares = found.iter().flatten().filter_map(|cluster| cluster.share.as_ref());
        let maps = shares.map(|it| &it.map).chain([&known]).filter(|map| map.whole == known.whole);
        let map = Arc::clone(maps.max_by_key(|map| map.version)?);
        let (mut clusters, mut obstacle) = (Vec::new(), None);
        for ((holder, cluster), status) in known.holders.iter().zip(&found).zip(statuses) {
            let is_own = holder.id == own.id;
            let mut status =
                HolderStatus { is_own, status, ..holder_status(&map, holder, cluster, &found) };
            if with_nodes && !is_own {
                add_last_nodes(&mut status, last.lock().get(&holder.id));
            }
            if holder.id == map.author() {
                obstacle = match cluster {
                    Ok(giver) if status.problem.is_none() => {
                        Some(giver.leader.move_obstacle.clone())
                    }
                    _ => Some("the giving shard does not serve its keys".to_owned()),
                };
            }
            clusters.extend(map.holder(holder.id).map(|_| status));
        }
        last.lock().retain(|id, _| map.holder(*id).is_some());
        let bytes_left = part_of(map.planned_bytes, map.left_ppm());
        let is_moving = map.is_moving();
        let moving = is_moving.then(|| MoveStatus {
            done_ppm: ALL_PPM - map.left_ppm(),
            bytes_left,
            seconds_left: bytes_left.div_ceil(map.limits.bytes_per_second.max(1)),
            obstacle: obstacle.filter(|obstacle| !obstacle.is_empty()),
        });
        let former = own.former.iter().map(|holder| holder.peers.clone()).collect();
        Some(KeysStatus { clusters, moving, former })
    }
}

fn holder_status(
    map: &KeyMap,
    holder: &Holder,
    found: &Result<Survey, String>,
    all: &[Result<Survey, String>],
) -> HolderStatus {
    let problem = match found {
        Err(why) => Some(why.as_str()),
        Ok(other) if other.holder_id() != holder.id => Some(
            "a new cluster is at these addresses; it gets the keys when all its nodes are up and it \
             has no items",
        ),
        Ok(cluster) if cluster.share.as_ref().is_some_and(|share| share.is_fenced) => {
            Some("it has lost entries, and waits until all other shards have confirmed its keys")
        }
        Ok(cluster) if cluster.leader.lacks_quorum => Some("its leader has lost the quorum"),
        Ok(_) => None,
    };
    let leader = found.as_ref().map(|cluster| cluster.leader.clone()).unwrap_or_default();
    let (nodes, peers) = (all.iter().flatten().flat_map(Survey::nodes), holder.peers.join(","));
    let cut_off = nodes.filter(|node| problem.is_none() && node.unreached.contains(&peers));
    let both = found.as_ref().ok().zip(all.iter().flatten().next());
    HolderStatus {
        name: short_name(holder.id),
        status: None,
        silent_seconds: None,
        last_nodes: Vec::new(),
        unreached_by: cut_off.filter_map(|node| Some(node.member.as_ref()?.peer.clone())).collect(),
        other_options: both.and_then(|(cluster, first)| disagreement(cluster, first)),
        peers: found
            .as_ref()
            .ok()
            .map(Survey::peers)
            .filter(|it| !holder.is_at(it))
            .unwrap_or_else(|| holder.peers.clone()),
        is_own: false,
        share_ppm: map.share_ppm(holder.id),
        items: leader.items,
        bytes: leader.bytes,
        memory_limit: leader.memory_limit,
        problem: problem.map(str::to_owned),
    }
}

/// The name is only shown, so two shards that draw the same one do no harm.
fn short_name(id: HolderId) -> String {
    format!("{:04x}", (id ^ id >> 16 ^ id >> 32 ^ id >> 48) & 0xffff)
}
