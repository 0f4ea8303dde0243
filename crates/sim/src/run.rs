//! One run: clusters under faults, and the promises that they must keep.
//!
//! ```text
//!   faults ──▶ audit of the verdict ──▶ a quorum is healed ──▶ all is healed ──▶ the history
//! ```
//!
//! Each key's history needs an order that explains every reply and preserves pipeline order;
//! `--porcupine` adds Porcupine as a second checker. Runs that evict items or recover from a
//! lagging node skip this, but still check Raft's invariants and the digests. A request to an
//! endpoint that then stays frozen for the operation budget plus 1.1 s must not take effect
//! afterwards. On counters that only rise, pipeline order is also checked across keys.
//!
//! A run omits a check whose premise fails; the summary counts the runs that made each check.

mod audit;
mod liveness;
mod service;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::panic::AssertUnwindSafe;

use anyhow::{Result, anyhow};
use canary::Canary;
use engine::Backend as _;
use oracle::{Input, Limits, Operation, Verdict};

use crate::client::{Client, Reader};
use crate::cluster::TICK_US;
use crate::network::Network;
use crate::panics;
use crate::plan::{Fault, Planned};
use crate::promise::Promise;
use crate::resizer::Resizer;
use crate::rng::Draw;
use crate::scenario::{Load, Scenario, Setup};
use crate::site::Site;

/// The result of a run.
#[derive(Debug, Default)]
pub struct Report {
    /// Operations in the history.
    pub operations: usize,
    /// A hash of the run, equal for two runs of one scenario.
    pub digest: u64,
    /// The faults that were carried out.
    pub faults: Vec<Planned>,
    /// The events of the run, with the time in milliseconds.
    pub log: Vec<(u64, String)>,
    /// All operations.
    pub history: Vec<Operation>,
    /// The error in expiry times that the oracle allows; `None` if the oracle cannot judge the
    /// history, because items may be evicted or writes lost.
    pub clock_slack_us: Option<u64>,
    /// The invariant that does not hold, if there is one.
    pub violation: Option<String>,
    /// The promises that the run could put to the test.
    pub tested: BTreeSet<Promise>,
}

struct Run {
    setup: Setup,
    network: Network,
    sites: Vec<Site>,
    resizer: Option<Resizer>,
    /// The last reads, and in the end all operations.
    history: Vec<Operation>,
    now_us: u64,
    /// Makes the choices that follow the last drawn fault.
    draw: Draw,
    tested: BTreeSet<Promise>,
}

/// Runs a scenario, with the bug `canary` planted if given. Every failure becomes a violation in
/// the report, including a panic of the simulation itself.
pub fn run(scenario: &Scenario, canary: Option<Canary>) -> Report {
    canary::plant(canary);
    panics::begin(&scenario.options);
    let result = std::panic::catch_unwind(AssertUnwindSafe(|| run_whole(scenario)));
    let result = result.unwrap_or_else(|_| Err(anyhow!("the simulation panicked")));
    let mut report = result.unwrap_or_else(|error| Report {
        violation: Some(format!("{error:#}")),
        ..Report::default()
    });
    if let Some(panic) = panics::end() {
        report.violation = Some(format!("panic: {panic}"));
    }
    report
}

fn run_whole(scenario: &Scenario) -> Result<Report> {
    let setup = scenario.setup.clone();
    replication::seed_thread(setup.seed ^ 0x7261_6674);
    let clusters = setup.moves.map_or(1, |moves| moves.clusters);
    let hosts = setup.nodes + usize::from(setup.agent);
    let mut network = Network::new(setup.seed ^ 0x006e_6574, clusters * hosts);
    // The machines of an autoscaling group have only the group's name.
    network.has_names = setup.dns.is_some() && !setup.renews();
    let networks = (0..clusters).map(|at| network.of_hosts(at * hosts..(at + 1) * hosts));
    let sites = (0..).zip(networks).map(|(number, hosts)| Site::start(scenario, number, hosts));
    let sites = sites.collect::<Result<_, _>>()?;
    let resizer = setup.moves.map(|_| Resizer::new(&setup, network.clone()));
    let (draw, (history, tested)) = (Draw::new(setup.seed, 0x656e), Default::default());
    let mut run = Run { setup, network, sites, resizer, history, now_us: 0, draw, tested };
    let lived = run.live();
    let (mut faults, mut log) = (Vec::new(), Vec::new());
    for (name, site) in ('A'..).zip(&mut run.sites) {
        site.clients.iter_mut().for_each(|client| client.finish(&mut site.history));
        run.history.append(&mut site.history);
        let most = site.cluster.hosts.iter().map(|host| host.most_taken).max().unwrap_or(0);
        site.faults.note(&site.cluster, format!("at most {most} bytes of memory in one tick"));
        faults.append(&mut site.faults.done);
        let named = |what| if clusters == 1 { what } else { format!("{name}: {what}") };
        log.extend(site.faults.log.drain(..).map(|(ms, what)| (ms, named(what))));
    }
    log.sort_by_key(|(ms, _)| *ms);
    run.history.sort_by_key(|operation| operation.call_us);
    Ok(Report {
        operations: run.history.len(),
        digest: run.digest(),
        faults,
        log,
        clock_slack_us: run.clock_slack_us(),
        violation: lived.err().or_else(|| run.judge()),
        history: run.history,
        tested: run.tested,
    })
}

