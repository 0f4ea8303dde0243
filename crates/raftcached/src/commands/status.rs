//! `raftcached status`: shows the state of the cluster, for people and for monitoring.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use anyhow::Context as _;
use replication::status::{
    AgentStatus, ClusterStatus, HolderStatus, NodeStatus, ReserveStatus, Severity, ShardStatus,
    TlsStatus, percent,
};

use crate::commands::http;
use crate::commands::output::Output;
use crate::config::values::HostPort;
use crate::streams::print_line;

/// Options of `status`.
#[derive(Debug, clap::Args)]
pub(crate) struct StatusOptions {
    /// Admin addresses of nodes, tried in order
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',')]
    #[arg(default_value = "127.0.0.1:31211", env = "RAFTCACHED_CLUSTER", hide_env_values = true)]
    pub(crate) cluster: Vec<HostPort>,

    /// Output format
    #[arg(short = 'o', long, value_name = "FORMAT", default_value = "text")]
    pub(crate) output: Output,
}

/// Asks the nodes in turn and shows the first answer.
pub(crate) fn run(options: &StatusOptions) -> anyhow::Result<u8> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (status, health) = match runtime.block_on(ask(&options.cluster)) {
        Ok(status) => {
            let health = Health::of(&status);
            (status, health)
        }
        Err(error) => {
            let verdict = format!(
                "unhealthy: {error:#}. Start a node with raftcached server, or name the address of \
                 another one with --cluster"
            );
            (ClusterStatus { verdict, ..ClusterStatus::default() }, Health::Unhealthy)
        }
    };
    match options.output {
        Output::Json => print_line(format_args!("{}", serde_json::to_string(&status)?)),
        Output::Text => print_line(format_args!("{}", text(&status).trim_end())),
    }
    Ok(health as u8)
}

/// The status from the first address of `cluster` that answers.
///
/// # Errors
///
/// If no node responds. The error lists the failure of each address.
pub(crate) async fn ask(cluster: &[HostPort]) -> anyhow::Result<ClusterStatus> {
    let mut refusals = Vec::new();
    for address in cluster {
        match ask_one(address).await {
            Ok(status) => return Ok(status),
            Err(error) => refusals.push(format!("{address}: {error:#}")),
        }
    }
    anyhow::bail!("no node responds ({})", refusals.join("; "))
}

/// The status from the node with the admin address `address`.
pub(crate) async fn ask_one(address: &HostPort) -> anyhow::Result<ClusterStatus> {
    let reply = http::get(address, "/v1/status", LIMIT).await?;
    if reply.status != 200 {
        anyhow::bail!(reply.error().unwrap_or_else(|| format!("HTTP status {}", reply.status)));
    }
    serde_json::from_slice(&reply.body).context("the reply is not the status of a cluster")
}

/// The exit status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Health {
    Ok = 0,
    Unhealthy = 1,
    NoQuorum = 3,
}

impl Health {
    fn of(status: &ClusterStatus) -> Self {
        let serving = |node: &NodeStatus| {
            node.serving && !node.disk_full && matches!(node.state.as_str(), "leader" | "follower")
        };
        let led = |shard: &ShardStatus| shard.leader.is_some();
        if !status.quorum {
            Self::NoQuorum
        } else if status.nodes.iter().all(serving)
            && status.keys.iter().flat_map(|keys| &keys.clusters).all(|it| it.problem.is_none())
            && status.others().all(|(_, other)| Self::of(other) == Self::Ok)
            && status.severity() == Severity::Ok
            && status.shards.iter().all(led)
            && status.shards.iter().all(|shard| shard.diverged().is_none())
        {
            Self::Ok
        } else {
            Self::Unhealthy
        }
    }
}

fn text(status: &ClusterStatus) -> String {
    let mut out = String::new();
    let others = status.others().map(|(peers, other)| (format!(" at {peers}"), other));
    for (place, cluster) in [(String::new(), status)].into_iter().chain(others) {
        for (number, index) in
            cluster.shards.iter().filter_map(|it| Some((it.shard, it.diverged()?)))
        {
            let problem = format!("nodes hold different items after log entry {index}");
            line(&mut out, format_args!("unhealthy: shard {number}{place}: {problem}"));
        }
    }
    line(&mut out, format_args!("{}", status.verdict));
    status.notes.iter().for_each(|note| line(&mut out, format_args!("{note}")));
    if let Some(keys) = &status.keys {
        line(&mut out, format_args!(""));
        let head = ["keys", "items", "bytes", "limit", "cluster"];
        let rows = keys.clusters.iter().map(cluster_row);
        table(&mut out, &[vec![head.map(str::to_owned)], rows.collect()].concat());
        for peers in &keys.former {
            line(&mut out, format_args!("  has left: {}", peers.join(",")));
        }
    }
    cluster_tables(&mut out, status);
    for (peers, other) in status.others() {
        line(&mut out, format_args!("\nthe cluster at {peers}:"));
        cluster_tables(&mut out, other);
    }
    out
}

