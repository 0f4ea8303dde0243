//! Which voters the cluster can count on: those that store entries, and could form a quorum with
//! each other on new connections. The verdict, each stop and each transfer follow from this.

mod reliance;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use canary::Canary;
use consensus::raft::quorum::majority;
use transport::pb;
use transport::peer::member::{Member, ReplicaId};
use transport::timing::Timing;

use self::reliance::Reliance;
use crate::members::error::MemberError;
use crate::members::heard::{Heard, MemberStatus};

/// What keeps a member that answers from serving after a failover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Impairment {
    DiskFull,
    /// The voter cannot catch up once it has fallen behind.
    NoRoomForSnapshot,
    DiskStuck {
        seconds: u64,
    },
    NoDescriptors,
}

impl Impairment {
    fn of(said: &pb::StatusReply) -> Option<Self> {
        if said.short_of_space {
            Some(Self::DiskFull)
        } else if said.snapshot_blocked {
            Some(Self::NoRoomForSnapshot)
        } else if said.disk_stuck_ms != 0 {
            Some(Self::DiskStuck { seconds: said.disk_stuck_ms / 1000 })
        } else {
            said.lacks_descriptors.then_some(Self::NoDescriptors)
        }
    }

    fn stops_writes(self) -> bool {
        matches!(self, Self::DiskFull | Self::DiskStuck { .. })
    }

    fn of_node(self, name: &str) -> String {
        match self {
            Self::DiskFull | Self::NoRoomForSnapshot => format!("no space on the disk of {name}"),
            Self::DiskStuck { seconds } => {
                format!("the disk of {name} has finished no write for {seconds} s")
            }
            Self::NoDescriptors => format!("{name} has no file descriptors left"),
        }
    }
}

/// Two voters that both answer, and could not work together after a failover.
#[derive(Debug, Clone, PartialEq, Eq)]
struct BadLink {
    from: ReplicaId,
    to: ReplicaId,
    kind: LinkFault,
    why: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LinkFault {
    Cut,
    /// Only new connections fail.
    Blocked,
    Long,
}

/// The way in which a voter goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Going {
    /// It keeps its vote, and its items on disk.
    Stops,
    /// It gives its vote up, if the cluster can commit that.
    StopsForGood,
    IsRemoved,
}

/// The faults of the voters that answer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Fitness {
    names: BTreeMap<ReplicaId, String>,
    answering: BTreeSet<ReplicaId>,
    leader: ReplicaId,
    impaired: Vec<(ReplicaId, Impairment)>,
    stopping: BTreeSet<ReplicaId>,
    bad_links: Vec<BadLink>,
    /// The voters that would first have to catch up, each with the text for the operator.
    lagging: BTreeMap<ReplicaId, String>,
    reliances: Vec<Reliance>,
    /// A voter that does not answer, with the cause.
    silent: Option<String>,
}

/// What the cluster lacks without some voters.
enum Loss<'a> {
    Quorum { voters: usize, up: usize },
    Agent(&'a Reliance),
}

