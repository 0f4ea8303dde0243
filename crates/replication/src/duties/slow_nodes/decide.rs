//! Decides which voters are slow. No clock, no I/O.
//!
//! In a check, each voter measures its timer delay, sync latency and quorum round trip for one
//! second. A voter gets a strike if one figure is four times that of the best other voter, and
//! higher by a quarter of a heartbeat interval (a whole one for disks). Voters that are silent or
//! catching up are exempt.

use std::collections::{BTreeMap, BTreeSet};

use consensus::raft::quorum::majority;
use transport::pb;
use transport::pb::slowness::Cause;
use transport::peer::member::ReplicaId;

use crate::members::successor::TIMES;

/// For each suspect, the checks in which it stood out, less those in which it did not.
pub(super) type Strikes = BTreeMap<ReplicaId, u8>;

pub(super) struct Rules {
    pub(super) leader: ReplicaId,
    pub(super) voters: BTreeSet<ReplicaId>,
    /// The voters that were asked to measure themselves.
    pub(super) asked: BTreeSet<ReplicaId>,
    /// No node is slow by less than this.
    pub(super) noticeable_us: u64,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Decision {
    pub(super) strikes: Strikes,
    /// The nodes that have stood out often enough, and do so now.
    pub(super) slow: BTreeMap<ReplicaId, pb::Slowness>,
    /// The followers that were measured, and have no strike.
    pub(super) prompt: BTreeSet<ReplicaId>,
    /// Whether no count of strikes has changed.
    pub(super) is_settled: bool,
}

type AllVitals = BTreeMap<ReplicaId, pb::Vitals>;

/// Compares the voters that have answered a check.
pub(super) fn decide(before: &Strikes, all: &AllVitals, rules: &Rules) -> Decision {
    let mut decision = Decision::default();
    for id in &rules.voters {
        let (had, finding) = (before.get(id).copied().unwrap_or(0), stands_out(*id, all, rules));
        let strikes = if finding.is_some() { STRIKES.min(had + 1) } else { had.saturating_sub(1) };
        if strikes != 0 {
            decision.strikes.insert(*id, strikes);
        } else if *id != rules.leader && reach_us(*id, all, rules).is_some() {
            decision.prompt.insert(*id);
        }
        decision.slow.extend(finding.filter(|_| strikes == STRIKES).map(|it| (*id, it)));
    }
    decision.is_settled = decision.strikes == *before;
    decision
}

/// The figure, if any, in which a node is far behind the best of the others.
fn stands_out(id: ReplicaId, all: &AllVitals, rules: &Rules) -> Option<pb::Slowness> {
    let compare = |cause: Cause, margin: u64, figure: &dyn Fn(ReplicaId) -> Option<u64>| {
        let others = all.keys().filter(|other| **other != id);
        let (own_us, best_us) = (figure(id)?, others.filter_map(|other| figure(*other)).min()?);
        let finding = pb::Slowness { cause: cause.into(), own_us, best_us, age_ms: 0 };
        (best_us.saturating_mul(TIMES.into()).max(best_us.saturating_add(margin)) <= own_us)
            .then_some(finding)
    };
    let (margin, wait) = (rules.noticeable_us, |id| Some(all.get(&id)?.wait_us));
    // A ping passes several tasks, so a node that waits for a CPU has long round trips as well.
    let extra_wait = wait(id)? - all.values().map(|vitals| vitals.wait_us).min()?;
    let is_of_link = |it: &pb::Slowness| extra_wait.saturating_mul(WAITS_PER_PING) < it.own_us;
    compare(Cause::Cpu, margin, &wait)
        .or_else(|| compare(Cause::Disk, margin * DISK_MARGINS, &|id| all.get(&id)?.write_us))
        .or_else(|| compare(Cause::Link, margin, &|id| reach_us(id, all, rules)).filter(is_of_link))
}

/// The mean round trip in which a node reaches a quorum, from the pings in both directions. A
/// leader's lossy link also loses reports, and then one direction has to do.
fn reach_us(id: ReplicaId, all: &AllVitals, rules: &Rules) -> Option<u64> {
    let pings = |from, to| all.get(&from)?.pings.iter().find(|pings| pings.to == to);
    let mean = |other: &ReplicaId| {
        let there = pings(id, *other)?;
        let back = if all.contains_key(other) { pings(*other, id)? } else { there };
        Some(
            there.total_us.saturating_add(back.total_us)
                / there.count.saturating_add(back.count).max(1),
        )
    };
    let mut means: Vec<_> = rules.asked.iter().filter_map(mean).collect();
    means.sort_unstable();
    means.get(majority(rules.voters.len()).checked_sub(2)?).copied()
}

const STRIKES: u8 = 3;
/// A disk that writes a snapshot is some milliseconds slower for a while.
const DISK_MARGINS: u64 = 4;
const WAITS_PER_PING: u64 = 16;

#[cfg(test)]
mod tests {
    use super::*;

