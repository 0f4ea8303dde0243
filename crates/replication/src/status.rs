//! The status of a cluster, as `/v1/status` and `raftcached status -o json` show it.
//!
//! This folder only presents: it has no state, and nothing that decides may use it.

mod advice;
mod agents;
mod collect;
mod endpoints;
mod events;
mod keys;
mod last_seen;
mod log;
mod options;
mod overall;
mod priorities;
mod reserves;
mod sessions;
mod verdict;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use agents::{AgentTrouble, SilentAgent};
pub use client::agent::report::{AgentStatus, Rates, RefusedCommands, TlsStatus};
pub(crate) use collect::no_status;
pub use events::Event;
pub use keys::{HolderStatus, KeysStatus, MoveStatus};
pub(crate) use log::StatusLog;
pub use reserves::ReserveStatus;
pub use verdict::Severity;

pub use crate::facts::ClientFigures;
use crate::facts::NodeFacts;
pub use crate::facts::agents::MOVES_ITEMS;
pub use crate::facts::sessions::{ReturnedSessions, SessionLoss, SessionStatus};
pub use crate::words::{percent, prefix_text};

/// Gathers a [`ClusterStatus`], which may wait for silent members.
#[derive(Clone, Copy)]
pub(crate) struct Reporter<'a>(pub(crate) &'a NodeFacts);

/// The cluster as one node sees it, gathered from every member that answered in time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// A one-line summary of the cluster's health, for an operator.
    pub verdict: String,
    /// The kind of the verdict; see [`ClusterStatus::severity`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub severity: Option<Severity>,
    /// Further hints for an operator, with what to do: a sentence or two each.
    #[serde(default)]
    pub notes: Vec<String>,
    /// The notes which say that many users were logged out. They change neither the verdict nor an
    /// exit status.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The failovers, outages and mass logouts of the last 15 minutes, the latest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<Event>,
    /// Whether a majority of the voters is reachable and has a leader.
    pub quorum: bool,
    /// How many voters may stop now, whichever they are, without an outage.
    pub can_lose: usize,
    /// Every member, and nodes that are joining, ordered by name.
    pub nodes: Vec<NodeStatus>,
    /// Every shard, ordered by number.
    pub shards: Vec<ShardStatus>,
    /// The clusters that share the keys, from the first `raftcached grow` on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<KeysStatus>,
    /// The shares of `--reserve` in this cluster, ordered by prefix, then the session reserve.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reserves: Vec<ReserveStatus>,
    /// The sessions in this cluster; `None` if the node is joining.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sessions: Option<SessionStatus>,
    /// The agents that have called the cluster lately, ordered by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub agents: Vec<AgentStatus>,
    /// The agents that have vanished within the last hour, the latest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent_agents: Vec<SilentAgent>,
    /// Present while agents are silent or fail their clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent_trouble: Option<AgentTrouble>,
}

/// One node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The name that stays across restarts.
    pub name: String,
    /// The replica id, in decimal; a node without a data directory gets a new one at each start.
    pub id: String,
    /// `leader`, `follower`, `learner`, `candidate`, `joining` or `down`.
    pub state: String,
    /// Whether the node votes; a learner does not.
    #[serde(default)]
    pub voter: bool,
    /// The node's `--leader-priority`; `None` if the node is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_priority: Option<u32>,
    /// The version of the program; empty when the node is down.
    pub version: String,
    /// The address for clients.
    pub client: String,
    /// The address for peers.
    pub peer: String,
    /// The address of the admin HTTP server.
    pub admin: String,
    /// Items held, including expired items that are not reclaimed yet.
    pub items: u64,
    /// Bytes of item memory, as accounted.
    pub bytes: u64,
    /// Whether the node answers clients.
    pub serving: bool,
    /// Whether the node's disk has no room for another log segment.
    #[serde(default)]
    pub disk_full: bool,
    /// `disk` with a data directory, else `memory`; empty if that is not known.
    #[serde(default)]
    pub storage: String,
    /// The memory limit for items, in bytes.
    #[serde(default)]
    pub memory_limit: u64,
    /// Figures of the node's clients.
    #[serde(default)]
    pub clients: ClientFigures,
    /// The Redis commands that the node has refused most often.
    #[serde(default, skip_serializing_if = "RefusedCommands::is_empty")]
    pub refused_commands: RefusedCommands,
    /// The last finding, if the node has been much slower than the others within ten minutes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slow: Option<Slowness>,
    /// The node's secrets or CAs; `None` without TLS, or if they are not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsStatus>,
    /// As [`AgentStatus::options`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub options: Vec<String>,
    /// Why and since when the node is down, if it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub down: Option<Downtime>,
}

/// The absence of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Downtime {
    /// The reason why the node gives no status.
    pub cause: String,
    /// Seconds since its last reply; `None` if that is not known.
    pub seconds: Option<u64>,
    /// Whether the node runs again, but without its items, and so has lost its vote.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_empty: bool,
}

/// The figure in which a node is far behind the others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slowness {
    /// `cpu`, `disk` or `link`.
    pub cause: String,
    /// The node's mean wait for a CPU, write to its log, or round trip to a quorum.
    pub measured_us: u64,
    /// The same figure of the best other node.
    pub best_us: u64,
    /// Whether the finding still holds.
    pub is_current: bool,
}

/// One raft group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardStatus {
    /// The shard's number, from 0.
    pub shard: u32,
    /// The current term.
    pub term: u64,
    /// Name of the leader, if there is one.
    pub leader: Option<String>,
    /// Log index up to which entries are committed.
    pub commit: u64,
    /// Milliseconds without a leader before the current leader; 0 if that one does not know.
    #[serde(default)]
    pub gap_ms: u64,
    /// Why a node with a higher `--leader-priority` than the leader does not lead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority_note: Option<String>,
    /// Whether an operator has chosen the leader, which then ignores priorities for its term.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub priorities_suspended: bool,
    /// Every replica that answered, ordered by node name.
    pub replicas: Vec<ReplicaStatus>,
}

impl ShardStatus {
    /// An index at which two replicas have different digests: they do not hold the same items.
    pub fn diverged(&self) -> Option<u64> {
        let mut digests = BTreeMap::new();
        self.replicas.iter().find_map(|replica| {
            let first = digests.entry(replica.digest_at).or_insert(&replica.digest);
            (*first != &replica.digest).then_some(replica.digest_at)
        })
    }
}

/// One node's copy of one shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaStatus {
    /// Name of the node.
    pub node: String,
    /// Log index of the last applied entry.
    pub applied: u64,
    /// The state's digest, 16 hexadecimal digits.
    pub digest: String,
    /// The log index at which `digest` was taken: equal indices must have equal digests.
    pub digest_at: u64,
}
