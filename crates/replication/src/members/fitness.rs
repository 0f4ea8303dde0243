//! Which voters the cluster can count on: those that store entries, and could form a quorum with
//! each other now. The tolerated failures, the verdict and `drain` all follow from this.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use consensus::raft::quorum::{majority, spare_voters};
use transport::pb;
use transport::peer::member::ReplicaId;
use transport::peer::version::Versions;
use transport::timing::Timing;

use crate::members::error::MemberError;
use crate::members::heard::{Heard, MemberStatus};

/// What keeps a member that answers from serving after a failover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Impairment {
    DiskFull,
    DiskStuck { seconds: u64 },
    NoDescriptors,
}

impl Impairment {
    fn of(said: &pb::StatusReply) -> Option<Self> {
        // Without room for a snapshot, a voter that has fallen behind cannot catch up.
        if said.short_of_space || said.snapshot_blocked {
            Some(Self::DiskFull)
        } else if said.disk_stuck_ms != 0 {
            Some(Self::DiskStuck { seconds: said.disk_stuck_ms / 1000 })
        } else {
            said.lacks_descriptors.then_some(Self::NoDescriptors)
        }
    }

    fn of_node(self, name: &str) -> String {
        match self {
            Self::DiskFull => format!("no space on the disk of {name}"),
            Self::DiskStuck { seconds } => {
                format!("the disk of {name} has finished no write for {seconds} s")
            }
            Self::NoDescriptors => format!("{name} has no file descriptors left"),
        }
    }
}

/// Two voters that both answer, and could not work together.
#[derive(Debug, Clone, PartialEq, Eq)]
struct BadLink {
    from: ReplicaId,
    to: ReplicaId,
    why: String,
}

/// The faults of the voters that answer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Fitness {
    /// The voters that answer, and are not impaired.
    sound: BTreeSet<ReplicaId>,
    impaired: Vec<String>,
    bad_links: Vec<BadLink>,
    /// The voters that would first have to catch up, each with the text for the operator.
    lagging: BTreeMap<ReplicaId, String>,
    /// The few members on which some agent depends, each set with the text for the operator.
    relied_on: BTreeMap<BTreeSet<ReplicaId>, String>,
    /// A voter that does not answer, with the cause.
    silent: Option<String>,
}

impl Fitness {
    pub(crate) fn of(members: &[MemberStatus], timing: &Timing) -> Self {
        let voters =
            || members.iter().filter(|it| it.voter).filter_map(|it| Some((it, it.reply()?)));
        let mut fitness = Self::default();
        for (voter, said) in voters() {
            match Impairment::of(said) {
                Some(impairment) => fitness.impaired.push(impairment.of_node(&voter.member.name)),
                None => drop(fitness.sound.insert(voter.id)),
            }
            let bad = said.links.iter().filter_map(|link| {
                let (other, _) = voters().find(|(other, _)| other.id == link.id)?;
                let why = fault_of(link, &voter.member.name, other, timing)?;
                Some(BadLink { from: voter.id, to: other.id, why })
            });
            fitness.bad_links.extend(bad);
            // Open connections outlast a change of secrets, but a new leader opens new ones.
            let refused =
                voters().filter(|(other, its)| other.id != voter.id && distrusts(said, its));
            fitness.bad_links.extend(refused.map(|(other, _)| {
                let (name, refused) = (&voter.member.name, &other.member.name);
                let why = format!("{name} does not trust the secret or CA of {refused}");
                BadLink { from: other.id, to: voter.id, why }
            }));
        }
        // A deposed leader does not know what its successor has sent.
        let term = voters().map(|(_, said)| said.term).max();
        let links = voters().filter(|(_, said)| Some(said.term) == term).flat_map(|it| &it.1.links);
        let lagging = links.filter_map(|link| {
            let (pb::Lag { entries, per_second }, id) = (link.lag?, link.id);
            let name = &voters().find(|(voter, _)| voter.id == id)?.0.member.name;
            let text = match entries {
                0 => format!("{name} has stored no log entry of this leader"),
                _ => format!(
                    "{name} lacks {entries} log entries, and stores {per_second} per second"
                ),
            };
            Some((id, text))
        });
        fitness.lagging = lagging.collect();
        let exposed = voters().flat_map(|(_, said)| &said.exposed_agents);
        fitness.relied_on = exposed.filter_map(|agent| relied_on(agent, members)).collect();
        fitness.silent = members.iter().filter(|it| it.voter).find_map(|it| {
            let Heard::Unreachable { why, .. } = &it.said else { return None };
            Some(format!("{} does not answer: {why}", it.member.name))
        });
        fitness
    }

    /// Sound voters other than `stopping`, of which each two work together. Voters with the most
    /// bad links are left out first, which may count too few, but never too many.
    pub(crate) fn counted(&self, stopping: Option<ReplicaId>) -> BTreeSet<ReplicaId> {
        let mut counted = self.sound.clone();
        counted.retain(|id| Some(*id) != stopping && !self.lagging.contains_key(id));
        loop {
            let is_within = |it: &&BadLink| counted.contains(&it.from) && counted.contains(&it.to);
            let links = || self.bad_links.iter().filter(is_within);
            let count = |id: &ReplicaId| links().filter(|it| [it.from, it.to].contains(id)).count();
            let Some(worst) = links().flat_map(|it| [it.from, it.to]).max_by_key(count) else {
                return counted;
            };
            counted.remove(&worst);
        }
    }

