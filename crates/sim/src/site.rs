//! One cluster of a run, with its faults, its clients, and the checks of each step.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use oracle::{Input, Operation};
use replication::View;

use crate::client::{self, Asking, Client, Lockers};
use crate::cluster::Cluster;
use crate::drawn::Drawn;
use crate::faults::Faults;
use crate::invariants::Invariants;
use crate::network::Network;
use crate::node_process::DISPLACED;
use crate::plan::{Fault, Name, Planned};
use crate::resizer::Aim;
use crate::scenario::{Drill, Load, Scenario, Setup};
use crate::settling::Settling;

pub(crate) struct Site {
    /// Whether clients use this cluster. They use a new one only when it has joined the first.
    pub(crate) is_in_use: bool,
    /// How often the cluster was recovered.
    pub(crate) recoveries: u64,
    /// The replicas of this cluster, and those of its predecessors, whose states differ by the
    /// fence.
    replicas: BTreeSet<u64>,
    given_up: BTreeSet<u64>,
    /// The host on which each replica ran first.
    homes: BTreeMap<u64, usize>,
    pub(crate) cluster: Cluster,
    pub(crate) faults: Faults,
    pub(crate) clients: Vec<Client>,
    /// Only the first cluster has them.
    pub(crate) lockers: Option<Lockers>,
    invariants: Invariants,
    settling: Settling,
    pub(crate) history: Vec<Operation>,
    setup: Setup,
    /// By host: how often its process had been started, so that a restart is noticed.
    starts: Vec<u64>,
    /// When a process was last started.
    started_us: u64,
    /// When the next small items are stored, in microseconds.
    fill_at_us: u64,
    /// When hundreds of clients fetch one value together, in microseconds.
    fetch_at_us: u64,
    /// The workload that an [`Aim`] gives the clients, and its end in milliseconds.
    pub(crate) aimed: Option<(Asking, u64)>,
    /// Whether a client flushes every second. [`Aim::Flush`] turns this off, so that slices have
    /// items.
    flushes_each_second: bool,
    /// How many operations of the history have been looked at.
    checked: usize,
    /// A digest of the terms, roles and applied indices so far.
    pub(crate) roles: u64,
    /// How long cluster time has stood still, because there was no leader for longer than an
    /// election takes.
    pub(crate) still_us: u64,
    /// The newest entry that was applied anywhere, and when it was first seen.
    newest: (u64, u64),
}

impl Site {
    /// Starts the cluster with this number, from 0.
    pub(crate) fn start(
        scenario: &Scenario,
        number: u32,
        network: Network,
    ) -> std::io::Result<Self> {
        let seed = scenario.setup.seed ^ u64::from(number) << 48;
        let setup = Setup { seed, ..scenario.setup.clone() };
        let mut cluster = Cluster::start(setup.clone(), network)?;
        for (host, drift_ppm) in cluster.hosts.iter_mut().zip(&setup.drift_ppm) {
            host.drift_ppm = *drift_ppm;
            // Each cluster has a time of its own.
            host.jump_wall(i64::from(number) * CLOCKS_APART_MS);
        }
        let fills = setup.flushes && setup.load == Load::Mixed && setup.moves.is_none();
        let aims_flush = setup.moves.is_some() && Aim::draw(&scenario.setup) == Some(Aim::Flush);
        let client = |id| Client::new(number * setup.clients + id, &setup);
        Ok(Self {
            is_in_use: number == 0,
            recoveries: 0,
            replicas: BTreeSet::new(),
            given_up: BTreeSet::new(),
            homes: BTreeMap::new(),
            faults: match &scenario.faults {
                Some(planned) => Faults::planned(planned.clone()),
                None => Faults::drawn(Drawn::new(&setup)),
            },
            starts: vec![1; cluster.hosts.len()],
            fill_at_us: if fills { 0 } else { u64::MAX },
            fetch_at_us: if setup.fetches { 0 } else { u64::MAX },
            aimed: None,
            flushes_each_second: setup.flushes && !aims_flush,
            cluster,
            clients: (0..setup.clients).map(client).collect(),
            lockers: (number == 0 && setup.has_lockers()).then(|| Lockers::new(&setup)),
            invariants: Invariants::default(),
            settling: Settling::default(),
            history: Vec::new(),
            setup,
            started_us: 0,
            checked: 0,
            roles: 0,
            still_us: 0,
            newest: (0, 0),
        })
    }

