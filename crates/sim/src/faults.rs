//! Faults: what can go wrong in a cluster, and the executor that does it at its time.
//!
//! ```text
//!   seed ──▶ Drawn ──┐
//!                    ├──▶ planned ──▶ Faults::carry_out ──▶ Cluster
//!   file ────────────┘                        └──▶ done, which a file keeps
//! ```
//!
//! A [`Fault`] has all of its parameters, and carrying it out draws nothing. So a file of faults
//! gives the same history as the seed that it was saved from, also after the seed draws others.

mod bearable;

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use replication::Node;

use crate::client;
use crate::cluster::Cluster;
use crate::drawn::Drawn;
use crate::host::{DiskPace, Host};
use crate::network::{HostId, LinkQuality, Network};
use crate::operator::Operator;
use crate::plan::{Fault, Name, Planned, Sickness};

/// Carries out faults, each at its time.
pub struct Faults {
    /// The source of further faults; `None` if all faults come from a file.
    drawn: Option<Drawn>,
    planned: Vec<Planned>,
    are_over: bool,
    /// The hosts whose node is not started again when it ends.
    stay_down: BTreeSet<HostId>,
    /// When the last fault began or a process ended, in milliseconds.
    pub troubled_ms: u64,
    /// Whether all machines are off, and stay so until [`Faults::switch_on`].
    is_off: bool,
    /// The simulated operator. All faults wait while the operator recovers the cluster.
    pub operator: Operator,
    /// The faults that were carried out until all of them ended.
    pub done: Vec<Planned>,
    /// A readable log of faults and other events, with the time in milliseconds.
    pub log: Vec<(u64, String)>,
}

impl Faults {
    /// Faults that are drawn while the cluster runs.
    pub fn drawn(drawn: Drawn) -> Self {
        Self { drawn: Some(drawn), ..Self::planned(Vec::new()) }
    }

    /// Faults from a fixed list.
    pub fn planned(planned: Vec<Planned>) -> Self {
        let (drawn, are_over, operator) = (None, false, Operator::default());
        Self {
            drawn,
            planned,
            are_over,
            stay_down: BTreeSet::new(),
            troubled_ms: 0,
            is_off: false,
            operator,
            done: Vec::new(),
            log: Vec::new(),
        }
    }

    /// Runs the operator, and carries out the faults that are due.
    ///
    /// # Errors
    ///
    /// If a process cannot have a runtime, or a fault names a node that does not exist.
    pub fn run(&mut self, cluster: &mut Cluster) -> Result<()> {
        if self.is_off {
            return Ok(());
        }
        for told in self.operator.run(cluster)? {
            self.note(cluster, told);
        }
        if self.operator.is_recovering() {
            return Ok(());
        }
        self.run_planned(cluster)?;
        if let Some(drawn) = &mut self.drawn
            && !self.are_over
        {
            self.planned.extend(drawn.next(cluster));
            self.run_planned(cluster)?;
        }
        Ok(())
    }

    fn run_planned(&mut self, cluster: &mut Cluster) -> Result<()> {
        // A fault of the same tick may have begun a recovery, which no further fault may disturb.
        while !self.operator.is_recovering()
            && let Some(due) = self.planned.iter().position(|next| next.ms <= cluster.now_ms())
        {
            let Planned { fault, .. } = self.planned.remove(due);
            // A file lists only faults that were tolerable when they were recorded.
            if fault.is_bearable(cluster, self.drawn.is_some()) {
                self.carry_out(cluster, &fault).with_context(|| format!("{fault:?}"))?;
            }
        }
        Ok(())
    }

    /// Draws no further faults, and lets some of the present ones last.
    pub fn wane(&mut self, cluster: &Cluster) {
        if let Some(drawn) = &mut self.drawn {
            drawn.wane(cluster, &mut self.planned);
        }
    }

    /// Keeps all faults as they are: nothing more is carried out by plan, and no node is restarted.
    /// Only a suspended machine resumes, because its clock must not fall far behind.
    ///
    /// # Errors
    ///
    /// If a process cannot have a runtime.
    pub fn hold(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.run_planned(cluster)?;
        self.planned.clear();
        (self.are_over, self.stay_down) = (true, (0..cluster.hosts.len()).collect());
        let suspended = cluster.hosts.iter_mut().filter(|host| host.is_suspended());
        suspended.for_each(|host| host.resume(cluster.now_us));
        Ok(())
    }

