//! `raftcached_agent_*`: the agents as they report themselves, for a Prometheus that scrapes only
//! the nodes. The leader alone has these metrics.

use std::fmt;

use replication::status::{AgentStatus, ClusterStatus};
use xxhash_rust::xxh3::xxh3_64;

use super::families::Families;

/// An agent with its labels.
type Labelled<'a> = ([(&'static str, &'a str); 2], &'a AgentStatus);

pub(super) fn encode(cluster: &ClusterStatus, families: &mut Families<'_>) -> fmt::Result {
    if cluster.agents.is_empty() && cluster.silent_agents.is_empty() {
        return Ok(());
    }
    let ids: Vec<_> = cluster.agents.iter().map(id).collect();
    let pairs = cluster.agents.iter().zip(&ids);
    let agents: Vec<_> = pairs
        .map(|(agent, id)| ([("agent", agent.name.as_str()), ("id", id.as_str())], agent))
        .collect();
    traffic(&agents, families)?;
    refusals(&agents, families)?;
    dates(&agents, families)?;
    silence(cluster, families)
}

fn traffic(agents: &[Labelled<'_>], families: &mut Families<'_>) -> fmt::Result {
    let labelled = || agents.iter().copied();
    let each = |figure: fn(&AgentStatus) -> u64| {
        labelled().map(move |(labels, agent)| (labels, figure(agent)))
    };
    families.gauges(
        "raftcached_agent_info",
        "Always 1.",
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
        labelled().flat_map(|([name, id], agent)| {
            let quantiles = [("0.5", agent.latency_us_p50), ("0.99", agent.latency_us_p99)];
            quantiles.map(|(quantile, us)| ([name, id, ("quantile", quantile)], us))
        }),
    )
}

fn refusals(agents: &[Labelled<'_>], families: &mut Families<'_>) -> fmt::Result {
    families.counters(
        "raftcached_agent_refused_logins",
        "As raftcached_refused_logins_total.",
        agents.iter().map(|(labels, agent)| (*labels, agent.refused_logins)),
    )?;
    families.counters(
        "raftcached_agent_redis_refused_requests",
        "As raftcached_redis_refused_requests_total.",
        agents.iter().map(|(labels, agent)| (*labels, agent.refused_requests)),
    )?;
    families.counters(
        "raftcached_agent_redis_refused_commands",
        "The ten Redis commands that the agent has refused most often.",
        agents.iter().flat_map(|&([name, id], agent)| {
            let counts = agent.refused_commands.ranked().into_iter();
            counts.map(move |(command, count)| ([name, id, ("command", command)], count))
        }),
    )
}

fn dates(agents: &[Labelled<'_>], families: &mut Families<'_>) -> fmt::Result {
    families.gauges(
        "raftcached_agent_certificate_expiry_timestamp_seconds",
        "When the agent's certificate for peers or for clients expires.",
        agents.iter().flat_map(|&([name, id], agent)| {
            let peer = agent.tls.as_ref().map(|tls| tls.expires);
            let ports = [("peer", peer), ("client", agent.client_certificate_expires)].into_iter();
            ports.filter_map(move |(port, at)| Some(([name, id, ("port", port)], date(at)?)))
        }),
    )?;
    families.gauges(
        "raftcached_agent_last_backup_timestamp_seconds",
        "Time of the last successful backup --dir through the agent.",
        agents.iter().filter_map(|(labels, agent)| Some((*labels, date(agent.last_backup)?))),
    )
}

/// A gauge beyond 63 bits would fail the whole scrape.
fn date(seconds: Option<u64>) -> Option<i64> {
    seconds?.try_into().ok()
}

fn silence(cluster: &ClusterStatus, families: &mut Families<'_>) -> fmt::Result {
    let silent = cluster.silent_agents.iter().filter(|agent| agent.is_warning);
    families.gauge(
        "raftcached_agents_silent",
        "Agents that have vanished without a goodbye within 15 minutes; status names them.",
        silent.count(),
    )?;
    families.gauge(
        "raftcached_agents_traffic_vanished",
        "Whether most of the traffic has vanished with silent agents.",
        u64::from(cluster.agent_trouble.as_ref().is_some_and(|it| it.is_alarm)),
    )
}

/// Tells agents of one name apart. Metrics need no password, and therefore show no addresses.
fn id(agent: &AgentStatus) -> String {
    format!("{:016x}", xxh3_64(format!("{} {}", agent.address, agent.client).as_bytes()))
}
