//! `raftcached_*`: the metrics that memcached does not have. Peers are labelled with their names.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use engine::EngineStats;
use frontend::RequestKind;
use replication::status::{KeysStatus, ReserveStatus, Severity, ShardStatus};

use super::Metrics;
use super::families::Families;
use crate::run::report::Sample;

/// Writes the metrics of the cluster and of this node's role in it.
pub(super) fn encode(metrics: &Metrics, families: &mut Families<'_>) -> fmt::Result {
    families.gauges(
        "raftcached_build_info",
        "Always 1; the label has the version of raftcached.",
        [([("version", env!("CARGO_PKG_VERSION"))], 1)],
    )?;
    families.counter(
        "raftcached_log_lines_dropped",
        "Log lines that were dropped because standard error was stalled or closed.",
        metrics.process.log_lines_dropped,
    )?;
    node(metrics, families)?;
    failures(&metrics.clients, families)?;
    members(metrics, families)?;
    metrics.cluster.keys.iter().try_for_each(|status| keys(status, families))?;
    reserves(&metrics.cluster.reserves, families)?;
    shards(metrics, families)
}

fn reserves(reserves: &[ReserveStatus], families: &mut Families<'_>) -> fmt::Result {
    if reserves.is_empty() {
        return Ok(());
    }
    let each = |figure: fn(&ReserveStatus) -> u64| {
        reserves.iter().map(move |it| ([("prefix", it.prefix.as_str())], figure(it)))
    };
    families.gauges(
        "raftcached_reserve_size_bytes",
        "Memory reserved for the keys with this prefix.",
        each(|it| it.reserved_bytes),
    )?;
    families.gauges(
        "raftcached_reserve_used_bytes",
        "Memory of the items with this prefix.",
        each(|it| it.bytes),
    )?;
    families.gauges("raftcached_reserve_items", "Items with this prefix.", each(|it| it.items))?;
    families.counters(
        "raftcached_reserve_evictions",
        "Items with this prefix that were evicted while they exceeded their reserve.",
        each(|it| it.evictions),
    )
}

fn keys(keys: &KeysStatus, families: &mut Families<'_>) -> fmt::Result {
    let own = keys.clusters.iter().find(|cluster| cluster.is_own);
    let failing = keys.clusters.iter().filter(|cluster| cluster.problem.is_some());
    let moving = keys.moving.as_ref();
    families.gauge("raftcached_clusters", "Clusters that share the keys.", keys.clusters.len())?;
    families.gauge(
        "raftcached_clusters_failing",
        "Clusters that do not serve their keys, as seen from this node.",
        failing.count(),
    )?;
    families.gauge(
        "raftcached_key_share_ratio",
        "The share of all keys that the cluster of this node holds.",
        own.map_or(0, |own| own.share_ppm) as f64 / engine::ALL_PPM as f64,
    )?;
    families.gauge(
        "raftcached_move_running",
        "Whether keys move between clusters.",
        u64::from(moving.is_some()),
    )?;
    families.gauge(
        "raftcached_move_waiting",
        "Whether the move waits for a cluster that is full or away.",
        u64::from(moving.is_some_and(|it| it.obstacle.is_some())),
    )?;
    families.gauge(
        "raftcached_move_remaining_bytes",
        "Estimated memory of the items that are still to move.",
        moving.map_or(0, |it| it.bytes_left),
    )
}

fn node(metrics: &Metrics, families: &mut Families<'_>) -> fmt::Result {
    let (clients, engine) = (&metrics.clients, &metrics.engine);
    let mut own = metrics.cluster.nodes.iter().filter(|node| node.name == metrics.name);
    let disk_full = own.any(|node| node.disk_full);
    families.gauge(
        "raftcached_serving",
        "Whether this node is ready for clients.",
        u64::from(metrics.serving),
    )?;
    families.gauge(
        "raftcached_lease_valid",
        "Whether this node answers reads without asking the leader.",
        u64::from(metrics.lease_valid),
    )?;
    families.gauge(
        "raftcached_disk_full",
        "Whether the disk of this node is full.",
        u64::from(disk_full),
    )?;
    let own = metrics.cluster.nodes.iter().filter(|node| node.name == metrics.name);
    let slow = own.filter_map(|node| node.slow.as_ref()).next_back();
    let seconds =
        |cause| slow.filter(|it| it.cause == cause).map_or(0.0, |it| it.measured_us as f64 / 1e6);
    families.gauges(
        "raftcached_slow_seconds",
        "The delay by which this node was found much slower than the others within 10 minutes, or 0.",
        ["cpu", "disk", "link"].map(|cause| ([("cause", cause)], seconds(cause))),
    )?;
    families.gauge("raftcached_threads", "Threads that serve clients.", clients.threads)?;
    families.counter(
        "raftcached_unavailable",
        "Requests that failed without an outcome: no quorum, or not in time.",
        clients.totals.unavailable,
    )?;
    families.counter(
        "raftcached_connections_unaccepted",
        "Connections closed because the node was not ready for clients.",
        clients.admissions.unaccepted,
    )?;
    families.waits(
        "raftcached_request_seconds",
        "Time from the execution of a client's requests to the last reply, by the last of those sent at once.",
        RequestKind::ALL.iter().zip(clients.waits).map(|(of, waits)| ([("command", of.name())], waits)),
    )?;
    families.gauge(
        "raftcached_resident_bytes",
        "Memory of this process.",
        metrics.process.resident_bytes,
    )?;
    families.gauge(
        "raftcached_buffer_bytes",
        "Memory for requests and replies of clients.",
        clients.buffers_len,
    )?;
    removals(engine, families)
}

