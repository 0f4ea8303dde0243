//! The purposes of a status call, and the rights of its caller.
//!
//! Released versions use the call for many things, and often for several at once, so its fields
//! stay. A new purpose gets a call of its own, as `Explain` has.
//!
//! | Caller | May ask for |
//! |---|---|
//! | a member | everything |
//! | an agent, or a node of another cluster | all but a relay and probes |
//! | the same with an agent's certificate | a report, a wait for a leader, and the expected shard |
//!
//! A purpose that the caller may not ask for is ignored.

use transport::pb;
use transport::peer::stream::Caller;

use crate::members::standbys::StandbyCall;

/// A status call, without what its caller may not ask for.
#[derive(Debug, PartialEq)]
pub(super) enum StatusCall {
    /// The request is for the member that it names.
    Relay(pb::StatusRequest),
    /// The request is for this node.
    Own(Purposes),
}

/// The news and the wishes of a caller.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Purposes {
    /// The `origin.node` of the caller's batches; 0: not reported.
    pub(super) origin: u64,
    /// The report of a polling agent on itself; empty for other callers.
    pub(super) agent: String,
    /// Whether the caller is a standby, which calls as an agent but is not listed as one.
    pub(super) is_standby: bool,
    /// The caller's wish for a vote.
    pub(super) standby: Option<StandbyCall>,
    /// A shard that has moved, with its new peer addresses.
    pub(super) moved_shard: Option<(u64, Vec<String>)>,
    /// The peer addresses of the caller's shard, for a cluster that has left the shard map.
    pub(super) calling_shard: Option<Vec<String>>,
    /// The cluster that the caller's shard map has at this address.
    pub(super) expected_shard: Option<u64>,
    /// The reply may wait for a leader of this term.
    pub(super) awaited_term: Option<u64>,
    pub(super) check: Check,
    pub(super) report: Report,
}

/// The calls that this node makes before it replies.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) enum Check {
    #[default]
    Nothing,
    /// It calls the members again whose links are bad.
    BadLinks,
    /// It calls each voter on a new connection, and a leader has its agents do so.
    NewConnections,
}

/// The report that the reply has beside this node's own status.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) enum Report {
    #[default]
    Nothing,
    OwnShard,
    AllShards,
    AllShardsWithAgents,
    /// The live agents, for `grow`.
    Agents,
    AgentRecords,
}

impl StatusCall {
    pub(super) fn of(request: pb::StatusRequest, caller: &Caller) -> Self {
        let (is_member, is_trusted) = (!caller.is_agent(), !caller.is_restricted());
        if request.relay_to != 0 && is_member {
            return Self::Relay(request);
        }
        let check = if request.probes && is_member {
            Check::NewConnections
        } else if request.checks_links && is_trusted {
            Check::BadLinks
        } else {
            Check::Nothing
        };
        let (report, is_standby) = (Report::of(&request), !request.standby.is_empty());
        let pb::StatusRequest { moved_holder, moved_to, .. } = request;
        Self::Own(Purposes {
            origin: request.origin,
            agent: request.agent,
            is_standby,
            standby: (is_standby && is_trusted).then_some(StandbyCall {
                name: request.standby,
                is_named: request.standby_is_named,
                stops: request.standby_stops,
            }),
            moved_shard: (moved_holder != 0 && is_trusted)
                .then(|| (moved_holder, moved_to.clone())),
            calling_shard: (!moved_to.is_empty() && is_trusted).then_some(moved_to),
            expected_shard: Some(request.expected_holder).filter(|shard| *shard != 0),
            awaited_term: Some(request.awaits_term).filter(|term| *term != 0),
            check,
            report,
        })
    }
}

impl Report {
    fn of(request: &pb::StatusRequest) -> Self {
        match (request.wants_cluster, request.wants_agents) {
            (true, _) if request.wants_own_only => Self::OwnShard,
            (true, false) => Self::AllShards,
            (true, true) => Self::AllShardsWithAgents,
            (false, true) if request.reads_agent_records => Self::AgentRecords,
            (false, true) => Self::Agents,
            (false, false) => Self::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agent(is_restricted: bool) -> Caller {
        Caller::Agent { address: None, is_restricted }
    }

    #[test]
    fn a_caller_gets_only_the_purposes_that_it_may_ask_for() {
        let addresses = || vec!["n4:1".to_owned()];
        let request = |relay_to| pb::StatusRequest {
            relay_to,
            probes: true,
            checks_links: true,
            standby: "n9".to_owned(),
            standby_stops: true,
            moved_holder: 7,
            moved_to: addresses(),
            expected_holder: 8,
            awaits_term: 3,
            ..Default::default()
        };
        let of_anybody = || Purposes {
            is_standby: true,
            expected_shard: Some(8),
            awaited_term: Some(3),
            ..Purposes::default()
        };
        let of_trusted = |check| Purposes {
            standby: Some(StandbyCall { name: "n9".to_owned(), is_named: false, stops: true }),
            moved_shard: Some((7, addresses())),
            calling_shard: Some(addresses()),
            check,
            ..of_anybody()
        };
        let member = Caller::Certified("n2".to_owned());
        let cases = [
            (&member, 3, StatusCall::Relay(request(3))),
            (&member, 0, StatusCall::Own(of_trusted(Check::NewConnections))),
            (&agent(false), 3, StatusCall::Own(of_trusted(Check::BadLinks))),
            (&agent(true), 3, StatusCall::Own(of_anybody())),
        ];
        for (caller, relay_to, want) in cases {
            assert_eq!(StatusCall::of(request(relay_to), caller), want, "{caller:?}");
        }
    }

    #[test]
    fn the_flags_of_a_request_name_one_report() {
        let cases = [
            ("", Report::Nothing),
            ("own records", Report::Nothing),
            ("cluster", Report::AllShards),
            ("cluster agents records", Report::AllShardsWithAgents),
            ("cluster agents own", Report::OwnShard),
            ("agents", Report::Agents),
            ("agents records", Report::AgentRecords),
        ];
        for (flags, report) in cases {
            let request = pb::StatusRequest {
                wants_cluster: flags.contains("cluster"),
                wants_agents: flags.contains("agents"),
                wants_own_only: flags.contains("own"),
                reads_agent_records: flags.contains("records"),
                ..Default::default()
            };
            let want = StatusCall::Own(Purposes { report, ..Purposes::default() });
            assert_eq!(StatusCall::of(request, &agent(true)), want, "{flags}");
        }
    }
}
