//! Waits for endpoints to serve, and says how long they may take.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use engine::Backend as _;

use super::Run;
use crate::client::Probe;
use crate::cluster::{Cluster, TICK_US};
use crate::network::{HostId, WINDOW_LEN};
use crate::plan::Name;

/// One endpoint under observation.
struct Watched {
    probe: Probe,
    /// The ends of the first and the last page view since the last failure.
    served_us: Option<(u64, u64)>,
    trouble: String,
}

impl Run {
    /// Steps until all `endpoints` have served without an error, and in one term, for `hold_us`.
    /// Returns the outage if that has not begun `within_us` from now.
    pub(super) fn await_service(
        &mut self,
        endpoints: &[HostId],
        within_us: u64,
        hold_us: u64,
    ) -> Result<Option<String>, String> {
        let (due_us, ms) = (self.now_us + within_us, within_us / 1000);
        let watch = |at: &HostId| {
            let trouble = "a request gets no reply".to_owned();
            Watched { probe: Probe::new(*at), served_us: None, trouble }
        };
        let able = endpoints.iter().filter(|at| !self.setup.is_overloaded(**at));
        let mut watched: Vec<_> = able.map(watch).collect();
        // An overloaded endpoint is not watched, so only commits show that the leader serves it.
        let unwatched_since =
            (watched.len() < endpoints.len()).then(|| committed(&self.site().cluster));
        let mut term = (0, 0);
        // Each priority below the highest excuses one new term, in which leadership returns.
        let (mut outranked, mut excused) = (None, BTreeSet::new());
        loop {
            self.step(true)?;
            let (now_us, cluster) = (self.now_us, &self.site().cluster);
            watched.iter_mut().for_each(|it| it.step(cluster, within_us));
            if !now_us.is_multiple_of(10 * TICK_US) {
                continue;
            }
            let nodes = endpoints.iter().filter_map(|at| cluster.hosts.get(*at)?.node());
            let newest = nodes.map(|node| node.view().term).max().unwrap_or(0);
            if newest != term.0 {
                let returns = due_us < now_us && outranked.is_some_and(|it| excused.insert(it));
                term = (newest, if returns { term.1 } else { now_us });
            }
            if let Some(own) = cluster.leader().map(|host| cluster.setup.priority(host)) {
                outranked = cluster.setup.priorities.iter().any(|it| own < *it).then_some(own);
            }
            let serves_others = watched.iter().any(|it| it.served_us.is_some())
                || unwatched_since.is_some_and(|before| before < committed(cluster));
            if due_us < now_us && serves_others {
                watched
                    .retain(|it| it.served_us.is_some() || !cannot_keep_up(cluster, it.probe.at));
            }
            let failing: Vec<_> = watched.iter().filter(|it| it.served_us.is_none()).collect();
            if let Some(first) = failing.first().filter(|_| due_us < now_us) {
                let endpoints: Vec<_> = failing.iter().map(|it| it.probe.at).collect();
                let (names, why) = (names(cluster, &endpoints), &first.trouble);
                return Ok(Some(format!("no service on {names} after {ms} ms: {why}")));
            }
            if due_us < term.1 && hold_us != 0 {
                return Ok(Some(format!("term {newest} begins after more than {ms} ms")));
            }
            let has_held = |it: &Watched| {
                let since_us = |first: u64| if hold_us == 0 { first } else { first.max(term.1) };
                it.served_us.is_some_and(|(first, last)| since_us(first) + hold_us <= last)
            };
            if watched.iter().all(has_held) {
                return Ok(None);
            }
        }
    }

    /// Views one page on each of `endpoints`, and returns the failures.
    pub(super) fn view_pages(
        &mut self,
        endpoints: &[HostId],
    ) -> Result<BTreeMap<HostId, String>, String> {
        let able = endpoints.iter().filter(|at| !self.setup.is_overloaded(**at));
        let mut probes: Vec<_> = able.copied().map(Probe::new).collect();
        let (budget, mut failures) = (self.setup.timing().budget, BTreeMap::new());
        let patience_us = allow(&self.site().cluster, budget);
        while !probes.is_empty() {
            let cluster = &self.site().cluster;
            probes.retain_mut(|probe| {
                let Some(result) = probe.run(cluster, patience_us) else { return true };
                failures.extend(result.err().map(|why| (probe.at, why)));
                false
            });
            self.step(true)?;
        }
        Ok(failures)
    }
}

