//! `raftcached_agent_*`: the agents as they report themselves, for a Prometheus that scrapes only
//! the nodes. The leader alone has these metrics.

use std::fmt;

use replication::status::AgentStatus;
use xxhash_rust::xxh3::xxh3_64;

use super::families::Families;

pub(super) fn encode(agents: &[AgentStatus], families: &mut Families<'_>) -> fmt::Result {
    if agents.is_empty() {
        return Ok(());
    }
    let ids: Vec<_> = agents.iter().map(id).collect();
    let labelled = || {
        let pairs = agents.iter().zip(&ids);
        pairs.map(|(agent, id)| ([("agent", name(agent)), ("id", id.as_str())], agent))
    };
    let reporting = || labelled().filter(|(_, agent)| !agent.version.is_empty());
    let each = |figure: fn(&AgentStatus) -> u64| {
        reporting().map(move |(labels, agent)| (labels, figure(agent)))
    };
    families.gauges(
        "raftcached_agent_info",
        "Always 1; the version is empty for agents before 0.2.",
        labelled().map(|([name, id], agent)| ([name, id, ("version", agent.version.as_str())], 1)),
    )?;
    families.gauges(
        "raftcached_agent_connections",
        "Open connections of the agent's clients.",
        each(|it| it.connections),
    )?;
    families.counters(
        "raftcached_agent_gets",
        "Keys that the agent's clients have read.",
        each(|it| it.total.gets),
    )?;
    families.counters(
        "raftcached_agent_hits",
        "Keys that the agent's clients have found.",
        each(|it| it.total.hits),
    )?;
    families.counters(
        "raftcached_agent_sets",
        "Storage commands of the agent's clients.",
        each(|it| it.total.sets),
    )?;
    families.counters(
        "raftcached_agent_errors",
        "Requests of the agent's clients that got SERVER_ERROR, and refused connections.",
        each(|it| it.total.errors),
    )?;
    families.seconds(
        "raftcached_agent_latency_seconds",
        "Latency of the agent's clients during the last ten seconds.",
        reporting().flat_map(|([name, id], agent)| {
            let quantiles = [("0.5", agent.latency_us_p50), ("0.99", agent.latency_us_p99)];
            quantiles.map(|(quantile, us)| ([name, id, ("quantile", quantile)], us))
        }),
    )
}

/// Tells agents of one name apart. Metrics need no password, and therefore show no addresses.
fn id(agent: &AgentStatus) -> String {
    format!("{:016x}", xxh3_64(format!("{} {}", agent.address, agent.client).as_bytes()))
}

/// Agents of earlier releases are named by their address.
fn name(agent: &AgentStatus) -> &str {
    if agent.version.is_empty() { "" } else { &agent.name }
}
