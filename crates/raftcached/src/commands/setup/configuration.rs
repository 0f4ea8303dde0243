//! The files with the options of the node and of the agent: those that exist, and new ones.
//!
//! A file that a package has installed counts as missing while it is unchanged and unused.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};

use super::Role;
use super::plan::read_if_present;
use super::site::{CONFIG_DIR, Site, local};
use super::systemd::Service;
use crate::config::options::Options;
use crate::config::values::{HostPort, HostPorts, MemoryLimit};
use crate::config::{ADMIN_PORT_OFFSET, CLIENT_PORT, ClientAddress, Config};

/// `raftcached.toml`.
#[derive(Debug)]
pub(super) struct NodeFile {
    pub(super) name: String,
    pub(super) memory_limit: u64,
    join: Vec<HostPort>,
    client_ports: Vec<u16>,
    /// The text to write; `None` if the file is kept.
    pub(super) text: Option<String>,
}

impl NodeFile {
    /// Fails if a node would refuse these options.
    pub(super) fn new(
        site: &Site,
        name: &str,
        memory_limit: u64,
        peers: &[HostPort],
    ) -> anyhow::Result<Self> {
        let join: Vec<_> = peers.iter().map(|peer| format!("\"{peer}\"")).collect();
        let text = format!(
            "# Written by `raftcached setup`. Each option of `raftcached server --help` is a key.\n\
             name = \"{name}\"\n\
             join = [{}]\n\
             # In MiB, and the same on all nodes.\n\
             memory-limit = {}\n\
             data-dir = \"{}\"\n\
             secret-file = \"{}\"\n\
             # Applications use the agent, so the node has no port for clients.\n\
             port = 0\n\
             peer-listen = \"{}\"\n\
             admin-listen = \"{}\"\n\
             metrics-listen = \"{}\"\n",
            join.join(", "),
            memory_limit.div_ceil(1 << 20),
            site.data_dir().display(),
            site.file("node.secret").display(),
            site.peer_listen(),
            site.admin(),
            site.metrics_listen(),
        );
        Ok(Self { text: Some(text.clone()), ..Self::parse(text.as_bytes())? })
    }

    /// The file of a node that has been set up, by this command or by hand.
    pub(super) fn read(site: &Site) -> anyhow::Result<Option<Self>> {
        let path = site.file(NODE_FILE);
        let Some(text) = read_if_present(&path)? else { return Ok(None) };
        if text == NODE_EXAMPLE && !site.has_data() && !Service::ask(&site.node_unit())?.runs {
            return Ok(None);
        }
        Self::parse(&text).map(Some).with_context(|| path.display().to_string())
    }

    fn parse(text: &[u8]) -> anyhow::Result<Self> {
        let Config { name, memory_limit, join, listen, .. } =
            Options::from_text(text)?.try_into()?;
        let ports = listen.clients.iter().filter_map(|address| match address {
            ClientAddress::Tcp(address, _) => Some(address.port),
            ClientAddress::Unix(_) => None,
        });
        Ok(Self { name, memory_limit, join, client_ports: ports.collect(), text: None })
    }

    /// The `-m` of the nodes of other clusters on this machine.
    pub(super) fn other_limits(site: &Site) -> anyhow::Result<Vec<u64>> {
        let inner = fs::read_dir(CONFIG_DIR).into_iter().flatten().flatten().map(|it| it.path());
        let dirs = inner.filter(|path| path.is_dir()).chain([PathBuf::from(CONFIG_DIR)]);
        let mut limits = Vec::new();
        for path in dirs.filter(|dir| *dir != site.config_dir()).map(|dir| dir.join(NODE_FILE)) {
            if let Some(text) = read_if_present(&path)?.filter(|text| text != NODE_EXAMPLE) {
                let other = Self::parse(&text).with_context(|| path.display().to_string())?;
                limits.push(other.memory_limit);
            }
        }
        Ok(limits)
    }

    /// Fails if the command asks for something else than this file says.
    pub(super) fn check(
        &self,
        site: &Site,
        peers: &[HostPort],
        role: Role,
        name: Option<&str>,
    ) -> anyhow::Result<()> {
        let path = site.file(NODE_FILE);
        check_cluster(&path, &self.join, peers)?;
        if name.is_some_and(|name| name != self.name) {
            return Err(contradiction(&path, "name"));
        }
        match role {
            Role::Founder(Some(MemoryLimit(given))) if given != self.memory_limit => {
                Err(contradiction(&path, "memory-limit"))
            }
            Role::Founder(_) | Role::Node | Role::ApplicationHost => Ok(()),
        }
    }

