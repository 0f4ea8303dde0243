//! The record of an agent, as nodes exchange it.
//!
//! The newest record of an agent wins, except that a goodbye ends its process for good.
//!
//! Records stay outside the log. Nodes adopt each other's records of departed agents, so a rolling
//! restart loses no alarm, and a missed goodbye raises none.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::agent::report::AgentStatus;
use serde::{Deserialize, Serialize};

use super::{GONE_AFTER, key_of};

/// All that a node knows of one agent. Nodes exchange it as JSON.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct AgentRecord {
    pub(crate) status: AgentStatus,
    /// The time since the agent's last call.
    pub(crate) age: Duration,
    /// Its recent requests at that call.
    pub(crate) requests: f64,
    /// The same of all nodes and agents.
    pub(crate) requests_of_all: f64,
    /// Whether its requests or logins kept failing until that call.
    pub(crate) is_failing: bool,
    /// Whether a namesake has begun to call from another address since.
    pub(super) is_replaced: bool,
}

impl AgentRecord {
    pub(crate) fn is_live(&self) -> bool {
        self.age < GONE_AFTER && !self.status.has_stopped
    }

    /// Whether its silence is explained.
    pub(crate) fn has_left(&self) -> bool {
        self.status.has_stopped || self.is_replaced
    }

    pub(crate) fn is_warning(&self) -> bool {
        self.age < WARNING_FOR
    }
}

/// The newest record of each agent, ordered by name.
pub(super) fn merge(mut records: Vec<AgentRecord>) -> Vec<AgentRecord> {
    // A call that was under way may reach another node after the goodbye. One process may also
    // call from several addresses.
    records.sort_by_key(|it| (!it.status.has_stopped, it.age));
    let mut seen = BTreeSet::new();
    records.retain(|it| seen.insert(it.status.instance));
    records.sort_by_key(|it| std::cmp::Reverse(it.age));
    let newest = records.into_iter().map(|it| (key_of(&it.status), it));
    newest.collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Machines do get terminated, so a warning must end by itself.
pub(super) const WARNING_FOR: Duration = Duration::from_secs(900);
