//! On a machine with several clusters, a command that changes something must name the one it means.
//!
//! `sudo` drops `RAFTCACHED_ADMIN`, so the default address would silently select another cluster.
//! The processes that run here say which cluster they belong to. One that does not answer in time,
//! or has no cluster yet, does not count.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory as _};
use endpoint::{BlockingConnection, Route};

use crate::commands::cli::Cli;

/// The lines of a process's `stats cluster`.
type Facts = BTreeMap<String, String>;

/// The reason why the command line `words` does not say enough, if it does not.
pub(crate) fn ambiguity(words: &[OsString]) -> Option<String> {
    let matches = Cli::command().try_get_matches_from(words).ok()?;
    let is_told = std::env::var_os("RAFTCACHED_ADMIN").is_some_and(|admin| !admin.is_empty());
    if is_told || !changes_default_cluster(&matches) {
        return None;
    }
    let processes = ask_all();
    let nodes = processes.iter().filter_map(|facts| {
        Some(format!(
            "\n  node {}: --admin {}",
            facts.get("node_name")?,
            facts.get("admin_address")?
        ))
    });
    are_of_several_clusters(&processes).then(|| {
        format!(
            "this machine has several clusters: name the one you mean with --admin HOST:PORT{}",
            nodes.collect::<BTreeSet<_>>().into_iter().collect::<String>()
        )
    })
}

fn changes_default_cluster(matches: &ArgMatches) -> bool {
    let levels = || std::iter::successors(matches.subcommand(), |(_, level)| level.subcommand());
    let is_given = |id: &&str| {
        let has = |level: &ArgMatches| level.ids().any(|known| known == id);
        let mut sources =
            levels().filter(|(_, it)| has(it)).filter_map(|(_, it)| it.value_source(id));
        sources.any(|source| source != ValueSource::DefaultValue)
    };
    matches.subcommand_name().is_some_and(|name| CHANGING.contains(&name))
        && levels().all(|(name, _)| name != "list")
        && !["admin", "cluster", "to", "check", "dry_run"].iter().any(is_given)
}

/// Asks the nodes and agents of this machine, unless there is only one.
fn ask_all() -> Vec<Facts> {
    let sockets = std::fs::read("/proc/net/unix").unwrap_or_default();
    let sockets = String::from_utf8_lossy(&sockets);
    let names = sockets.lines().filter_map(|line| line.rsplit_once(" @")).map(|(_, name)| name);
    let names: BTreeSet<_> = names.filter(|name| name.starts_with(SOCKET_PREFIX)).collect();
    let ((sender, answers), until) = (mpsc::channel(), Instant::now() + ASK_WITHIN);
    for name in names.iter().filter(|_| 1 < names.len()) {
        let (route, sender) = (Route::Operator((*name).to_owned()), sender.clone());
        std::thread::spawn(move || ask(&route).map(|facts| sender.send(facts)));
    }
    drop(sender);
    let next = || answers.recv_timeout(until.saturating_duration_since(Instant::now())).ok();
    std::iter::from_fn(next).collect()
}

fn ask(route: &Route) -> Option<Facts> {
    let mut connection = BlockingConnection::open(route, "--admin").ok()?;
    connection.send(b"stats cluster\r\n").ok()?;
    let next = || {
        let line = connection.line().ok()?.escape_ascii().to_string();
        let (name, value) = line.strip_prefix("STAT ")?.split_once(' ')?;
        Some((name.to_owned(), value.to_owned()))
    };
    Some(std::iter::from_fn(next).collect())
}

/// Shards are one cluster: their nodes have one map, and an agent names all of them.
fn are_of_several_clusters(processes: &[Facts]) -> bool {
    let mut clusters: Vec<BTreeSet<&String>> = Vec::new();
    for facts in processes {
        let is_id = |name: &str| name.ends_with("cluster_id") || name == "map_id";
        let ids = facts.iter().filter(|(name, id)| is_id(name) && *id != "0");
        let mut ids: BTreeSet<_> = ids.map(|(_, id)| id).collect();
        let same: Vec<_> = clusters.extract_if(.., |known| !known.is_disjoint(&ids)).collect();
        ids.extend(same.into_iter().flatten());
        clusters.extend((!ids.is_empty()).then_some(ids));
    }
    1 < clusters.len()
}

const CHANGING: [&str; 8] =
    ["delete", "drain", "grow", "import", "member", "restore", "shard", "shrink"];
const SOCKET_PREFIX: &str = "raftcached-operator-";
/// An agent waits for a dead cluster's figures for a part of this time.
const ASK_WITHIN: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_without_an_address_is_in_doubt() {
        let is_in_doubt = |words: &str| {
            let words = ["raftcached"].into_iter().chain(words.split(' '));
            changes_default_cluster(&Cli::command().get_matches_from(words))
        };
        let doubted =
            ["drain", "restore f", "member remove n1", "grow --cluster h:1", "shard cancel"];
        assert_eq!(doubted.map(is_in_doubt), [true; 5]);
        for words in [
            "status",
            "backup f",
            "member list",
            "restore f --check",
            "restore f --to h:1",
            "drain --admin 127.0.0.1:31211",
            "member --admin h:1 remove n1",
            "member remove n1 --cluster h:1",
            "delete --all --dry-run",
        ] {
            assert!(!is_in_doubt(words), "{words}");
        }
    }

    #[test]
    fn shards_and_agents_of_one_cluster_are_not_several() {
        let are_several = |processes: &[&[(&str, &str)]]| {
            let facts = |pairs: &&[(&str, &str)]| {
                pairs.iter().map(|(name, id)| ((*name).to_owned(), (*id).to_owned())).collect()
            };
            are_of_several_clusters(&processes.iter().map(facts).collect::<Vec<_>>())
        };
        let [one, two, blank] = ["1", "2", "0"].map(|id| ("cluster_id", id));
        assert!(are_several(&[&[one], &[one], &[two]]));
        assert!(!are_several(&[&[one], &[blank], &[one]]));
        assert!(!are_several(&[&[one, ("map_id", "7")], &[two, ("map_id", "7")]]));
        assert!(!are_several(&[&[one], &[two], &[("1:cluster_id", "1"), ("2:cluster_id", "2")]]));
    }
}
