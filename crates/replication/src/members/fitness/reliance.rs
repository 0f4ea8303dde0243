//! The members on which an agent depends, because it cannot connect to the others.
//!
//! An agent that reaches a majority keeps a voter as long as a quorum is left. Any other agent
//! reports every second, and limits the tolerated failures. A report counts for 3 s, which bounds a
//! false alarm.

use std::collections::BTreeSet;

use consensus::raft::quorum::majority;
use transport::pb;
use transport::peer::member::ReplicaId;

use crate::members::heard::MemberStatus;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Reliance {
    /// The members of which the agent needs one.
    pub(super) ways: BTreeSet<ReplicaId>,
    /// Whether the cluster could lose all of them, and still have a quorum.
    pub(super) is_fault: bool,
    pub(super) why: String,
}

impl Reliance {
    /// One for each set of members. An agent's probe of this moment overrules its last report.
    pub(super) fn of_all(members: &[MemberStatus], leader: ReplicaId) -> Vec<Self> {
        let said = members.iter().filter(|it| it.voter).filter_map(MemberStatus::reply);
        let proven: BTreeSet<_> = said.clone().flat_map(|said| &said.proven_agents).collect();
        let holds = |it: &&pb::ExposedAgent| {
            it.agents.is_empty() || !it.agents.iter().all(|agent| proven.contains(agent))
        };
        let agents = said.flat_map(|said| &said.exposed_agents).filter(holds);
        let mut all: Vec<_> = agents.flat_map(|agent| Self::of(agent, members, leader)).collect();
        all.sort_by_cached_key(|it| (it.ways.clone(), !it.is_fault));
        all.dedup_by(|one, other| one.ways == other.ways);
        all
    }

    /// Empty if the agent is cut off already.
    fn of(agent: &pb::ExposedAgent, members: &[MemberStatus], leader: ReplicaId) -> Vec<Self> {
        let connects = |id| agent.reaches.contains(id) && !agent.blocked.contains(id);
        let (ways, mut blocked): (Vec<_>, Vec<_>) = members.iter().partition(|it| connects(&it.id));
        blocked.retain(|it| agent.blocked.contains(&it.id) && it.reply().is_some());
        let name = &agent.name;
        let why = if blocked.is_empty() {
            format!("{name} reaches only {}", names(&ways))
        } else {
            format!("{name} cannot open a new connection to {}", names(&blocked))
        };
        if !blocked.is_empty() && ways.iter().all(|it| it.reply().is_none()) {
            // The agent lives on its open stream to the leader, which a follower may pass on.
            let relays =
                blocked.iter().map(|it| it.id).filter(|_| !agent.reaches.contains(&leader));
            let needs = |id| Self { ways: [id].into(), is_fault: true, why: why.clone() };
            return relays.chain([leader]).map(needs).collect();
        }
        let quorum = majority(members.iter().filter(|it| it.voter).count());
        // Members that have left have no id.
        let is_fault = ways.len() + quorum <= members.iter().filter(|it| it.id != 0).count();
        let ways: BTreeSet<_> = ways.iter().map(|it| it.id).collect();
        Vec::from_iter((!ways.is_empty()).then_some(Self { ways, is_fault, why }))
    }
}

fn names(members: &[&MemberStatus]) -> String {
    members.iter().map(|it| it.member.name.as_str()).collect::<Vec<_>>().join(", ")
}
