//! One verdict for all clusters that share the keys: the worst one decides.

use engine::ALL_PPM;
use transport::peer::member::Member;

use crate::facts::shards::RECEIVER_IS_FULL;
use crate::status::{AgentStatus, ClusterStatus, HolderStatus, KeysStatus, NodeStatus, Severity};
use crate::words::{command, command_on, percent, some_of};

impl ClusterStatus {
    /// The other clusters that share the keys and have reported their nodes, with their addresses.
    pub fn others(&self) -> impl Iterator<Item = (String, &Self)> {
        let clusters = self.keys.iter().flat_map(|keys| &keys.clusters);
        clusters.filter_map(|it| Some((it.peers.join(","), it.status.as_ref()?)))
    }

    /// Adds the other clusters to the verdict and the notes. The agents must have been set.
    pub(super) fn add_keys(&mut self, keys: KeysStatus, me: &Member) {
        let failing = keys.clusters.iter().filter(|cluster| cluster.problem.is_some());
        let places: Vec<_> = failing.clone().map(HolderStatus::label).collect();
        if !places.is_empty() {
            let share = percent(failing.map(|cluster| cluster.share_ppm).sum());
            let verdict = format!("requests for {share} of the keys fail in {}", places.join(", "));
            self.worsen(Severity::Failing, format!("DEGRADED: {verdict}"));
        }
        let mut can_lose = self.can_lose;
        for cluster in &keys.clusters {
            self.add_cluster(cluster, me, &mut can_lose);
        }
        if !keys.clusters.iter().any(|cluster| cluster.is_own) {
            self.notes.push("this cluster holds no keys, and passes all requests on".to_owned());
        }
        if let Some(moving) = &keys.moving {
            self.notes.push(moving.to_string());
            if moving.obstacle.as_deref() == Some(RECEIVER_IS_FULL) {
                self.worsen(
                    Severity::Degraded,
                    "DEGRADED: the move of keys waits for room".to_owned(),
                );
            }
        } else if places.is_empty() && !follow_limits(&keys.clusters) {
            let rebalance = command_on(me, "shard rebalance");
            self.notes.push(format!("the shares of the keys do not follow -m: run {rebalance}"));
        }
        self.keys = Some(keys);
    }

    /// `can_lose` is the least of the clusters so far.
    fn add_cluster(&mut self, cluster: &HolderStatus, me: &Member, can_lose: &mut usize) {
        let (peers, shard) = (cluster.peers.join(","), cluster.label());
        if let Some(problem) = &cluster.problem {
            self.notes.push(format!("{shard} does not serve its keys: {problem}"));
            if cluster.memory_limit == 0 && !cluster.is_own {
                self.notes.push(format!(
                    "{shard} is down, so start its nodes; if they have new addresses, run {}; only \
                     if they are lost for good: {}",
                    command_on(me, "shard locate --cluster NEW_ADDRESSES"),
                    command(me, &format!("shard write-off --cluster {peers}"))
                ));
            }
        }
        if let Some(status) = &cluster.status {
            let of_shard = |note: &String| format!("{shard}: {note}");
            self.notes.extend(status.notes.iter().map(of_shard));
            self.warnings.extend(status.warnings.iter().map(of_shard));
            let (severity, verdict) =
                (status.severity(), format!("{} (in {shard})", status.verdict));
            if severity == Severity::NoQuorum {
                // The shard may serve without this node. `add_keys` reports a real outage.
                self.worsen(
                    Severity::Degraded,
                    format!("DEGRADED: a node of {shard} has no quorum"),
                );
            } else {
                self.worsen(severity, verdict.clone());
            }
            if severity != Severity::Ok && self.verdict != verdict {
                self.notes.push(verdict.clone());
            }
            if (self.severity(), severity) == (Severity::Ok, Severity::Ok)
                && status.can_lose < *can_lose
            {
                (self.verdict, *can_lose) = (verdict, status.can_lose);
            }
        }
        if let Some(options) = &cluster.other_options {
            self.notes.push(format!("{shard} has other options: {options}"));
        }
        let agents = self.agents.iter().filter(|it| it.unreached.contains(&peers));
        let agents = agents.map(AgentStatus::label);
        let cut_off: Vec<_> = agents.chain(cluster.unreached_by.iter().cloned()).collect();
        if cluster.problem.is_none() && !cut_off.is_empty() {
            let note = format!("{} cannot reach {shard}", some_of(&cut_off));
            self.worsen(Severity::Degraded, format!("DEGRADED: {note}"));
            self.notes.extend((!self.verdict.ends_with(&note)).then_some(note));
        }
    }

