//! One machine: its power, its clocks, its disks, and the process of the node on it.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use engine::{Backend as _, UnixMillis};
use frontend::SimulatedServer;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use replication::world::{Effort, Offload, Uptime, World};
use replication::{Addresses, DataDir, LogLimits, Node, NodeConfig, RecoveryImage, Timing};
use tokio::io::DuplexStream;
use tokio::task::JoinHandle;
use wal::Steps;

use crate::files::HostFiles;
use crate::name_server::ALL_HOSTS;
use crate::network::{HostId, Network};
use crate::node_process::{Ended, NodeProcess};
use crate::plan::Sickness;
use crate::scenario::{Drill, Joins, Load, Setup};
use crate::wire::{HostNet, Sockets};

/// A machine and the node on it.
pub struct Host {
    /// The host's number within its cluster.
    pub id: HostId,
    /// The host's directories.
    pub files: HostFiles,
    /// Since when the process is paused, as by SIGSTOP.
    pub paused_us: Option<u64>,
    /// Whether the process has been told to end.
    pub is_stopping: bool,
    /// Whether syncs do not return.
    pub is_stalled: bool,
    /// The reason why the process gets only a tenth of a CPU, if it does.
    pub starved: Option<Sickness>,
    /// The current speed of the disk.
    pub disk: DiskPace,
    /// How much too fast the monotonic clock runs, in parts per million.
    pub drift_ppm: i64,
    /// The node's name from the next start on, if the node was renamed.
    pub renamed: Option<String>,
    /// The name of the node whose disk an operator has copied to this host by mistake.
    pub copy_of: Option<String>,
    /// Whether the node starts without `--join`, and waits for an operator's `member add`.
    pub waits: bool,
    /// Whether the process has shut down cleanly, so that all its files are synced.
    pub rests: bool,
    /// The most memory that the process has allocated in one tick, in bytes.
    pub most_taken: u64,
    network: Network,
    rng: StdRng,
    wall_ms: Arc<AtomicU64>,
    /// For how long the machine has been suspended, in microseconds.
    slept_us: Arc<AtomicU64>,
    process: Option<NodeProcess>,
    /// The process while its node waits for a vote, in place of `process`.
    standby: Option<NodeProcess>,
    /// The connections of the current replica.
    sockets: Sockets,
    server: SimulatedServer,
    /// How often a process has been started.
    pub starts: u64,
    steps: Steps,
    /// When the process was started, in microseconds of the simulation.
    started_us: u64,
    /// How far the process's clock is ahead, because it has jumped or stood still.
    ahead_us: i64,
    /// Since when the machine is suspended, its clock included.
    suspended_us: Option<u64>,
    effort: Effort,
    /// Until when the process's thread is at work.
    busy_until_us: u64,
    /// When the log's sync in progress completes.
    sync_at_us: Option<u64>,
    prepare_at_us: u64,
}

/// How long syncs take, in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskPace {
    /// The shortest sync.
    pub least_us: u64,
    /// The longest sync.
    pub most_us: u64,
}

impl DiskPace {
    /// The pace of the disks while nothing is wrong with them.
    pub fn usual(setup: &Setup) -> Self {
        match setup.disk_ms {
            0 => Self { least_us: 200, most_us: 2000 },
            ms => Self { least_us: ms * 500, most_us: ms * 1000 },
        }
    }
}

impl Host {
    /// A machine that is off.
    pub fn new(id: HostId, seed: u64, setup: &Setup, network: &Network) -> Self {
        let files = HostFiles::new(seed);
        Self {
            id,
            steps: files.begin(),
            files,
            paused_us: None,
            is_stopping: false,
            is_stalled: false,
            starved: None,
            disk: DiskPace::usual(setup),
            drift_ppm: 0,
            renamed: None,
            copy_of: None,
            waits: false,
            rests: false,
            most_taken: 0,
            network: network.clone(),
            rng: StdRng::seed_from_u64(seed),
            wall_ms: Arc::new(AtomicU64::new(WALL_BEGINS_MS)),
            slept_us: Arc::default(),
            process: None,
            standby: None,
            sockets: Sockets::default(),
            server: setup.server(),
            starts: 0,
            started_us: 0,
            ahead_us: 0,
            suspended_us: None,
            effort: Effort::new(0),
            busy_until_us: 0,
            sync_at_us: None,
            prepare_at_us: 0,
        }
    }

