//! What the named machines reply, and what that allows.

use anyhow::{bail, ensure};
use replication::status::{ClusterStatus, NodeStatus};
use replication::tls::Secrets;
use replication::{Unvisited, Visited};

use super::secret;
use super::site::{Site, distinct};
use crate::config::values::HostPort;

/// The reply of each peer address.
#[derive(Debug)]
pub(super) struct Peers(Vec<(HostPort, Result<Visited, Unvisited>)>);

impl Peers {
    pub(super) fn visit(addresses: &[HostPort], secrets: &Secrets) -> anyhow::Result<Self> {
        let tls = secret::open(&secrets.agent, None)?.into();
        let visit = replication::visit(addresses.iter().map(ToString::to_string).collect(), tls);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let replies = runtime.block_on(visit);
        // A lookup that has timed out would hold the end of the runtime up.
        runtime.shutdown_background();
        Ok(Self(addresses.iter().cloned().zip(replies).collect()))
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &Visited> {
        self.0.iter().filter_map(|(_, reply)| reply.as_ref().ok())
    }

    fn failures(&self) -> impl Iterator<Item = (&HostPort, &Unvisited)> {
        self.0.iter().filter_map(|(address, reply)| Some((address, reply.as_ref().err()?)))
    }

    /// The status of the cluster, from a node with a quorum if there is one.
    pub(super) fn status(&self) -> Option<ClusterStatus> {
        self.statuses().max_by_key(|status| status.quorum)
    }

    fn statuses(&self) -> impl Iterator<Item = ClusterStatus> {
        let members = self.nodes().filter(|node| node.has_cluster);
        members.filter_map(|node| serde_json::from_str(&node.status).ok())
    }

    /// The given addresses and those of the members, so that no single machine is needed to find
    /// the cluster.
    pub(super) fn with_members(&self) -> Vec<HostPort> {
        let members = self.status().map(|status| status.nodes).unwrap_or_default();
        let unnamed = members.iter().filter(|it| self.nodes().all(|node| node.name != it.name));
        let given = self.0.iter().map(|(address, _)| address.clone());
        distinct(given.chain(unnamed.filter_map(|member| member.peer.parse().ok())))
    }

    /// The largest `-m`, which applies to all nodes.
    pub(super) fn memory_limit(&self) -> u64 {
        self.nodes().map(|node| node.memory_limit).max().unwrap_or_default()
    }

    /// Fails unless each machine is known to run no node.
    pub(super) fn check_none_runs(&self) -> anyhow::Result<()> {
        for (address, reply) in &self.0 {
            match reply {
                Err(Unvisited::NoNode) => {}
                Err(failure @ Unvisited::Unreachable(_)) => bail!(
                    "cannot tell whether {} already has a cluster: {}",
                    address.host,
                    trouble(address, failure)
                ),
                Ok(_) | Err(Unvisited::Stranger(_)) => bail!(
                    "{address} is already in use, probably by a node: to join its cluster, run \
                     `setup node`; for a further cluster on the same machines, add --instance"
                ),
            }
        }
        Ok(())
    }

    /// Fails unless a node has accepted the secret.
    pub(super) fn check_one_replies(&self, site: &Site) -> anyhow::Result<()> {
        if self.nodes().next().is_some() {
            return Ok(());
        }
        let secrets = site.config_dir();
        let advice = if self.failures().all(|(_, failure)| *failure == Unvisited::NoNode) {
            "to found a cluster, run `setup new` on the first machine".to_owned()
        } else if self.failures().any(|(_, it)| matches!(it, Unvisited::Stranger(_))) {
            format!("take the secret from {} on a node of the cluster", secrets.display())
        } else {
            "mend that, and repeat this command".to_owned()
        };
        bail!("no node accepts this machine: {advice}{}", self.troubles())
    }

    /// Fails if a live node has this name. A dead one is replaced.
    pub(super) fn check_name(&self, name: &str) -> anyhow::Result<()> {
        let is_live = |member: NodeStatus| member.name == name && member.state != "down";
        ensure!(
            self.nodes().all(|node| node.name != name)
                && !self.statuses().flat_map(|status| status.nodes).any(is_live),
            "a live node is already called {name}: give this one another name with --name; to \
             replace that node, stop it first"
        );
        Ok(())
    }

    /// Whether nodes reply, and none of them has a cluster yet.
    pub(super) fn are_new(&self) -> bool {
        self.nodes().next().is_some() && self.nodes().all(|node| !node.has_cluster)
    }

    /// Fails if a new cluster would wait for a machine that needs more than its `setup node`.
    pub(super) fn check_can_form(&self) -> anyhow::Result<()> {
        let is_well = self.failures().all(|(_, failure)| *failure == Unvisited::NoNode);
        ensure!(is_well, "the new cluster needs all its nodes:{}", self.troubles());
        Ok(())
    }

    /// The machines without a node, if a new cluster waits for them. Fails if it cannot form.
    pub(super) fn awaited(&self) -> anyhow::Result<Vec<&str>> {
        if !self.are_new() {
            return Ok(Vec::new());
        }
        self.check_can_form()?;
        Ok(self.failures().map(|(address, _)| address.host.as_str()).collect())
    }

    /// A line with the cause and the remedy for each machine that has not replied.
    pub(super) fn troubles(&self) -> String {
        let lines = self.failures().map(|(address, failure)| trouble(address, failure));
        lines.flat_map(|line| ["\n  ".to_owned(), line]).collect()
    }
}

fn trouble(address: &HostPort, failure: &Unvisited) -> String {
    let port = address.port;
    match failure {
        Unvisited::NoNode => format!(
            "{address}: connection refused: no node runs there; if one does, open TCP port {port} \
             in that machine's firewall"
        ),
        Unvisited::Stranger(why) => {
            format!("{address}: {why}: all machines of a cluster need the secrets of its founder")
        }
        Unvisited::Unreachable(why) => format!(
            "{address}: {why}: check the name, start that machine, and open its TCP port {port} to \
             this one"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A peer for each letter: `b`lank, a `m`ember, `n`o node, a `s`tranger, or `u`nreachable. The
    /// members know n8, which is down, and n9.
    fn peers(letters: &str) -> Peers {
        let member = |name: &str, state: &str| NodeStatus {
            name: name.to_owned(),
            state: state.to_owned(),
            peer: format!("{name}.internal:21211"),
            ..NodeStatus::default()
        };
        let nodes = vec![member("n1", "leader"), member("n8", "down"), member("n9", "follower")];
        let status = serde_json::to_string(&ClusterStatus { nodes, ..Default::default() }).unwrap();
        let peer = |(letter, number): (char, u64)| {
            let (name, status) = (format!("n{number}"), status.clone());
            let address = HostPort::new(&name, 21211);
            let node = Visited { name, memory_limit: number, status, ..Visited::default() };
            let reply = match letter {
                'b' | 'm' => Ok(Visited { has_cluster: letter == 'm', ..node }),
                'n' => Err(Unvisited::NoNode),
                's' => Err(Unvisited::Stranger("another secret".to_owned())),
                _ => Err(Unvisited::Unreachable("no connection in time".to_owned())),
            };
            (address, reply)
        };
        Peers(letters.chars().zip(1..).map(peer).collect())
    }

    #[test]
    fn a_cluster_is_founded_only_where_no_node_is_known_to_run() {
        peers("nnn").check_none_runs().unwrap();
        for (letters, why) in
            [("nbn", "in use"), ("nnm", "in use"), ("nsn", "in use"), ("nun", "cannot tell")]
        {
            assert!(peers(letters).check_none_runs().unwrap_err().to_string().contains(why));
        }
    }

    #[test]
    fn a_machine_joins_only_with_a_secret_that_a_node_accepts() {
        let check = |letters| peers(letters).check_one_replies(&Site::of("a").unwrap());
        check("usb").unwrap();
        for (letters, why) in [("nn", "setup new"), ("ns", "take the secret"), ("nu", "TCP port")] {
            assert!(check(letters).unwrap_err().to_string().contains(why), "{letters}");
        }
    }

    #[test]
    fn only_the_name_of_a_dead_member_can_be_taken() {
        let is_free = |letters, name| peers(letters).check_name(name).is_ok();
        assert_eq!(["n1", "n9", "n8", "n7"].map(|it| is_free("m", it)), [false, false, true, true]);
        assert_eq!(["n1", "n2"].map(|it| is_free("bn", it)), [false, true]);
    }

    #[test]
    fn members_are_added_once_and_the_largest_limit_applies() {
        let hosts: Vec<_> = peers("mn").with_members().into_iter().map(|it| it.host).collect();
        assert_eq!(hosts, ["n1", "n2", "n8.internal", "n9.internal"]);
        assert_eq!(peers("mmu").memory_limit(), 2);
    }

    #[test]
    fn a_new_cluster_may_wait_only_for_machines_without_a_node() {
        assert_eq!(peers("bnn").awaited().unwrap(), ["n2", "n3"]);
        assert!(peers("bnu").awaited().unwrap_err().to_string().contains("n3:21211: no conn"));
        for letters in ["bbb", "mnn", "nnn"] {
            assert!(peers(letters).awaited().unwrap().is_empty(), "{letters}");
        }
    }
}