    /// Carries out a fault now, unless the cluster cannot tolerate it. Returns whether it has.
    ///
    /// # Errors
    ///
    /// If a process cannot have a runtime.
    pub fn inflict(&mut self, cluster: &mut Cluster, fault: &Fault) -> Result<bool> {
        let is_bearable = fault.is_bearable(cluster, true);
        if is_bearable {
            self.carry_out(cluster, fault)?;
        }
        Ok(is_bearable)
    }

    /// Ends the faults of `hosts` and of the links among them. Long round trips are no fault.
    ///
    /// # Errors
    ///
    /// If a process cannot have a runtime.
    pub fn heal_among(&mut self, cluster: &mut Cluster, hosts: &[HostId]) -> Result<()> {
        let names: Vec<_> = hosts.iter().copied().map(Name).collect();
        self.note(cluster, format!("the faults among {names:?} end, and all others stay"));
        cluster.network.heal_among(hosts);
        if !has_usable_links(cluster) {
            cluster.network.set_link_quality(cluster.setup.calm());
        }
        for host in hosts {
            self.stay_down.remove(host);
            repair_host(cluster, *host);
            cluster.start_host(*host)?;
        }
        Ok(())
    }

    /// Ends all faults. From now on nodes are started when they end, and nothing else is done.
    ///
    /// # Errors
    ///
    /// If a process cannot have a runtime.
    pub fn heal(&mut self, cluster: &mut Cluster) -> Result<()> {
        if self.is_off {
            return Ok(());
        }
        self.run_planned(cluster)?;
        self.planned.clear();
        self.are_over = true;
        self.stay_down.clear();
        self.note(cluster, "all faults end".to_owned());
        repair(cluster);
        for id in 0..cluster.hosts.len() {
            if !cluster.is_away(id) {
                cluster.start_host(id)?;
            }
        }
        Ok(())
    }

    /// Kills all processes, whose disks must keep everything. `None` while a torn power loss waits
    /// for its completion, without which the disk would fail for ever.
    pub fn switch_off(&mut self, cluster: &mut Cluster) -> Option<()> {
        if self.planned.iter().any(|it| matches!(it.fault, Fault::PowerLoss { .. })) {
            return None;
        }
        self.note(cluster, "all machines are switched off".to_owned());
        self.planned.clear();
        repair(cluster);
        cluster.hosts.iter_mut().for_each(|host| host.crash(false));
        self.is_off = true;
        Some(())
    }

    /// Ends [`Faults::switch_off`], and all faults.
    ///
    /// # Errors
    ///
    /// If a process cannot have a runtime.
    pub fn switch_on(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.is_off = false;
        self.heal(cluster)
    }

    /// Whether the last fault is so recent that the cluster may still be reacting.
    pub fn are_fresh(&self, cluster: &Cluster) -> bool {
        let last = self.done.last().filter(|_| !self.are_over);
        last.is_some_and(|last| cluster.now_ms() < last.ms + FRESH_MS)
    }

    /// Adds an event to the log.
    pub fn note(&mut self, cluster: &Cluster, what: String) {
        self.log.push((cluster.now_ms(), what));
    }

    /// Schedules a fault, which is skipped if the cluster cannot tolerate it when it is due.
    pub fn plan(&mut self, ms: u64, fault: Fault) {
        self.planned.push(Planned { ms, fault });
    }

    /// Plans the start of a node that is down, whatever ended it.
    pub fn restart_soon(&mut self, cluster: &Cluster, node: Name) {
        self.troubled_ms = cluster.now_ms();
        let goes_on = cluster.hosts.get(node.0).is_some_and(Host::has_agent);
        if goes_on || cluster.is_away(node.0) || self.stay_down.contains(&node.0) {
            return;
        }
        let down_ms = match &mut self.drawn {
            _ if self.are_over => DOWN_MS / 2,
            Some(drawn) => drawn.down_ms(),
            // A replayed file lists the restart itself.
            None => return,
        };
        let start = Fault::Start { node };
        if self.planned.iter().any(|next| next.fault == start) {
            return;
        }
        self.planned.push(Planned { ms: cluster.now_ms() + down_ms, fault: start });
    }

    /// Carries out a fault now, whether or not the simulator would have dared to.
    pub(crate) fn carry_out(&mut self, cluster: &mut Cluster, fault: &Fault) -> Result<()> {
        if let Fault::Start { node } = fault
            && host(cluster, *node)?.is_up()
        {
            return Ok(());
        }
        self.note(cluster, format!("{fault:?}"));
        if !self.are_over {
            self.done.push(Planned { ms: cluster.now_ms(), fault: fault.clone() });
        }
        if !fault.is_repair() {
            self.troubled_ms = cluster.now_ms();
        }
        self.apply(cluster, fault)
    }

