//! The agents that call this node, and those that have stopped.

mod gather;
mod meter;
mod record;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use client::agent::report::{AgentStatus, Rates, TlsStatus, printable, printable_up_to};
use parking_lot::Mutex;
use tokio::time::Instant;
use transport::pb;
use transport::peer::member::ReplicaId;

use self::meter::Meter;
pub(crate) use self::record::AgentRecord;
use self::record::WARNING_FOR;

/// This node's record of each agent.
#[derive(Default)]
pub(crate) struct Agents(Mutex<Table>);

#[derive(Default)]
struct Table {
    /// By name, address and client address, so a restarted agent takes its predecessor's place.
    reports: BTreeMap<[String; 3], Report>,
    /// The requests of each member's own clients.
    nodes: BTreeMap<ReplicaId, Meter>,
    /// The recent requests of all nodes and agents at the last roll call.
    requests_of_all: f64,
    /// The last call of an agent with `--move-from`, so that no poll has to search the reports.
    moving_called_at: Option<Instant>,
}

/// The entry of [`AgentStatus::options`] of an agent that takes items from old servers.
pub const MOVES_ITEMS: &str = "--move-from";

/// A member with its peer address and its secrets.
type Contact<'a> = (ReplicaId, &'a str, Option<pb::Trust>);

struct Report {
    /// As it was at `at`.
    record: AgentRecord,
    at: Instant,
    requests: Meter,
    failures: Meter,
}

impl Agents {
    /// Notes a call with `report` as in [`pb::StatusRequest::agent`]. A caller without a report is
    /// a node of another cluster.
    pub(crate) fn note(&self, address: IpAddr, report: &str) {
        let Ok(said) = serde_json::from_str::<AgentStatus>(report) else { return };
        self.0.lock().note(AgentStatus {
            name: printable(&said.name),
            client: printable(&said.client),
            version: printable(&said.version),
            reached: printable_all(&said.reached),
            unreached: printable_all(&said.unreached),
            misses: printable_all(&said.misses),
            blocked: printable_all(&said.blocked),
            tls: said.tls.as_ref().map(|tls| TlsStatus {
                uses: printable(&tls.uses),
                trusts: printable_words(&tls.trusts),
                expires: tls.expires,
            }),
            options: printable_words(&said.options),
            address: address.to_canonical().to_string(),
            ..said
        });
    }

    /// Takes the requests that each member has served itself so far.
    pub(crate) fn count_traffic(&self, totals: impl IntoIterator<Item = (ReplicaId, u64)>) {
        let table = &mut *self.0.lock();
        let mut before = std::mem::take(&mut table.nodes);
        for (id, total) in totals {
            table.nodes.entry(id).or_insert(before.remove(&id).unwrap_or_default()).note(total);
        }
        let of_agents = table.reports.values().map(|report| &report.requests);
        table.requests_of_all = table.nodes.values().chain(of_agents).map(Meter::recent).sum();
    }

    pub(crate) fn requests_of_nodes(&self) -> f64 {
        self.0.lock().nodes.values().map(Meter::recent).sum()
    }

    /// The agents that call this node, ordered by name.
    pub(crate) fn list(&self) -> Vec<AgentStatus> {
        self.0.lock().live().map(|report| report.now().status).collect()
    }

    /// Whether an agent with `--move-from` has called lately.
    pub(super) fn has_moving(&self) -> bool {
        self.0.lock().moving_called_at.is_some_and(|at| at.elapsed() < GONE_AFTER)
    }

    /// Also those that have stopped calling.
    pub(crate) fn records(&self) -> Vec<AgentRecord> {
        let mut table = self.0.lock();
        table.prune();
        table.reports.values().map(Report::now).collect()
    }

    /// Keeps what other nodes know of departed agents, so that it outlasts their restarts.
    fn adopt(&self, records: &[AgentRecord]) {
        let mut table = self.0.lock();
        for record in records.iter().filter(|it| !it.is_live()) {
            let key = key_of(&record.status);
            let is_news = table.reports.get(&key).is_none_or(|own| {
                let is_explained = record.has_left() && !own.record.has_left();
                // Ages leave out the time on the wire, and must not shrink with each exchange.
                !own.is_live()
                    && (is_explained || GONE_AFTER < own.age().saturating_sub(record.age))
            });
            if is_news {
                table.reports.insert(key, Report::of(record.clone()));
            }
        }
    }

    /// The agents that miss some of the `members` at their peer addresses, or could not connect to
    /// them again; one for each such set of members.
    pub(super) fn exposed(&self, members: &[Contact<'_>]) -> Vec<pb::ExposedAgent> {
        let (agents, mut exposed) = (self.0.lock(), BTreeMap::new());
        for Report { record: AgentRecord { status, .. }, at, .. } in agents.live() {
            let is_reached = |(_, peer, _): &&Contact<'_>| {
                status.misses.iter().all(|it| it != peer) || CURRENT_FOR <= at.elapsed()
            };
            let is_blocked = |(_, peer, trust): &&Contact<'_>| {
                status.blocked.iter().any(|it| it == peer)
                    || status.tls.as_ref().zip(trust.as_ref()).is_some_and(|(agent, node)| {
                        !agent.trusts.contains(&node.uses) || !node.trusts.contains(&agent.uses)
                    })
            };
            if members.iter().any(|it| !is_reached(&it) || is_blocked(&it)) {
                let reached = members.iter().filter(is_reached);
                let blocked: Vec<_> = reached.clone().filter(is_blocked).map(|it| it.0).collect();
                let reaches: Vec<_> = reached.map(|it| it.0).collect();
                let alike = exposed.entry((reaches.clone(), blocked.clone()));
                let first =
                    || pb::ExposedAgent { name: status.label(), reaches, blocked, agents: vec![] };
                alike.or_insert_with(first).agents.push(status.tag());
            }
        }
        exposed.into_values().collect()
    }

    /// The name of an agent that has called lately, but not since `time`.
    pub(crate) fn without_call_since(&self, time: Instant) -> Option<String> {
        self.0.lock().live().find(|it| it.at < time).map(|it| it.record.status.name.clone())
    }
}