/// Appends the nodes, agents, reserves and replicas of one cluster.
fn cluster_tables(out: &mut String, status: &ClusterStatus) {
    if !status.nodes.is_empty() {
        line(out, format_args!(""));
        let head =
            ["node", "state", "serving", "client", "items", "bytes", "version", "id", "storage"];
        let rows = status.nodes.iter().map(node_row);
        table(out, &[vec![head.map(str::to_owned)], rows.collect()].concat());
    }
    agents_table(out, &status.agents);
    secrets_table(out, status);
    if !status.reserves.is_empty() {
        line(out, format_args!(""));
        let head = ["prefix", "reserved", "bytes", "items", "evictions"];
        let rows = status.reserves.iter().map(reserve_row);
        table(out, &[vec![head.map(str::to_owned)], rows.collect()].concat());
    }
    for shard in &status.shards {
        let ShardStatus { shard: number, term, leader, commit, .. } = shard;
        let leader = leader.as_deref().unwrap_or("none");
        line(out, format_args!(""));
        line(out, format_args!("shard {number}: leader {leader}, term {term}, commit {commit}"));
        let head = ["replica", "applied", "lag", "digest", "at"];
        let rows = shard.replicas.iter().map(|replica| {
            [
                replica.node.clone(),
                replica.applied.to_string(),
                commit.saturating_sub(replica.applied).to_string(),
                replica.digest.clone(),
                replica.digest_at.to_string(),
            ]
        });
        table(out, &[vec![head.map(str::to_owned)], rows.collect()].concat());
    }
}

/// Appends an empty line and a table of the agents, if there are any.
pub(crate) fn agents_table(out: &mut String, agents: &[AgentStatus]) {
    if agents.is_empty() {
        return;
    }
    let head = [
        "agent", "address", "client", "gets/s", "sets/s", "clients", "errors", "p50", "p99",
        "version",
    ];
    let row = |agent: &AgentStatus| {
        let figure =
            |count: u64| if agent.version.is_empty() { "-".to_owned() } else { count.to_string() };
        let latency = |us: u64| {
            if us == 0 { "-".to_owned() } else { format!("{}.{} ms", us / 1000, us % 1000 / 100) }
        };
        [
            agent.name.clone(),
            agent.address.clone(),
            if agent.client.is_empty() { "-".to_owned() } else { agent.client.clone() },
            figure(agent.per_second.gets),
            figure(agent.per_second.sets),
            figure(agent.connections),
            figure(agent.total.errors),
            latency(agent.latency_us_p50),
            latency(agent.latency_us_p99),
            if agent.version.is_empty() { "before 0.2".to_owned() } else { agent.version.clone() },
        ]
    };
    line(out, format_args!(""));
    table(out, &[vec![head.map(str::to_owned)], agents.iter().map(row).collect()].concat());
}

/// Appends a row for each combination of secrets, with the nodes and agents that have it.
fn secrets_table(out: &mut String, status: &ClusterStatus) {
    let nodes = status.nodes.iter().map(|it| (it.name.clone(), &it.tls));
    let agents = status.agents.iter().map(|it| (format!("agent {}", it.name), &it.tls));
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (name, tls) in nodes.chain(agents) {
        if let Some(TlsStatus { uses, trusts, .. }) = tls {
            groups.entry((uses, trusts)).or_default().push(name);
        }
    }
    if groups.is_empty() {
        return;
    }
    let rows = groups
        .into_iter()
        .map(|((uses, trusts), names)| [uses.clone(), trusts.join(","), names.join(", ")]);
    line(out, format_args!(""));
    table(out, &[vec![["secret", "trusts", "on"].map(str::to_owned)], rows.collect()].concat());
}

fn cluster_row(cluster: &HolderStatus) -> [String; 5] {
    [
        percent(cluster.share_ppm),
        cluster.items.to_string(),
        cluster.bytes.to_string(),
        cluster.memory_limit.to_string(),
        cluster.peers.join(",") + if cluster.is_own { " (this one)" } else { "" },
    ]
}