impl Watched {
    fn step(&mut self, cluster: &Cluster, patience_us: u64) {
        let now_us = cluster.now_us;
        match self.probe.run(cluster, patience_us) {
            Some(Ok(())) => self.served_us.get_or_insert((now_us, now_us)).1 = now_us,
            Some(Err(why)) => (self.served_us, self.trouble) = (None, why),
            None => {}
        }
    }
}

/// The highest commit index among the nodes.
fn committed(cluster: &Cluster) -> u64 {
    let nodes = cluster.hosts.iter().filter_map(|host| host.node());
    nodes.map(|node| node.view().committed).max().unwrap_or(0)
}

/// Whether `host` has a node whose copy cannot follow a leader that serves others: the link between
/// them is cut, or a flood takes all the CPU time that it needs to catch up. An agent has
/// no copy, but needs a new connection to the leader, as docs/guarantees.md says.
fn cannot_keep_up(cluster: &Cluster, host: HostId) -> bool {
    let (network, setup) = (&cluster.network, &cluster.setup);
    let fails = |from, to| network.is_cut(from, to) || network.is_blocked(from, to);
    let Some(node) = cluster.hosts.get(host).and_then(|host| host.node()) else {
        let is_closed =
            |leader| (0..=setup.nodes).all(|from| from == leader || fails(from, leader));
        return host == setup.nodes && cluster.leader().is_some_and(is_closed);
    };
    let view = node.view();
    let is_cut = |leader| fails(host, leader) || fails(leader, host);
    cluster.leader().is_some_and(is_cut) || setup.saturates_cpus() && view.applied < view.committed
}

/// Microseconds for something that takes `time` on fast machines with the default timeouts. Adds
/// the wire time of the items or the log for each follower, and what this cluster's disks, CPUs,
/// round trips and election timeouts need.
pub(super) fn allow(cluster: &Cluster, time: Duration) -> u64 {
    allow_for(cluster, time, 0)
}

/// As [`allow`], if the cluster is about to hold at least `least_len` bytes.
pub(super) fn allow_for(cluster: &Cluster, time: Duration, least_len: u64) -> u64 {
    let (setup, micros) = (&cluster.setup, |it: Duration| u64::try_from(it.as_micros()));
    let nodes = cluster.hosts.iter().filter_map(|host| host.node());
    let items = nodes.map(|node| node.client().engine_stats().bytes);
    let files = cluster.hosts.iter().map(|host| host.files.largest_dir_len());
    let bytes = items.chain(files).fold(least_len, u64::max);
    let round_trip_us = 2 * cluster.network.link_quality().latency_us.1;
    let by_link_us = (bytes * 8).checked_div(setup.mbit as u64).unwrap_or(0);
    let by_window_us = bytes * round_trip_us / WINDOW_LEN as u64;
    let followers = cluster.size().saturating_sub(1) as u64;
    let wire_us = by_window_us.max(by_link_us * followers) + bytes * setup.nanos_per_byte / 1000;
    let sync_us = cluster.hosts.iter().map(|host| host.disk.most_us).max().unwrap_or(0);
    let lease_ms = setup.election_ms.iter().map(|(_, most)| *most).max().unwrap_or(0);
    let lease_us = micros(setup.timing().lease).unwrap_or(0).max(lease_ms * 1000);
    micros(time).unwrap_or(0) + wire_us + STEPS * (sync_us + round_trip_us) + LEASES * lease_us
}

/// The names of nodes and the agent, for a message.
pub(super) fn names(cluster: &Cluster, hosts: &[HostId]) -> String {
    let name =
        |id: &HostId| cluster.hosts.get(*id).map_or("the agent".into(), |_| Name(*id).into());
    hosts.iter().map(name).collect::<Vec<String>>().join(", ")
}

/// A sync under way, two votes, the leader's first entry and a page view follow each other.
const STEPS: u64 = 8;
/// A follower waits for the lease that it has granted, and then for its election timeout.
const LEASES: u64 = 2;
