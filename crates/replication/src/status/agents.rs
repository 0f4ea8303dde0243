//! The agents that call this node, and those that have stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use client::agent::report::{printable, printable_up_to};
use client::link::survey::first_reply;
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use transport::pb;
use transport::peer::member::{Member, Peer, ReplicaId};
use transport::peer::version::Versions;

use crate::status::{AgentStatus, Rates, Reporter, TlsStatus};

/// The last report of each agent, by name, address and client address. A restarted agent therefore
/// takes the place of its predecessor.
#[derive(Default)]
pub(crate) struct Agents(Mutex<BTreeMap<[String; 3], Report>>);

/// An agent that has stopped calling: it has ended, or is cut off.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SilentAgent {
    /// The agent's `--name`, or its host name.
    pub name: String,
    /// The IP address from which the agent has called.
    pub address: String,
    /// The agent's first address for clients.
    pub client: String,
    /// The version of the program.
    pub version: String,
    /// Seconds since its last call.
    pub seconds: u64,
}

/// A member with its peer address and its secrets.
type Contact<'a> = (ReplicaId, &'a str, Option<pb::Trust>);

struct Report {
    status: AgentStatus,
    /// The newest version of the peer protocol that the agent speaks.
    protocol: u32,
    at: Instant,
}

impl Agents {
    /// Notes a call with `report` as in [`pb::StatusRequest::agent`].
    pub(crate) fn note(&self, address: IpAddr, protocol: u32, report: &str) {
        let address = address.to_canonical().to_string();
        let status = match serde_json::from_str::<AgentStatus>(report) {
            Ok(said) => AgentStatus {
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
                address,
                ..said
            },
            // A caller of this release without a report is a node of another cluster.
            Err(_) if Versions::REPORTS <= protocol => return,
            Err(_) => AgentStatus { name: address.clone(), address, ..AgentStatus::default() },
        };
        let key = key_of(&status);
        let mut agents = self.0.lock();
        if !status.version.is_empty() && !agents.contains_key(&key) {
            // An upgraded agent replaces its row without a name. Another one there returns at once.
            agents.remove(&[status.address.clone(), status.address.clone(), String::new()]);
        }
        if AGENTS_MAX <= agents.len() {
            agents.retain(|_, report| report.is_recent());
        }
        if agents.len() < AGENTS_MAX || agents.contains_key(&key) {
            agents.insert(key, Report { status, protocol, at: Instant::now() });
        }
    }

    /// The agents that this node knows, ordered by name.
    pub(crate) fn list(&self) -> Vec<AgentStatus> {
        let mut agents = self.0.lock();
        agents.retain(|_, report| report.at.elapsed() < FORGOTTEN_AFTER);
        let current = |Report { status, at, .. }: &Report| {
            let per_second =
                if at.elapsed() < CURRENT_FOR { status.per_second } else { Rates::default() };
            AgentStatus { per_second, ..status.clone() }
        };
        agents.values().filter(|report| report.is_recent()).map(current).collect()
    }

    /// The agents that have called this node, and whose names are not among the `live` ones.
    pub(super) fn silent(&self, live: &[AgentStatus]) -> Vec<SilentAgent> {
        // An agent that is restarted in a container has another address.
        let live: BTreeSet<_> = live.iter().map(|agent| (&agent.name, &agent.client)).collect();
        let is_silent = |it: &&Report| {
            (GONE_AFTER..FORGOTTEN_AFTER).contains(&it.at.elapsed())
                && !live.contains(&(&it.status.name, &it.status.client))
        };
        let shown = |Report { status, at, .. }: &Report| {
            let AgentStatus { name, address, client, version, .. } = status.clone();
            SilentAgent { name, address, client, version, seconds: at.elapsed().as_secs() }
        };
        let mut silent: Vec<_> = self.0.lock().values().filter(is_silent).map(shown).collect();
        silent.sort_by_key(|agent| agent.seconds);
        silent
    }