    fn apply(&mut self, cluster: &mut Cluster, fault: &Fault) -> Result<()> {
        let now_us = cluster.now_us;
        match *fault {
            Fault::Kill { node } => self.crash(cluster, node, false)?,
            Fault::PowerLoss { node } => self.crash(cluster, node, true)?,
            Fault::Stop { node } => stop(cluster, node),
            Fault::StopTogether { ref nodes } => nodes.iter().for_each(|node| stop(cluster, *node)),
            Fault::StopVoters { for_good } => stop_voters(cluster, for_good),
            Fault::KillStopping => self.kill_stopping(cluster)?,
            Fault::TornPowerLoss { node, change } => tear(cluster, node, change)?,
            Fault::Start { node } => cluster.start_host(node.0)?,
            Fault::Wipe { node } => wipe(cluster, node)?,
            Fault::TakeImage { node } => host(cluster, node)?.files.take_image(),
            Fault::SetBack { node } => self.set_back(cluster, node)?,
            Fault::CutShort { node, file } => self.cut_short(cluster, node, file)?,
            Fault::CopyDisk { node, of } => copy_disk(cluster, node, of)?,
            Fault::FlipBit { node, file, bit } => self.flip_bit(cluster, node, file, bit)?,
            Fault::Cut { ref from, ref to } => sever(cluster, from, to, Network::cut),
            Fault::Block { ref from, ref to } => sever(cluster, from, to, Network::block),
            Fault::CostlyHandshakes { cost_ms } => {
                cluster.network.charge_handshakes(cost_ms * 1000)
            }
            Fault::HealLinks => cluster.network.heal(),
            Fault::Pause { node } => pause(host(cluster, node)?, now_us),
            Fault::Freeze { node, polls } => freeze(cluster, node, polls),
            Fault::Resume { node } => cluster.resume(node.0),
            Fault::Suspend { node } => host(cluster, node)?.suspend(now_us),
            Fault::WallJump { node, by_ms } => host(cluster, node)?.jump_wall(by_ms),
            Fault::JumpAhead { node, by_ms } => host(cluster, node)?.jump_ahead(now_us, by_ms),
            Fault::Rename { node, ref to } => {
                self.crash(cluster, node, false)?;
                host(cluster, node)?.renamed = Some(to.clone());
            }
            Fault::Move { node, place } => {
                self.crash(cluster, node, false)?;
                cluster.network.move_host(node.0, place);
            }
            Fault::PassAddress { node } => cluster.pass_address(node)?,
            Fault::DiskPace { node, least_us, most_us } => {
                host(cluster, node)?.disk = DiskPace { least_us, most_us };
            }
            Fault::StallSyncs { node } => host(cluster, node)?.is_stalled = true,
            Fault::ResumeSyncs { node } => host(cluster, node)?.is_stalled = false,
            Fault::FullDisk { node } => fill(cluster, node)?,
            Fault::FreeDisk { node } => host(cluster, node)?.files.set_capacity(None),
            Fault::SyncFailure { node } => {
                host(cluster, node)?.files.fail_sync();
                cluster.excuse(node.0, EXCUSE_US);
            }
            Fault::LinkQuality { least_us, most_us, loss_per_mille } => cluster
                .network
                .set_link_quality(LinkQuality { latency_us: (least_us, most_us), loss_per_mille }),
            Fault::Bandwidth { node, mbit } => throttle(cluster, node, mbit),
            Fault::Sick { ref nodes, how } => {
                nodes.iter().for_each(|node| infect(cluster, *node, how))
            }
            Fault::MoveLeader { asked } => transfer(host(cluster, asked)?, None),
            Fault::MoveLeaderTo { node } => transfer(host(cluster, node)?, Some(node.into())),
            Fault::RemoveMember { asked, node } => self.operator.remove(cluster, asked.0, node.0),
            Fault::RetireMember { asked, node } => self.operator.retire(cluster, asked.0, node.0),
            Fault::AddMember { asked, node } => self.operator.add(cluster, asked.0, node.0)?,
            Fault::ReplaceMember { asked, old, new } => {
                self.operator.replace(cluster, asked.0, old.0, new.0)?;
            }
            Fault::Import { node } => client::import(cluster, node.0),
            Fault::Launch { node } => cluster.launch(node.0)?,
            Fault::Terminate { node, gracefully } => self.terminate(cluster, node, gracefully)?,
            Fault::Disaster { survivor } => self.strike(cluster, survivor)?,
        }
        Ok(())
    }

