//! `raftcached status`: shows the state of the cluster, for people and for monitoring.

pub(crate) mod text;

use std::io;
use std::time::Duration;

use anyhow::Context as _;
use replication::status::{ClusterStatus, NodeStatus, Severity, ShardStatus};

use crate::commands::http;
use crate::commands::layout::Screen;
use crate::commands::output::Output;
use crate::config::values::HostPort;
use crate::streams::print_line;

/// Options of `status`.
#[derive(Debug, clap::Args)]
pub(crate) struct StatusOptions {
    /// Admin addresses of nodes, tried in order; also spelt --admin
    #[arg(long, alias = "admin", value_name = "HOST:PORT,...", value_delimiter = ',')]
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
            let advice = if error.is::<NoneRuns>() { START_A_NODE } else { "" };
            let verdict = format!("unhealthy: {error:#}{advice}");
            (ClusterStatus { verdict, ..ClusterStatus::default() }, Health::Unhealthy)
        }
    };
    match options.output {
        Output::Json => print_line(format_args!("{}", serde_json::to_string(&status)?)),
        Output::Text => print_line(format_args!("{}", text::text(&status, Screen::of_stdout()))),
    }
    Ok(health as u8)
}

/// The status from the first address of `cluster` that answers.
///
/// # Errors
///
/// If no node responds. The error lists the failure of each address.
pub(crate) async fn ask(cluster: &[HostPort]) -> anyhow::Result<ClusterStatus> {
    let (mut refusals, mut none_runs) = (Vec::new(), true);
    for address in cluster {
        match ask_one(address).await {
            Ok(status) => return Ok(status),
            Err(error) => {
                none_runs &= error.is::<io::Error>();
                refusals.push(format!("{address}: {error:#}"));
            }
        }
    }
    let why = format!("no node responds ({})", refusals.join("; "));
    Err(if none_runs { NoneRuns(why).into() } else { anyhow::Error::msg(why) })
}

/// No address has accepted a connection.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct NoneRuns(String);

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

const START_A_NODE: &str =
    ". Start a node, which raftcached setup creates, or name another one with --cluster";
/// A node asks its peers before it answers, for half a second or four heartbeats at most.
const LIMIT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use replication::status::ReplicaStatus;

    use super::*;

    pub(super) fn healthy() -> ClusterStatus {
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
            severity: Some(Severity::Ok),
            agents: Vec::new(),
            silent_agents: Vec::new(),
            agent_trouble: None,
            reserves: Vec::new(),
            sessions: None,
            verdict: "OK: 2 voters, tolerates 1 failure".to_owned(),
            notes: vec!["There is something to do.".to_owned()],
            warnings: Vec::new(),
            events: Vec::new(),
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
    }
}