    /// The agents that miss some of the `members` at their peer addresses, or could not connect to
    /// them again; one for each such set of members.
    pub(super) fn exposed(&self, members: &[Contact<'_>]) -> Vec<pb::ExposedAgent> {
        let (agents, mut exposed) = (self.0.lock(), BTreeMap::new());
        for Report { status, at, .. } in agents.values().filter(|report| report.is_recent()) {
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

    /// The names of the agents that have called lately, but not since `time`.
    pub(crate) fn without_call_since(&self, time: Instant) -> Vec<String> {
        let agents = self.0.lock();
        let late = agents.values().filter(|report| report.at < time && report.is_recent());
        late.map(|report| report.status.name.clone()).collect()
    }

    /// The addresses of some agents that cannot follow a map of the keys.
    pub(super) fn without_maps(&self) -> Vec<String> {
        let agents = self.0.lock();
        let old = agents.values().filter(|it| it.protocol < Versions::MAPS && it.is_recent());
        old.take(OLD_AGENTS_MAX).map(|report| report.status.address.clone()).collect()
    }
}

impl Report {
    fn is_recent(&self) -> bool {
        self.at.elapsed() < GONE_AFTER
    }
}

impl Reporter {
    /// Drops the reports of former standbys, which are no agents once they vote.
    pub(crate) fn forget_promoted_agents(&self) {
        let view = self.members.replica.view();
        let voters = view.voters().into_iter().filter_map(|id| view.member(id));
        // An agent on the same machine has the same name.
        let port = |client: &str| client.rsplit(':').next().map(str::to_owned);
        for voter in voters.filter(|voter| self.members.standbys.has_called(&voter.name)) {
            self.agents.0.lock().retain(|[name, _, client], _| {
                *name != voter.name || port(client) != port(&voter.client)
            });
        }
    }

    /// The agents that have called any member, and those that tell another shard that they cannot.
    /// The leader has the newest report of each agent that reaches it.
    pub(crate) async fn gather_agents(&self) -> Vec<AgentStatus> {
        let replica = &self.members.replica;
        let share = replica.reader.share();
        // Agents call only the clusters of the map.
        if let Some(share) = share.as_ref().filter(|it| it.map.holder(it.id).is_none()) {
            let peers: Vec<_> = share.map.holders.iter().flat_map(|it| it.peers.clone()).collect();
            return self.agents_at(&peers).await;
        }
        let other =
            share.as_ref().and_then(|own| own.map.holders.iter().find(|it| it.id != own.id));
        let other = other.map(|holder| self.addresses_of(holder)).unwrap_or_default();
        let view = replica.view();
        let mut members: Vec<_> = view.members().collect();
        members.sort_by_key(|(id, _)| Some(*id) == view.leader());
        let ask = async |(id, member): (ReplicaId, &Member)| {
            if id == view.id() {
                return Some(self.agents.list());
            }
            let request = pb::StatusRequest { wants_agents: true, ..Default::default() };
            let peer = Peer { id, member: member.clone() };
            agents_in(&replica.channels.status_with(&peer, request).await.ok()?)
        };
        let (lists, elsewhere) =
            tokio::join!(join_all(members.into_iter().map(ask)), self.agents_at(&other));
        let cut_off = elsewhere.into_iter().filter(|agent| !agent.unreached.is_empty());
        let mut all: Vec<_> = lists.into_iter().flatten().flatten().collect();
        let leader = view.leader().and_then(|id| view.member(id));
        all.sort_by_key(|agent| leader.is_some_and(|leader| agent.misses.contains(&leader.peer)));
        // The last report of each agent stays.
        let all = cut_off.chain(all).map(|agent| (key_of(&agent), agent));
        all.collect::<BTreeMap<_, _>>().into_values().collect()
    }

    /// The agents that one of the nodes at `peers` knows.
    async fn agents_at(&self, peers: &[String]) -> Vec<AgentStatus> {
        let request = pb::StatusRequest { wants_agents: true, ..Default::default() };
        let limit = self.members.replica.timing.call();
        let reply = first_reply(self.outside(), peers, request, limit).await;
        reply.as_ref().and_then(agents_in).unwrap_or_default()
    }
}

fn key_of(agent: &AgentStatus) -> [String; 3] {
    [&agent.name, &agent.address, &agent.client].map(String::clone)
}

/// The agents that `reply` lists; `None` if its node is too old to list them.
pub(crate) fn agents_in(reply: &pb::StatusReply) -> Option<Vec<AgentStatus>> {
    serde_json::from_str(&reply.agents).ok()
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
/// More than the CAs of a public bundle.
const WORDS_MAX: usize = 256;
const WORD_LEN_MAX: usize = 32;
/// Nine host names of the greatest length, with their ports.
const PEERS_LEN_MAX: usize = 9 * 260;
/// Enough addresses for one message to the operator.
const OLD_AGENTS_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 7));

    #[tokio::test(start_paused = true)]
    async fn a_silent_agent_loses_its_rates_and_then_its_row() {
        let agents = Agents::default();
        agents.note(HOST, 4, r#"{"name":"a\u001b[2J\"","address":"x","per_second":{"gets":9}}"#);
        agents.note(HOST, 4, "");
        let shown = |it: AgentStatus| (it.name, it.address, it.per_second.gets);
        let rows = || agents.list().into_iter().map(shown).collect::<Vec<_>>();
        assert_eq!(rows(), [("a?[2J?".to_owned(), "10.0.0.7".to_owned(), 9)]);
        tokio::time::advance(CURRENT_FOR).await;
        assert_eq!(rows().pop().map(|row| row.2), Some(0));
        tokio::time::advance(GONE_AFTER).await;
        assert_eq!(rows(), []);
    }

    #[tokio::test(start_paused = true)]
    async fn an_agent_that_stops_calling_is_remembered_until_it_is_back() {
        let agents = Agents::default();
        let silent = |live: &[AgentStatus]| {
            agents.silent(live).into_iter().map(|it| (it.name, it.seconds)).collect::<Vec<_>>()
        };
        agents.note(HOST, 4, r#"{"name":"a"}"#);
        assert_eq!(silent(&[]), []);
        tokio::time::advance(GONE_AFTER).await;
        assert_eq!(silent(&agents.list()), [("a".to_owned(), 12)]);
        let elsewhere = AgentStatus { name: "a".to_owned(), ..AgentStatus::default() };
        assert_eq!(silent(&[elsewhere]), []);
        tokio::time::advance(FORGOTTEN_AFTER).await;
        assert_eq!(silent(&[]), []);
    }

    #[tokio::test(start_paused = true)]
    async fn an_agent_is_exposed_while_it_reports_that_it_misses_members() {
        let agents = Agents::default();
        agents.note(HOST, 4, r#"{"name":"a","misses":["of another shard"]}"#);
        agents.note(HOST, 4, r#"{"name":"b","misses":["h1","h3"]}"#);
        agents.note(HOST, 4, r#"{"name":"c","misses":["h1","h3"]}"#);
        let exposed = || agents.exposed(&[(1, "h1", None), (2, "h2", None), (3, "h3", None)]);
        assert_eq!(
            exposed(),
            [pb::ExposedAgent {
                name: "agent b (10.0.0.7)".into(),
                reaches: vec![2],
                blocked: vec![],
                agents: vec!["b ".into(), "c ".into()]
            }]
        );
        tokio::time::advance(CURRENT_FOR).await;
        assert_eq!(exposed(), []);
        agents.note(HOST, 4, r#"{"name":"b","misses":["h1"]}"#);
        assert_eq!(exposed().into_iter().map(|it| it.reaches).collect::<Vec<_>>(), [[2, 3]]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_probe_and_distrust_count_until_the_agent_is_gone() {
        let agents = Agents::default();
        agents.note(HOST, 6, r#"{"name":"a","blocked":["h1"],"tls":{"uses":"o","trusts":["o"]}}"#);
        let trust = |uses: &str, trusts: &str| {
            Some(pb::Trust { uses: uses.into(), trusts: vec![trusts.into()], expires: 0 })
        };
        let members = [
            (1, "h1", None),
            (2, "h2", trust("o", "o")),
            (3, "h3", trust("n", "o")),
            (4, "h4", trust("o", "n")),
        ];
        let blocked = || agents.exposed(&members).pop().map(|it| it.blocked);
        tokio::time::advance(CURRENT_FOR).await;
        assert_eq!(blocked(), Some(vec![1, 3, 4]));
        tokio::time::advance(GONE_AFTER).await;
        assert_eq!(blocked(), None);
    }

    #[test]
    fn an_upgraded_agent_is_listed_once() {
        let agents = Agents::default();
        agents.note(HOST, 3, "");
        agents.note(HOST, 4, r#"{"name":"a","version":"0.3.0"}"#);
        assert_eq!(agents.list().into_iter().map(|it| it.name).collect::<Vec<_>>(), ["a"]);
    }

    #[test]
    fn an_agent_of_an_earlier_release_is_listed_by_its_address() {
        let agents = Agents::default();
        agents.note(HOST, 3, "");
        assert_eq!(
            (agents.list().remove(0).name.as_str(), agents.without_maps().len()),
            ("10.0.0.7", 0)
        );
        agents.note(HOST, 2, "");
        assert_eq!(agents.without_maps(), ["10.0.0.7"]);
    }
}
