//! The last known nodes of other shards, so that a dead shard stays in view.

use tokio::time::Instant;

use crate::status::{ClusterStatus, Downtime, HolderStatus, NodeStatus};

/// If `shard` gives no status, adds the nodes of its `last` one, or else its addresses.
pub(super) fn add_last_nodes(shard: &mut HolderStatus, last: Option<&(Instant, String)>) {
    let (None, Some(cause)) = (&shard.status, &shard.problem) else { return };
    shard.silent_seconds = last.map(|(at, _)| at.elapsed().as_secs());
    let down = |node: NodeStatus| {
        let before = node.down.as_ref().and_then(|down| down.seconds).unwrap_or(0);
        let seconds = shard.silent_seconds.map(|seconds| seconds.saturating_add(before));
        let NodeStatus { name, id, voter, client, peer, admin, .. } = node;
        let down = Some(Downtime { cause: cause.clone(), seconds, is_empty: false });
        let state = "down".to_owned();
        NodeStatus { name, id, state, voter, client, peer, admin, down, ..Default::default() }
    };
    let at = |peer: &String| NodeStatus {
        name: peer.clone(),
        peer: peer.clone(),
        ..NodeStatus::default()
    };
    shard.last_nodes = match last.and_then(|(_, json)| serde_json::from_str(json).ok()) {
        Some(ClusterStatus { nodes, .. }) => nodes.into_iter().map(down).collect(),
        None => shard.peers.iter().map(at).map(down).collect(),
    };
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_dead_shard_has_its_last_nodes_or_else_its_addresses() {
        let shown = |last| {
            let (peers, problem) = (vec!["n4:1".to_owned()], Some("refused".to_owned()));
            let mut dead = HolderStatus { peers, problem, ..HolderStatus::default() };
            add_last_nodes(&mut dead, last);
            let NodeStatus { name, state, items, down, .. } = dead.last_nodes.remove(0);
            assert_eq!((state.as_str(), items), ("down", 0));
            (name, down.unwrap().seconds)
        };
        assert_eq!(shown(None), ("n4:1".to_owned(), None));
        let nodes = vec![NodeStatus { name: "n4".to_owned(), items: 5, ..NodeStatus::default() }];
        let status = ClusterStatus { nodes, ..ClusterStatus::default() };
        let last = (Instant::now(), serde_json::to_string(&status).unwrap());
        tokio::time::advance(Duration::from_secs(42)).await;
        assert_eq!(shown(Some(&last)), ("n4".to_owned(), Some(42)));
    }
}