    /// How many of the voters in `sets` may stop, so that a quorum is left and each agent reaches it.
    pub(crate) fn can_lose(&self, sets: &[BTreeSet<ReplicaId>]) -> usize {
        let counted = self.counted(None);
        let of_agents = self.relied_on.keys().map(|it| it.intersection(&counted).skip(1).count());
        of_agents.fold(spare_voters(sets, |id| counted.contains(&id)).unwrap_or(0), usize::min)
    }

    /// Refuses to do without the only member that some agent reaches.
    pub(crate) fn check_agents(&self, stopping: ReplicaId) -> Result<(), MemberError> {
        let refusal = |fault| MemberError::Refused(format!("{fault}, and would be cut off"));
        self.relied_on.get(&[stopping].into()).map(refusal).map_or(Ok(()), Err)
    }

    /// For the operator, the worst first.
    pub(crate) fn faults(&self) -> impl Iterator<Item = &String> {
        let links = self.bad_links.iter().map(|link| &link.why);
        self.impaired
            .iter()
            .chain(links)
            .chain(self.lagging.values())
            .chain(self.relied_on.values())
    }

    /// Adds the worst fault to a refusal.
    pub(crate) fn explain(&self, error: MemberError) -> MemberError {
        match (error, self.faults().chain(&self.silent).next()) {
            (MemberError::Refused(why), Some(fault)) => {
                MemberError::Refused(format!("{why}; {fault}"))
            }
            (error, _) => error,
        }
    }

    /// The voters that report a bad link.
    pub(super) fn reporters(&self) -> BTreeSet<ReplicaId> {
        self.bad_links.iter().map(|link| link.from).collect()
    }
}

fn distrusts(one: &pb::StatusReply, other: &pb::StatusReply) -> bool {
    let both = one.trust.as_ref().zip(other.trust.as_ref());
    both.is_some_and(|(one, other)| !one.trusts.contains(&other.uses))
}

fn fault_of(link: &pb::PeerLink, from: &str, to: &MemberStatus, timing: &Timing) -> Option<String> {
    let (name, peer) = (&to.member.name, &to.member.peer);
    if let Some(cause) = &link.failure {
        return Some(format!("{from} cannot reach {name} at {peer}: {cause}"));
    }
    let round_trip = Duration::from_micros(link.round_trip_us);
    let ms = round_trip.as_millis();
    (timing.round_trip_max() < round_trip).then(|| {
        format!(
            "the round trip from {from} to {name} takes {ms} ms: give all nodes --heartbeat {ms} \
             --election-timeout {}..{}",
            ms * 4,
            ms * 6
        )
    })
}

/// The members of which `agent` needs one, with the text for the operator. `None` if it keeps one as
/// long as the cluster keeps its quorum, or is cut off already.
fn relied_on(
    agent: &pb::ExposedAgent,
    members: &[MemberStatus],
) -> Option<(BTreeSet<ReplicaId>, String)> {
    let (reached, missed): (Vec<_>, Vec<_>) =
        members.iter().partition(|it| agent.reaches.contains(&it.id));
    let is_new = |said: &pb::StatusReply| Versions::RELAYS <= said.protocol;
    // A follower must be able to pass writes on to each missed voter that may become the leader.
    let serves = |said: &pb::StatusReply| {
        let mut leaders = missed.iter().filter(|it| it.voter).filter_map(|it| it.reply());
        said.leader == said.id
            || leaders.all(|leader| is_new(said) && (said.trust.is_none() || is_new(leader)))
    };
    let ways: Vec<_> = reached.iter().filter(|it| it.reply().is_none_or(serves)).collect();
    let quorum = majority(members.iter().filter(|it| it.voter).count());
    // Members that have left have no id.
    if ways.is_empty() || members.iter().filter(|it| it.id != 0).count() < ways.len() + quorum {
        return None;
    }
    let names = ways.iter().map(|it| it.member.name.as_str()).collect::<Vec<_>>().join(", ");
    let text = if ways.len() == reached.len() {
        format!("{} reaches only {names}", agent.name)
    } else {
        format!("{} misses a voter, and needs {names} until all nodes are upgraded", agent.name)
    };
    Some((ways.iter().map(|it| it.id).collect(), text))
}

#[cfg(test)]
mod tests {
    use transport::peer::member::Member;

    use super::*;

    type Change = fn(&mut [pb::StatusReply]);

