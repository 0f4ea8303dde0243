//! A bed that is installed with README's own commands: host names, secrets and default ports.
//!
//! Nodes also serve other hosts, as they do behind a balancer, and agents have a Redis port.
//!
//! The hosts are, in this order: the nodes, two applications, and two name servers.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::{Bed, CLUSTER_SIZE, MEMCACHED_PORT, Names, PATIENCE, Shell};
use crate::{Agent, Fleet, Hosts, Link, Manual, SlowSyncs, in_parallel};

/// How a site differs from README's.
#[derive(Debug, Clone, Copy)]
pub struct Site {
    /// The nodes' `-m`, from which the size of their disks follows.
    pub memory_mib: usize,
    /// The `--keep` of the backups for which the disks are planned.
    pub kept_backups: Option<usize>,
    /// The number of machines after n3, which are installed but run no node.
    pub spare_machines: usize,
    /// Whether the disks need room for the files from before a recovery, beside a long log.
    pub keeps_old_replicas: bool,
    /// Whether the nodes are an autoscaling group: diskless, and known as [`Self::GROUP_NAME`].
    pub is_group: bool,
    /// Further options of each node.
    pub server: &'static str,
}

impl Site {
    /// README's deployment with a small cache.
    pub const SMALL: Self = Self {
        memory_mib: 8,
        kept_backups: None,
        spare_machines: 0,
        keeps_old_replicas: false,
        is_group: false,
        server: "",
    };
    /// The number of application hosts.
    pub const APPLICATIONS: usize = 2;
    /// A name with the addresses of n1, n2 and n3.
    pub const GROUP_NAME: &str = "group.example";
    /// The value of `--join` and `--cluster` in README.
    pub const PEERS: &str = "n1.example:21211,n2.example:21211,n3.example:21211";
    /// The port of the agents for Redis clients.
    pub const REDIS_PORT: u16 = 6379;

    fn disk_mib(&self) -> Result<usize> {
        let page = Manual::read("docs/planning.md")?;
        page.check_says("four times `-m`, plus 128 MiB")?;
        page.check_says("(`--keep` + 1) × `-m`")?;
        page.check_says("at least 1 GiB")?;
        // One replica needs less than the manual's minimum, which has room for a second.
        let least = if self.keeps_old_replicas { 1024 } else { 256 };
        let backups = self.kept_backups.map_or(0, |keep| (keep + 1) * self.memory_mib);
        Ok((4 * self.memory_mib + 128).max(least) + backups)
    }

    fn node_command(&self, name: &str) -> Result<String> {
        let command = self.command("raftcached server")?;
        let command = substitute(&command, "--name n1", &format!("--name {name}"))?;
        let mut command = substitute(&command, "-m 1024", &format!("-m {}", self.memory_mib))?;
        if self.is_group {
            let size = "--voters 3 --bootstrap-expect 3";
            command = substitute(&command, "--data-dir raftcached-data", size)?;
        }
        let metrics = Manual::read("docs/monitoring.md")?.command("--metrics-listen")?;
        let listen = Manual::read("docs/sessions.md")?.command("-l 0.0.0.0")?;
        Ok(format!("{command} {metrics} {listen} {}", self.server))
    }

    fn command(&self, part: &str) -> Result<String> {
        let command = Manual::by_hand()?.command(part)?;
        let group = format!("{}:21211", Self::GROUP_NAME);
        substitute(&command, Self::PEERS, if self.is_group { &group } else { Self::PEERS })
    }
}

impl Bed {
    /// Installs `binary` on all machines of a site, and waits until each application is served.
    ///
    /// # Errors
    ///
    /// As [`Self::start`], and when the manual lacks a command.
    pub fn start_site(binary: &Path, site: &Site) -> Result<Self> {
        let mut bed = Self::install_machines(binary, site)?;
        bed.create_secrets(&Manual::by_hand()?.command("raftcached secret")?, ".")?;
        let voters: Vec<_> = (0..CLUSTER_SIZE).collect();
        bed.point_name(Site::GROUP_NAME, &voters);
        let syncs = SlowSyncs::build(bed.nodes.dir(), "syncs")?;
        for node in bed.nodes.all() {
            let name = bed.nodes.name(node);
            bed.point_name(&format!("{name}.example"), &[node]);
            bed.words.push(site.node_command(name)?);
            bed.syncs.push(syncs.with_own_delay(name));
        }
        voters.iter().try_for_each(|node| bed.start_node(*node))?;
        bed.nodes.wait_members(&voters, PATIENCE)?;
        let command = with_redis_port(&site.command("raftcached agent")?);
        for application in 0..Site::APPLICATIONS {
            let log = bed.nodes.dir().join(format!("app{application}.log"));
            let process = bed.shell(bed.host_of(application))?.start_logged(&command, &log)?;
            bed.agents.push(Agent::adopt(process, MEMCACHED_PORT, command.clone(), log));
            bed.wait_served(application)?;
        }
        Ok(bed)
    }