    /// The name of the host's node.
    pub fn name(&self) -> String {
        let given = self.copy_of.clone().or_else(|| self.renamed.clone());
        given.unwrap_or_else(|| format!("n{}", self.id + 1))
    }

    /// Removes all files. The next node here is a new one.
    pub fn wipe(&mut self) {
        self.files.wipe();
        self.copy_of = None;
    }

    /// Starts the node as a new process. With `begin_from`, the node founds a cluster from that
    /// state.
    ///
    /// # Errors
    ///
    /// If the runtime cannot be built.
    pub fn start(
        &mut self,
        setup: &Setup,
        now_us: u64,
        begin_from: Option<RecoveryImage>,
    ) -> std::io::Result<()> {
        self.stop_standing_by();
        self.network.power_on(self.id);
        self.steps = self.files.begin();
        self.starts += 1;
        (self.rests, self.is_stopping) = (false, false);
        self.server = setup.server();
        (self.started_us, self.ahead_us, self.busy_until_us) = (now_us, 0, 0);
        self.effort =
            Effort::new(if setup.uneven && self.id % 2 == 1 { 0 } else { setup.nanos_per_byte });
        self.sync_at_us = None;
        let config = NodeConfig { begin_from, ..self.next_replica(setup) };
        let net = Arc::new(HostNet::new(&self.network, self.id, setup));
        self.process = Some(NodeProcess::start(self.rng.random(), setup.freezes, config, net)?);
        Ok(())
    }

    /// Listens for peers, and returns the configuration of a replica.
    fn next_replica(&mut self, setup: &Setup) -> NodeConfig {
        let net = HostNet::new(&self.network, self.id, setup);
        self.sockets = net.sockets.clone();
        let wall = Arc::clone(&self.wall_ms);
        let peer_listener = net.listen();
        let node_address = self.network.address(self.id);
        let data_dir = setup.storage.durability().map(|durability| DataDir {
            path: PathBuf::from("data"),
            durability,
            segment_len: if setup.imports { 64 * SEGMENT_LEN } else { SEGMENT_LEN },
        });
        NodeConfig {
            name: self.name(),
            peer_listener,
            peer_tls: None,
            advertise: Addresses {
                client: format!("{}:11211", self.name()),
                peer: node_address,
                admin: format!("{}:31211", self.name()),
            },
            join: self.join(setup),
            bootstrap_expect: self.founders(setup),
            standby_of: Vec::new(),
            voters_max: if setup.renews() { setup.voters } else { VOTERS_MAX },
            silent_max: Duration::from_millis(if setup.gives_up { 1000 } else { 60_000 }),
            timing: self.timing(setup),
            quorum_reads: setup.quorum_reads,
            detects_slow_nodes: true,
            leader_priority: setup.priority(self.id),
            loading: replication::Loading::default(),
            settings: engine::Settings {
                memory_limit: match setup.drill {
                    // One node's tiny limit must not cause evictions when that node leads.
                    Some(Drill::Transfer) if self.id == 1 => 500,
                    _ => setup.load.memory_limit(),
                },
                ..engine::Settings::default()
            },
            reserves: self.reserves(setup),
            unset: replication::Unset::default(),
            allows_flush: true,
            waits_for_map: false,
            client_options: Vec::new(),
            version: "sim".to_owned(),
            data_dir,
            begin_from: None,
            log_limits: log_limits(setup),
            world: World {
                net: Arc::new(net),
                wall: Arc::new(move || wall.load(Ordering::Relaxed)),
                uptime: self.uptime(setup),
                files: Arc::new(self.files.clone()),
                offload: Offload::Inline(self.effort.clone()),
            },
        }
    }

    /// Nodes disagree, so that the reserves change with the members.
    fn reserves(&self, setup: &Setup) -> engine::Reserves {
        let percent = match (setup.load, self.id % 3) {
            (Load::Mixed, _) => return engine::Reserves::default(),
            (Load::Flood, 0) => 0,
            (Load::Flood, 1) => 25,
            (Load::Flood, _) => 50,
        };
        let prefixes = [(format!("flood-{}", self.id % 3).into(), 30_000)];
        engine::Reserves::new(prefixes.into()).unwrap_or_default().with_sessions(percent)
    }

