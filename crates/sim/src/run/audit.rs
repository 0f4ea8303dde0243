//! The verdict as a promise: an operator reads readiness and `status`, and acts on them.

use std::time::Duration;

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
        if !self.await_quiet()? {
            self.note("the verdict is not tested: faults keep beginning".to_owned());
            return Ok(());
        }
        if self.site().cluster.hosts.iter().any(|host| host.is_up() && host.is_stopping) {
            self.note("the verdict is not tested: a node is about to end".to_owned());
            return Ok(());
        }
        let serving = self.check_readiness()?;
        let nodes: Vec<_> = serving.iter().copied().filter(|it| *it < self.setup.nodes).collect();
        let Some(asked) = self.draw.pick(&nodes) else { return Ok(()) };
        if self.draw.once_in(3) {
            self.check_drain(asked, serving)
        } else {
            self.check_tolerance(asked, serving)
        }
    }

    /// Returns `false` if nodes keep ending by themselves.
    fn await_quiet(&mut self) -> Result<bool, String> {
        // All periods are longer between distant machines.
        let quiet_ms = QUIET_MS * if self.setup.far { 4 } else { 1 } + self.draw.between(0, 500);
        let give_up_ms = self.setup.end_ms + 3 * quiet_ms + AGENT_REPORTS_MS;
        let site = self.site();
        site.faults.wane(&site.cluster);
        loop {
            let site = self.site();
            let now_ms = site.cluster.now_ms();
            let quiet_ms =
                quiet_ms + if is_agent_cut(&site.cluster) { AGENT_REPORTS_MS } else { 0 };
            if site.faults.troubled_ms + quiet_ms <= now_ms && has_usable_links(&site.cluster) {
                return site.faults.hold(&mut site.cluster).map(|()| true).map_err(text);
            }
            if give_up_ms <= now_ms {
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
                timeout(READY_WITHIN, agent.readiness()).await.map(|it| it.is_ok())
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
        self.stop(Promise::Tolerance, &victims, stop, serving, &format!("status says `{verdict}`"))
    }

    /// Stops a node if `drain --strict-quorum-check` allows it.
    fn check_drain(&mut self, drained: HostId, serving: Vec<HostId>) -> Result<(), String> {
        let host = self.site().cluster.hosts.get(drained);
        // The last voter may end, but nothing serves then.
        let check = host.and_then(|host| {
            host.ask(|node| async move {
                node.check_end().await.is_ok() && 1 < node.view().voters.len()
            })
        });
        if self.answer(drained, check)? != Some(true) || !self.may_end(drained) {
            return Ok(());
        }
        let stop = |node| Fault::Stop { node };
        self.stop(Promise::Drain, &[drained], stop, serving, "the drain is allowed")
    }

    /// Whether the node on `host` would find its cluster again if it restarted.
    fn may_end(&self, host: HostId) -> bool {
        host != 0 || self.setup.lists_all() || self.setup.storage == Storage::Fsync
    }

    /// Ends the nodes of `victims`, and checks that the other endpoints go on `serving`.
    fn stop(
        &mut self,
        promise: Promise,
        victims: &[HostId],
        fault: impl Fn(Name) -> Fault,
        mut serving: Vec<HostId>,
        because: &str,
    ) -> Result<(), String> {
        let (failover, site) = (self.setup.timing().budget * 3 / 4, self.site());
        let within_us = allow(&site.cluster, failover);
        let mut stopped = Vec::new();
        for host in victims {
            let is_done = site.faults.inflict(&mut site.cluster, &fault(Name(*host)));
            stopped.extend(is_done.map_err(text)?.then_some(*host));
        }
        serving.retain(|host| !stopped.contains(host));
        if stopped.is_empty() || serving.is_empty() {
            return Ok(());
        }
        let mut others = self.running();
        others.retain(|host| !stopped.contains(host));
        // A node that stops in order goes on serving for a moment.
        let due_us = self.now_us + 3 * within_us;
        while self.now_us < due_us && self.running().iter().any(|it| stopped.contains(it)) {
            self.step(true)?;
        }
        let outage = self.await_service(&serving, within_us, 0)?;
        if !others.iter().all(|host| self.running().contains(host)) {
            self.note("the verdict is not tested: another node has ended by itself".to_owned());
            return Ok(());
        }
        self.tested.insert(promise);
        let Some(text) = outage else { return Ok(()) };
        let text =
            format!("{because}, but without {}, {text}", names(&self.site().cluster, &stopped));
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

/// Whether one of the agent's links is cut.
fn is_agent_cut(Cluster { network, setup, .. }: &Cluster) -> bool {
    let is_cut = |node| network.is_cut(setup.nodes, node) || network.is_cut(node, setup.nodes);
    setup.agent && (0..setup.nodes).any(is_cut)
}

/// The verdict must hold once no fault has begun for so long.
const QUIET_MS: u64 = 3000;
/// An agent tries the links that it does not use only every 5 s, so their faults show later.
const AGENT_REPORTS_MS: u64 = 7000;
/// The timeout of `/readyz`.
const READY_WITHIN: Duration = Duration::from_secs(1);
const ALL_CLEAR_US: u64 = 10_000_000;
const LOOK_EVERY_US: u64 = 200_000;
