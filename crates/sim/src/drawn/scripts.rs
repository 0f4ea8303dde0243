//! Drills that play one long sequence of faults, once.

use crate::cluster::Cluster;
use crate::plan::{Fault, Name, Planned, Sickness};
use crate::rng::Draw;
use crate::scenario::Drill;

/// All faults of the run; `None` if it is no such drill, or the cluster has no leader yet.
pub(super) fn draw(cluster: &Cluster, draw: &mut Draw) -> Option<Vec<Planned>> {
    let setup = &cluster.setup;
    let (leader, agent) = (Name(cluster.leader()?), Name(setup.nodes));
    let follower = Name((leader.0 + 1) % setup.nodes);
    let mut endpoint =
        |choices: &[Name]| if setup.only_agent { Some(agent) } else { draw.pick(choices) };
    let faults = match setup.drill {
        Some(Drill::NarrowLink) => {
            let node = endpoint(&[agent, follower])?;
            vec![(0, Fault::Bandwidth { node, mbit: draw.pick(&[10, 12, 16])? })]
        }
        Some(Drill::Backlog) => {
            let node = endpoint(&[agent, follower, leader])?;
            partition(cluster, node, draw.between(4000, 8000))
        }
        Some(Drill::ClockAhead) => {
            // The leader is cut off, all nodes are, or none is. Only in the first case is there a new
            // leader whose messages could correct the clock.
            let (node, cuts) = (draw.pick(&[leader, follower])?, draw.between(0, 2));
            let cut_off = [leader, follower].into_iter().take(usize::try_from(cuts).ok()?);
            let mut faults: Vec<_> = cut_off.flat_map(|it| partition(cluster, it, 1200)).collect();
            faults.push((draw.between(10, 1100), Fault::JumpAhead { node, by_ms: 60_000 }));
            faults.push((draw.between(3500, 4500), Fault::MoveLeaderTo { node }));
            faults.sort_by_key(|(ms, _)| *ms);
            faults
        }
        Some(Drill::Sick) => {
            let all = (0..setup.nodes).map(Name).collect();
            let (how, victims) = (draw.pick(&SICKNESSES)?, draw.between(0, 3));
            let nodes = match victims {
                0 => all,
                1 => vec![follower],
                _ => vec![leader],
            };
            vec![(0, Fault::Sick { nodes, how }), (16_000, Fault::MoveLeader { asked: follower })]
        }
        Some(Drill::LongSyncs) => {
            let nodes = (0..setup.nodes).map(Name).collect();
            vec![(0, Fault::Sick { nodes, how: Sickness::LongSyncs })]
        }
        Some(Drill::LastCopies) => terminate_voters(cluster, leader, draw),
        Some(Drill::NamedNodes) => restart_named_nodes(cluster, draw),
        Some(Drill::ReusedAddress) => pass_address(cluster, follower, draw),
        Some(Drill::Storm) => restart_beside_fleet(cluster, leader, draw),
        Some(Drill::BulkWriter) => vec![
            (0, Fault::Import { node: leader }),
            (2000, Fault::Bandwidth { node: leader, mbit: 30 }),
            // The last link that is set selects the clients' endpoint.
            (2000, Fault::Bandwidth { node: endpoint(&[agent, leader])?, mbit: 30 }),
            (3000, Fault::Kill { node: follower }),
        ],
        _ => return None,
    };
    let planned = |(ms, fault)| Planned { ms: cluster.now_ms() + ms, fault };
    Some(faults.into_iter().map(planned).collect())
}

fn terminate_voters(cluster: &Cluster, leader: Name, draw: &mut Draw) -> Vec<(u64, Fault)> {
    let mut faults =
        Vec::from_iter(cluster.setup.imports.then_some((0, Fault::Import { node: leader })));
    let pauses = !cluster.setup.imports && !cluster.setup.kills && draw.once_in(2);
    let stop_ms = draw.between(2000, 3000);
    for (node, _) in cluster.free_hosts().into_iter().map(Name).zip(0..draw.between(1, 3)) {
        faults.push((draw.between(0, 1000), Fault::Launch { node }));
        // The import then takes over 21 s, and otherwise the pause often hits the copy.
        faults
            .push((0, Fault::Bandwidth { node, mbit: if cluster.setup.imports { 3 } else { 1 } }));
        if pauses {
            let at = stop_ms + draw.between(0, 1500);
            faults.push((at, Fault::Pause { node }));
            faults.push((at + draw.between(500, 6000), Fault::Resume { node }));
        }
    }
    if cluster.setup.kills {
        let agent = Name(cluster.setup.nodes);
        faults.push((stop_ms, Fault::Cut { from: vec![agent], to: cluster.others(agent) }));
    }
    faults.push((stop_ms, Fault::StopVoters { for_good: true }));
    faults
}

fn restart_named_nodes(cluster: &Cluster, draw: &mut Draw) -> Vec<(u64, Fault)> {
    let standbys = cluster.free_hosts().into_iter();
    let mut faults: Vec<_> = standbys.map(|it| (0, Fault::Launch { node: Name(it) })).collect();
    let named = (0..cluster.setup.voters).map(Name);
    if draw.once_in(2) {
        faults.push((1000, Fault::StopVoters { for_good: false }));
        faults.extend(named.map(|node| (8000 + draw.between(0, 20), Fault::Start { node })));
    } else {
        faults.extend(named.zip([1000, 5000, 9000]).map(|(node, ms)| (ms, Fault::Stop { node })));
    }
    faults
}

/// An agent gives its cluster up after 15 s without an answer.
fn pass_address(cluster: &Cluster, node: Name, draw: &mut Draw) -> Vec<(u64, Fault)> {
    let all = (0..cluster.hosts.len()).map(Name);
    let (down, ms) = if draw.once_in(2) { (all.collect(), 18_000) } else { (vec![node], 4000) };
    let outage = |node| [(0, Fault::Kill { node }), (ms, Fault::Start { node })];
    let passed = (draw.between(1, 1000), Fault::PassAddress { node });
    down.into_iter().flat_map(outage).chain([passed]).collect()
}

/// One connection of each agent takes a node 2 to 2.5 s in all, which is longer than a request
/// waits. A shorter queue ends by itself even if handshakes are wasted.
fn restart_beside_fleet(cluster: &Cluster, leader: Name, draw: &mut Draw) -> Vec<(u64, Fault)> {
    let all = (0..cluster.hosts.len()).map(Name);
    let down = if draw.once_in(3) { vec![leader] } else { all.collect() };
    let cost_ms = draw.between(2000, 2500) / u64::from(cluster.setup.fleet);
    let restart =
        |node| [(3000, Fault::Kill { node }), (draw.between(3100, 4000), Fault::Start { node })];
    let charged = (3000, Fault::CostlyHandshakes { cost_ms });
    down.into_iter().flat_map(restart).chain([charged]).collect()
}

fn partition(cluster: &Cluster, node: Name, ms: u64) -> Vec<(u64, Fault)> {
    let others = cluster.others(node);
    vec![
        (0, Fault::Cut { from: vec![node], to: others.clone() }),
        (0, Fault::Cut { from: others, to: vec![node] }),
        (ms, Fault::HealLinks),
    ]
}

const SICKNESSES: [Sickness; 5] =
    [Sickness::Loss, Sickness::Delay, Sickness::Pauses, Sickness::Quota, Sickness::Syncs];
