//! Judges the agents by their records: which call, which have left, and what that means for users.
//!
//! The alarm compares the total traffic at a silent agent's last call with the present total, so
//! that traffic which a load balancer has moved elsewhere does not count as vanished. The total
//! covers all agents, and the direct clients of this shard.

use serde::{Deserialize, Serialize};

use crate::facts::agents::AgentRecord;
use crate::status::{AgentStatus, ClusterStatus};
use crate::words::some_of;

/// An agent that has stopped calling without a goodbye: it has ended, or is cut off.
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
    /// Whether it is a warning: for 15 minutes.
    #[serde(default)]
    pub is_warning: bool,
}

/// The worst trouble of agents. It changes neither the verdict nor an exit status.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentTrouble {
    /// One line, which begins with `WARNING` or `ALARM`.
    pub text: String,
    /// Whether most of the traffic has vanished with silent agents.
    pub is_alarm: bool,
}

impl ClusterStatus {
    /// Sets all fields about agents. `of_nodes` are the recent requests of the nodes' own clients.
    pub(crate) fn add_agents(&mut self, records: Vec<AgentRecord>, of_nodes: f64) {
        let (live, mut silent): (Vec<_>, Vec<_>) =
            records.into_iter().partition(AgentRecord::is_live);
        silent.retain(|it| !it.has_left());
        silent.sort_by_key(|it| it.age);
        self.agent_trouble = trouble(&live, &silent, of_nodes);
        let advice = "Read the log of each agent that is silent or fails, on its machine.";
        self.notes.extend(self.agent_trouble.is_some().then(|| advice.to_owned()));
        self.agents = live.into_iter().map(|it| it.status).collect();
        let shown = |it: AgentRecord| {
            let (seconds, is_warning) = (it.age.as_secs(), it.is_warning());
            let AgentStatus { name, address, client, version, .. } = it.status;
            SilentAgent { name, address, client, version, seconds, is_warning }
        };
        self.silent_agents = silent.into_iter().map(shown).collect();
    }
}

fn trouble(live: &[AgentRecord], silent: &[AgentRecord], of_nodes: f64) -> Option<AgentTrouble> {
    let left = of_nodes + live.iter().map(|it| it.requests).sum::<f64>();
    let mut lost = 0.0;
    // Looks back from the latest agent, for a time since which half of the traffic has gone.
    let first = silent.iter().position(|it| {
        lost += it.requests;
        let half = it.requests_of_all.max(it.requests) / 2.0;
        1.0 <= lost && half < lost && left < half
    });
    let text = if let Some(first) = first {
        let names = names(silent.iter().take(first + 1))?;
        format!("ALARM: most of the traffic has vanished with {names}")
    } else if let Some(names) = names(live.iter().filter(|it| it.is_failing)) {
        format!("WARNING: requests or logins fail at {names}")
    } else {
        let names = names(silent.iter().filter(|it| it.is_warning()))?;
        format!("WARNING: no call and no goodbye from {names}")
    };
    Some(AgentTrouble { text, is_alarm: first.is_some() })
}

fn names<'a>(records: impl Iterator<Item = &'a AgentRecord>) -> Option<String> {
    let names: Vec<_> = records.map(|it| it.status.label()).collect();
    (!names.is_empty()).then(|| some_of(&names))
}
