//! The place of one cluster on this machine: its directories, units and ports.

use std::path::PathBuf;

use anyhow::{bail, ensure};
use replication::is_this_machine;

use super::SetupOptions;
use super::program::Program;
use crate::config::values::{BadValue, HostPort, host_without_port};
use crate::config::{ADMIN_PORT_OFFSET, CLIENT_PORT, LOOPBACK, PEER_PORT_OFFSET};
use crate::run::addresses::{host_name, in_use, resolve};

/// The first cluster of a machine, or a further one.
#[derive(Debug, Clone)]
pub(super) struct Site {
    /// The name of a further cluster.
    instance: Option<String>,
    /// The peer addresses that the operator has given, each once.
    pub(super) peers: Vec<HostPort>,
    peer_port: u16,
    /// The default port of the agent, from which the admin and metrics ports follow.
    pub(super) client_port: u16,
}

impl Site {
    /// Fails if the options do not give each listener a port of its own.
    pub(super) fn new(options: &SetupOptions) -> anyhow::Result<Self> {
        let (instance, peers) = (options.instance.clone(), options.nodes.clone());
        ensure!(distinct(peers.clone()) == peers, "a machine is named twice: name each one once");
        let peer_port = peers.first().map_or(PEER_PORT, |peer| peer.port);
        ensure!(peers.iter().all(|it| it.port == peer_port), "give all nodes the same peer port");
        let client_port = match &instance {
            None => CLIENT_PORT,
            Some(_) if peer_port != PEER_PORT && (11_024..32_767).contains(&peer_port) => {
                peer_port - PEER_PORT_OFFSET
            }
            Some(name) => bail!(
                "--instance {name} needs a peer port of its own, from 11024 to 32766: name each \
                 machine as HOST:21311, and add 100 for each further cluster"
            ),
        };
        let site = Self { instance, peers, peer_port, client_port };
        let others = [site.admin(), site.admin_of_agent_beside_node(), site.metrics_listen()];
        let mut ports = vec![peer_port, options.port.unwrap_or(client_port)];
        ports.extend(others.map(|address| address.port));
        ensure!(
            distinct(ports.clone()).len() == ports.len(),
            "the peer, client, two admin and metrics ports {ports:?} must differ: name the \
             machines without a port, or choose another --port"
        );
        Ok(site)
    }

    pub(super) fn config_dir(&self) -> PathBuf {
        PathBuf::from_iter([CONFIG_DIR].into_iter().chain(self.instance.as_deref()))
    }

    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.config_dir().join(name)
    }

    pub(super) fn data_dir(&self) -> PathBuf {
        format!("/var/lib/raftcached{}", self.suffix()).into()
    }

    pub(super) fn backup_dir(&self) -> PathBuf {
        format!("/var/lib/raftcached-backup{}", self.suffix()).into()
    }

    pub(super) fn node_unit(&self) -> String {
        format!("raftcached{}", self.suffix())
    }

    pub(super) fn agent_unit(&self) -> String {
        format!("raftcached-agent{}", self.suffix())
    }

    pub(super) fn backup_timer(&self) -> String {
        format!("raftcached-backup{}.timer", self.suffix())
    }

    fn suffix(&self) -> String {
        self.instance.as_ref().map(|name| format!("@{name}")).unwrap_or_default()
    }

    /// All addresses of IPv4, and of IPv6 too if a node is reached by it.
    pub(super) fn peer_listen(&self) -> HostPort {
        let mut addresses = self.peers.iter().flat_map(|peer| resolve(peer).unwrap_or_default());
        let has_ipv6 = addresses.any(|address| address.is_ipv6() && !address.ip().is_loopback());
        HostPort::new(if has_ipv6 { "::" } else { "0.0.0.0" }, self.peer_port)
    }

    /// The admin address of the node, or of the agent on a machine without one.
    pub(super) fn admin(&self) -> HostPort {
        local(self.client_port + ADMIN_PORT_OFFSET)
    }

    pub(super) fn admin_of_agent_beside_node(&self) -> HostPort {
        local(self.admin().port - 1)
    }

    pub(super) fn metrics_listen(&self) -> HostPort {
        HostPort { port: self.admin().port + 1, ..self.peer_listen() }
    }

    /// Whether the data directory has more than a new file system has.
    pub(super) fn has_data(&self) -> bool {
        let mut entries = std::fs::read_dir(self.data_dir()).into_iter().flatten().flatten();
        entries.any(|entry| entry.file_name() != "lost+found")
    }

    /// Checks that a new cluster of these peers can have this machine as a new node.
    pub(super) fn check_founder(&self) -> anyhow::Result<()> {
        ensure!(
            !self.has_data(),
            "{} has the data of a node: to return to its cluster, run `setup node`; to found a new \
             one, move that directory away first",
            self.data_dir().display()
        );
        self.check_is_named("run `setup new` on one of the nodes")
    }

    /// Fails with `remedy` unless one of the peers is this machine.
    pub(super) fn check_is_named(&self, remedy: &str) -> anyhow::Result<()> {
        let is_named = self.peers.iter().any(is_own);
        ensure!(is_named, "none of these machines is this one, {}: {remedy}", host_name());
        Ok(())
    }

    /// The machines that the operator has named.
    pub(super) fn machines(&self) -> String {
        self.peers.iter().map(|peer| peer.host.as_str()).collect::<Vec<_>>().join(", ")
    }

    /// The commands for the other machines of a new cluster.
    pub(super) fn next_steps(&self, program: &Program) -> String {
        let (own, others): (Vec<_>, Vec<_>) = self.peers.iter().partition(|peer| is_own(peer));
        let source = own.first().map_or_else(host_name, |own| own.host.clone());
        let command = |role: &str| {
            let secret = self.file(&format!("{role}.secret"));
            let (secret, program, words) = (secret.display(), program.typed(), self.words());
            format!("    ssh {source} sudo cat {secret} | sudo {program} setup {role} {words}\n\n")
        };
        let others: Vec<_> = others.iter().map(|peer| peer.host.as_str()).collect();
        let for_nodes = match others.is_empty() {
            true => String::new(),
            false => format!("On {}, run:\n\n{}", others.join(" and "), command("node")),
        };
        format!(
            "{for_nodes}On each application host that is no node, run:\n\n{}\
             Without ssh, run the `sudo cat` here and the rest there, and paste the secret.\n",
            command("agent")
        )
    }

    /// The arguments that name this cluster, for a shell.
    fn words(&self) -> String {
        let instance = self.instance.iter().map(|name| format!("--instance {name}"));
        let peers = self.peers.iter().map(|peer| match peer.port {
            PEER_PORT => peer.host.clone(),
            _ if peer.host.contains(':') => format!("'{peer}'"),
            _ => peer.to_string(),
        });
        instance.chain(peers).collect::<Vec<_>>().join(" ")
    }
}