fn reserve_row(reserve: &ReserveStatus) -> [String; 5] {
    [
        reserve.prefix.clone(),
        reserve.reserved_bytes.to_string(),
        reserve.bytes.to_string(),
        reserve.items.to_string(),
        reserve.evictions.to_string(),
    ]
}

fn node_row(node: &NodeStatus) -> [String; 9] {
    [
        node.name.clone(),
        node.state.clone(),
        if node.serving { "yes" } else { "no" }.to_owned(),
        node.client.clone(),
        node.items.to_string(),
        node.bytes.to_string(),
        node.version.clone(),
        node.id.clone(),
        node.storage.clone(),
    ]
}

/// Appends a table whose columns are as wide as their widest cell.
pub(crate) fn table<const N: usize>(out: &mut String, rows: &[[String; N]]) {
    let mut widths = [0; N];
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.len().max(*width);
        }
    }
    for row in rows {
        let mut shown = String::new();
        for (width, cell) in widths.iter().zip(row) {
            // Formatting into a string cannot fail.
            let _ = write!(shown, "  {cell:<width$}");
        }
        line(out, format_args!("{}", shown.trim_end()));
    }
}

fn line(out: &mut String, text: std::fmt::Arguments<'_>) {
    // Formatting into a string cannot fail.
    let _ = writeln!(out, "{text}");
}

/// A node asks its peers before it answers, for half a second or four heartbeats at most.
const LIMIT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use replication::status::ReplicaStatus;

    use super::*;

    fn healthy() -> ClusterStatus {
        let node = |name: &str, state: &str| NodeStatus {
            name: name.to_owned(),
            id: "7".to_owned(),
            state: state.to_owned(),
            voter: true,
            version: "0.1.0".to_owned(),
            client: "127.0.0.1:11211".to_owned(),
            items: 12,
            bytes: 3456,
            serving: true,
            storage: "disk".to_owned(),
            ..NodeStatus::default()
        };
        let replica = |node: &str, applied: u64| ReplicaStatus {
            node: node.to_owned(),
            applied,
            digest: format!("{applied:016x}"),
            digest_at: applied,
        };
        ClusterStatus {
            keys: None,
            severity: None,
            agents: Vec::new(),
            reserves: Vec::new(),
            verdict: "OK: 2 voters, tolerates 1 failure".to_owned(),
            notes: vec!["There is something to do.".to_owned()],
            quorum: true,
            can_lose: 1,
            nodes: vec![node("n1", "leader"), node("n2", "follower")],
            shards: vec![ShardStatus {
                shard: 0,
                term: 4,
                leader: Some("n1".to_owned()),
                commit: 99,
                replicas: vec![replica("n1", 99), replica("n2", 97)],
                ..ShardStatus::default()
            }],
        }
    }

    #[test]
    fn people_see_the_verdict_first() {
        let want = "\
OK: 2 voters, tolerates 1 failure
There is something to do.

  node  state     serving  client           items  bytes  version  id  storage
  n1    leader    yes      127.0.0.1:11211  12     3456   0.1.0    7   disk
  n2    follower  yes      127.0.0.1:11211  12     3456   0.1.0    7   disk

shard 0: leader n1, term 4, commit 99
  replica  applied  lag  digest            at
  n1       99       0    0000000000000063  99
  n2       97       2    0000000000000061  97
";
        assert_eq!(text(&healthy()), want);
    }

    #[test]
    fn exit_status() {
        let check = |name: &str, change: fn(&mut ClusterStatus), want: Health| {
            let mut status = healthy();
            change(&mut status);
            assert_eq!(Health::of(&status), want, "case: {name}");
        };
        check("healthy", |_| {}, Health::Ok);
        check("no quorum", |status| status.quorum = false, Health::NoQuorum);
        check("down", |status| status.nodes[1].state = "down".to_owned(), Health::Unhealthy);
        check("joining", |status| status.nodes[1].serving = false, Health::Unhealthy);
        check("no leader", |status| status.shards[0].leader = None, Health::Unhealthy);
        let same_index = |status: &mut ClusterStatus| status.shards[0].replicas[1].digest_at = 99;
        check("diverged", same_index, Health::Unhealthy);
        let mut diverged = healthy();
        diverged.shards[0].replicas[1].digest_at = 99;
        assert!(
            text(&diverged)
                .starts_with("unhealthy: shard 0: nodes hold different items after log entry 99\n")
        );
    }
}
