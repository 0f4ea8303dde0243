//! The conditions under which a move begins. Each error is a sentence for the operator.

use client::dispatch::view::part_from;
use client::link::survey::Survey;
use engine::{Holder, KeyMap};

use super::keeper::MEMBERS_MIN;
use crate::facts::limits::disagreement;

/// Checks that the addresses of one `--cluster` leave no doubt about which cluster is meant.
pub(super) fn check_one_cluster(named: &Survey) -> Result<(), String> {
    let mut members =
        named.nodes().filter_map(|node| node.member.as_ref()).filter(|it| it.cluster != 0);
    let Some(one) = members.next() else { return Ok(()) };
    let Some(other) = members.find(|it| it.cluster != one.cluster) else { return Ok(()) };
    Err(format!("{} and {} are in different clusters: name the nodes of one", one.peer, other.peer))
}

/// Checks that `new` can take keys from the clusters of `map`, of which `own` is one.
pub(super) fn check_newcomer(new: &Survey, own: &Survey, map: &KeyMap) -> Result<(), String> {
    let whole = new.share.as_ref().map(|it| it.map.whole).or(new.leader.part.map(|it| it.whole));
    let problem = if whole.is_some_and(|whole| whole != map.whole) {
        "shares the keys with other shards: start its nodes with empty data directories".to_owned()
    } else if new.leader.items != 0 {
        format!(
            "has {} items, and a new cluster must be empty: if it is the one in use, run the command \
             there and name the new one; otherwise start its nodes without their items",
            new.leader.items
        )
    } else if new.members.len() < MEMBERS_MIN {
        format!("tolerates no failure: give it {MEMBERS_MIN} nodes")
    } else if let Some(options) = disagreement(new, own) {
        format!("has other options, which clients would notice: {options}")
    } else if KeyMap::HOLDERS_MAX <= map.holders.len() {
        format!("cannot be added: at most {} shards can share the keys", KeyMap::HOLDERS_MAX)
    } else {
        return Ok(());
    };
    Err(format!("the cluster at {} {problem}", new.peers().join(",")))
}

/// The first map of `own`. If it holds a part of the keys, the other parts must be among `named`,
/// because only agents know where those are.
pub(super) fn first_map(own: &Survey, named: &[Survey]) -> Result<KeyMap, String> {
    let part_of = |cluster: &Survey| cluster.leader.part.as_ref().and_then(part_from);
    let Some(part) = part_of(own) else {
        return Ok(KeyMap::new(own.holder_id(), vec![holder(own)]));
    };
    let holders = (0..part.count).map(|number| {
        let wanted = Some(engine::Part { number, ..part });
        named.iter().chain([own]).find(|cluster| part_of(cluster) == wanted).map(holder)
    });
    let missing = || {
        format!(
            "this cluster is one of {} that agents have shared the keys among: name each of them \
             with --cluster, as for an agent, and last the one that joins or leaves",
            part.count
        )
    };
    Ok(KeyMap::new(part.whole, holders.collect::<Option<_>>().ok_or_else(missing)?))
}

/// The cluster's entry in a map.
pub(super) fn holder(cluster: &Survey) -> Holder {
    Holder { id: cluster.holder_id(), peers: cluster.peers(), leaves: false }
}