    fn terminate(&mut self, cluster: &mut Cluster, node: Name, gracefully: bool) -> Result<()> {
        cluster.terminate(node.0);
        self.planned.retain(|next| next.fault != Fault::Start { node });
        if gracefully && host(cluster, node)?.node().is_some() {
            stop(cluster, node);
            return Ok(());
        }
        self.crash(cluster, node, true)
    }

    fn kill_stopping(&mut self, cluster: &mut Cluster) -> Result<()> {
        let stopping = cluster.hosts.iter().filter(|host| host.is_up() && host.is_stopping);
        let stopping: Vec<_> = stopping.map(|host| Name(host.id)).collect();
        stopping.into_iter().try_for_each(|node| self.crash(cluster, node, false))
    }

    fn set_back(&mut self, cluster: &mut Cluster, node: Name) -> Result<()> {
        self.crash(cluster, node, false)?;
        host(cluster, node)?.files.set_back();
        lose(cluster, node);
        Ok(())
    }

    fn cut_short(&mut self, cluster: &mut Cluster, node: Name, file: u64) -> Result<()> {
        self.crash(cluster, node, false)?;
        let shorter = host(cluster, node)?.files.cut_short(file);
        lose(cluster, node);
        self.note(cluster, format!("cut short: {}", shorter.unwrap_or_default()));
        Ok(())
    }

    fn flip_bit(&mut self, cluster: &mut Cluster, node: Name, file: u64, bit: u64) -> Result<()> {
        let damaged = host(cluster, node)?.files.flip_bit(file, bit);
        cluster.forget(node.0);
        cluster.excuse(node.0, EXCUSE_US);
        self.note(cluster, format!("damaged: {}", damaged.unwrap_or_default()));
        Ok(())
    }

    /// Cuts the power of all hosts but `survivor`, and starts the recovery. Unless the setup allows
    /// lost writes, the survivor is the leader and has every acknowledged write.
    fn strike(&mut self, cluster: &mut Cluster, survivor: Name) -> Result<()> {
        repair(cluster);
        for id in (0..cluster.hosts.len()).filter(|id| *id != survivor.0) {
            if cluster.setup.loses_writes() {
                // Killing the process first drops its packets in flight, so that the survivor lags.
                host(cluster, Name(id))?.crash(false);
            }
            host(cluster, Name(id))?.crash(true);
            cluster.forget(id);
            if cluster.forgets_on(id, true) {
                cluster.lose(id);
            }
            // The node exits when it learns of the new cluster, and then starts afresh.
            cluster.excuse(id, DISASTER_EXCUSE_US);
        }
        self.operator.recover(cluster, survivor.0)
    }

    fn crash(&mut self, cluster: &mut Cluster, node: Name, power: bool) -> Result<()> {
        host(cluster, node)?.crash(power);
        if cluster.forgets_on(node.0, power) {
            cluster.forget(node.0);
            cluster.lose(node.0);
        }
        self.restart_soon(cluster, node);
        Ok(())
    }
}

/// Whether the links are as good as the product needs them: no loss, and a round trip of 60 ms at
/// most, unless the timeouts are set for more.
pub(crate) fn has_usable_links(cluster: &Cluster) -> bool {
    let links = cluster.network.link_quality();
    links == cluster.setup.calm() || links.loss_per_mille == 0 && links.latency_us.1 <= 30_000
}

fn sever(cluster: &Cluster, from: &[Name], to: &[Name], how: fn(&Network, HostId, HostId)) {
    for (from, to) in from.iter().flat_map(|from| to.iter().map(move |to| (from, to))) {
        how(&cluster.network, from.0, to.0);
    }
}

fn stop_voters(cluster: &mut Cluster, for_good: bool) {
    for host in cluster.intact_voters() {
        if for_good {
            cluster.terminate(host);
        }
        stop(cluster, Name(host));
        // The last copies wait for as long as it takes.
        cluster.excuse(host, cluster.setup.end_ms * 1000);
    }
}

fn pause(host: &mut Host, now_us: u64) {
    host.paused_us.get_or_insert(now_us);
}

fn freeze(cluster: &Cluster, node: Name, polls: u32) {
    match cluster.hosts.get(node.0) {
        Some(host) => host.freeze_after(polls),
        None => cluster.agent.iter().for_each(|agent| agent.process.freeze_after(polls)),
    }
}

fn throttle(cluster: &mut Cluster, node: Name, mbit: usize) {
    cluster.network.set_bandwidth(node.0, mbit);
    cluster.under_test = Some(node.0);
}