    pub(crate) fn step(&mut self, asking: bool) -> Result<(), String> {
        self.cluster.tick();
        // Runs with distant machines last five times as long.
        let slowness = if self.setup.far { 5 } else { 1 };
        if self.fill_at_us <= self.cluster.now_us
            && let Some(host) = self.cluster.hosts.iter().find(|host| host.is_serving())
        {
            client::fill(&self.cluster, host.id);
            self.fill_at_us = self.cluster.now_us + slowness * FILL_EVERY_US;
        }
        if self.fetch_at_us <= self.cluster.now_us
            && let Some(host) = self.cluster.hosts.iter().rev().find(|host| host.is_serving())
        {
            client::fetch_together(&self.cluster, host.id);
            self.fetch_at_us = self.cluster.now_us + slowness * FETCH_EVERY_US;
        }
        let now_ms = self.cluster.now_ms();
        let asking = match self.aimed {
            _ if !asking || !self.is_in_use => Asking::Nothing,
            Some((aimed, until_ms)) if now_ms < until_ms => aimed,
            _ if self.flushes_each_second && now_ms % 1000 < REST_MS => Asking::AfterFlush,
            _ if self.setup.hurry && self.faults.are_fresh(&self.cluster) => Asking::InAHurry,
            _ => Asking::Calmly,
        };
        for client in &mut self.clients {
            client.run(&self.cluster, asking, &mut self.history)?;
        }
        if let Some(lockers) = &mut self.lockers {
            lockers.run(&self.cluster, asking != Asking::Nothing)?;
        }
        self.watch_processes()?;
        if self.faults.operator.take_beginning() {
            self.invariants.begin_anew();
            self.recoveries += 1;
            if self.setup.moves.is_some() {
                self.given_up.append(&mut self.replicas);
            }
        }
        if self.cluster.now_us.is_multiple_of(CHECK_US) {
            let mut views = self.cluster.views();
            self.cluster.remember(&views);
            views.retain(|(_, view)| !self.given_up.contains(&view.replica));
            self.replicas.extend(views.iter().map(|(_, view)| view.replica));
            let hosts = &self.cluster.hosts;
            let is_stuck = |id: usize| hosts.get(id).is_some_and(|it| !it.stores());
            self.invariants.check(&views, is_stuck)?;
            self.check_learners(&views)?;
            self.watch_time(&views);
            self.check_service()?;
            self.check_reads()?;
            if self.cluster.now_ms() < self.setup.end_ms {
                self.settling.check(&self.faults.done, self.cluster.now_ms(), &views)?;
            }
            self.note_roles(&views);
        }
        Ok(())
    }

    /// Checks that a node which joins again takes the place of its earlier learner. In a group that
    /// is renewed, a host may have had other names.
    fn check_learners(&mut self, views: &[(usize, View)]) -> Result<(), String> {
        for (host, view) in views.iter().filter(|_| !self.setup.renews()) {
            self.homes.entry(view.replica).or_insert(*host);
            let mut seen = BTreeSet::new();
            let mut homes = view.learners.iter().filter_map(|id| self.homes.get(id));
            if let Some(twice) = homes.find(|home| !seen.insert(**home)) {
                return Err(format!("n{} sees n{} as two learners", host + 1, twice + 1));
            }
        }
        Ok(())
    }