/// Whether `peer` has this machine's name or one of its addresses.
fn is_own(peer: &HostPort) -> bool {
    let name = host_name();
    peer.host.split('.').next() == name.split('.').next()
        || resolve(peer).unwrap_or_default().iter().any(|it| is_this_machine(it.ip()))
}

/// Each of `values` once, in their order.
pub(super) fn distinct<T: PartialEq>(values: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut seen = Vec::new();
    for value in values {
        if !seen.contains(&value) {
            seen.push(value);
        }
    }
    seen
}

pub(super) fn local(port: u16) -> HostPort {
    HostPort::new(LOOPBACK, port)
}

/// Fails with `remedy` if no listener can be bound to `address`.
pub(super) fn check_free(purpose: &str, address: &HostPort, remedy: &str) -> anyhow::Result<()> {
    match in_use(&[(purpose, address.clone())]).first() {
        None => Ok(()),
        Some(why) => bail!("{why}: {remedy}; `sudo ss -ltnp sport = {}` names it", address.port),
    }
}

/// Parses `HOST` or `HOST:PORT`.
pub(super) fn peer_address(text: &str) -> Result<HostPort, BadValue> {
    text.parse().or_else(|_| Ok(HostPort::new(&host_without_port(text)?, PEER_PORT)))
}

/// Parses a name that is safe in the name of a unit and of a directory.
pub(super) fn instance_name(text: &str) -> Result<String, &'static str> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let is_name = is_plain && (1..=64).contains(&text.len()) && !text.starts_with('-');
    is_name.then(|| text.to_owned()).ok_or("expected 1 to 64 letters, digits or hyphens")
}

pub(super) const CONFIG_DIR: &str = "/etc/raftcached";
const PEER_PORT: u16 = CLIENT_PORT + PEER_PORT_OFFSET;

#[cfg(test)]
impl Site {
    /// The site of these arguments of `setup agent`.
    pub(super) fn of(words: &str) -> anyhow::Result<Self> {
        use clap::{Args as _, FromArgMatches as _};
        let command = SetupOptions::augment_args(clap::Command::new("agent").no_binary_name(true));
        let matches = command.try_get_matches_from(words.split(' '))?;
        Self::new(&SetupOptions::from_arg_matches(&matches)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_printed_words_name_the_same_cluster() {
        for (given, want) in [
            ("a:21211 b,c", "a b c"),
            ("::1 [::2] [::3]:21211 -p 11210", "::1 ::2 ::3"),
            ("a:21311 [::1]:21311 --instance blog", "--instance blog a:21311 '[::1]:21311'"),
        ] {
            let site = Site::of(given).unwrap();
            assert_eq!(site.words(), want);
            assert_eq!(Site::of(&want.replace('\'', "")).unwrap().peers, site.peers);
        }
    }

    #[test]
    fn a_further_cluster_shares_no_port_and_no_directory() {
        let (first, blog) = (Site::of("a").unwrap(), Site::of("a:21311 --instance blog").unwrap());
        assert_eq!((first.client_port, first.admin().port), (11211, 31211));
        assert_eq!((blog.client_port, blog.admin().port), (11311, 31311));
        assert_eq!(blog.file("a"), PathBuf::from("/etc/raftcached/blog/a"));
        assert_eq!(blog.data_dir(), PathBuf::from("/var/lib/raftcached@blog"));
    }

    #[test]
    fn ports_that_collide_and_names_that_escape_are_refused() {
        for (words, why) in [
            ("a:11211", "must differ"),
            ("a b a:21211", "named twice"),
            ("a -p 31210", "must differ"),
            ("a b:21311", "the same peer port"),
            ("a --instance blog", "a peer port of its own"),
            ("a:65000 --instance blog", "a peer port of its own"),
            ("a:21311 --instance ../x", "letters, digits or hyphens"),
            ("a;b", "a host may contain only"),
            ("a:99999", "the port must be"),
        ] {
            let error = Site::of(words).unwrap_err().to_string();
            assert!(error.contains(why), "{words}: {error}");
        }
    }
}
