//! The part of the status about the clusters that share the keys.

use std::sync::{Arc, OnceLock};

use engine::{ALL_PPM, Holder, KeyMap};
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::link::Dialer;
use crate::link::survey::Survey;
use crate::peer::channels::Channels;
use crate::status::{ClusterStatus, Reporter};

/// The map of the keys, and the move that is under way.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeysStatus {
    /// The clusters, in the order in which they joined.
    pub clusters: Vec<HolderStatus>,
    /// The move that is under way, if any.
    pub moving: Option<MoveStatus>,
}

/// One of the clusters that share the keys.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HolderStatus {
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

/// The facts about moves that only this node knows.
#[derive(Default)]
pub(super) struct MoveFacts {
    /// The reason why this leader cannot give the next slice away.
    pub(super) obstacle: Mutex<Option<&'static str>>,
    /// The connections on which the clusters of the map are asked.
    channels: OnceLock<Channels>,
}

impl Reporter {
    pub(crate) fn set_move_obstacle(&self, obstacle: Option<&'static str>) {
        let before = std::mem::replace(&mut *self.moves.obstacle.lock(), obstacle);
        if let Some(obstacle) = obstacle.filter(|_| before != obstacle) {
            tracing::warn!("the move of keys waits, because {obstacle}");
        }
    }

    /// Asks all clusters of the map; `None` if there is no map.
    pub(super) async fn gather_keys(&self) -> Option<KeysStatus> {
        let replica = &self.members.replica;
        let own = replica.reader.share()?;
        let channels =
            self.moves.channels.get_or_init(|| Dialer::of_node(&replica.channels).channels());
        let found =
            join_all(own.map.holders.iter().map(|it| Survey::of(channels, &it.peers))).await;
        let shares = found.iter().flatten().filter_map(|cluster| cluster.share.as_ref());
        let maps = shares.chain([&*own]).map(|it| &it.map).filter(|map| map.whole == own.map.whole);
        let map = Arc::clone(maps.max_by_key(|map| map.version)?);
        let (mut clusters, mut obstacle) = (Vec::new(), None);
        for (holder, found) in
            own.map.holders.iter().zip(&found).filter(|it| map.holder(it.0.id).is_some())
        {
            let status =
                HolderStatus { is_own: holder.id == own.id, ..holder_status(&map, holder, found) };
            if holder.id == map.author() {
                obstacle = match found {
                    Ok(giver) if status.problem.is_none() => {
                        Some(giver.leader.move_obstacle.clone())
                    }
                    _ => Some("the giving cluster does not serve its keys".to_owned()),
                };
            }
            clusters.push(status);
        }
        let bytes_left = part_of(map.planned_bytes, map.left_ppm());
        let is_moving = map.receiver().is_some() || map.holders.iter().any(|holder| holder.leaves);
        let moving = is_moving.then(|| MoveStatus {
            done_ppm: ALL_PPM - map.left_ppm(),
            bytes_left,
            seconds_left: bytes_left.div_ceil(map.limits.bytes_per_second.max(1)),
            obstacle: obstacle.filter(|obstacle| !obstacle.is_empty()),
        });
        Some(KeysStatus { clusters, moving })
    }
}

fn holder_status(map: &KeyMap, holder: &Holder, found: &Result<Survey, String>) -> HolderStatus {
    let problem = match found {
        Err(why) => Some(why.as_str()),
        Ok(other) if other.holder_id() != holder.id => Some(
            "a new cluster is at these addresses; it gets the keys when all its nodes are up and it \
             has no items",
        ),
        Ok(cluster) if cluster.share.as_ref().is_some_and(|share| share.is_fenced) => {
            Some("it has lost entries, and waits until all other clusters have confirmed its keys")
        }
        Ok(_) => None,
    };
    let leader = found.as_ref().map(|cluster| cluster.leader.clone()).unwrap_or_default();
    HolderStatus {
        peers: holder.peers.clone(),
        is_own: false,
        share_ppm: map.share_ppm(holder.id),
        items: leader.items,
        bytes: leader.bytes,
        memory_limit: leader.memory_limit,
        problem: problem.map(str::to_owned),
    }
}

impl ClusterStatus {
    /// Adds the other clusters to the verdict and the notes.
    pub(super) fn add_keys(&mut self, keys: KeysStatus) {
        for HolderStatus { peers, problem, share_ppm, .. } in &keys.clusters {
            let Some(problem) = problem else { continue };
            let (peers, share) = (peers.join(","), percent(*share_ppm));
            self.notes.push(format!("the cluster at {peers} does not serve its keys: {problem}"));
            if self.verdict.starts_with("OK") {
                self.verdict =
                    format!("DEGRADED: requests for {share} of the keys fail at {peers}");
            }
        }
        if !keys.clusters.iter().any(|cluster| cluster.is_own) {
            self.notes.push("this cluster holds no keys, and passes all requests on".to_owned());
        }
        self.notes.extend(keys.moving.as_ref().map(ToString::to_string));
        self.keys = Some(keys);
    }
}

/// Returns `ppm` millionths of `all`.
pub(crate) fn part_of(all: u64, ppm: u64) -> u64 {
    u64::try_from(u128::from(all) * u128::from(ppm) / u128::from(ALL_PPM)).unwrap_or(all)
}

/// Formats millionths as a percentage.
pub fn percent(ppm: u64) -> String {
    format!("{:.1} %", ppm as f64 * 100.0 / ALL_PPM as f64)
}

pub(crate) fn mebibytes(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}
