//! Faults that leave the cluster serving, so that only a second fault shows them.

use super::{Drawn, Kind};
use crate::cluster::Cluster;
use crate::host::Host;
use crate::plan::{Fault, Name, Planned};
use crate::scenario::Storage;

impl Drawn {
    /// Draws nothing more but a slow disk, and removes the repairs of some kinds from `planned`.
    pub fn wane(&mut self, cluster: &Cluster, planned: &mut Vec<Planned>) {
        (self.next_at_us, self.heir, self.doomed, self.freezing) = (u64::MAX, None, None, None);
        let [links, pauses, disks, starts] = [(); 4].map(|()| self.draw.once_in(2));
        let is_suspended = |node: &Name| cluster.hosts.get(node.0).is_some_and(Host::is_suspended);
        planned.retain(|Planned { fault, .. }| {
            let lasts = links && *fault == Fault::HealLinks
                || pauses && matches!(fault, Fault::Resume { node } if !is_suspended(node))
                || disks && matches!(fault, Fault::ResumeSyncs { .. } | Fault::FreeDisk { .. })
                || starts && matches!(fault, Fault::Start { .. });
            !lasts
        });
        // Each vote of such a disk is late, which shows only when the leader dies.
        if cluster.setup.storage == Storage::Fsync
            && self.draw.once_in(3)
            && let Some(node) = self.draw.pick(&cluster.intact_voters())
        {
            planned.push(Planned { ms: cluster.now_ms(), fault: self.slow_disk(Name(node)) });
        }
    }

    /// Lets one disk take up to half a second for each sync.
    pub(super) fn slow_disk(&mut self, node: Name) -> Fault {
        let most_us = self.draw.between(40_000, 500_000);
        Fault::DiskPace { node, least_us: most_us * 2 / 3, most_us }
    }

    pub(super) fn distance(&mut self) -> Vec<(u64, Fault)> {
        let most_us = self.draw.between(3000, 30_000);
        vec![(0, Fault::LinkQuality { least_us: most_us * 4 / 5, most_us, loss_per_mille: 0 })]
    }

    pub(super) fn firewall(
        &mut self,
        cluster: &Cluster,
        node: Name,
        others: &[Name],
    ) -> Vec<(u64, Fault)> {
        let behind = if self.draw.once_in(3) { others } else { &[node] };
        self.cut_between(&[Name(cluster.setup.nodes)], behind)
    }

    pub(super) fn block(
        &mut self,
        cluster: &Cluster,
        node: Name,
        others: Vec<Name>,
    ) -> Vec<(u64, Fault)> {
        let all: Vec<_> = (0..cluster.network.hosts()).map(Name).collect();
        let agent = vec![Name(cluster.setup.nodes)];
        let (from, to) = match self.draw.between(0, if cluster.setup.agent { 4 } else { 2 }) {
            0 => (all, vec![node]),
            1 => (all, others),
            2 => (vec![node], others),
            3 => (agent, others),
            _ => (agent, all),
        };
        vec![(0, Fault::Block { from, to }), (self.ms(500, 6000), Fault::HealLinks)]
    }

    /// Stalls one disk, or all disks just before the leader dies. Each stall has its own end.
    pub(super) fn stall(&mut self, cluster: &Cluster, node: Name) -> Vec<(u64, Fault)> {
        let leader = cluster.leader().filter(|_| self.draw.once_in(2));
        let death = leader.map(|leader| (self.ms(1, 100), Fault::Kill { node: Name(leader) }));
        let stalls = |it: &Name| leader.is_some() || *it == node;
        let stall = |node| {
            [(0, Fault::StallSyncs { node }), (self.ms(500, 6000), Fault::ResumeSyncs { node })]
        };
        (0..cluster.hosts.len()).map(Name).filter(stalls).flat_map(stall).chain(death).collect()
    }

    pub(super) fn freeze(&mut self, cluster: &Cluster, node: Name) -> Vec<(u64, Fault)> {
        let is_agent = cluster.setup.agent && self.draw.once_in(2);
        let node = if is_agent { Name(cluster.setup.nodes) } else { node };
        if self.draw.once_in(2) {
            self.freezing = Some(node);
            return Vec::new();
        }
        let polls = u32::try_from(self.draw.between(0, 300)).unwrap_or(0);
        vec![(0, Fault::Freeze { node, polls }), (self.ms(20, 6000), Fault::Resume { node })]
    }

    /// Freezes the chosen process while it has bytes in flight, so that their replies wait for it,
    /// and until its clients have given up.
    pub(super) fn freeze_in_transfer(&mut self, cluster: &Cluster) -> Option<Vec<Planned>> {
        let node = self.freezing.take_if(|it| TRANSFER_LEN <= cluster.network.in_flight(it.0))?;
        let (ms, polls) = (cluster.now_ms(), u32::try_from(self.draw.between(0, 10)).unwrap_or(0));
        let resume = Planned { ms: ms + self.ms(3300, 4500), fault: Fault::Resume { node } };
        Some(vec![Planned { ms, fault: Fault::Freeze { node, polls } }, resume])
    }

    /// Cuts a follower off or kills it, and imports items meanwhile; once in a run.
    pub(super) fn lag(&mut self, cluster: &Cluster) -> Vec<(u64, Fault)> {
        let Some(leader) = cluster.leader() else { return Vec::new() };
        let followers = cluster.hosts.iter().filter(|host| host.id != leader && host.is_serving());
        let Some(node) = self.draw.pick(&followers.map(|it| Name(it.id)).collect::<Vec<_>>())
        else {
            return Vec::new();
        };
        self.kinds.retain(|kind| *kind != Kind::Lag);
        let mut faults = vec![(0, Fault::Kill { node })];
        if !self.draw.once_in(3) {
            faults = self.cut_between(&[node], &cluster.others(node));
            faults.pop();
            faults.push((self.ms(1000, 5000), Fault::HealLinks));
        }
        faults.push((self.ms(1, 100), Fault::Import { node: Name(leader) }));
        faults
    }
}

const TRANSFER_LEN: usize = 8 * 1024;