    /// The wait, the write and the one-way delay of a node's link, in microseconds.
    type Node = (u64, Option<u64>, u64);
    const WELL: Node = (100, Some(500), 300);
    const CPU: Node = (40_000, Some(30_000), 3000);
    const DISK: Node = (100, Some(100_000), 300);
    const LINK: Node = (100, Some(500), 30_000);

    fn vitals(nodes: &[Node]) -> AllVitals {
        let of = |(id, (wait_us, write_us, link)): (ReplicaId, &Node)| {
            let others = (1..).zip(nodes).filter(|(to, _)| *to != id);
            let pings = others.map(|(to, other)| pb::Pings {
                to,
                count: 10,
                total_us: 10 * (link + other.2),
            });
            (
                id,
                pb::Vitals {
                    wait_us: *wait_us,
                    write_us: *write_us,
                    pings: pings.collect(),
                    was_slow: false,
                },
            )
        };
        (1..).zip(nodes).map(of).collect()
    }

    /// The decision after these checks, with node 1 as the leader.
    fn after(checks: &[AllVitals], voters: u64) -> Decision {
        let voters: BTreeSet<_> = (1..=voters).collect();
        let rules = Rules { leader: 1, asked: voters.clone(), voters, noticeable_us: 5000 };
        checks.iter().fold(Decision::default(), |last, all| decide(&last.strikes, all, &rules))
    }

    #[test]
    fn only_a_node_that_is_far_behind_the_others_is_slow() {
        type Case = (&'static [Node], &'static [(ReplicaId, Cause)], &'static [ReplicaId]);
        let cases: &[Case] = &[
            (&[WELL, WELL, WELL], &[], &[2, 3]),
            (&[CPU, WELL, WELL], &[(1, Cause::Cpu)], &[2, 3]),
            (&[DISK, WELL, WELL], &[(1, Cause::Disk)], &[2, 3]),
            (&[LINK, WELL, WELL], &[(1, Cause::Link)], &[2, 3]),
            (&[WELL, LINK, WELL], &[(2, Cause::Link)], &[3]),
            (&[CPU, DISK, WELL], &[(1, Cause::Cpu), (2, Cause::Disk)], &[3]),
            (&[LINK, LINK, WELL, WELL, WELL], &[(1, Cause::Link), (2, Cause::Link)], &[3, 4, 5]),
            // No quorum is faster than the slow link.
            (&[LINK, LINK, WELL], &[], &[2, 3]),
            (&[CPU, CPU, CPU], &[], &[2, 3]),
            (&[DISK, DISK, DISK], &[], &[2, 3]),
            (&[LINK, LINK, LINK], &[], &[2, 3]),
            // Ten times as slow, but by less than a user notices.
            (&[(1000, Some(5000), 3000), WELL, WELL], &[], &[2, 3]),
            // A long queue of tasks explains the round trips.
            (&[(2000, None, 15_000), WELL, WELL], &[], &[2, 3]),
            (&[DISK, (100, None, 300), (100, None, 300)], &[], &[2, 3]),
        ];
        for (nodes, slow, successors) in cases {
            let decision = after(&vec![vitals(nodes); 3], nodes.len() as u64);
            let found: Vec<_> = decision.slow.iter().map(|(id, it)| (*id, it.cause())).collect();
            assert_eq!(
                (&*found, &*Vec::from_iter(decision.prompt)),
                (*slow, *successors),
                "{nodes:?}"
            );
        }
    }

    #[test]
    fn a_node_is_slow_after_three_checks_and_well_after_three_more() {
        let [sick, well] = [LINK, WELL].map(|node| vitals(&[WELL, node, WELL]));
        let state = |checks: &str| {
            let checks: Vec<_> =
                checks.chars().map(|it| if it == 's' { &sick } else { &well }).cloned().collect();
            let decision = after(&checks, 3);
            (decision.slow.contains_key(&2), decision.prompt.contains(&2))
        };
        for checks in ["s", "ss", "swswswsws", "sssww"] {
            assert_eq!(state(checks), (false, false), "{checks}");
        }
        assert_eq!(
            [state("sss"), state("sssws"), state("ssssswww")],
            [(true, false), (true, false), (false, true)]
        );
    }

    #[test]
    fn a_report_that_the_leaders_link_has_lost_does_not_clear_the_leader() {
        let mut checks = vec![vitals(&[LINK, WELL, WELL]); 3];
        checks[2].remove(&2);
        let decision = after(&checks, 3);
        assert_eq!((decision.slow.contains_key(&1), decision.prompt), (true, [3].into()));
    }

    #[test]
    fn a_silent_voter_is_not_prompt() {
        assert_eq!(after(&[vitals(&[DISK, WELL, WELL, WELL])], 5).prompt, [2, 3, 4].into());
    }
}
