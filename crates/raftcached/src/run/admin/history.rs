//! The last ten minutes of the verdict and the load, which the console shows when it is opened.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use parking_lot::Mutex;
use replication::status::{AgentStatus, AgentTrouble, ClientFigures, ClusterStatus, Severity};
use serde::Serialize;
use tokio::time::{Duration, Instant, sleep};

use super::Admin;

/// The samples with their times, oldest first.
#[derive(Debug, Clone, Default)]
pub(crate) struct History(Arc<Mutex<VecDeque<(Instant, Sample)>>>);

/// The reply to `/v1/history`.
#[derive(Debug, Serialize)]
pub(super) struct Samples {
    /// Seconds between two samples.
    every_s: u64,
    /// The samples of the last ten minutes, oldest first.
    samples: Vec<Sample>,
}

/// All shards and agents since the sample before.
#[derive(Debug, Clone, PartialEq, Serialize)]
struct Sample {
    /// Seconds since the sample was taken.
    age_s: u64,
    /// The kind of the verdict.
    severity: Severity,
    /// The verdict.
    verdict: String,
    /// As in the status.
    #[serde(skip_serializing_if = "Option::is_none")]
    agent_trouble: Option<AgentTrouble>,
    /// Whether the status had warnings.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_warnings: bool,
    /// Keys that clients have asked for, per second.
    gets: f64,
    /// Storage commands per second.
    sets: f64,
    /// Touches, deletes, increments and decrements per second.
    others: f64,
    /// The highest median latency among nodes and agents, in microseconds; 0 without requests.
    p50_us: u64,
    /// The same for the 99th percentile.
    p99_us: u64,
}

/// The counters at one moment.
struct Reading {
    at: Instant,
    /// By replica id, of the nodes that have replied.
    nodes: BTreeMap<String, ClientFigures>,
}

pub(super) async fn show(State(admin): State<Admin>) -> Json<Samples> {
    Json(admin.history.samples())
}

/// Takes a sample every [`EVERY`]. Asking also refreshes the last known nodes of other shards.
pub(super) async fn record(admin: Admin) -> Infallible {
    // The other nodes' counters are known only once this one has joined.
    let _ = admin.role.serving().await;
    let mut before = Reading::new(&admin.role.status_of_all().await);
    loop {
        sleep(EVERY).await;
        let mut status = admin.role.status_of_all().await;
        // A sample stands for a whole period, so it must not fall into an election.
        if Severity::Failing <= status.severity() {
            sleep(ELECTION_TAKES).await;
            status = admin.role.status_of_all().await;
        }
        let now = Reading::new(&status);
        admin.history.push(Sample::new(&status, &before, &now));
        before = now;
    }
}

impl History {
    fn push(&self, sample: Sample) {
        let mut samples = self.0.lock();
        samples.retain(|(at, _)| at.elapsed() < KEPT);
        samples.push_back((Instant::now(), sample));
    }

    fn samples(&self) -> Samples {
        let aged = |(at, sample): &(Instant, Sample)| Sample {
            age_s: at.elapsed().as_secs(),
            ..sample.clone()
        };
        Samples { every_s: EVERY.as_secs(), samples: self.0.lock().iter().map(aged).collect() }
    }
}

impl Reading {
    fn new(status: &ClusterStatus) -> Self {
        let others = status.others().flat_map(|(_, other)| &other.nodes);
        let nodes = status.nodes.iter().chain(others).filter(|node| !node.version.is_empty());
        let nodes = nodes.map(|node| (node.id.clone(), node.clients)).collect();
        Self { at: Instant::now(), nodes }
    }
}

impl Sample {
    fn new(status: &ClusterStatus, before: &Reading, now: &Reading) -> Self {
        let agents = |figure: fn(&AgentStatus) -> u64| status.agents.iter().map(figure);
        let rate = |of_node: fn(&ClientFigures) -> u64, of_agent: fn(&AgentStatus) -> u64| {
            let grown = now.nodes.iter().filter_map(|(id, figures)| {
                Some(of_node(figures).saturating_sub(of_node(before.nodes.get(id)?)))
            });
            grown.sum::<u64>() as f64 / (now.at - before.at).as_secs_f64()
                + agents(of_agent).fold(0, u64::saturating_add) as f64
        };
        let latency = |of_node: fn(&ClientFigures) -> u64, of_agent| {
            now.nodes.values().map(of_node).chain(agents(of_agent)).max().unwrap_or_default()
        };
        Self {
            age_s: 0,
            severity: status.severity(),
            verdict: status.verdict.clone(),
            agent_trouble: status.agent_trouble.clone(),
            has_warnings: !status.warnings.is_empty(),
            gets: rate(|node| node.gets, |agent| agent.per_second.gets),
            sets: rate(|node| node.sets, |agent| agent.per_second.sets),
            others: rate(|node| node.others, |agent| agent.per_second.others),
            p50_us: latency(|node| node.latency_us_p50, |agent| agent.latency_us_p50),
            p99_us: latency(|node| node.latency_us_p99, |agent| agent.latency_us_p99),
        }
    }
}

const EVERY: Duration = Duration::from_secs(10);
const ELECTION_TAKES: Duration = Duration::from_secs(1);
const KEPT: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use replication::status::{NodeStatus, Rates};

    use super::*;

    #[test]
    fn a_sample_has_what_nodes_and_agents_did_since_the_last_one() {
        let status = |gets: [u64; 2], version: &str| {
            let node = |(id, gets, version): (&str, u64, &str)| NodeStatus {
                id: id.to_owned(),
                version: version.to_owned(),
                clients: ClientFigures {
                    gets,
                    others: gets,
                    latency_us_p99: 2500,
                    ..ClientFigures::default()
                },
                ..NodeStatus::default()
            };
            let per_second = Rates { gets: 5, sets: 2, ..Rates::default() };
            ClusterStatus {
                nodes: [("1", gets[0], "1"), ("2", gets[1], version)].map(node).into(),
                agents: vec![AgentStatus { per_second, latency_us_p50: 700, ..Default::default() }],
                ..ClusterStatus::default()
            }
        };
        // Node 2 did not reply before, so its counter says nothing about this period.
        let before = Reading::new(&status([100, 0], ""));
        let status = status([300, 9000], "1");
        let now = Reading::new(&status);
        let sample = Sample::new(&status, &before, &Reading { at: before.at + EVERY, ..now });
        assert_eq!((sample.gets, sample.sets, sample.others), (25.0, 2.0, 20.0));
        assert_eq!((sample.p50_us, sample.p99_us), (700, 2500));
    }
}