impl Table {
    fn live(&self) -> impl Iterator<Item = &Report> {
        self.reports.values().filter(|report| report.is_live())
    }

    fn note(&mut self, status: AgentStatus) {
        let key = key_of(&status);
        let known = self.reports.get(&key);
        let same = known.filter(|it| it.record.status.instance == status.instance);
        if same.is_some_and(|it| it.record.status.has_stopped) {
            return;
        }
        let (mut requests, mut failures) =
            same.map(|it| (it.requests, it.failures)).unwrap_or_default();
        if same.is_none() && !known.is_some_and(Report::is_live) {
            self.admit(&status);
        }
        if status.options.iter().any(|it| it == MOVES_ITEMS) {
            self.moving_called_at = Some(Instant::now());
        }
        let Rates { gets, sets, others, .. } = status.total;
        requests.note(gets.saturating_add(sets).saturating_add(others));
        failures.note(status.total.errors.saturating_add(status.refused_logins));
        let record = AgentRecord {
            status,
            requests: requests.recent(),
            requests_of_all: self.requests_of_all,
            is_failing: failures.has_grown_within(CURRENT_FOR)
                && FAILURES_MIN.max(requests.recent() / 100.0) <= failures.recent(),
            ..AgentRecord::default()
        };
        if self.reports.len() < AGENTS_MAX || self.reports.contains_key(&key) {
            self.reports.insert(key, Report { requests, failures, ..Report::of(record) });
        }
    }

    /// Makes room for a new agent, and ends the records of those that it may replace. One of them
    /// that still runs corrects this with its next call.
    fn admit(&mut self, AgentStatus { name, client, .. }: &AgentStatus) {
        // An agent that is restarted in a container has another address.
        let later = self.reports.range_mut([name.clone(), String::new(), String::new()]..);
        for (_, report) in later.take_while(|([other, ..], _)| other == name) {
            report.record.is_replaced |= report.record.status.client == *client;
        }
        if AGENTS_MAX <= self.reports.len() {
            self.prune();
        }
    }

    fn prune(&mut self) {
        self.reports.retain(|_, it| {
            it.age() < if it.record.has_left() { WARNING_FOR } else { FORGOTTEN_AFTER }
        });
        let departed = self.reports.iter().filter(|(_, it)| !it.is_live());
        let mut departed: Vec<_> =
            departed.map(|(key, it)| (it.record.has_left(), it.age(), key.clone())).collect();
        departed.sort_unstable();
        departed.iter().skip(DEPARTED_MAX).for_each(|(.., key)| drop(self.reports.remove(key)));
    }
}

impl Report {
    fn of(record: AgentRecord) -> Self {
        let (requests, failures) = Default::default();
        Self { record, at: Instant::now(), requests, failures }
    }

    fn age(&self) -> Duration {
        self.record.age.saturating_add(self.at.elapsed())
    }

    fn is_live(&self) -> bool {
        self.age() < GONE_AFTER && !self.record.status.has_stopped
    }

    fn now(&self) -> AgentRecord {
        let mut record = AgentRecord { age: self.age(), ..self.record.clone() };
        if CURRENT_FOR <= record.age {
            record.status.per_second = Rates::default();
        }
        record
    }
}

fn key_of(agent: &AgentStatus) -> [String; 3] {
    [&agent.name, &agent.address, &agent.client].map(String::clone)
}

/// As [`printable`], for the addresses of clusters.
fn printable_all(clusters: &[String]) -> Vec<String> {
    let clusters = clusters.iter().take(engine::KeyMap::HOLDERS_MAX);
    clusters.map(|peers| printable_up_to(peers, PEERS_LEN_MAX)).collect()
}

/// As [`printable`], for the names of secrets or options.
fn printable_words(words: &[String]) -> Vec<String> {
    words.iter().take(WORDS_MAX).map(|word| printable_up_to(word, WORD_LEN_MAX)).collect()
}

/// Agents call every node every five seconds.
const GONE_AFTER: Duration = Duration::from_secs(12);
const FORGOTTEN_AFTER: Duration = Duration::from_secs(3600);
/// An agent reports every second if it is busy, or depends on few nodes.
const CURRENT_FOR: Duration = Duration::from_secs(3);
/// A node has connections for fewer agents.
const AGENTS_MAX: usize = 4096;
/// The records of agents that have stopped calling, which each status carries between the nodes.
const DEPARTED_MAX: usize = 1024;
/// Fewer recent failures are no warning, and neither are those below 1 % of the requests.
const FAILURES_MIN: f64 = 3.0;
/// More than the CAs of a public bundle.
const WORDS_MAX: usize = 256;
const WORD_LEN_MAX: usize = 32;
/// Nine host names of the greatest length, with their ports.
const PEERS_LEN_MAX: usize = 9 * 260;

#[cfg(test)]
mod tests;
