//! An agent's report about itself and its clients, which the status of the cluster lists.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use transport::pb;

/// One agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AgentStatus {
    /// The agent's `--name`, or its host name. Several agents may have the same.
    pub name: String,
    /// The IP address from which the agent calls; the node fills it in.
    pub address: String,
    /// The agent's first address for clients.
    pub client: String,
    /// The version of the program.
    pub version: String,
    /// Open connections of clients.
    pub connections: u64,
    /// The counts since the agent's start or `stats reset`.
    pub total: Rates,
    /// The counts of the last second.
    pub per_second: Rates,
    /// The median latency of the last ten seconds, in microseconds; 0 without requests.
    pub latency_us_p50: u64,
    /// The 99th percentile of the same.
    pub latency_us_p99: u64,
    /// After `raftcached grow`: the clusters that the agent reaches, each as its peer addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reached: Vec<String>,
    /// The clusters that it has not reached for an operation budget.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unreached: Vec<String>,
    /// The peer addresses of the nodes that have not answered it for an operation budget.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub misses: Vec<String>,
    /// The peer addresses of the nodes that answer it only on connections that are already open.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub blocked: Vec<String>,
    /// The agent's secrets or CAs; `None` without TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsStatus>,
    /// The options that change what its clients may do, each as `-X` or `no -X`; empty: unknown.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub options: Vec<String>,
    /// The Redis commands that the agent has refused most often.
    #[serde(skip_serializing_if = "RefusedCommands::is_empty")]
    pub refused_commands: RefusedCommands,
    /// The refusals of Redis commands other than those of handshakes and monitoring tools.
    pub refused_requests: u64,
    /// Wrong passwords, failed TLS handshakes, and requests without a login.
    pub refused_logins: u64,
    /// When the certificate for clients expires, in seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_certificate_expires: Option<u64>,
    /// The last successful `backup --dir` through the agent, in seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<u64>,
    /// A random number that changes with each start.
    pub instance: u64,
    /// Set in the agent's goodbye, after which it is no longer listed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_stopped: bool,
}

impl AgentStatus {
    /// The words that name the agent in a message.
    pub fn label(&self) -> String {
        format!("agent {} ({})", self.name, self.address)
    }

    /// Tells the agent from others by its own words, because a relay hides its address.
    pub fn tag(&self) -> String {
        format!("{} {}", printable(&self.name), printable(&self.client))
    }
}

/// How often Redis commands were refused since a process started, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "BTreeMap<String, u64>")]
pub struct RefusedCommands(BTreeMap<String, u64>);

impl RefusedCommands {
    /// Whether no command was refused.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The names with their counts, the most frequent first.
    pub fn ranked(&self) -> Vec<(&str, u64)> {
        let mut ranked: Vec<_> = self.0.iter().map(|(name, count)| (&**name, *count)).collect();
        ranked.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        ranked
    }

    /// The sums of several processes.
    pub fn sum<'a>(all: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut sums = BTreeMap::<_, u64>::new();
        for (name, count) in all.into_iter().flat_map(|it| &it.0) {
            let sum = sums.entry(name.clone()).or_default();
            *sum = sum.saturating_add(*count);
        }
        sums.into()
    }
}

/// Keeps the ten most frequent of the names that are short and printable. The handshake of .NET
/// alone has five.
impl From<BTreeMap<String, u64>> for RefusedCommands {
    fn from(mut counts: BTreeMap<String, u64>) -> Self {
        counts.retain(|name, _| *name == printable_up_to(name, 32) && !name.contains(' '));
        let all = Self(counts);
        Self(all.ranked().into_iter().take(10).map(|(name, count)| (name.into(), count)).collect())
    }
}

/// The secrets or CAs of a node or an agent, each named by eight hexadecimal digits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TlsStatus {
    /// The one that has signed the certificate of the process.
    pub uses: String,
    /// Those whose certificates the process accepts.
    pub trusts: Vec<String>,
    /// When the certificate of the process expires, in seconds since 1970.
    pub expires: u64,
}

impl From<pb::Trust> for TlsStatus {
    fn from(pb::Trust { uses, trusts, expires }: pb::Trust) -> Self {
        Self { uses, trusts, expires }
    }
}

/// Counts of an agent's requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rates {
    /// Keys that clients have asked for.
    pub gets: u64,
    /// Keys that were found.
    pub hits: u64,
    /// Storage commands.
    pub sets: u64,
    /// Touches, deletes, increments and decrements.
    pub others: u64,
    /// Requests that got `SERVER_ERROR`, and connections that were refused.
    pub errors: u64,
}

/// An agent's words reach terminals and the labels of metrics, so they must not contain control
/// characters, quotation marks or backslashes.
pub fn printable(text: &str) -> String {
    printable_up_to(text, TEXT_LEN_MAX)
}

/// As [`printable`], for the first `len` characters.
pub fn printable_up_to(text: &str, len: usize) -> String {
    let is_plain = |it: char| it == ' ' || it.is_ascii_graphic() && !['"', '\\'].contains(&it);
    text.chars().take(len).map(|it| if is_plain(it) { it } else { '?' }).collect()
}

const TEXT_LEN_MAX: usize = 128;
