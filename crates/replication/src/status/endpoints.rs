//! Compares the secrets and the client options of all nodes and agents.
//!
//! Established connections are not checked again, so a process that was overlooked in a rotation
//! works until the next failover or restart. Its reports arrive over those connections.

use std::collections::BTreeSet;

use consensus::lead::admission::FORBIDS_FLUSH;

use crate::status::{ClusterStatus, NodeStatus, Severity, TlsStatus};
use crate::words::some_of;

/// A node or an agent.
struct Endpoint<'a> {
    name: String,
    is_node: bool,
    tls: Option<&'a TlsStatus>,
    options: &'a [String],
}

impl ClusterStatus {
    /// Adds the findings about all endpoints of all shards.
    pub(super) fn compare_endpoints(&mut self) {
        let all = self.endpoints();
        let (refusal, notes) = (refusal(&all), [rotation(&all), protections(&all)].concat());
        self.notes.extend(notes);
        if let Some((fault, note)) = refusal {
            self.notes.push(note);
            self.worsen(Severity::Degraded, format!("DEGRADED: {fault}"));
        }
    }

    /// The nodes of this cluster come first.
    fn endpoints(&self) -> Vec<Endpoint<'_>> {
        let own = self.nodes.iter().map(|node| (node.name.clone(), node));
        let others = self.others().flat_map(|(_, status)| &status.nodes);
        let others = others.map(|node| (format!("{} at {}", node.name, node.peer), node));
        let nodes = own.chain(others).map(|(name, NodeStatus { tls, options, .. })| Endpoint {
            name,
            is_node: true,
            tls: tls.as_ref(),
            options,
        });
        let agents = self.agents.iter().map(|agent| Endpoint {
            name: agent.label(),
            is_node: false,
            tls: agent.tls.as_ref(),
            options: &agent.options,
        });
        nodes.chain(agents).collect()
    }
}

/// The fault and its remedy, if an endpoint does not trust the secret of one that it has to talk to.
fn refusal(all: &[Endpoint<'_>]) -> Option<(String, String)> {
    let known = || all.iter().filter_map(|it| Some((it, it.tls?)));
    let used: BTreeSet<_> = known().map(|(it, tls)| (&tls.uses, it.is_node)).collect();
    used.into_iter().find_map(|(secret, of_node)| {
        // Agents do not connect to each other.
        let refusing = names(all, |it| {
            (of_node || it.is_node) && it.tls.is_some_and(|tls| !tls.trusts.contains(secret))
        })?;
        let users =
            names(all, |it| it.is_node == of_node && it.tls.is_some_and(|it| it.uses == *secret))?;
        Some((
            format!("a new connection between {refusing} and {users} would fail"),
            format!(
                "Secret or CA {secret} is used by {users}, but not trusted by {refusing}. Repeat the \
                 steps of the rotation where they were left out, before any node or agent restarts."
            ),
        ))
    })
}

/// While several secrets are trusted: which endpoints still lack each one.
fn rotation(all: &[Endpoint<'_>]) -> Vec<String> {
    let known = || all.iter().filter_map(|it| it.tls);
    let secrets: BTreeSet<_> = known().flat_map(|tls| &tls.trusts).collect();
    if secrets.len() < 2 {
        return Vec::new();
    }
    let note = |secret: &String| {
        let lacking = names(all, |it| it.tls.is_some_and(|tls| !tls.trusts.contains(secret)));
        let lacking = lacking.map_or_else(|| "all".to_owned(), |names| format!("all but {names}"));
        let users = names(all, |it| it.tls.is_some_and(|tls| tls.uses == *secret));
        let users = users.unwrap_or_else(|| "none".to_owned());
        format!("Rotation: {secret} is trusted by {lacking}, and used by {users}.")
    };
    let unknown =
        names(all, |it| it.tls.is_none()).map(|names| format!("Rotation: no report from {names}."));
    secrets.into_iter().take(SECRETS_MAX).map(note).chain(unknown).collect()
}

/// A note for each option that a node has and another endpoint lacks, if clients can notice that.
fn protections(all: &[Endpoint<'_>]) -> Vec<String> {
    let of_nodes = all.iter().filter(|it| it.is_node).flat_map(|it| it.options);
    let set: BTreeSet<_> = of_nodes.filter(|option| !option.starts_with("no ")).collect();
    let note = |option: &String| {
        let (unset, is_enforced) = (format!("no {option}"), option == FORBIDS_FLUSH);
        let lacking = names(all, |it| it.options.contains(&unset) && (it.is_node || !is_enforced))?;
        let having = names(all, |it| it.is_node && it.options.contains(option))?;
        let effect = if is_enforced {
            "Other endpoints can flush a cluster until all of its voters have -F"
        } else {
            "Each endpoint applies only its own setting to its clients"
        };
        Some(format!("Options differ: {option} on {having}; {unset} on {lacking}. {effect}."))
    };
    set.into_iter().filter_map(note).collect()
}

fn names(all: &[Endpoint<'_>], is_wanted: impl Fn(&Endpoint<'_>) -> bool) -> Option<String> {
    let names: Vec<_> = all.iter().filter(|it| is_wanted(it)).map(|it| it.name.clone()).collect();
    (!names.is_empty()).then(|| some_of(&names))
}

/// A rotation has two secrets. The limit keeps a bundle of CAs from flooding the notes.
const SECRETS_MAX: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::AgentStatus;

    /// Each word lists the secrets of a file, as letters; `?` is an endpoint that does not report.
    fn verdict(nodes: &str, agents: &str) -> String {
        let tls = |file: &str| {
            let trusts: Vec<_> = file.chars().map(String::from).collect();
            (file != "?").then(|| TlsStatus { uses: trusts[0].clone(), trusts, expires: 0 })
        };
        let node = |(file, at)| NodeStatus {
            name: format!("n{at}"),
            tls: tls(file),
            ..NodeStatus::default()
        };
        let agent = |file| AgentStatus { name: "a".into(), tls: tls(file), ..Default::default() };
        let mut status = ClusterStatus {
            verdict: "OK".to_owned(),
            severity: Some(Severity::Ok),
            nodes: nodes.split_whitespace().zip(1..).map(node).collect(),
            agents: agents.split_whitespace().map(agent).collect(),
            ..ClusterStatus::default()
        };
        status.compare_endpoints();
        status.verdict
    }

    #[test]
    fn only_a_pair_that_could_not_connect_degrades_the_verdict() {
        let fine = [("o on", "o"), ("on no", "on no"), ("no n", "n"), ("n ?", "?"), ("on", "o no")];
        for (nodes, agents) in fine {
            assert_eq!(verdict(nodes, agents), "OK", "{nodes}; {agents}");
        }
        for (nodes, agents, pair) in [
            ("no on", "o", "agent a () and n1"),
            ("n n", "on", "n1, n2 and agent a ()"),
            ("no o", "", "n2 and n1"),
        ] {
            let want = format!("DEGRADED: a new connection between {pair} would fail");
            assert_eq!(verdict(nodes, agents), want);
        }
    }
}