    /// A note for each voter that is up, and that agents cannot reach.
    pub(super) fn missed_nodes(&self) -> Vec<String> {
        let clusters = self.others().map(|(_, status)| status).chain([self]);
        let voters = clusters.flat_map(|it| &it.nodes).filter(|it| it.voter && it.state != "down");
        let note = |NodeStatus { name, peer, .. }: &NodeStatus| {
            let misses = |it: &&AgentStatus| it.misses.contains(peer) || it.blocked.contains(peer);
            let agents = self.agents.iter().filter(misses);
            let agents: Vec<_> = agents.map(AgentStatus::label).collect();
            (!agents.is_empty()).then(|| {
                format!(
                    "{} cannot reach {name} at {peer}: if this lasts, check the firewall and the \
                     secret; while {name} leads, requests take a detour through a follower",
                    some_of(&agents)
                )
            })
        };
        voters.filter_map(note).collect()
    }

    /// Takes `verdict` if it is worse. A verdict of this cluster that it replaces becomes a note.
    pub(super) fn worsen(&mut self, severity: Severity, verdict: String) {
        let before = self.severity();
        if before < severity {
            self.severity = Some(severity);
            let replaced = std::mem::replace(&mut self.verdict, verdict);
            self.notes.extend((before != Severity::Ok).then_some(replaced));
        }
    }
}

/// Whether each share is within a tenth of what the cluster's memory limit would give it.
fn follow_limits(clusters: &[HolderStatus]) -> bool {
    let clusters = clusters.iter().filter(|cluster| cluster.share_ppm != 0);
    let sum: u128 = clusters.clone().map(|cluster| u128::from(cluster.memory_limit)).sum();
    clusters.into_iter().all(|cluster| {
        let due = u128::from(cluster.memory_limit) * u128::from(ALL_PPM) / sum.max(1);
        due.abs_diff(cluster.share_ppm.into()) <= due / 10
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(verdict: &str) -> ClusterStatus {
        let can_lose = usize::from(verdict.ends_with("1 failure"));
        let kinds =
            [("OK", Severity::Ok), ("READ", Severity::ReadOnly), ("NO", Severity::NoQuorum)];
        let severity = kinds.iter().find(|kind| verdict.starts_with(kind.0)).map(|kind| kind.1);
        ClusterStatus {
            verdict: verdict.to_owned(),
            severity,
            can_lose,
            ..ClusterStatus::default()
        }
    }

    fn overall(mut own: ClusterStatus, other: &str) -> ClusterStatus {
        let holder = |peer: &str| HolderStatus {
            name: peer.to_owned(),
            peers: vec![peer.to_owned()],
            share_ppm: 500_000,
            memory_limit: 64,
            ..HolderStatus::default()
        };
        let problem = (other == "NO QUORUM").then(|| "no leader replies".to_owned());
        let clusters = vec![
            HolderStatus { is_own: true, ..holder("a") },
            HolderStatus { status: Some(cluster(other)), problem, ..holder("b") },
        ];
        own.add_keys(KeysStatus { clusters, ..KeysStatus::default() }, &Member::default());
        own
    }

    #[test]
    fn the_worst_cluster_decides() {
        let (ok, down) = ("OK: tolerates 1 failure", "DEGRADED: n2 is down");
        let cases = [
            (ok, ok, ok),
            (ok, "OK: tolerates no failure", "OK: tolerates no failure (in shard b)"),
            (ok, down, "DEGRADED: n2 is down (in shard b)"),
            (ok, "NO QUORUM: n3 is cut off", "DEGRADED: a node of shard b has no quorum"),
            (down, ok, down),
            (down, "READ ONLY: full", "READ ONLY: full (in shard b)"),
            (down, "NO QUORUM", "DEGRADED: requests for 50.0 % of the keys fail in shard b"),
            ("NO QUORUM", "NO QUORUM", "NO QUORUM"),
        ];
        for (own, other, want) in cases {
            let status = overall(cluster(own), other);
            assert_eq!(status.verdict, want);
            let is_said = status.verdict == own || status.notes.iter().any(|note| note == own);
            assert!(is_said || own == ok, "{status:?}");
        }
    }

    #[test]
    fn an_agent_that_misses_a_cluster_is_named() {
        let (name, address) = ("web1".to_owned(), "10.0.0.7".to_owned());
        let agent =
            AgentStatus { name, address, unreached: vec!["b".to_owned()], ..Default::default() };
        let status = overall(ClusterStatus { agents: vec![agent], ..cluster("OK") }, "OK");
        assert_eq!(status.verdict, "DEGRADED: agent web1 (10.0.0.7) cannot reach shard b");
    }
}
