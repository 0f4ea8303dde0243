//! The verdict as a promise: an operator reads readiness and `status`, and acts on them.
//!
//! The audit follows the faults in two thirds of the seeds without a drill or moves. Instead of
//! stopping voters, it may transfer leadership, which must succeed or be refused.
//!
//! Each ready endpoint must serve. After as many kills as `status` tolerates, or after overlapping
//! drains, service must resume within 1.5 s.

use std::time::Duration;

use replication::MemberError;
use replication::status::ClusterStatus;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::service::{allow, names};
use super::{Run, text};
use crate::cluster::{Cluster, TICK_US};
use crate::faults::has_usable_links;
use crate::network::HostId;
use crate::plan::{Fault, Name};
use crate::process::poll_task;
use crate::promise::Promise;
use crate::scenario::Storage;

impl Run {
    /// Waits until no fault has begun for a while, and then takes the cluster at its word.
    pub(super) fn audit(&mut self) -> Result<(), String> {
        let drains = self.draw.between(0, 4) < 2;
        if !self.await_quiet(drains)? {
            self.note("the verdict is not tested: faults keep beginning".to_owned());
            return Ok(());
        }
        if self.site().cluster.hosts.iter().any(|host| host.is_up() && host.is_stopping) {
            self.note("the verdict is not tested: a node is about to end".to_owned());
            return Ok(());
        }
        let serving = self.check_readiness()?;
        if drains {
            return self.check_drains(serving);
        }
        let nodes: Vec<_> = serving.iter().copied().filter(|it| *it < self.setup.nodes).collect();
        let Some(asked) = self.draw.pick(&nodes) else { return Ok(()) };
        if self.draw.once_in(6) {
            self.check_transfer(&nodes)
        } else {
            self.check_tolerance(asked, serving)
        }
    }

    /// Returns `false` if nodes keep ending by themselves. A check of `drains` does not wait for
    /// the regular probes, because a drain makes its own.
    fn await_quiet(&mut self, drains: bool) -> Result<bool, String> {
        // All periods are longer between distant machines.
        let quiet_ms = QUIET_MS * if self.setup.far { 4 } else { 1 } + self.draw.between(0, 500);
        let give_up_ms = self.setup.end_ms + 3 * quiet_ms;
        let site = self.site();
        site.faults.wane(&site.cluster);
        loop {
            let site = self.site();
            let now_ms = site.cluster.now_ms();
            let hidden_ms = hidden_ms(&site.cluster, drains);
            if site.faults.troubled_ms + quiet_ms + hidden_ms <= now_ms
                && has_usable_links(&site.cluster)
            {
                return site.faults.hold(&mut site.cluster).map(|()| true).map_err(text);
            }
            if give_up_ms + hidden_ms.max(UNUSED_LINKS_MS) <= now_ms {
                return Ok(false);
            }
            self.step(true)?;
        }
    }

    /// Checks that each endpoint that is ready serves, and returns those that do.
    fn check_readiness(&mut self) -> Result<Vec<HostId>, String> {
        let running = self.running();
        let cluster = &self.site().cluster;
        let nodes = cluster.hosts.iter().map(|host| {
            host.ask(|node| async move { timeout(READY_WITHIN, node.is_ready()).await })
        });
        let agent = cluster.agent.iter().map(|agent| {
            agent.ask(|agent| async move {
                timeout(READY_WITHIN, agent.readiness(true)).await.map(|it| it.is_ok())
            })
        });
        let asked: Vec<_> = (0..).zip(nodes.chain(agent)).collect();
        let mut ready = Vec::new();
        for (host, task) in asked {
            ready.extend((self.answer(host, task)? == Some(Ok(true))).then_some(host));
        }
        let failures = self.view_pages(&ready)?;
        if self.running() != running {
            self.note("the verdict is not tested: a node has ended by itself".to_owned());
            return Ok(Vec::new());
        }
        self.tested.extend(ready.first().map(|_| Promise::Readiness));
        if let Some(why) = failures.values().next() {
            let endpoints: Vec<_> = failures.keys().copied().collect();
            let text = format!("ready, but {why}: {}", names(&self.site().cluster, &endpoints));
            return Err(self.breach(Promise::Readiness, &text));
        }
        Ok(ready)
    }

