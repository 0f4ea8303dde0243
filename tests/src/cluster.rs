//! A cluster of nodes that are all started in the same way.

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::poll::wait_every;
use crate::{Certificates, ClusterOptions, Fleet, Status};

/// A [`Fleet`] whose nodes are all members, and know all others from their command lines.
#[derive(Debug)]
pub struct Cluster {
    fleet: Fleet,
    options: ClusterOptions,
    certificates: Option<Certificates>,
}

impl Deref for Cluster {
    type Target = Fleet;

    fn deref(&self) -> &Fleet {
        &self.fleet
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Fleet {
        &mut self.fleet
    }
}

impl Cluster {
    /// Starts `nodes` nodes with default options and waits until they are healthy.
    ///
    /// # Errors
    ///
    /// When the binary is missing or no cluster forms.
    pub fn start(nodes: usize) -> Result<Self> {
        Self::start_with(ClusterOptions { nodes, ..ClusterOptions::default() })
    }

    /// Starts a cluster and waits until it is healthy.
    ///
    /// # Errors
    ///
    /// When the binary is missing or no cluster forms.
    pub fn start_with(options: ClusterOptions) -> Result<Self> {
        let mut fleet = Fleet::new(options.nodes)?;
        if let Some(binary) = &options.binary {
            fleet.binary.clone_from(binary);
        }
        let certificates = match options.peer_tls {
            true => Some(Certificates::init(&fleet.dir().join("certificates"))?),
            false => None,
        };
        if let Some(certificates) = &certificates {
            (0..fleet.nodes()).try_for_each(|node| certificates.issue(fleet.name(node)))?;
        }
        let cluster = Self { fleet, options, certificates };
        cluster.restart_all()?;
        cluster.wait_healthy(FORMED_WITHIN)?;
        Ok(cluster)
    }

    /// The nodes' certificates, if they have any.
    ///
    /// # Errors
    ///
    /// When the cluster was started without `peer_tls`.
    pub fn certificates(&self) -> Result<&Certificates> {
        self.certificates.as_ref().context("no peer_tls")
    }

    /// The data directory of a node, if the cluster was started with any.
    pub fn data_dir(&self, node: usize) -> PathBuf {
        let own = || self.dir().join(format!("{}.data", self.name(node)));
        self.options.data_dirs.get(node).cloned().unwrap_or_else(own)
    }

    /// Crashes a node with SIGKILL and returns once the process is gone.
    ///
    /// # Errors
    ///
    /// When the node is down, or has exited by itself.
    pub fn kill(&self, node: usize) -> Result<()> {
        ensure!(self.is_up(node), "{} is down, or had ended by itself", self.name(node));
        self.fleet.kill(node)
    }

    /// Starts all nodes when all are down.
    ///
    /// # Errors
    ///
    /// When a node is up, or cannot be started.
    pub fn restart_all(&self) -> Result<()> {
        (0..self.nodes()).try_for_each(|node| self.restart(node))
    }

    /// Starts a node that is down; returns before it serves ([`Fleet::wait_ready`]).
    ///
    /// # Errors
    ///
    /// When the node is up, or cannot be started.
    pub fn restart(&self, node: usize) -> Result<()> {
        self.restart_under(node, "")
    }

    /// Starts a node that is down with another binary than the cluster's.
    ///
    /// # Errors
    ///
    /// When the node is up, or cannot be started.
    pub fn restart_as(&self, node: usize, binary: &Path) -> Result<()> {
        self.fleet.start_version(binary, node, &self.words(node))
    }

    /// Starts a node that is down under the command prefix `wrapper`. The wrapper must exec the
    /// node without a fork, because signals go to the process that is started.
    ///
    /// # Errors
    ///
    /// When the node is up, or cannot be started.
    pub fn restart_under(&self, node: usize, wrapper: &str) -> Result<()> {
        self.fleet.launch(wrapper, &self.fleet.binary, node, &self.words(node))
    }

    /// The options of a node beyond its name and its addresses.
    fn words(&self, node: usize) -> String {
        let mut words = format!(
            "{} --bootstrap-expect {} --operation-budget {OPERATION_BUDGET_MS} {}",
            self.fleet.join(self.nodes()),
            self.nodes(),
            self.options.args
        );
        if let Some(certificates) = &self.certificates {
            words = format!("{words} {}", certificates.options(self.name(node)));
        }
        if let Some(durability) = self.options.data {
            let (name, dir) = (durability.name(), self.data_dir(node));
            words = format!("{words} --durability {name} --data-dir {}", dir.display());
        }
        words
    }

    /// The nodes whose processes run.
    pub fn up(&self) -> Vec<usize> {
        (0..self.nodes()).filter(|node| self.is_up(*node)).collect()
    }

    /// The leader on which all living nodes agree.
    ///
    /// # Errors
    ///
    /// When the nodes do not agree within five seconds.
    pub fn leader(&self) -> Result<usize> {
        wait_every(LOOK_EVERY, "an undisputed leader", Duration::from_secs(5), || {
            let named = self.up().into_iter().map(|node| self.fleet.seen_leader(node));
            let named = named.collect::<Result<BTreeSet<_>>>()?;
            let agreed = named.first().copied().filter(|leader| self.is_up(*leader));
            agreed.filter(|_| named.len() == 1).with_context(|| format!("{named:?}"))
        })
    }

    /// Transfers leadership to `node`, as an operator does.
    ///
    /// # Errors
    ///
    /// When the transfer is refused.
    pub fn move_leader(&self, node: usize) -> Result<()> {
        let via = self.up().first().copied().context("every node is down")?;
        self.fleet.move_leader(via, node)
    }

    /// Waits until every node is up, serves clients, votes, follows the log closely and says so of
    /// all the others: another node may then be lost. Returns the view of the first node.
    ///
    /// # Errors
    ///
    /// The condition that still fails after `within`.
    pub fn wait_healthy(&self, within: Duration) -> Result<Status> {
        self.fleet.wait_members(&self.all(), within)?;
        self.status(0)
    }

    /// Waits until all nodes have the same applied index and digest. No load may be running.
    ///
    /// # Errors
    ///
    /// The condition that still fails after `within`.
    pub fn wait_equal(&self, within: Duration) -> Result<Status> {
        self.fleet.wait_equal(&self.all(), within)?;
        self.status(0)
    }

    /// Ends a test that passed. A cluster that is dropped without this call prints the nodes' logs.
    ///
    /// # Errors
    ///
    /// When a node has ended by itself or has panicked.
    pub fn finish(self) -> Result<()> {
        for node in self.all() {
            ensure!(!self.has_ended(node), "{} has ended by itself", self.name(node));
        }
        self.fleet.finish()
    }
}

/// The timeout for forming a cluster: far more than three processes on two cores should need.
const FORMED_WITHIN: Duration = Duration::from_secs(20);
/// The interval for polling the status, long enough not to load the nodes.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// The budget exceeds the default, so that a stall of the machine shows as a measured pause and not
/// as an error. The budget stays below the clients' timeout.
const OPERATION_BUDGET_MS: u64 = 4500;