fn failures(clients: &frontend::Figures, families: &mut Families<'_>) -> fmt::Result {
    families.counter(
        "raftcached_errors",
        "Requests that got SERVER_ERROR, and refused connections.",
        Sample::from(*clients).total.errors,
    )?;
    families.counter(
        "raftcached_refused_logins",
        "Wrong passwords, refused TLS handshakes, and requests without a login.",
        clients.totals.refused_logins,
    )?;
    families.counter(
        "raftcached_redis_refused_requests",
        "Refused Redis commands and scripts, except those of handshakes and monitoring tools.",
        clients.totals.refused_requests,
    )
}

fn removals(engine: &EngineStats, families: &mut Families<'_>) -> fmt::Result {
    families.counter(
        "raftcached_evicted_unexpired",
        "Items removed to make room before they had expired.",
        engine.evicted_unexpired,
    )?;
    families.counter(
        "raftcached_evicted_in_use",
        "Items outside any reserve that were evicted after they had been read, touched or overwritten.",
        engine.unreserved_evictions.in_use,
    )?;
    families.counter(
        "raftcached_evicted_unused",
        "Items outside any reserve that were evicted before their first use.",
        engine.unreserved_evictions.unused,
    )?;
    families.counter(
        "raftcached_items_flushed",
        "Flushed items whose memory was reclaimed.",
        engine.flushed,
    )
}

fn members(metrics: &Metrics, families: &mut Families<'_>) -> fmt::Result {
    let cluster = &metrics.cluster;
    let kinds = [
        ("ok", Severity::Ok),
        ("degraded", Severity::Degraded),
        ("read_only", Severity::ReadOnly),
        ("failing", Severity::Failing),
        ("no_quorum", Severity::NoQuorum),
    ];
    // An agent that reaches no node has no verdict.
    let severity = if cluster.quorum { cluster.severity() } else { Severity::NoQuorum };
    families.gauges(
        "raftcached_verdict",
        "1 for the present kind of the verdict: ok, degraded, read_only, failing or no_quorum.",
        kinds.map(|(name, kind)| ([("kind", name)], u64::from(kind == severity))),
    )?;
    families.gauge(
        "raftcached_quorum",
        "Whether there is a quorum: a majority of the voters is up and has a leader.",
        u64::from(cluster.quorum),
    )?;
    families.gauge(
        "raftcached_can_lose",
        "Nodes that may fail now without losing the quorum.",
        cluster.can_lose,
    )?;
    let voters = cluster.nodes.iter().filter(|node| node.voter).count();
    families.gauge("raftcached_voters", "Number of voters.", voters)?;
    // A restarted node is briefly listed twice, with its old and its new replica.
    let mut peers = BTreeMap::new();
    for node in cluster.nodes.iter().filter(|node| node.name != metrics.name) {
        let up: &mut bool = peers.entry(node.name.as_str()).or_default();
        *up |= node.state != "down";
    }
    families.gauges(
        "raftcached_peer_up",
        "Whether this node can reach that peer.",
        peers.into_iter().map(|(name, up)| ([("peer", name)], u64::from(up))),
    )
}

fn shards(metrics: &Metrics, families: &mut Families<'_>) -> fmt::Result {
    let shards = &metrics.cluster.shards;
    let leads = |shard: &ShardStatus| shard.leader.as_ref() == Some(&metrics.name);
    let applied = |shard: &ShardStatus| {
        let own = shard.replicas.iter().filter(|replica| replica.node == metrics.name);
        own.map(|replica| replica.applied).max().unwrap_or_default()
    };
    let each = |value: &dyn Fn(&ShardStatus) -> u64| {
        let sample = |shard| (shard_label(shard), value(shard));
        shards.iter().map(sample).collect::<Vec<_>>()
    };
    families.gauges(
        "raftcached_is_leader",
        "Whether this node leads, as far as it knows.",
        each(&|shard| u64::from(leads(shard))),
    )?;
    families.gauges("raftcached_term", "Raft's current term.", each(&|shard| shard.term))?;
    let gap_ms = shards.iter().map(|shard| shard.gap_ms).max().unwrap_or_default();
    families.gauge(
        "raftcached_failover_seconds",
        "Time without a leader before the current leader; 0 if that one does not know.",
        Duration::from_millis(gap_ms).as_secs_f64(),
    )?;
    families.gauges(
        "raftcached_commit_index",
        "Index of the last log entry that is known to be committed anywhere.",
        each(&|shard| shard.commit),
    )?;
    families.gauges(
        "raftcached_applied_index",
        "Index of the last log entry that this node has applied.",
        each(&applied),
    )?;
    families.gauges(
        "raftcached_diverged",
        "Whether two nodes hold different items after the same log entry.",
        each(&|shard| u64::from(shard.diverged().is_some())),
    )?;
    let behind =
        shards.iter().filter(|shard| leads(shard)).flat_map(|shard| behind(metrics, shard));
    families.gauges(
        "raftcached_peer_lag_entries",
        "Committed log entries that the peer has not applied; only on the leader.",
        behind,
    )
}

/// The lag in log entries of each peer that answered, with its labels.
fn behind<'a>(
    metrics: &Metrics,
    shard: &'a ShardStatus,
) -> impl Iterator<Item = ([(&'static str, String); 2], u64)> + 'a {
    let mut peers = BTreeMap::new();
    for replica in shard.replicas.iter().filter(|replica| replica.node != metrics.name) {
        let applied: &mut u64 = peers.entry(&replica.node).or_default();
        *applied = replica.applied.max(*applied);
    }
    peers.into_iter().map(|(peer, applied)| {
        let [number] = shard_label(shard);
        ([number, ("peer", peer.clone())], shard.commit.saturating_sub(applied))
    })
}

fn shard_label(shard: &ShardStatus) -> [(&'static str, String); 1] {
    [("shard", shard.shard.to_string())]
}