impl Run {
    /// Runs all phases. An error is a violation.
    fn live(&mut self) -> Result<(), String> {
        let is_recovering = |site: &Site| site.faults.operator.is_recovering();
        while self.now_us < self.setup.end_ms * 1000 || self.sites.iter().any(is_recovering) {
            self.step(true)?;
        }
        self.site().cluster.prolong_excuses(HEAL_US);
        if self.setup.audits {
            self.audit()?;
        }
        if !self.resizer.as_ref().is_some_and(Resizer::has_lost_cluster) {
            self.heal_from(1)?;
            self.check_liveness()?;
        }
        self.heal_from(0)?;
        if self.setup.renews() {
            self.check_renewal()?;
        }
        // A node cannot catch up with a leader that is just as slow, and always busy.
        self.step_until(!self.setup.saturates_cpus(), |run| {
            // The views of all nodes are too expensive for every tick.
            if !run.now_us.is_multiple_of(20 * TICK_US) {
                return Some(String::new());
            }
            let missing =
                |site: &Site| Some(format!("{}\n{}", site.unmet_condition()?, site.describe()));
            let moving = || run.resizer.as_ref()?.unmet_condition();
            run.sites.iter().find_map(missing).or_else(moving)
        })?;
        self.check_all_clear()?;
        self.check_locks()?;
        self.step_until(false, |run| {
            let mut clients = run.sites.iter().flat_map(|site| &site.clients);
            clients.any(Client::is_waiting).then(|| "a request is never answered".to_owned())
        })?;
        self.read_all()?;
        self.step_until(false, |run| run.sites.iter().find_map(difference))
    }

    /// Checks that the lock of a killed page passes on, and lets the last pages end.
    fn check_locks(&mut self) -> Result<(), String> {
        // A long page may have begun last, and a lock may have been left to it.
        let give_up = self.now_us + 2 * self.heal_us();
        loop {
            let (now_us, site) = (self.now_us, self.site());
            let Some(lockers) = &mut site.lockers else { return Ok(()) };
            let asks = site.is_in_use && !lockers.has_passed_on(now_us);
            if !asks && lockers.is_idle() {
                let is_tested = site.is_in_use;
                self.tested.extend(is_tested.then_some(Promise::Locks));
                return Ok(());
            }
            if give_up < now_us {
                return Err(self.breach(Promise::Locks, "no page gets the lock"));
            }
            self.step(asks)?;
        }
    }

    /// Ends all faults of the clusters from this number on, and of the links between clusters.
    fn heal_from(&mut self, first: usize) -> Result<(), String> {
        self.network.heal_between(self.network.hosts() / self.sites.len());
        let mut sites = self.sites.iter_mut().skip(first);
        sites.try_for_each(|site| site.faults.heal(&mut site.cluster)).map_err(text)
    }

    /// The first cluster, which is the only one unless keys move.
    fn site(&mut self) -> &mut Site {
        self.sites.first_mut().expect("`run_whole` starts at least one cluster")
    }

    /// The violation of `promise`.
    fn breach(&mut self, promise: Promise, text: &str) -> String {
        format!("{promise:?}: {text}\n{}", self.site().describe())
    }

    /// Adds an event to the log of the first cluster.
    fn note(&mut self, what: String) {
        let site = self.site();
        site.faults.note(&site.cluster, what);
    }

    fn step(&mut self, asking: bool) -> Result<(), String> {
        self.now_us += TICK_US;
        for site in &mut self.sites {
            site.faults.run(&mut site.cluster).map_err(text)?;
            site.step(asking)?;
        }
        self.resizer.as_mut().map_or(Ok(()), |it| it.step(&mut self.sites, self.now_us / 1000))
    }

    /// Steps until `missing` returns `None`, and fails after the time limit for healing. An empty
    /// text means that `missing` has not looked.
    fn step_until(
        &mut self,
        asking: bool,
        mut missing: impl FnMut(&mut Self) -> Option<String>,
    ) -> Result<(), String> {
        let heal_us = self.heal_us();
        let give_up = self.now_us + heal_us;
        while let Some(missing) = missing(self) {
            if give_up < self.now_us && !missing.is_empty() {
                return Err(format!("not healed after {} s: {missing}", heal_us / 1_000_000));
            }
            self.step(asking)?;
        }
        Ok(())
    }