fn infect(cluster: &mut Cluster, node: Name, how: Sickness) {
    let Some(host) = cluster.hosts.get_mut(node.0) else { return };
    match how {
        Sickness::Loss => cluster.network.impair(node.0, 0, 50),
        Sickness::Delay => cluster.network.impair(node.0, 12_000, 0),
        Sickness::Pauses | Sickness::Quota => host.starved = Some(how),
        Sickness::Syncs => host.disk = DiskPace { least_us: 100_000, most_us: 100_000 },
        Sickness::LongSyncs => host.disk = DiskPace { least_us: 600_000, most_us: 1_300_000 },
    }
}

/// Starts a transfer of leadership. The invariants hold whether or not it succeeds.
fn transfer(asked: &Host, to: Option<String>) {
    drop(asked.ask(|node: Node| async move { node.move_leader(to).await.is_ok() }));
}

fn fill(cluster: &mut Cluster, node: Name) -> Result<()> {
    let files = &host(cluster, node)?.files;
    files.set_capacity(Some(files.largest_dir_len()));
    cluster.excuse(node.0, EXCUSE_US);
    Ok(())
}

fn wipe(cluster: &mut Cluster, node: Name) -> Result<()> {
    host(cluster, node)?.wipe();
    lose(cluster, node);
    Ok(())
}

/// Restarts `node` with the disk of `of`, so that two nodes share one name and replica id.
fn copy_disk(cluster: &mut Cluster, node: Name, of: Name) -> Result<()> {
    let original = host(cluster, of)?;
    let (files, name) = (original.files.clone(), original.name());
    let machine = host(cluster, node)?;
    machine.crash(false);
    machine.files.copy_from(&files);
    machine.copy_of = Some(name);
    lose(cluster, node);
    Ok(cluster.start_host(node.0)?)
}

/// Notes that the files of `node` have lost state, so that its replica id must not be used again.
fn lose(cluster: &mut Cluster, node: Name) {
    cluster.forget(node.0);
    cluster.lose(node.0);
    cluster.excuse(node.0, EXCUSE_US);
}

fn tear(cluster: &mut Cluster, node: Name, change: u64) -> Result<()> {
    host(cluster, node)?.files.lose_power_after(change);
    if cluster.forgets(true) {
        cluster.doom(node.0);
    }
    cluster.excuse(node.0, TORN_EXCUSE_US);
    Ok(())
}

/// Ends all faults of links and disks, and resumes paused hosts. Starts no process.
fn repair(cluster: &mut Cluster) {
    cluster.network.heal();
    cluster.network.set_link_quality(cluster.setup.calm());
    (0..cluster.network.hosts()).for_each(|host| repair_host(cluster, host));
}

/// Ends the faults of the machine of a node or the agent, and of its own link.
fn repair_host(cluster: &mut Cluster, id: HostId) {
    cluster.network.set_bandwidth(id, cluster.setup.mbit);
    cluster.network.impair(id, 0, 0);
    cluster.resume(id);
    if let Some(host) = cluster.hosts.get_mut(id) {
        (host.disk, host.starved, host.is_stalled) = (DiskPace::usual(&cluster.setup), None, false);
        host.files.set_capacity(None);
        host.files.repair_sync();
    }
}

/// Shuts a node down, as SIGTERM does.
fn stop(cluster: &mut Cluster, name: Name) {
    if cluster.hosts.get_mut(name.0).is_some_and(Host::stop) {
        cluster.excuse(name.0, STOP_EXCUSE_US);
        if cluster.forgets(false) {
            cluster.doom(name.0);
        }
    }
}

fn host(cluster: &mut Cluster, node: Name) -> Result<&mut Host> {
    cluster.hosts.get_mut(node.0).context("there is no such node")
}

/// The time after a fault within which elections, membership changes and a slow sync finish.
const FRESH_MS: u64 = 300;
/// How long a node is down at most.
pub const DOWN_MS: u64 = 2000;
/// The longest time from `TornPowerLoss` to the `PowerLoss` that completes it.
pub const TORN_WITHIN_MS: u64 = 300;
/// The longest time that a shutdown may take, when the peers are distant and unreachable.
const STOP_EXCUSE_US: u64 = 50_000_000;
const DISASTER_EXCUSE_US: u64 = 60_000_000;
/// How long after a fault of its disk a node may still end because of it.
const EXCUSE_US: u64 = 20_000_000;
const TORN_EXCUSE_US: u64 = TORN_WITHIN_MS * 1000 + 3_000_000;