    /// With `--quorum-reads`, the machine is one whose hypervisor hides a suspension from all clocks.
    fn uptime(&self, setup: &Setup) -> Uptime {
        let slept_us = if setup.quorum_reads { Arc::default() } else { Arc::clone(&self.slept_us) };
        let started = OnceLock::new();
        Arc::new(move || {
            let slept = Duration::from_micros(slept_us.load(Ordering::Relaxed));
            started.get_or_init(tokio::time::Instant::now).elapsed() + slept
        })
    }

    /// The node's `--bootstrap-expect`.
    fn founders(&self, setup: &Setup) -> Option<usize> {
        match setup.joins {
            _ if self.waits => Some(0),
            Joins::Voters => None,
            // New machines that reach only each other would found another cluster.
            _ if setup.renews() => Some(if self.renamed.is_some() { 0 } else { setup.voters }),
            Joins::OneName => Some(setup.nodes),
            Joins::All | Joins::First | Joins::Others | Joins::OneMissing => None,
        }
    }

    /// The node's timing. Each start takes the next of the setup's election timeouts.
    fn timing(&self, setup: &Setup) -> Timing {
        let mut timing = setup.timing();
        let starts = usize::try_from(self.starts).unwrap_or(0);
        let mut periods = setup.election_ms.iter().cycle().skip(self.id + starts - 1);
        if let Some((min_ms, max_ms)) = periods.next().filter(|_| !setup.far) {
            timing.election_timeout_min = Duration::from_millis(*min_ms);
            timing.lease = Duration::from_millis(*max_ms);
        }
        timing
    }

    /// The addresses that this node is given with `--join`.
    fn join(&self, setup: &Setup) -> Vec<String> {
        let (all, address) = (0..setup.nodes, |host| self.network.address(host));
        match setup.joins {
            _ if self.waits => Vec::new(),
            Joins::All => all.map(address).collect(),
            Joins::Voters => (0..setup.voters).map(address).collect(),
            Joins::First => vec![address(0)],
            Joins::Others => all.filter(|host| *host != self.id).map(address).collect(),
            Joins::OneMissing => {
                all.filter(|host| (self.id, *host) != (1, 0)).map(address).collect()
            }
            Joins::OneName => vec![ALL_HOSTS.to_owned()],
        }
    }

    /// Kills the process. With `power`, the machine loses power too.
    pub fn crash(&mut self, power: bool) {
        // Sockets close first, because a runtime drops its tasks in an order that no seed fixes.
        self.network.crash(self.id, power);
        self.steps.abandon();
        (self.process, self.standby) = (None, None);
        (self.paused_us, self.suspended_us) = (None, None);
        if power {
            self.files.lose_power();
        }
    }

    /// The wall clock, in milliseconds since 1970.
    pub fn wall_ms(&self) -> u64 {
        self.wall_ms.load(Ordering::Relaxed)
    }

    /// Moves the wall clock.
    pub fn jump_wall(&self, by_ms: i64) {
        let now = self.wall_ms.load(Ordering::Relaxed);
        self.wall_ms.store(now.saturating_add_signed(by_ms), Ordering::Relaxed);
    }

    /// Whether the disk takes writes.
    pub fn stores(&self) -> bool {
        !self.is_stalled && !self.files.is_full()
    }

    /// Whether a process runs.
    pub fn is_up(&self) -> bool {
        self.process.is_some()
    }

    /// Whether the process was started at least `us` microseconds ago.
    pub fn is_older_than(&self, us: u64, now_us: u64) -> bool {
        self.started_us + us <= now_us
    }