    /// Includes the time for which a slow machine evicts, if a voter that returns lowers the limit.
    fn heal_us(&self) -> u64 {
        let hosts = self.sites.iter().flat_map(|site| &site.cluster.hosts);
        let held = hosts.filter_map(|host| Some(host.node()?.client().engine_stats().bytes)).max();
        let excess = held.unwrap_or(0).saturating_sub(self.setup.load.memory_limit());
        let evicting_us = excess * engine::EVICTION_COST * self.setup.nanos_per_byte / 1000;
        evicting_us + if self.setup.far { 3 * HEAL_US } else { HEAL_US }
    }

    /// Reads every key through every node, when there are no other requests.
    fn read_all(&mut self) -> Result<(), String> {
        let mut keys: Vec<_> = self
            .sites
            .iter()
            .flat_map(|site| &site.history)
            .map(|operation| operation.key.clone())
            .collect();
        keys.sort_unstable();
        keys.dedup();
        if self.setup.load == Load::Flood {
            // The oracle does not judge evictions, and the digests cover everything else.
            keys.clear();
        }
        let mut readers = Vec::new();
        for (place, site) in self.sites.iter().enumerate().filter(|(_, site)| site.is_in_use) {
            let hosts = (0..site.cluster.network.hosts()).filter(|it| !site.cluster.is_away(*it));
            readers.extend(hosts.map(|host| (place, host, Reader::new(host, &keys))));
        }
        let mut read = Ok(());
        self.step_until(false, |run| {
            for (place, _, reader) in &mut readers {
                let cluster = &run.sites.get(*place)?.cluster;
                read = reader.run(cluster, &mut run.history);
                read.as_ref().ok()?;
            }
            // A removal that began with the last faults may end only now.
            readers.retain(|(place, host, _)| {
                run.sites.get(*place).is_some_and(|it| !it.cluster.is_away(*host))
            });
            let (place, host, _) = readers.iter().find(|(.., reader)| !reader.is_done())?;
            Some(format!("n{} of cluster {} does not answer reads", host + 1, place + 1))
        })?;
        read
    }

    /// Checks that the history is linearizable, and returns the violation otherwise.
    fn judge(&self) -> Option<String> {
        let limits = Limits { clock_slack_us: self.clock_slack_us()?, ..Limits::default() };
        if let Err(violation) = oracle::check_across_keys(&self.history) {
            return Some(violation);
        }
        match oracle::check_pipelined(&self.history, limits) {
            Verdict::Linearizable => None,
            Verdict::Violation(violation) => Some(violation.to_string()),
            Verdict::Undecided(why) => Some(format!("undecided: {why}")),
        }
    }

    /// How far off cluster time may be; `None` if the oracle cannot judge the history.
    fn clock_slack_us(&self) -> Option<u64> {
        let mut done = self.sites.iter().flat_map(|site| &site.faults.done);
        let is_off =
            self.setup.quorum_reads || done.any(|it| matches!(it.fault, Fault::Suspend { .. }));
        let suspended_us = if is_off { SUSPENDED_US } else { 0 };
        let still_us: u64 = self.sites.iter().map(|site| site.still_us).sum();
        let moving_us = self.resizer.as_ref().map_or(0, Resizer::longest_transit_us);
        let is_judged = self.setup.load == Load::Mixed && !self.setup.loses_writes();
        is_judged.then_some(CLOCK_SLACK_US + suspended_us + still_us + moving_us)
    }

    /// Hashes traffic, roles and operations. The log is left out, because its wording may change.
    fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.sites.iter().for_each(|site| site.roles.hash(&mut hasher));
        (self.network.digest(), &self.history).hash(&mut hasher);
        hasher.finish()
    }
}

fn text(error: anyhow::Error) -> String {
    format!("{error:#}")
}

/// The states of a cluster's replicas, unless all are equal.
fn difference(site: &Site) -> Option<String> {
    let views = site.cluster.views();
    let last = views.iter().map(|(_, view)| (view.applied, view.digests.last().copied()));
    let mut last: Vec<_> = last.collect();
    last.dedup();
    (last.len() != 1).then(|| format!("the replicas do not become equal: {last:?}"))
}

/// Counts reads, writes and unknown outcomes, for summaries.
pub fn count_answers(history: &[Operation]) -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    for operation in history {
        let kind = if operation.is_unknown() {
            "unknown"
        } else if matches!(operation.input, Input::Get | Input::Gets) {
            "read"
        } else {
            "write"
        };
        *counts.entry(kind).or_default() += 1;
    }
    counts
}

/// How long a healed cluster may take to be whole.
const HEAL_US: u64 = 20_000_000;
/// Cluster time goes with the leader's clock, which may be wrong by two percent, and stands still
/// for as long as there is no leader.
const CLOCK_SLACK_US: u64 = 400_000;
/// Additional slack, because cluster time follows a leader's monotonic clock that stops or jumps.
const SUSPENDED_US: u64 = 2_000_000;