impl Fitness {
    pub(crate) fn of(members: &[MemberStatus], timing: &Timing) -> Self {
        let voters =
            || members.iter().filter(|it| it.voter).filter_map(|it| Some((it, it.reply()?)));
        let names = members.iter().map(|it| (it.id, it.member.name.clone())).collect();
        let mut fitness = Self { names, ..Self::default() };
        for (voter, said) in voters() {
            fitness.answering.insert(voter.id);
            fitness.impaired.extend(Impairment::of(said).map(|it| (voter.id, it)));
            fitness.stopping.extend(said.stops.iter().flat_map(|stops| &stops.decided));
            let others = voters().filter(|(other, _)| other.id != voter.id);
            fitness
                .bad_links
                .extend(others.filter_map(|(other, _)| bad_link(voter, other, timing)));
        }
        // A deposed leader does not know what its successor has sent.
        let term = voters().map(|(_, said)| said.term).max();
        let current = || voters().map(|(_, said)| said).filter(|said| Some(said.term) == term);
        fitness.leader = current().map(|said| said.leader).max().unwrap_or_default();
        let lagging = current().flat_map(|said| &said.links).filter_map(|link| {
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
        fitness.reliances = Reliance::of_all(members, fitness.leader);
        fitness.silent = members.iter().filter(|it| it.voter).find_map(|it| {
            let Heard::Unreachable { why, .. } = &it.said else { return None };
            Some(format!("{} does not answer: {why}", it.member.name))
        });
        fitness
    }

    /// Counts `others` as stopping, too.
    pub(crate) fn with_stopping(mut self, others: impl IntoIterator<Item = ReplicaId>) -> Self {
        self.stopping.extend(others);
        self
    }

    /// Leaves out the faults of links, which have yet to be tried again. They still explain a lag.
    pub(crate) fn without_links(mut self) -> Self {
        for link in self.bad_links.iter().filter(|link| link.from == self.leader) {
            self.lagging.entry(link.to).and_modify(|why| why.clone_from(&link.why));
        }
        Self { bad_links: Vec::new(), reliances: Vec::new(), ..self }
    }

    /// Keeps only the faults that prevent a commit now, for a voter that goes in any case.
    pub(crate) fn at_present(mut self) -> Self {
        self.bad_links.retain(|link| link.kind != LinkFault::Blocked);
        Self { stopping: BTreeSet::new(), reliances: Vec::new(), ..self }
    }

    /// The voters other than `gone` that stay, store entries and work with each other.
    pub(crate) fn counted(&self, gone: Option<ReplicaId>) -> BTreeSet<ReplicaId> {
        self.connected(|id| Some(id) != gone && !self.is_impaired(id) && !self.lags(id))
    }

    /// Staying voters for which `counts` is true, of which each two work together. Voters with the
    /// most bad links are left out first, which may count too few, but never too many.
    fn connected(&self, counts: impl Fn(ReplicaId) -> bool) -> BTreeSet<ReplicaId> {
        let mut counted = self.answering.clone();
        counted.retain(|id| counts(*id) && !self.is_stopping(*id));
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

    /// Whether the voters `left` can elect a leader of `sets` and serve the agents without `gone`,
    /// and how many more of them may stop then. An agent that is cut off anyway is no loss.
    fn spare(
        &self,
        sets: &[BTreeSet<ReplicaId>],
        left: &BTreeSet<ReplicaId>,
        gone: Option<ReplicaId>,
    ) -> Result<usize, Loss<'_>> {
        let mut spare = left.len();
        for set in sets {
            let up = set.intersection(left).count();
            let loss = Loss::Quorum { voters: set.len(), up };
            spare = spare.min(up.checked_sub(majority(set.len())).ok_or(loss)?);
        }
        for reliance in &self.reliances {
            let ways = reliance.ways.intersection(left).count();
            if ways == 0 && gone.is_some_and(|id| reliance.ways.contains(&id)) {
                return Err(Loss::Agent(reliance));
            }
            spare = spare.min(ways.saturating_sub(1));
        }
        Ok(spare)
    }

    /// How many of the voters in `sets` may stop, whichever they are.
    pub(crate) fn can_lose(&self, sets: &[BTreeSet<ReplicaId>]) -> usize {
        self.spare(sets, &self.counted(None), None).unwrap_or(0)
    }

    /// Refuses to do without the member `id`, if that makes things worse. A learner may always go,
    /// and so may the only voter.
    pub(crate) fn check_stop(
        &self,
        sets: &[BTreeSet<ReplicaId>],
        id: ReplicaId,
        going: Going,
    ) -> Result<(), MemberError> {
        let mut sets = sets.to_vec();
        sets.retain(|set| set.contains(&id) && 1 < set.len());
        if sets.is_empty() {
            return Ok(());
        }
        let commits = || self.spare(&sets, &self.counted(None), None).is_ok();
        if going == Going::IsRemoved || going == Going::StopsForGood && commits() {
            sets.iter_mut().for_each(|set| set.retain(|voter| *voter != id));
        }
        // Writes gain nothing from such a follower, so its repair only has to keep reads alive.
        let is_repair = going == Going::Stops
            && id != self.leader
            && self.impaired.iter().any(|(of, impairment)| *of == id && impairment.stops_writes());
        let left = if is_repair { self.connected(|it| it != id) } else { self.counted(Some(id)) };
        let why = match self.spare(&sets, &left, Some(id)) {
            Ok(_) => return Ok(()),
            Err(Loss::Agent(reliance)) => {
                format!("{}, and would be cut off: let it connect, or stop it first", reliance.why)
            }
            Err(Loss::Quorum { voters, up }) => {
                let doing = if going == Going::IsRemoved { "removing" } else { "stopping" };
                let cause = self.faults().chain(self.silent.clone()).next();
                format!(
                    "{doing} {} would lose the quorum: {voters} voters would remain, quorum {}, \
                     {up} up{}",
                    self.name(id),
                    majority(voters),
                    cause.map(|cause| format!("; {cause}")).unwrap_or_default(),
                )
            }
        };
        Err(MemberError::Refused(why))
    }

    /// For the operator, the worst first.
    pub(crate) fn faults(&self) -> impl Iterator<Item = String> {
        let impaired = self.impaired.iter().map(|(id, it)| it.of_node(self.name(*id)));
        let stopping = self.stopping.intersection(&self.answering);
        let stopping = stopping.map(|id| format!("{} is stopping", self.name(*id)));
        let links = self.bad_links.iter().map(|link| &link.why);
        let agents = self.reliances.iter().filter(|it| it.is_fault).map(|it| &it.why);
        impaired.chain(stopping).chain(links.chain(self.lagging.values()).chain(agents).cloned())
    }

    fn name(&self, id: ReplicaId) -> &str {
        self.names.get(&id).map_or("?", String::as_str)
    }

    /// The voters that report a bad link.
    pub(super) fn reporters(&self) -> BTreeSet<ReplicaId> {
        self.bad_links.iter().map(|link| link.from).collect()
    }

    pub(super) fn is_impaired(&self, id: ReplicaId) -> bool {
        self.impaired.iter().any(|(of, _)| *of == id)
    }

    pub(super) fn lags(&self, id: ReplicaId) -> bool {
        self.lagging.contains_key(&id)
    }

    pub(crate) fn is_stopping(&self, id: ReplicaId) -> bool {
        self.stopping.contains(&id) && !Canary::StopsUnannounced.is_planted()
    }

    /// The number of bad links from and to `id`.
    pub(super) fn bad_link_count(&self, id: ReplicaId) -> usize {
        self.bad_links.iter().filter(|link| link.from == id || link.to == id).count()
    }

    /// Whether a new connection from one voter to another fails.
    pub(super) fn fails_to_connect(&self, from: ReplicaId, to: ReplicaId) -> bool {
        self.bad_links.iter().any(|it| (it.from, it.to) == (from, to) && it.kind != LinkFault::Long)
    }

    /// Whether some agent would need a detour if `id` led.
    pub(super) fn is_missed_by_agent(&self, id: ReplicaId) -> bool {
        self.reliances.iter().any(|reliance| !reliance.ways.contains(&id))
    }
}

/// Whether a member that has said this could not serve after a failover.
pub(crate) fn is_impaired(said: &pb::StatusReply) -> bool {
    Impairment::of(said).is_some()
}

fn distrusts(one: &pb::StatusReply, other: &pb::StatusReply) -> bool {
    let both = one.trust.as_ref().zip(other.trust.as_ref());
    both.is_some_and(|(one, other)| !one.trusts.contains(&other.uses))
}

fn bad_link(from: &MemberStatus, to: &MemberStatus, timing: &Timing) -> Option<BadLink> {
    let said = from.reply()?;
    let link = said.links.iter().find(|link| link.id == to.id).cloned().unwrap_or_default();
    let caller = &from.member.name;
    let Member { name, peer, .. } = &to.member;
    let bad = |kind, why| Some(BadLink { from: from.id, to: to.id, kind, why });
    if let Some(cause) = link.failure {
        return bad(LinkFault::Cut, format!("{caller} cannot reach {name} at {peer}: {cause}"));
    }
    for (one, other) in [(from, to), (to, from)] {
        if distrusts(one.reply()?, other.reply()?) {
            let [one, other] = [one, other].map(|it| &it.member.name);
            let why = format!("{one} does not trust the secret or CA of {other}");
            return bad(LinkFault::Blocked, why);
        }
    }
    if let Some(cause) = link.probe_failure
        && !Canary::OpenConnectionsTrusted.is_planted()
    {
        let why = format!("{caller} cannot open a new connection to {name} at {peer}: {cause}");
        return bad(LinkFault::Blocked, why);
    }
    let round_trip = Duration::from_micros(link.round_trip_us);
    let ms = (timing.round_trip_max() < round_trip).then_some(round_trip.as_millis())?;
    let why = format!(
        "the round trip from {caller} to {name} takes {ms} ms: give all nodes --heartbeat {ms} \
         --election-timeout {}..{}",
        ms * 4,
        ms * 6
    );
    bad(LinkFault::Long, why)
}

#[cfg(test)]
pub(crate) mod tests;
