//! The name server of one process.
//!
//! A process cannot reach a name whose present address it has never learned. So even a bad name
//! server tells it each change, and misbehaves only when it would repeat itself. All promises must
//! then hold throughout the run.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use futures_util::FutureExt as _;
use parking_lot::Mutex;
use replication::names::{OnAnswer, Resolver};
use serde::{Deserialize, Serialize};

use crate::network::Network;

/// The reply of a name server that has no news for its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Dns {
    /// The addresses, at once.
    Healthy,
    /// The addresses, after 0.6 s.
    Slow,
    /// The name server does not reply, and the lookup fails after 4 s.
    Silent,
    /// The name does not exist.
    Failing,
}

pub(crate) struct NameServer {
    pub(crate) network: Network,
    pub(crate) dns: Dns,
    /// The number of nodes, which run on the hosts `0..nodes`.
    pub(crate) nodes: usize,
    /// Whether only the nodes that run have addresses, as in an autoscaling group or in Kubernetes.
    pub(crate) lists_running: bool,
    /// The last answer for each name.
    pub(crate) told: Mutex<BTreeMap<String, Vec<String>>>,
}

impl NameServer {
    fn addresses(&self, name: &str) -> Vec<String> {
        let mut hosts = match name {
            ALL_HOSTS => (0..self.nodes).map(|host| self.network.global(host)).collect(),
            _ => Vec::from_iter(Network::host_of_name(name)),
        };
        // Such setups have one cluster, so its hosts have the numbers of the whole network.
        hosts.retain(|host| !self.lists_running || self.network.listens(*host));
        hosts.into_iter().map(|host| self.network.numeric_address(host)).collect()
    }
}

impl Resolver for NameServer {
    fn look_up(&self, name: &str, done: OnAnswer) -> io::Result<()> {
        let addresses = self.addresses(name);
        let before = self.told.lock().insert(name.to_owned(), addresses.clone());
        let after = |ms| tokio::time::sleep(Duration::from_millis(ms));
        let unknown = Err(io::Error::other("name or service not known"));
        match self.dns {
            _ if addresses.is_empty() => done(unknown),
            _ if before.as_ref() != Some(&addresses) => done(Ok(addresses)),
            Dns::Healthy => done(Ok(addresses)),
            Dns::Slow => drop(tokio::spawn(after(600).map(|()| done(Ok(addresses))))),
            Dns::Silent => drop(tokio::spawn(after(4000).map(|()| done(unknown)))),
            Dns::Failing => done(unknown),
        }
        Ok(())
    }
}

/// A name that stands for all nodes.
pub(crate) const ALL_HOSTS: &str = "nodes:21211";
