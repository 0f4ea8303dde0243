//! The last known nodes of other shards, so that a dead shard stays in view.

use std::collections::BTreeMap;

use engine::{HolderId, KeyMap};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::status::{Downtime, HolderStatus, NodeStatus};

/// For each shard of the map: when it last gave its status, and its nodes then.
#[derive(Default)]
pub(super) struct LastSeen(Mutex<BTreeMap<HolderId, (Instant, Vec<NodeStatus>)>>);

impl LastSeen {
    /// Remembers the nodes of another shard, or adds the last known ones if it gives no status.
    pub(super) fn complete(&self, id: HolderId, shard: &mut HolderStatus) {
        let mut seen = self.0.lock();
        if let Some(status) = &shard.status {
            seen.insert(id, (Instant::now(), status.nodes.clone()));
            return;
        }
        let Some(cause) = &shard.problem else { return };
        let last = seen.get(&id);
        shard.silent_seconds = last.map(|(at, _)| at.elapsed().as_secs());
        let down = |node: &NodeStatus| {
            let before = node.down.as_ref().and_then(|down| down.seconds).unwrap_or(0);
            let seconds = shard.silent_seconds.map(|seconds| seconds.saturating_add(before));
            let NodeStatus { name, id, voter, client, peer, admin, .. } = node.clone();
            let (state, down) =
                ("down".to_owned(), Some(Downtime { cause: cause.clone(), seconds }));
            NodeStatus { name, id, state, voter, client, peer, admin, down, ..Default::default() }
        };
        let at = |peer: &String| NodeStatus {
            name: peer.clone(),
            peer: peer.clone(),
            ..NodeStatus::default()
        };
        shard.last_nodes = match last {
            Some((_, nodes)) => nodes.iter().map(down).collect(),
            None => shard.peers.iter().map(|peer| down(&at(peer))).collect(),
        };
    }

    /// Forgets the shards that are not on `map`.
    pub(super) fn keep_only(&self, map: &KeyMap) {
        self.0.lock().retain(|id, _| map.holder(*id).is_some());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::status::ClusterStatus;

    #[tokio::test(start_paused = true)]
    async fn a_dead_shard_has_its_last_nodes_or_else_its_addresses() {
        let seen = LastSeen::default();
        let shown = || {
            let (peers, problem) = (vec!["n4:1".to_owned()], Some("refused".to_owned()));
            let mut dead = HolderStatus { peers, problem, ..HolderStatus::default() };
            seen.complete(7, &mut dead);
            let NodeStatus { name, state, items, down, .. } = dead.last_nodes.remove(0);
            assert_eq!((state.as_str(), items), ("down", 0));
            (name, down.unwrap().seconds)
        };
        assert_eq!(shown(), ("n4:1".to_owned(), None));
        let nodes = vec![NodeStatus { name: "n4".to_owned(), items: 5, ..NodeStatus::default() }];
        let status = Some(ClusterStatus { nodes, ..ClusterStatus::default() });
        seen.complete(7, &mut HolderStatus { status, ..HolderStatus::default() });
        tokio::time::advance(Duration::from_secs(42)).await;
        assert_eq!(shown(), ("n4".to_owned(), Some(42)));
    }
}