    fn install_machines(binary: &Path, site: &Site) -> Result<Self> {
        let node_count = CLUSTER_SIZE + site.spare_machines;
        let machine_count = node_count + Site::APPLICATIONS;
        let name_servers = [machine_count, machine_count + 1];
        let hosts = Hosts::apart(machine_count + name_servers.len(), Link::LAN)?;
        let nodes = Fleet::on(&hosts, binary, node_count)?.with_client_port(MEMCACHED_PORT);
        let names = Names::default();
        let resolv_conf = names.serve(&hosts, &name_servers)?;
        let shells = in_parallel(machine_count, |host| {
            let dir = match host.checked_sub(node_count) {
                Some(application) => nodes.dir().join(format!("app{application}")),
                None => nodes.dir().join(nodes.name(host)),
            };
            let shell = Shell::open(&hosts, host, dir, &resolv_conf, site.disk_mib()?)?;
            shell.install(binary)?;
            Ok(shell)
        })?;
        let (agents, words, syncs) = Default::default();
        Ok(Self { agents, memcached: None, words, syncs, shells, names, hosts, nodes })
    }

    /// Runs `command` on n1, and copies the secrets that it creates in `dir` to the other machines.
    ///
    /// # Errors
    ///
    /// When the command fails, or creates other files.
    pub fn create_secrets(&self, command: &str, dir: &str) -> Result<()> {
        let first = self.shell(0)?;
        first.run(command)?.check(0, "")?;
        self.shells.iter().enumerate().skip(1).try_for_each(|(host, shell)| {
            let kind = if host < self.nodes.nodes() { "node" } else { "agent" };
            first.copy_to(shell, &format!("{dir}/{kind}.secret"))
        })
    }

    /// The shell of a node's or an application's host.
    ///
    /// # Errors
    ///
    /// When there is no such host, or the bed is no site.
    pub fn shell(&self, host: usize) -> Result<&Shell> {
        self.shells.get(host).with_context(|| format!("host {host} has no shell"))
    }

    /// Creates or moves a name, which then has the addresses of `hosts`.
    pub fn point_name(&self, name: &str, hosts: &[usize]) {
        self.names.set(name, hosts.iter().map(|host| self.hosts.address(*host)).collect());
    }

    /// Starts a node of a site with `new` in place of the words `old` of its command.
    ///
    /// # Errors
    ///
    /// When the node is up, or its command lacks `old`.
    pub fn start_node_with(&self, node: usize, old: &str, new: &str) -> Result<()> {
        let command = self.words.get(node).context("no such node")?;
        self.start_in_shell(node, &substitute(command, old, new)?)
    }

    pub(super) fn start_in_shell(&self, node: usize, command: &str) -> Result<()> {
        let line = format!("{} {command}", self.syncs.get(node).context("no such node")?.words());
        self.nodes.start_by(node, |log| self.shell(node)?.start_logged(&line, log))
    }

    /// Replaces an agent of a site by `command`, which gets the Redis port and `--take-over`.
    ///
    /// # Errors
    ///
    /// When the old process does not exit with status 0 within a minute.
    pub fn take_agent_over(&self, application: usize, command: &str) -> Result<()> {
        let shell = self.shell(self.host_of(application))?;
        let agent = self.agents.get(application).context("no such agent")?;
        let command = format!("{} --take-over", with_redis_port(command));
        agent.replace_by(|log| shell.start_logged(&command, log))
    }
}

fn with_redis_port(agent_command: &str) -> String {
    format!("{agent_command} --redis-listen 127.0.0.1:{}", Site::REDIS_PORT)
}

fn substitute(command: &str, old: &str, new: &str) -> Result<String> {
    ensure!(command.contains(old), "`{command}` lacks `{old}`: adapt the test");
    Ok(command.replace(old, new))
}