    /// Stops as many voters as `status` tolerates.
    fn check_tolerance(&mut self, asked: HostId, serving: Vec<HostId>) -> Result<(), String> {
        let Some(ClusterStatus { verdict, can_lose, nodes, .. }) = self.status(asked)? else {
            return Ok(());
        };
        self.note(format!("{:?} says {verdict}", Name(asked)));
        let cluster = &self.site().cluster;
        let voters = nodes.iter().filter(|node| node.voter && node.state != "down");
        let mut victims: Vec<_> =
            voters.filter_map(|it| cluster.host_of(it.id.parse().ok()?)).collect();
        self.draw.shuffle(&mut victims);
        victims.retain(|host| self.may_end(*host));
        victims.truncate(can_lose);
        let has_power = self.setup.storage == Storage::Os || self.draw.once_in(2);
        let stop = |node| if has_power { Fault::Kill { node } } else { Fault::PowerLoss { node } };
        let site = self.site();
        let mut stopped = Vec::new();
        for host in victims {
            let is_done = site.faults.inflict(&mut site.cluster, &stop(Name(host)));
            stopped.extend(is_done.map_err(text)?.then_some(host));
        }
        self.check_without(
            Promise::Tolerance,
            &stopped,
            serving,
            &format!("status says `{verdict}`"),
        )
    }

    /// Has up to three operators run `drain`, at once or in turn. The nodes
    /// whose drains are allowed then stop together, as after a `--drain-delay`.
    fn check_drains(&mut self, serving: Vec<HostId>) -> Result<(), String> {
        let mut hosts = self.running();
        hosts.retain(|host| self.may_end(*host) && self.site().cluster.paused_us(*host).is_none());
        self.draw.shuffle(&mut hosts);
        let mut asked = Vec::new();
        for (host, _) in hosts.into_iter().zip(0..self.draw.between(1, 3)) {
            // The last voter may end, but nothing serves then.
            let drain = |node: replication::Node| async move {
                1 < node.view().voters.len() && node.ask_to_stop().await.is_ok()
            };
            asked.push((host, self.site().cluster.hosts.get(host).and_then(|it| it.ask(drain))));
            (0..self.draw.pick(&[0, 0, 2, 200]).unwrap_or(0)).try_for_each(|_| self.step(true))?;
        }
        let mut allowed = Vec::new();
        for (host, task) in asked {
            allowed.extend((self.answer(host, task)? == Some(true)).then_some(host));
        }
        let site = self.site();
        for node in allowed.iter().copied().map(Name) {
            site.faults.carry_out(&mut site.cluster, &Fault::Stop { node }).map_err(text)?;
        }
        self.check_without(Promise::Drain, &allowed, serving, "the drains are allowed")
    }

    /// Runs `member move-leader` without a name, if the leader is among the `serving` nodes.
    fn check_transfer(&mut self, serving: &[HostId]) -> Result<(), String> {
        let cluster = &self.site().cluster;
        let Some(leader) = cluster.leader().filter(|it| serving.contains(it)) else {
            return Ok(());
        };
        let host = cluster.hosts.get(leader);
        let task = host.and_then(|it| it.ask(|node| async move { node.move_leader(None).await }));
        self.tested.insert(Promise::Transfer);
        if let Some(Err(MemberError::Undecided(why))) = self.answer(leader, task)? {
            return Err(self.breach(Promise::Transfer, &format!("{:?} says: {why}", Name(leader))));
        }
        Ok(())
    }

    /// Whether the node on `host` would find its cluster again if it restarted.
    fn may_end(&self, host: HostId) -> bool {
        host != 0 || self.setup.lists_all() || self.setup.storage == Storage::Fsync
    }