    /// Fails if the command names other machines than this file. A new cluster waits for each
    /// machine in the file, so a typo there must not outlast the corrected command.
    pub(super) fn check_same_machines(&self, site: &Site) -> anyhow::Result<()> {
        let has_all = |all: &[HostPort], of: &[HostPort]| of.iter().all(|it| all.contains(it));
        ensure!(
            has_all(&self.join, &site.peers) && has_all(&site.peers, &self.join),
            "the new cluster waits for the machines in {} ({}), and setup changes no such file: \
             name those, or correct them there and in {AGENT_FILE}, and run \
             `sudo systemctl restart --no-block {} {}`",
            site.file(NODE_FILE).display(),
            listed(&self.join, ", "),
            site.node_unit(),
            site.agent_unit()
        );
        Ok(())
    }
}

/// `agent.env`.
#[derive(Debug, PartialEq)]
pub(super) struct AgentFile {
    cluster: Vec<HostPort>,
    pub(super) port: u16,
    pub(super) admin: HostPort,
    /// Whether the file is as this command writes it.
    is_unchanged: bool,
    /// The text to write; `None` if the file is kept.
    pub(super) text: Option<String>,
}

impl AgentFile {
    /// The file of an agent that has been set up, by this command or by hand.
    pub(super) fn read(site: &Site) -> anyhow::Result<Option<Self>> {
        let path = site.file(AGENT_FILE);
        let Some(text) = read_if_present(&path)? else { return Ok(None) };
        if text == AGENT_EXAMPLE && !Service::ask(&site.agent_unit())?.runs {
            return Ok(None);
        }
        let text = encoding_rs::UTF_8.decode(&text).0;
        Self::parse(site, &text).map(Some).with_context(|| path.display().to_string())
    }

    fn parse(site: &Site, text: &str) -> anyhow::Result<Self> {
        let value = |name: &str| {
            let mut settings = text.lines().rev().filter_map(|line| line.split_once('='));
            let (_, value) = settings.find(|(key, _)| key.trim() == name)?;
            Some(value.trim().trim_matches(['"', '\'']))
        };
        let cluster = value(CLUSTER).unwrap_or_default().replace(';', ",");
        let HostPorts(cluster) = cluster.parse().context(CLUSTER)?;
        let port = value(PORT).map_or(Ok(CLIENT_PORT), str::parse).context(PORT)?;
        let admin = value(ADMIN).map(str::parse).transpose().context(ADMIN)?;
        let admin = admin.unwrap_or_else(|| local(port.saturating_add(ADMIN_PORT_OFFSET)));
        let written = Self::new(site, cluster, port, admin);
        Ok(Self { is_unchanged: written.text.as_deref() == Some(text), text: None, ..written })
    }

    fn new(site: &Site, cluster: Vec<HostPort>, port: u16, admin: HostPort) -> Self {
        let text = format!(
            "# Written by `raftcached setup`. Each option of `raftcached agent --help` has a variable.\n\
             # After a change: sudo systemctl restart {}\n\
             {CLUSTER}={}\n\
             RAFTCACHED_SECRET_FILE={}\n\
             {PORT}={port}\n\
             {ADMIN}={admin}\n",
            site.agent_unit(),
            listed(&cluster, ","),
            site.file("agent.secret").display(),
        );
        Self { cluster, port, admin, is_unchanged: true, text: Some(text) }
    }

    /// The `kept` file, or a new one, whose ports are not those of this machine's `node`.
    pub(super) fn choose(
        site: &Site,
        kept: Option<Self>,
        peers: &[HostPort],
        port: Option<u16>,
        node: Option<&NodeFile>,
    ) -> anyhow::Result<Self> {
        let admin = if node.is_some() { site.admin_of_agent_beside_node() } else { site.admin() };
        let is_new_node = node.is_some_and(|node| node.text.is_some());
        let agent = match kept {
            None => Self::new(site, peers.to_vec(), port.unwrap_or(site.client_port), admin),
            Some(kept) if !is_new_node || kept.admin.port != site.admin().port => kept,
            Some(kept) if kept.is_unchanged => Self::new(site, kept.cluster, kept.port, admin),
            Some(_) => bail!(
                "the agent has the admin port that a node needs: set {ADMIN}={admin} in {}, and \
                 repeat this command",
                site.file(AGENT_FILE).display()
            ),
        };
        ensure!(
            node.is_none_or(|node| !node.client_ports.contains(&agent.port)),
            "this machine's node serves clients on port {}, where they have no failover: set \
             `port = 0` in {} and restart the node, or give the agent another port with --port",
            agent.port,
            site.file(NODE_FILE).display()
        );
        Ok(agent)
    }

    /// Fails if the command asks for something else than this file says.
    pub(super) fn check(
        &self,
        site: &Site,
        peers: &[HostPort],
        port: Option<u16>,
    ) -> anyhow::Result<()> {
        let path = site.file(AGENT_FILE);
        check_cluster(&path, &self.cluster, peers)?;
        if port.is_some_and(|port| port != self.port) {
            return Err(contradiction(&path, PORT));
        }
        Ok(())
    }
}

