//! Stops and replaces machines as an orchestrator does.

use super::Drawn;
use crate::cluster::Cluster;
use crate::plan::{Fault, Name, Planned};

impl Drawn {
    /// Launches and terminates any number of machines, in any order.
    pub(super) fn renew(&mut self, cluster: &Cluster) -> Vec<(u64, Fault)> {
        let mut free = cluster.free_hosts();
        let mut old: Vec<_> = (0..cluster.hosts.len()).filter(|it| !free.contains(it)).collect();
        self.draw.shuffle(&mut free);
        self.draw.shuffle(&mut old);
        let count = if self.draw.once_in(2) { 1 } else { self.draw.between(1, free.len() as u64) };
        let mut faults = Vec::new();
        for ((new, old), _) in free.into_iter().map(Name).zip(old).zip(0..count) {
            let gracefully = self.draw.once_in(2);
            faults.push((self.ms(0, 1000), Fault::Launch { node: new }));
            faults.push((self.ms(0, 1000), Fault::Terminate { node: Name(old), gracefully }));
            self.doomed = self.draw.once_in(3).then_some(new).or(self.doomed);
        }
        faults
    }

    /// Terminates the doomed machine as soon as the leader has taken it in as a learner.
    pub(super) fn death_in_copy(&mut self, cluster: &Cluster) -> Option<Planned> {
        let node = self.doomed?;
        let replica = cluster.hosts.get(node.0)?.node()?.view().replica;
        let leader = cluster.hosts.get(cluster.leader()?)?.node()?.view();
        self.doomed.take_if(|_| leader.learners.contains(&replica))?;
        Some(Planned { ms: cluster.now_ms(), fault: Fault::Terminate { node, gracefully: false } })
    }

    /// Ends the grace period of the voters that stop, once all other machines vote.
    pub(super) fn end_of_grace(&mut self, cluster: &Cluster) -> Option<Planned> {
        let running = cluster.hosts.iter().filter(|host| host.is_up());
        let is_due = self.kills
            && cluster.turned_away.is_empty()
            && running.clone().any(|host| host.is_stopping)
            && running.clone().all(|host| host.is_stopping || host.is_serving());
        self.kills &= !is_due;
        is_due.then(|| Planned { ms: cluster.now_ms() + GRACE_MS, fault: Fault::KillStopping })
    }

    /// Stops a node, and in half of the cases kills it at some step of that.
    pub(super) fn stop(&mut self, node: Name) -> Vec<(u64, Fault)> {
        let longest_ms = self.draw.pick(&[5, 50, 500]).filter(|_| self.draw.once_in(2));
        let kill = longest_ms.map(|ms| (self.ms(0, ms), Fault::Kill { node }));
        [(0, Fault::Stop { node })].into_iter().chain(kill).collect()
    }
}

const GRACE_MS: u64 = 5000;