    /// Spawns `work` in the node's process; `None` if no node runs. The task dies with the process.
    pub fn ask<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        work: impl FnOnce(Node) -> F,
    ) -> Option<JoinHandle<T>> {
        self.process.as_ref()?.process.spawn(work(self.node()?))
    }

    /// Tells the node to end, as SIGTERM does. Returns whether one runs.
    pub fn stop(&mut self) -> bool {
        let runs = self.process.as_ref().and_then(NodeProcess::stop).is_some();
        self.is_stopping |= runs;
        runs
    }

    /// Serves a client on `stream`; `None` if no node runs.
    pub fn accept(
        &self,
        stream: DuplexStream,
        wall_clock: UnixMillis,
        is_redis: bool,
    ) -> Option<()> {
        let connection = self.server.accept(stream, wall_clock, is_redis);
        self.process.as_ref().or(self.standby.as_ref())?.serve(connection)
    }

    /// Whether the process is or was a standby, whose clients do not need its replica.
    pub fn has_agent(&self) -> bool {
        self.process.iter().chain(&self.standby).any(NodeProcess::has_agent)
    }

    /// The node, once it has started.
    pub fn node(&self) -> Option<Node> {
        self.process.as_ref()?.node()
    }

    /// Whether the node answers clients.
    pub fn is_serving(&self) -> bool {
        self.node().is_some_and(|node| node.view().serving)
    }

    /// Whether the node refuses new clients because it is isolated or behind.
    pub fn refuses_clients(&self) -> bool {
        let Some(NodeProcess { process, .. }) = &self.process else { return false };
        // `accepting` reads the clock of the process's runtime.
        process.within(|| self.node().is_some_and(|node| !node.client().accepting()))
    }

    /// Whether the node runs, and knows of no cluster.
    pub fn is_blank(&self) -> bool {
        self.node().is_some_and(|node| node.view().voters.is_empty())
    }

    /// Whether the node is a voter in its own view.
    pub fn is_voter(&self) -> bool {
        let view = self.node().map(|node| node.view());
        view.is_some_and(|view| view.voters.contains(&view.replica))
    }

    /// Returns the reason if the replica has ended by itself. A standby then gets its next replica,
    /// and any other process is removed.
    pub fn take_end(&mut self, setup: &Setup) -> Option<String> {
        let Ended { why, successor } = self.process.as_ref()?.take_end()?;
        if let Some(successor) = successor {
            self.sockets.reset(&self.network);
            // The process is waiting for it.
            let _ = successor.send(self.next_replica(setup));
        } else {
            self.crash(false);
            self.rests = why == "stopped";
        }
        Some(why)
    }

    /// Whether the process has used up its share of a CPU for the moment.
    fn starves(&self, now_us: u64) -> bool {
        self.effort.set_cpu_percent(if self.starved.is_some() { 10 } else { 100 });
        let leads = || self.node().is_some_and(|node| node.view().leads);
        self.starved
            .is_some_and(|how| 5000 <= now_us % 50_000 && (how == Sickness::Pauses || leads()))
    }

    /// One step of the simulation, up to `now_us`.
    pub fn run(&mut self, now_us: u64, tick_us: u64) {
        let wall = self.wall_ms.load(Ordering::Relaxed);
        // The wall clock does not drift, and advances during a pause too.
        self.wall_ms.store(wall + tick_us / 1000, Ordering::Relaxed);
        if self.paused_us.is_some() {
            return;
        }
        if self.starves(now_us) {
            // Its timers are then late, as after any other wait for the CPU.
            self.busy_until_us = self.busy_until_us.max(now_us);
            return;
        }
        self.server.tick(now_us / 1000);
        self.run_disk(now_us);
        if now_us < self.busy_until_us {
            return;
        }
        let until_ms = self.local_ms(now_us);
        if let Some(NodeProcess { process, .. }) = self.process.as_mut().or(self.standby.as_mut()) {
            if self.busy_until_us != 0 {
                // No other task has run meanwhile.
                process.skip(until_ms.saturating_sub(1));
            }
            let memory = allocation_counter::measure(|| process.run(until_ms));
            self.most_taken = self.most_taken.max(memory.bytes_max);
            self.paused_us = process.is_frozen().then_some(now_us);
        }
        let worked_us = u64::try_from(self.effort.take().as_micros()).unwrap_or(u64::MAX);
        self.busy_until_us = if worked_us < tick_us { 0 } else { now_us + worked_us };
    }

    /// Whether the node has just become a standby. It then counts as no part of the cluster.
    pub fn begins_to_stand_by(&mut self) -> bool {
        let begins = !self.is_stopping && self.node().is_some_and(|node| node.stands_by());
        if begins {
            self.standby = self.process.take();
        }
        begins
    }

    /// Whether the standby has just been called up.
    pub fn is_called_up(&mut self) -> bool {
        let called = self.standby.take_if(|it| it.node().is_some_and(|node| !node.stands_by()));
        called.map(|process| self.process = Some(process)).is_some()
    }

    /// Ends the process of the standby, if there is one.
    pub fn stop_standing_by(&mut self) {
        if self.standby.is_some() {
            self.crash(false);
        }
    }

    /// Suspends the machine, including its monotonic clock.
    pub fn suspend(&mut self, now_us: u64) {
        if self.paused_us.is_none() && self.process.is_some() {
            (self.paused_us, self.suspended_us) = (Some(now_us), Some(now_us));
        }
    }

    /// Whether the machine is suspended.
    pub fn is_suspended(&self) -> bool {
        self.suspended_us.is_some()
    }

    /// Pauses the process after so many more polls of its tasks.
    pub fn freeze_after(&self, polls: u32) {
        self.process.iter().for_each(|node| node.process.freeze_after(polls));
    }

    /// Moves the monotonic clock ahead. A paused process sees the jump when it resumes.
    pub fn jump_ahead(&mut self, now_us: u64, by_ms: u32) {
        self.ahead_us += i64::from(by_ms) * 1000;
        if self.paused_us.is_some() {
            return;
        }
        let until_ms = self.local_ms(now_us);
        if let Some(NodeProcess { process, .. }) = self.process.as_mut().or(self.standby.as_mut()) {
            process.skip(until_ms);
        }
    }

    /// Resumes a paused or suspended process.
    pub fn resume(&mut self, now_us: u64) {
        self.process.iter().chain(&self.standby).for_each(|node| node.process.thaw());
        if self.paused_us.take().is_none() {
            return;
        }
        self.server.tick(now_us / 1000);
        if let Some(since_us) = self.suspended_us.take() {
            self.slept_us.fetch_add(now_us - since_us, Ordering::Relaxed);
            self.ahead_us -= i64::try_from(now_us - since_us).unwrap_or(i64::MAX);
        }
        let until_ms = self.local_ms(now_us);
        if let Some(NodeProcess { process, .. }) = self.process.as_mut().or(self.standby.as_mut()) {
            process.skip(until_ms);
        }
    }

    /// The process's clock, in milliseconds since its start.
    fn local_ms(&self, now_us: u64) -> u64 {
        let elapsed = i128::from(now_us - self.started_us);
        let drifted = elapsed + elapsed * i128::from(self.drift_ppm) / 1_000_000;
        u64::try_from((drifted + i128::from(self.ahead_us)) / 1000).unwrap_or(0)
    }

    fn run_disk(&mut self, now_us: u64) {
        self.steps.set_time(Duration::from_micros(now_us));
        if self.is_stalled {
            return;
        }
        if self.sync_at_us.is_some_and(|at| at <= now_us) {
            self.steps.sync();
            self.sync_at_us = None;
        }
        if self.sync_at_us.is_none() && self.steps.write() {
            self.sync_at_us = Some(now_us + self.disk_time());
        }
        if self.prepare_at_us <= now_us && self.steps.prepare() {
            self.prepare_at_us = now_us + self.disk_time();
        }
    }

    fn disk_time(&mut self) -> u64 {
        self.rng.random_range(self.disk.least_us..=self.disk.most_us)
    }
}

/// Short logs make snapshots frequent. A follower on a narrow link lags, and needs the real limits.
fn log_limits(setup: &Setup) -> LogLimits {
    if setup.is_healthy() {
        return LogLimits::default();
    }
    LogLimits {
        memory_len_max: 16 * 1024,
        snapshot_every: 24 * 1024,
        erase_every: Duration::from_secs(3),
    }
}

/// The wall clock at the start of a run, a date in 2026.
pub const WALL_BEGINS_MS: u64 = 1_780_000_000_000;
/// Segments are short, so that the log changes segment often.
const SEGMENT_LEN: u64 = 16 * 1024;
/// The limit exceeds the nodes of any run, so that every node that joins gets a replica.
const VOTERS_MAX: usize = 9;
