//! The manual's page of metrics, from the text of scrapes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use replication::status::{AgentStatus, KeysStatus, ReserveStatus, SessionStatus};

use super::tests::leader;
use super::{Machine, Metrics};
use crate::reference::{check, table};

#[test]
fn the_page_of_metrics_is_up_to_date() {
    check("reference/metrics.md", &page());
}

/// A family that is exported only under some condition needs a row in [`sections`].
#[test]
fn every_family_is_listed() {
    let page = page();
    for source in [
        include_str!("../metrics.rs"),
        include_str!("agents.rs"),
        include_str!("cluster.rs"),
        include_str!("machine.rs"),
        include_str!("sessions.rs"),
    ] {
        for rest in source.split("\"raftcached_").skip(1) {
            let name = format!("raftcached_{}", rest.split('"').next().unwrap());
            let is_listed =
                ["", "_total"].iter().any(|end| page.contains(&format!("{name}{end}`")));
            assert!(is_listed, "{name} is not on the page");
        }
    }
}

/// The heading of each section, and figures whose scrape has that section's families.
fn sections() -> [(&'static str, Metrics); 9] {
    let with = |change: fn(&mut Metrics)| {
        let mut metrics = leader();
        change(&mut metrics);
        metrics
    };
    [
        ("Every node", leader()),
        ("Sessions", with(|it| it.cluster.sessions = Some(sessions()))),
        ("With `--data-dir`", with(|it| it.machine = Machine::with_disk())),
        ("With TLS", with(|it| it.machine = Machine::with_certificate())),
        (
            "With `--reserve` or `--session-reserve`",
            with(|it| it.cluster.reserves = vec![ReserveStatus::default()]),
        ),
        ("After the first `grow`", with(|it| it.cluster.keys = Some(KeysStatus::default()))),
        ("After a `backup --dir`", with(|it| it.clients.last_backup_s = 1)),
        (
            "After a refusal on the Redis port",
            with(|it| it.refused_commands = [("sadd".into(), 1)].into()),
        ),
        ("Agents, on the leader of the first shard", with(|it| it.cluster.agents = vec![agent()])),
    ]
}

fn sessions() -> SessionStatus {
    let recovered_from = Some("1".to_owned());
    let returned = Some(replication::status::ReturnedSessions::default());
    SessionStatus { is_since_formation: true, recovered_from, returned, ..SessionStatus::default() }
}

fn agent() -> AgentStatus {
    AgentStatus {
        version: "0.4.0".to_owned(),
        instance: 1,
        refused_commands: BTreeMap::from([("sadd".to_owned(), 1)]).into(),
        client_certificate_expires: Some(1),
        last_backup: Some(1),
        ..AgentStatus::default()
    }
}

fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    let mut seen = BTreeSet::new();
    let own = sections().map(|(heading, metrics)| (heading, metrics, "raftcached_"));
    let exporter = ("As in memcached_exporter", leader(), "memcached_");
    for (heading, metrics, prefix) in own.into_iter().chain([exporter]) {
        let text = metrics.text().unwrap();
        let families = text.split("# HELP ").filter(|family| family.starts_with(prefix));
        let rows = families.map(row).filter(|[name, ..]| seen.insert(name.clone()));
        let rows = table(["Metric", "Type", "Labels", "Meaning"], rows);
        write!(page, "\n## {heading}\n{rows}").unwrap();
    }
    page
}

/// Describes one family, given its lines from the name after `# HELP` on.
fn row(family: &str) -> [String; 4] {
    let mut lines = family.lines();
    let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
    let kind = lines.next().unwrap().rsplit(' ').next().unwrap();
    let pairs = lines.filter_map(|sample| sample.split_once('{')).flat_map(|it| it.1.split(','));
    let labels = pairs.filter_map(|pair| pair.split_once('=')).filter(|(label, _)| *label != "le");
    let labels: BTreeSet<_> = labels.map(|(label, _)| format!("`{label}`")).collect();
    [format!("`{name}`"), kind.to_owned(), Vec::from_iter(labels).join(", "), help.to_owned()]
}

const INTRODUCTION: &str = "\
# Metrics

`/metrics` has these families. [Monitoring](../monitoring.md) shows how to scrape them. The label
`shard` is 0 on every shard.
";