    /// Checks that the other endpoints go on `serving` when the `stopped` nodes have ended.
    fn check_without(
        &mut self,
        promise: Promise,
        stopped: &[HostId],
        mut serving: Vec<HostId>,
        because: &str,
    ) -> Result<(), String> {
        let (failover, site) = (self.setup.timing().budget * 3 / 4, self.site());
        let within_us = allow(&site.cluster, failover);
        serving.retain(|host| !stopped.contains(host));
        if stopped.is_empty() {
            return Ok(());
        }
        let mut others = self.running();
        others.retain(|host| !stopped.contains(host));
        let unaware = with_room(&self.site().cluster, &others);
        // A node that stops in order goes on serving for a moment.
        let due_us = self.now_us + 3 * within_us;
        while self.now_us < due_us && self.running().iter().any(|it| stopped.contains(it)) {
            self.step(true)?;
        }
        if serving.is_empty() {
            return Ok(());
        }
        let outage = self.await_service(&serving, within_us, 0)?;
        if !others.iter().all(|host| self.running().contains(host)) {
            self.note("the verdict is not tested: another node has ended by itself".to_owned());
            return Ok(());
        }
        // docs/guarantees.md states this limit.
        if outage.is_some() && with_room(&self.site().cluster, &unaware) != unaware {
            self.note("the verdict is not tested: another log has run out of space".to_owned());
            return Ok(());
        }
        self.tested.insert(promise);
        let Some(text) = outage else { return Ok(()) };
        let text =
            format!("{because}, but without {}, {text}", names(&self.site().cluster, stopped));
        Err(self.breach(promise, &text))
    }

    /// Checks that the first cluster says OK at the latest [`ALL_CLEAR_US`] after it has become whole.
    pub(super) fn check_all_clear(&mut self) -> Result<(), String> {
        let due_us = self.now_us + ALL_CLEAR_US;
        self.tested.insert(Promise::AllClear);
        loop {
            let nodes = self.running();
            let asked = self.draw.pick(&nodes).unwrap_or(0);
            let verdict = self.status(asked)?.unwrap_or_default().verdict;
            if verdict.starts_with("OK") {
                return Ok(());
            }
            if due_us <= self.now_us {
                let text =
                    format!("the cluster is healthy, but {:?} says `{verdict}`", Name(asked));
                return Err(self.breach(Promise::AllClear, &text));
            }
            (0..LOOK_EVERY_US / TICK_US).try_for_each(|_| self.step(false))?;
        }
    }

    /// The hosts on which a node runs.
    fn running(&mut self) -> Vec<HostId> {
        self.site().cluster.hosts.iter().filter(|host| host.is_up()).map(|host| host.id).collect()
    }

    fn status(&mut self, asked: HostId) -> Result<Option<ClusterStatus>, String> {
        let host = self.site().cluster.hosts.get(asked);
        let task = host.and_then(|host| host.ask(|node| async move { node.status().await }));
        self.answer(asked, task)
    }

    /// Steps until a task on `host` has its result; `None` if the process is paused or ends.
    fn answer<T>(
        &mut self,
        host: HostId,
        task: Option<JoinHandle<T>>,
    ) -> Result<Option<T>, String> {
        let Some(mut task) = task else { return Ok(None) };
        while self.site().cluster.paused_us(host).is_none() {
            if let Some(result) = poll_task(&mut task) {
                return Ok(result);
            }
            self.step(true)?;
        }
        Ok(None)
    }
}

/// Those of `hosts` whose logs still have their next file.
fn with_room(cluster: &Cluster, hosts: &[HostId]) -> Vec<HostId> {
    let is_short = |host: HostId| Some(cluster.hosts.get(host)?.node()?.view().is_short_of_space);
    hosts.iter().copied().filter(|host| is_short(*host) == Some(false)).collect()
}

/// How much later than other faults the present ones may show.
fn hidden_ms(Cluster { network, setup, .. }: &Cluster, drains: bool) -> u64 {
    let (nodes, agent) = (|| 0..setup.nodes, setup.nodes);
    let is_blocked = |from| !drains && nodes().any(|to| network.is_blocked(from, to));
    let is_cut = |node| network.is_cut(agent, node) || network.is_cut(node, agent);
    if setup.agent && is_blocked(agent) {
        AGENT_PROBES_MS
    } else if setup.agent && nodes().any(is_cut) || nodes().any(is_blocked) {
        UNUSED_LINKS_MS
    } else {
        0
    }
}

/// The verdict must hold once no fault has begun for so long.
const QUIET_MS: u64 = 3000;
/// Every 5 s, an agent tries the links that it does not use, and a node opens new connections.
const UNUSED_LINKS_MS: u64 = 7000;
/// An agent opens new connections within 45 s.
const AGENT_PROBES_MS: u64 = 50_000;
/// The timeout of `/readyz`.
const READY_WITHIN: Duration = Duration::from_secs(1);
const ALL_CLEAR_US: u64 = 10_000_000;
const LOOK_EVERY_US: u64 = 200_000;
