//! Tables of the decisions about moves. Shard N has the id N, and the nodes `sN-0` to `sN-2`.

use std::collections::BTreeMap;

use client::link::survey::Survey;
use engine::{HolderId, KeyMap, MoveLimits, STATE_VERSION_BASE};
use transport::pb;

use super::preconditions::{check_one_cluster, holder};
use super::request::Resize;
use super::request::ResizeAction::{self, Cancel, Grow, Rebalance, Shrink};
use super::situation::Situation;

/// Changes the replies of a shard's nodes, of which the first one leads.
type Change = fn(&mut [pb::StatusReply; 3]);

fn survey(cluster: HolderId, bytes: u64, change: Change) -> Survey {
    let members = [0, 1, 2].map(|id| {
        let peer = format!("s{cluster}-{id}:21211");
        let member = pb::Member { name: format!("n{id}"), peer, cluster, ..Default::default() };
        pb::MemberOf { id: id + 1, member: Some(member) }
    });
    let mut nodes = members.clone().map(|own| pb::StatusReply {
        id: own.id,
        member: own.member,
        leader: 1,
        members: members.to_vec(),
        serving: true,
        state_in_use: STATE_VERSION_BASE.into(),
        memory_limit: 100 << 20,
        bytes,
        ..Default::default()
    });
    change(&mut nodes);
    let replies = nodes.map(|node| (node.member.clone().unwrap().peer, Ok(node)));
    Survey::from_replies(replies.into()).unwrap()
}

/// Shards 1 to `count` share the keys, and those up to 4 are empty. `change` applies to shard 2.
fn situation(count: u64, change: Change) -> Situation {
    let bytes = |id| if id <= count { 40 << 20 } else { 0 };
    let shard = |id| (id, survey(id, bytes(id), if id == 2 { change } else { |_| () }));
    let clusters: BTreeMap<_, _> = (1..=4).map(shard).collect();
    let map = KeyMap::new(1, (1..=count).map(|id| holder(&clusters[&id])).collect());
    Situation { map, clusters, silent: BTreeMap::new(), own: 1, named: Vec::new() }
}

/// Adopts the plan, and returns the percentages of shards 1 to 3 after it, or the refusal.
fn decide(
    now: &mut Situation,
    action: ResizeAction,
    named: &[HolderId],
    may_evict: bool,
) -> String {
    now.named = named.iter().copied().map(Ok).collect();
    let clusters = named.iter().map(|id| now.clusters[id].peers()).collect();
    let limits = MoveLimits { bytes_per_second: 1, may_evict };
    let request = Resize { action, clusters, limits, dry_run: false };
    let party = matches!(action, Grow | Shrink).then(|| now.party(&request)).transpose();
    match party.and_then(|party| now.plan(&request, party)) {
        Ok(map) => now.map = map,
        Err(why) => return why,
    }
    let after = now.map.after_move();
    format!("{:?}", [1, 2, 3].map(|id| (after.share_ppm(id) + 5000) / 10_000))
}

#[test]
fn a_request_names_one_shard_that_can_join_or_leave() {
    let cases: &[(u64, ResizeAction, &[HolderId], &str)] = &[
        (1, Grow, &[2], "[50, 50, 0]"),
        (2, Grow, &[1, 2, 3], "[33, 33, 33]"),
        (2, Grow, &[2], "[50, 50, 0]"),
        (1, Grow, &[], "must name the shard"),
        (1, Grow, &[1], "the only shard there is: to add one"),
        (1, Grow, &[2, 3], "join one at a time"),
        (3, Shrink, &[1], "[0, 50, 50]"),
        (1, Shrink, &[1], "no other one can take its keys"),
        (3, Shrink, &[2, 3], "leave one at a time"),
        (2, Shrink, &[3], "does not share the keys"),
        (2, Cancel, &[], "[50, 50, 0]"),
    ];
    for case @ (count, action, named, want) in cases {
        let have = decide(&mut situation(*count, |_| ()), *action, named, false);
        assert!(have.contains(want), "{case:?}: {have}");
    }
}