    /// The fitness of voters 1 to `count`, whose replies `change` has changed.
    fn fitness(count: u64, change: Change) -> Fitness {
        let reply = |id| pb::StatusReply { id, protocol: Versions::RELAYS, ..Default::default() };
        let mut replies: Vec<_> = (1..=count).map(reply).collect();
        change(&mut replies);
        let members = (1..).zip(replies).map(|(id, said)| MemberStatus {
            id,
            member: Member {
                name: format!("n{id}"),
                peer: format!("h{id}:1"),
                ..Member::default()
            },
            voter: true,
            said: if said.state == "down" { Heard::Replaced } else { Heard::Status(said.into()) },
        });
        Fitness::of(&members.collect::<Vec<_>>(), &Timing::default())
    }

    fn cut(id: ReplicaId) -> pb::PeerLink {
        pb::PeerLink { id, failure: Some("refused".to_owned()), ..Default::default() }
    }

    fn away(id: ReplicaId, ms: u64) -> pb::PeerLink {
        pb::PeerLink { id, round_trip_us: ms * 1000, ..Default::default() }
    }

    fn lags(id: ReplicaId) -> pb::PeerLink {
        pb::PeerLink { id, lag: Some(pb::Lag { entries: 90, per_second: 7 }), ..Default::default() }
    }

    #[test]
    fn a_voter_counts_if_it_stores_and_works_with_the_others() {
        let cases: &[(u64, Change, usize, &str)] = &[
            (3, |_| (), 3, ""),
            (3, |it| it[2].state = "down".to_owned(), 2, ""),
            (3, |it| it[2].short_of_space = true, 2, "no space on the disk of n3"),
            (3, |it| it[2].disk_stuck_ms = 4200, 2, "the disk of n3 has finished no write for 4 s"),
            (3, |it| it[0].lacks_descriptors = true, 2, "n1 has no file descriptors left"),
            (3, |it| it[0].links = vec![cut(3)], 2, "n1 cannot reach n3 at h3:1: refused"),
            (3, |it| it[0].links = vec![away(2, 60), away(3, 60)], 3, ""),
            (
                3,
                |it| it[0].links = vec![away(3, 150)],
                2,
                "the round trip from n1 to n3 takes 150 ms",
            ),
            (3, |it| it[0].links = vec![lags(3)], 2, "n3 lacks 90 log entries, and stores 7 per"),
            (3, |it| (it[0].links, it[1].term) = (vec![lags(3)], 1), 3, ""),
            (3, |it| (it[0].links, it[2].state) = (vec![lags(3)], "down".to_owned()), 2, ""),
            (5, |it| it[0].links = vec![cut(2), cut(3), cut(4)], 4, "n1 cannot reach n2"),
            (5, |it| (it[0].links, it[2].links) = (vec![cut(2)], vec![cut(4)]), 3, "n1 cannot"),
            (3, |it| (it[0].links, it[2].state) = (vec![cut(3)], "down".to_owned()), 2, ""),
        ];
        for (number, (count, change, counted, fault)) in cases.iter().enumerate() {
            let fitness = fitness(*count, *change);
            let first = fitness.faults().next().map_or("", String::as_str);
            assert_eq!(fitness.counted(None).len(), *counted, "case {number}");
            assert!(first.starts_with(fault) && first.is_empty() == fault.is_empty(), "{first}");
        }
    }

    #[test]
    fn no_failure_is_tolerated_that_cuts_an_agent_off() {
        fn agent(reaches: &[ReplicaId]) -> Vec<pb::ExposedAgent> {
            vec![pb::ExposedAgent { name: "agent a".to_owned(), reaches: reaches.to_vec() }]
        }
        let cases: &[(u64, Change, usize, bool)] = &[
            (3, |_| (), 1, true),
            (3, |it| it[1].exposed_agents = agent(&[2]), 0, false),
            (3, |it| it[0].exposed_agents = agent(&[1]), 0, true),
            (3, |it| it[1].exposed_agents = agent(&[1, 2]), 1, true),
            (3, |it| (it[1].exposed_agents, it[0].protocol) = (agent(&[1, 2]), 0), 0, false),
            (3, |it| (it[1].exposed_agents, it[2].protocol) = (agent(&[1, 2]), 0), 1, true),
            (
                3,
                |it| {
                    (it[1].exposed_agents, it[1].leader, it[2].protocol) = (agent(&[1, 2]), 2, 0);
                    it[0].trust = Some(pb::Trust::default());
                },
                0,
                false,
            ),
            (5, |it| it[1].exposed_agents = agent(&[2, 4]), 1, true),
            (
                5,
                |it| (it[1].exposed_agents, it[3].short_of_space) = (agent(&[2, 4]), true),
                0,
                true,
            ),
        ];
        for (number, (count, change, can_lose, may_n2_stop)) in cases.iter().enumerate() {
            let fitness = fitness(*count, *change);
            let have =
                (fitness.can_lose(&[(1..=*count).collect()]), fitness.check_agents(2).is_ok());
            assert_eq!(have, (*can_lose, *may_n2_stop), "case {number}");
        }
    }

    #[test]
    fn either_end_of_a_bad_link_may_stop_but_not_the_node_between() {
        let fitness = fitness(3, |it| it[0].links = vec![cut(3)]);
        assert_eq!([1, 2, 3].map(|id| fitness.counted(Some(id)).len()), [2, 1, 2]);
    }
}