    /// Reports a violation if a node ends by itself without a fault that explains it.
    fn watch_processes(&mut self) -> Result<(), String> {
        for id in 0..self.cluster.hosts.len() {
            let Some(host) = self.cluster.hosts.get_mut(id) else { continue };
            if let Some(why) = host.take_end(&self.setup) {
                if host.is_up() {
                    self.invariants.started(id);
                }
                self.faults.note(&self.cluster, format!("{:?} {why}", Name(id)));
                let was_given_up = why.contains("silent for too long");
                // A command that is still under way names the node, and removes its next replica.
                let is_by_command = was_given_up && !self.faults.operator.is_removing(id);
                let was_removed =
                    (why == "removed" || is_by_command) && self.cluster.take_removed(id);
                // The real program restarts itself with an empty state in this case.
                let has_voted = why.contains("was never formed");
                let is_known = was_removed || has_voted || was_given_up || why == DISPLACED;
                if !is_known && !self.cluster.is_excused(id) {
                    return Err(format!("n{} ended by itself: {why}", id + 1));
                }
                let is_copy = self.cluster.hosts.get(id).is_some_and(|host| host.copy_of.is_some());
                let is_damaged = why.starts_with("did not start") && self.cluster.is_forgotten(id);
                let is_succeeded = why.contains("has replaced this node's cluster")
                    || why.contains("does not fit its cluster");
                let forgets = self.cluster.forgets(false);
                if was_removed || has_voted || is_copy || is_damaged || is_succeeded || forgets {
                    // As the messages say: remove the data directory, come back as a new replica.
                    if let Some(host) = self.cluster.hosts.get_mut(id) {
                        host.wipe();
                    }
                    self.cluster.lose(id);
                }
                if was_removed && self.cluster.leave(id) {
                    continue;
                }
                self.faults.restart_soon(&self.cluster, Name(id));
            }
            if let Some(what) =
                self.setup.renews().then(|| self.cluster.watch_standby(id)).flatten()
            {
                self.faults.note(&self.cluster, format!("{:?} {what}", Name(id)));
            }
            let host = self.cluster.hosts.get(id);
            let taken = host.map_or(0, |host| host.most_taken);
            let imported = if self.setup.imports { 4 * client::IMPORTED_LEN } else { 0 };
            if MEMORY_MAX + imported < taken && self.setup.drill != Some(Drill::NarrowLink) {
                return Err(format!("n{} took {taken} bytes of memory at once", id + 1));
            }
            let starts = host.map_or(0, |host| host.starts);
            if let Some(known) = self.starts.get_mut(id).filter(|known| **known != starts) {
                (*known, self.started_us) = (starts, self.cluster.now_us);
                self.invariants.started(id);
            }
        }
        for host in self.cluster.take_lost() {
            self.invariants.lost(host);
        }
        Ok(())
    }

    fn watch_time(&mut self, views: &[(usize, View)]) {
        let newest = views.iter().map(|(_, view)| view.applied).max().unwrap_or(0);
        if newest != self.newest.0 {
            self.newest = (newest, self.cluster.now_us);
        } else if self.newest.1 + ELECTION_US < self.cluster.now_us {
            self.still_us += CHECK_US;
        }
    }