fn check_cluster(path: &Path, own: &[HostPort], peers: &[HostPort]) -> anyhow::Result<()> {
    ensure!(
        own.iter().any(|address| peers.contains(address)),
        "{} names other nodes ({}), and setup changes no such file: name those nodes, use \
         --instance for a further cluster, or move the file away if it is not in use",
        path.display(),
        listed(own, ", ")
    );
    Ok(())
}

fn contradiction(path: &Path, key: &str) -> anyhow::Error {
    anyhow::anyhow!(
        "{} has another {key}, and setup changes no such file: leave the option out, or edit the file",
        path.display()
    )
}

fn listed(addresses: &[HostPort], between: &str) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(between)
}

pub(super) const NODE_FILE: &str = "raftcached.toml";
pub(super) const AGENT_FILE: &str = "agent.env";
const NODE_EXAMPLE: &[u8] = include_bytes!("../../../../../docs/examples/raftcached.toml");
const AGENT_EXAMPLE: &[u8] = include_bytes!("../../../../../dist/debian/agent.env");
const CLUSTER: &str = "RAFTCACHED_AGENT_CLUSTER";
const PORT: &str = "RAFTCACHED_PORT";
const ADMIN: &str = "RAFTCACHED_ADMIN_LISTEN";

#[cfg(test)]
mod tests {
    use super::*;

    fn site() -> Site {
        Site::of("127.0.0.2 127.0.0.3").unwrap()
    }

    fn node() -> NodeFile {
        NodeFile::new(&site(), "n1", 64 << 20, &site().peers).unwrap()
    }

    fn agent(kept: Option<&str>, node: Option<&NodeFile>) -> anyhow::Result<AgentFile> {
        let kept = kept.map(|text| AgentFile::parse(&site(), text).unwrap());
        AgentFile::choose(&site(), kept, &site().peers, None, node)
    }

    #[test]
    fn the_client_port_is_the_agents_also_beside_a_node() {
        let (alone, beside) = (agent(None, None).unwrap(), agent(None, Some(&node())).unwrap());
        assert_eq!((alone.port, alone.admin.port), (11211, 31211));
        assert_eq!((beside.port, beside.admin.port), (11211, 31210));
        assert!(node().client_ports.is_empty());
        let by_hand = NodeFile::parse(NODE_EXAMPLE).unwrap();
        assert!(agent(None, Some(&by_hand)).unwrap_err().to_string().contains("`port = 0`"));
    }

    #[test]
    fn only_an_unchanged_agent_file_makes_room_for_a_node() {
        let alone = agent(None, None).unwrap().text.unwrap();
        assert_eq!(agent(Some(&alone), None).unwrap().text, None);
        assert_eq!(
            agent(Some(&alone), Some(&node())).unwrap(),
            agent(None, Some(&node())).unwrap()
        );
        let edited = alone + "RAFTCACHED_THREADS=2\n";
        let refusal = agent(Some(&edited), Some(&node())).unwrap_err().to_string();
        let advised = refusal.split(' ').find(|word| word.starts_with(ADMIN)).unwrap();
        let mended = agent(Some(&format!("{edited}{advised}\n")), Some(&node())).unwrap();
        assert_eq!((mended.admin.port, mended.text), (31210, None));
    }

    #[test]
    fn an_agent_file_is_read_as_systemd_reads_it() {
        let text = "#RAFTCACHED_PORT=1\r\n RAFTCACHED_AGENT_CLUSTER = \"a:1,b:1;c:1\"\r\n\
                    RAFTCACHED_PORT=11000\r\nRAFTCACHED_PORT='11210'\r\n";
        let file = AgentFile::parse(&site(), text).unwrap();
        assert_eq!((file.cluster.len(), file.port, file.admin.port), (3, 11210, 31210));
    }

    #[test]
    fn a_kept_file_refuses_other_nodes_and_other_options() {
        let (site, others) = (site(), Site::of("a b").unwrap().peers);
        let refusal = |peers, role, name| {
            node()
                .check(&site, peers, role, name)
                .err()
                .map(|it| it.to_string())
                .unwrap_or_default()
        };
        assert_eq!(refusal(&site.peers[1..], Role::Founder(None), Some("n1")), "");
        assert!(refusal(&others, Role::Node, None).contains("names other nodes"));
        assert!(refusal(&site.peers, Role::Node, Some("n2")).contains("another name"));
        let larger = Role::Founder(Some(MemoryLimit(128 << 20)));
        assert!(refusal(&site.peers, larger, None).contains("another memory-limit"));
    }
}