#[test]
fn a_new_shard_is_empty_whole_and_current() {
    let cases: &[(Change, &str)] = &[
        (|it| it[0].memory_limit *= 3, "[25, 75, 0]"),
        (|it| it[0].items = 7, "has 7 items"),
        (|it| it[0].members.truncate(2), "tolerates no failure"),
        (|it| it[2].serving = false, "s2-2:21211 does not serve clients yet"),
        (|it| it[0].state_in_use = u32::from(STATE_VERSION_BASE) - 1, "cannot move keys yet"),
        (|it| it[0].part.get_or_insert_default().whole = 9, "shares the keys with other shards"),
    ];
    for (change, want) in cases {
        let have = decide(&mut situation(1, *change), Grow, &[2], false);
        assert!(have.contains(want), "{want}: {have}");
    }
    let mixed = survey(2, 0, |it| it[2].member.as_mut().unwrap().cluster = 9);
    assert!(check_one_cluster(&mixed).unwrap_err().contains("different clusters"));
}

#[test]
fn a_new_shard_has_started_once_its_nodes_are_up_and_its_version_is_raised() {
    fn waits_for_map(nodes: &mut [pb::StatusReply; 3]) {
        for node in nodes {
            (node.serving, node.awaits_map) = (false, true);
        }
    }
    fn not_raised(nodes: &mut [pb::StatusReply; 3]) {
        nodes[0].state_in_use = 3;
    }
    let just_formed: Change = |it| {
        waits_for_map(it);
        not_raised(it);
    };
    let cases: &[(Change, bool, &str)] = &[
        (waits_for_map, true, "[50, 50, 0]"),
        (|it| it[2].serving = false, false, "does not serve clients yet"),
        (just_formed, false, "yet: try again if it has just started"),
        (not_raised, true, "yet: upgrade its nodes"),
    ];
    for (change, has_started, want) in cases {
        let mut now = situation(1, *change);
        let have = decide(&mut now, Grow, &[2], false);
        assert!(have.contains(want), "{want}: {have}");
        assert_eq!(now.has_party_started(), *has_started, "{want}");
    }
}

#[test]
fn keys_move_only_into_room_and_among_shards_that_reply() {
    let small = || situation(2, |it| it[0].memory_limit = 60 << 20);
    assert!(decide(&mut small(), Shrink, &[1], false).contains("has room for 20.0 MiB"));
    assert_eq!(decide(&mut small(), Shrink, &[1], true), "[0, 100, 0]");
    let mut large = situation(2, |it| it[0].memory_limit *= 4);
    assert_eq!(decide(&mut large, Rebalance, &[], false), "[20, 80, 0]");
    for (action, named) in [(Grow, 3), (Shrink, 1), (Shrink, 2)] {
        let mut now = small();
        now.silent.insert(2, "no reply".to_owned());
        assert!(decide(&mut now, action, &[named], true).contains("does not serve its keys"));
    }
}

#[test]
fn a_move_can_only_be_repeated_or_cancelled() {
    let cases: &[(_, ResizeAction, &[HolderId], &str)] = &[
        ((Grow, 3), Grow, &[3], "[33, 33, 33]"),
        ((Grow, 3), Grow, &[4], "another move"),
        ((Grow, 3), Shrink, &[3], "another move"),
        ((Grow, 3), Cancel, &[], "[50, 50, 0]"),
        ((Shrink, 2), Shrink, &[2], "[100, 0, 0]"),
        ((Shrink, 2), Shrink, &[1], "another move"),
        ((Shrink, 2), Grow, &[1], "another move"),
        ((Shrink, 2), Rebalance, &[], "another move"),
        ((Shrink, 2), Cancel, &[], "[50, 50, 0]"),
    ];
    for case @ ((first, party), action, named, want) in cases {
        let mut now = situation(2, |_| ());
        decide(&mut now, *first, &[*party], false);
        assert!(now.map.receiver().is_some(), "{case:?}: no move has begun");
        let have = decide(&mut now, *action, named, false);
        assert!(have.contains(want), "{case:?}: {have}");
    }
}