    /// Checks that no read waits for a slow disk while nothing else is wrong.
    fn check_reads(&mut self) -> Result<(), String> {
        let fault_us = self.faults.done.last().map_or(0, |last| last.ms * 1000);
        let calm_us = fault_us.max(self.started_us) + CALM_US;
        let checked = std::mem::replace(&mut self.checked, self.history.len());
        let slow = self.history.iter().skip(checked).find(|operation| {
            let took_us = operation.return_us.map_or(0, |at| at - operation.call_us);
            let reads = matches!(operation.input, Input::Get | Input::Gets);
            reads && calm_us < operation.call_us && READ_US < took_us
        });
        match slow {
            Some(read) if self.setup.drill == Some(Drill::SlowDisks) => {
                Err(format!("a read waits for the disks: {read:?}"))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Checks that a connected majority writes entries again soon after a fault.
    fn check_service(&mut self) -> Result<(), String> {
        let gap_us = match self.setup.drill {
            Some(Drill::PartialLinks) => 2_000_000,
            // Two votes and an entry are synced, each behind one sync that is under way.
            Some(Drill::SlowDisks) => 1_000_000 + 6000 * self.setup.disk_ms,
            Some(Drill::Standstill) => 1_000_000,
            Some(Drill::ClockAhead) => return self.check_transfer(),
            Some(Drill::Storm) => return self.check_fleet(),
            Some(Drill::ReusedAddress) => return self.cluster.check_stranger(),
            Some(Drill::BulkWriter | Drill::NamedNodes) => return self.check_founders(),
            Some(
                Drill::Heir
                | Drill::LastCopies
                | Drill::LongSyncs
                | Drill::Removal
                | Drill::Power
                | Drill::Transfer
                | Drill::LatePackets
                | Drill::WrongDates
                | Drill::Disks
                | Drill::Stops
                | Drill::Recovery
                | Drill::NarrowLink
                | Drill::Backlog
                | Drill::StaleMap
                | Drill::Sick,
            )
            | None => return Ok(()),
        };
        let last_us = self.faults.done.last().map_or(self.cluster.now_us, |last| last.ms * 1000);
        if self.setup.drill == Some(Drill::Standstill) && last_us + gap_us < self.cluster.now_us {
            self.check_accepting()?;
        }
        let since_us = last_us.max(self.newest.1);
        // A leader without requests writes an entry each second.
        if self.cluster.now_us <= since_us + gap_us + 1_000_000 {
            return Ok(());
        }
        let (ms, nodes) = (gap_us / 1000, self.describe());
        Err(format!("nothing was written for {ms} ms, although a majority is whole\n{nodes}"))
    }

    /// Checks that a transfer of leadership to a named node succeeds.
    fn check_transfer(&self) -> Result<(), String> {
        if let Some(&Planned { ms, fault: Fault::MoveLeaderTo { node } }) = self.faults.done.last()
            && ms + TRANSFER_MS < self.cluster.now_ms()
            && self.cluster.leader() != Some(node.0)
        {
            return Err(format!("{node:?} does not lead after a transfer\n{}", self.describe()));
        }
        Ok(())
    }

    /// Checks that the first three machines are the voters again before the drill's load ends.
    fn check_founders(&self) -> Result<(), String> {
        if self.cluster.now_ms() != self.setup.end_ms {
            return Ok(());
        }
        let mut voters = self.cluster.intact_voters();
        voters.sort_unstable();
        if voters == [0, 1, 2] {
            return Ok(());
        }
        let voters: Vec<_> = voters.into_iter().map(Name).collect();
        Err(format!("the voters that serve are {voters:?}\n{}", self.describe()))
    }

    /// Checks that all agents got back in soon after the last fault.
    fn check_fleet(&mut self) -> Result<(), String> {
        if self.cluster.now_ms() == self.setup.end_ms
            && let Some((agent, last)) = self.cluster.agent.as_ref().zip(self.faults.done.last())
        {
            let outage = agent.fleet.check_back(Duration::from_millis(last.ms))?;
            self.faults.note(&self.cluster, format!("the fleet's pages failed for {outage:?}"));
        }
        Ok(())
    }

    /// Checks that no node refuses clients.
    fn check_accepting(&self) -> Result<(), String> {
        let closed = self.cluster.hosts.iter().find(|host| host.refuses_clients());
        closed.map_or(Ok(()), |host| {
            Err(format!("{} turns clients away, although all nodes are up", host.name()))
        })
    }

    fn note_roles(&mut self, views: &[(usize, View)]) {
        for (host, view) in views {
            let View { term, last_index, committed, applied, serving, .. } = view;
            tracing::info!(target: "views", term, last_index, committed, applied, serving, "{:?}", Name(*host));
            for number in [*host as u64, view.term, u64::from(view.leads), view.applied] {
                self.roles = fold(self.roles, &number.to_le_bytes());
            }
        }
    }

    /// The reason why the cluster is not whole.
    pub(crate) fn unmet_condition(&self) -> Option<String> {
        let views = self.cluster.views();
        if views.len() < self.cluster.size() {
            return Some(format!("{} nodes are up", views.len()));
        }
        if views.len() < self.setup.voters {
            return Some(format!("{} of {} machines have a copy", views.len(), self.setup.voters));
        }
        let replicas = views.iter().map(|(_, view)| view.replica).collect();
        for (host, view) in &views {
            let name = host + 1;
            if !view.serving {
                return Some(format!("n{name} does not serve: {view:?}"));
            }
            if view.state_version != engine::STATE_VERSION {
                return Some(format!("n{name} stays at state version {}", view.state_version));
            }
            if !view.settled || view.voters != replicas {
                return Some(format!("n{name} sees the voters {:?} of {replicas:?}", view.voters));
            }
        }
        self.faults.operator.unfinished(&self.cluster)
    }

    /// One line for each node.
    pub(crate) fn describe(&self) -> String {
        let views = self.cluster.views().into_iter();
        let lines = views.map(|(host, view)| {
            let View { replica, term, leads, leader, last_index, applied, serving, .. } = view;
            let name = host + 1;
            format!(
                "n{name}: replica {replica}, term {term}, leads {leads}, leader {leader:?}, last \
                 {last_index}, applied {applied}, serving {serving}"
            )
        });
        lines.collect::<Vec<_>>().join("\n")
    }
}

fn fold(digest: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(digest ^ 0xcbf2_9ce4_8422_2325, |digest, byte| {
        (digest ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

/// The pause of all writers in every second, after a flush.
const REST_MS: u64 = 150;
const FILL_EVERY_US: u64 = 1_100_000;
const FETCH_EVERY_US: u64 = 2_500_000;
/// Memory that a node may take in one tick: hundreds of replies with a large value would need more.
const MEMORY_MAX: u64 = 20_000_000;
/// The time after a fault by which its elections are over.
const CALM_US: u64 = 2_500_000;
/// The limit for a read: longer than a barrier, and shorter than a slow sync.
const READ_US: u64 = 15_000;
const TRANSFER_MS: u64 = 1000;
const CHECK_US: u64 = 10_000;
/// The oracle allows for cluster time that stands still for so long in any case.
const ELECTION_US: u64 = 200_000;
const CLOCKS_APART_MS: i64 = 600_000;
