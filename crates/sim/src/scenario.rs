//! A scenario: a setup, and faults that a seed draws or a file lists.
//!
//! A bug that a seed found is kept as a file in `crates/sim/regressions`, because the seed draws
//! other faults as soon as there is one more kind of them:
//!
//! ```toml
//! story = "the wall clock went back, and an item was gone and there again"
//! commit = "ae989db"
//! profile = "checked"
//! setup = { seed = 7, nodes = 3, storage = "fsync", load = "mixed", clients = 4, ... }
//! faults = [
//!     { ms = 1200, fault = "kill", node = "n1" },
//!     { ms = 1950, fault = "start", node = "n1" },
//! ]
//! ```
//!
//! The faults are those of [`Fault`](crate::plan::Fault). Requests, latencies and sync times
//! still follow from the seed in `setup`. Most bugs depend on faults and timing, so a file may stop
//! reproducing its bug when nodes send other messages, and does not replace a unit test.
//!
//! Every third seed is a drill, and `--drill NAME` selects one. Of the others, half have host
//! names. Round trips take up to 60 ms. On some seeds, a few hundred bytes block a machine for a
//! millisecond, which exposes work that delays heartbeats. Usually only every second machine is
//! slow, so that followers apply before their leader.
//!
//! With `--moves`, an operator grows, shrinks, rebalances and cancels. A shard with disks may
//! change addresses, or be written off and return; its keys may then miss, but never be stale.

use std::fmt;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::ValueEnum;
use frontend::{FrontendConfig, SimulatedServer};
use replication::{Durability, Timing};
use serde::{Deserialize, Serialize};

use crate::loss;
use crate::name_server::Dns;
use crate::network::{HostId, LinkQuality};
use crate::plan::Planned;
use crate::resizer::Aim;
use crate::rng::Draw;

/// The requests of the clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Load {
    /// All kinds of requests, on a few keys.
    Mixed,
    /// Large values under ever new keys, more than there is memory for.
    Flood,
}

impl Load {
    /// The nodes' `-m`, in bytes.
    pub fn memory_limit(self) -> u64 {
        match self {
            Self::Mixed => 64 * 1024 * 1024,
            Self::Flood => 200_000,
        }
    }
}

/// A setup and its faults.
#[derive(Debug, Clone)]
pub struct Scenario {
    /// The options of `sim` that replay the scenario.
    pub options: String,
    /// The cluster before anything happens.
    pub setup: Setup,
    /// The faults; `None` if the seed decides.
    pub faults: Option<Vec<Planned>>,
}

/// The cluster, its clients, and the seed of all that is drawn.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Setup {
    /// The seed.
    pub seed: u64,
    /// How many nodes there are.
    pub nodes: usize,
    /// Where the nodes keep their items.
    pub storage: Storage,
    /// The requests of the clients.
    pub load: Load,
    /// How many clients there are.
    pub clients: u32,
    /// How much too fast each node's clock is, in parts of a million.
    pub drift_ppm: Vec<i64>,
    /// When the last fault may be drawn, in milliseconds.
    pub end_ms: u64,
    /// The addresses that the nodes know at their start.
    #[serde(default, skip_serializing_if = "is_default")]
    pub joins: Joins,
    /// Whether the first node begins alone, and others come, go and are replaced while it serves.
    #[serde(default, skip_serializing_if = "is_default")]
    pub grows: bool,
    /// Pairs of shortest and longest election timeout in milliseconds. Each node begins with its
    /// own pair, and takes the next pair at each start. An empty list means the default timeouts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub election_ms: Vec<(u64, u64)>,
    /// Whether clients send requests for a few keys without a pause right after each fault.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hurry: bool,
    /// Whether clients send `flush_all` now and then.
    #[serde(default, skip_serializing_if = "is_default")]
    pub flushes: bool,
    /// Whether two clients use hashes and counters; see [`Setup::has_redis_clients`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub redis: bool,
    /// Whether leaders confirm reads with a quorum instead of a lease, so that clocks may stop.
    #[serde(default, skip_serializing_if = "is_default")]
    pub quorum_reads: bool,
    /// Whether the machines are far apart, with timeouts to match.
    #[serde(default, skip_serializing_if = "is_default")]
    pub far: bool,
    /// Whether hundreds of clients fetch one large value together now and then.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fetches: bool,
    /// Whether half of the clients ask an agent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub agent: bool,
    /// Whether all clients ask the agent, if `agent` is set.
    #[serde(default, skip_serializing_if = "is_default")]
    pub only_agent: bool,
    /// How many further agents there are, each with one user.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fleet: u32,
    /// Whether the others go on without a node that has no disk and is silent for a second.
    #[serde(default, skip_serializing_if = "is_default")]
    pub gives_up: bool,
    /// How long a node takes to store a byte.
    #[serde(default, skip_serializing_if = "is_default")]
    pub nanos_per_byte: u64,
    /// Whether every second node takes no time to store a byte, so that followers overtake leaders.
    #[serde(default, skip_serializing_if = "is_default")]
    pub uneven: bool,
    /// How many milliseconds each disk takes for a sync at most, if that is more than usual.
    #[serde(default, skip_serializing_if = "is_default")]
    pub disk_ms: u64,
    /// Milliseconds without a request after which the cluster goes quiet; 0 for the default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub quiet_ms: u64,
    /// Whether clients send several requests at once now and then.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pipelines: bool,
    /// Whether pipelines often have reads of one key between their writes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub mixes: bool,
    /// Whether pages take held locks.
    #[serde(default, skip_serializing_if = "is_default")]
    pub locks: bool,
    /// The bandwidth of each host in Mbit/s, in each direction; 0 for no limit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub mbit: usize,
    /// The longest latency of a healthy link in microseconds, if that is more than usual.
    #[serde(default, skip_serializing_if = "is_default")]
    pub jitter_us: u64,
    /// Whether processes freeze between two polls, while clients store large values.
    #[serde(default, skip_serializing_if = "is_default")]
    pub freezes: bool,
    /// Whether a batch job stores megabytes while a node is away.
    #[serde(default, skip_serializing_if = "is_default")]
    pub imports: bool,
    /// Whether voters that stop together are killed five seconds after their successors vote.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kills: bool,
    /// The option `--voters` of a group whose machines are replaced, on `nodes` hosts; 0 if every
    /// node may vote.
    #[serde(default, skip_serializing_if = "is_default")]
    pub voters: usize,
    /// Each host's `--leader-priority`; 0 for further hosts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub priorities: Vec<u32>,
    /// Whether an operator acts on the verdict after the last fault.
    #[serde(default, skip_serializing_if = "is_default")]
    pub audits: bool,
    /// The name server, if nodes are known by host names.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dns: Option<Dns>,
    /// The drill, if the run consists of one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub drill: Option<Drill>,
    /// Set if there are several clusters, between which keys move.
    #[serde(skip)]
    pub moves: Option<Moves>,
}

/// Several clusters with the same setup, and an operator who moves keys between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Moves {
    /// How many clusters there are.
    pub clusters: usize,
    /// Whether a cluster is recovered from a node that lags behind. Acknowledged writes are lost
    /// then, so the oracle cannot judge the history.
    pub loses_writes: bool,
}

/// A dangerous situation that random faults seldom produce, and that a run therefore repeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum Drill {
    /// A vote changes hands, and not everybody hears of it.
    Heir,
    /// A member is removed while another node gets a vote.
    Removal,
    /// The power goes twice, in the middle of writes.
    Power,
    /// A leader gives its place away, and does not hear of its successor.
    Transfer,
    /// An endpoint is cut off for longer than its clients wait, and its packets arrive later.
    LatePackets,
    /// Some links are cut, in one direction or both, and a majority of the nodes still hear each other.
    PartialLinks,
    /// All disks are slow, as shared ones are, and processes are killed.
    SlowDisks,
    /// All clocks are an hour off when the cluster begins, and clients send lifetimes as dates.
    WrongDates,
    /// The leader and others are suspended together, as machines of one host are: their clocks are behind
    /// that of the rest then.
    Standstill,
    /// Machines come back with an older image of their disk, with half of a file or with a copy of another
    /// machine's disk, one after the other.
    Disks,
    /// Nodes without a disk are told to end at the same moment.
    Stops,
    /// All machines but one are lost, and its operator is interrupted while it begins a new cluster.
    Recovery,
    /// Large values saturate the link of an agent or a follower, beside small ones. No request may
    /// fail.
    NarrowLink,
    /// Clients keep pipelining to a partitioned endpoint. Each request is answered within the
    /// operation budget plus 0.5 s, and no write runs more than 0.5 s after its error.
    Backlog,
    /// The monotonic clock of a node jumps a minute ahead. No item expires, and the node can lead.
    ClockAhead,
    /// An idle agent gets a long pipeline just after `grow`. No request may fail.
    StaleMap,
    /// The leader, a follower or all nodes are alive, but slow. Leadership leaves a single slow
    /// node, and then stays where it is.
    Sick,
    /// All disks take about a second for each sync. The leader stays.
    LongSyncs,
    /// All voters of a group are terminated together. Their successors copy slowly or pause, or
    /// the agent has just vanished and SIGKILL follows.
    LastCopies,
    /// The nodes that every `--join` names restart beside standbys, in turn or together. They
    /// regain their votes, and form no second cluster.
    NamedNodes,
    /// Bulk writers fill the leader's link while a follower without a disk restarts. It gets its
    /// vote, and no request fails.
    BulkWriter,
    /// One node or all are down and leave DNS, while a node of another installation has an address
    /// and a name of theirs. The agent must not follow that node, nor a member invite it.
    ReusedAddress,
    /// The leader or all nodes restart beside a fleet of agents, whose handshakes take seconds of
    /// CPU time in all. Ten seconds later, no page fails.
    Storm,
}

impl Drill {
    /// The drills that seeds draw. `StaleMap` has two clusters, and needs `--drill`.
    const DRAWN: [Self; 22] = [
        Self::Heir,
        Self::Removal,
        Self::Power,
        Self::Transfer,
        Self::LatePackets,
        Self::PartialLinks,
        Self::SlowDisks,
        Self::WrongDates,
        Self::Standstill,
        Self::Disks,
        Self::Stops,
        Self::Recovery,
        Self::NarrowLink,
        Self::Backlog,
        Self::ClockAhead,
        Self::Sick,
        Self::LongSyncs,
        Self::LastCopies,
        Self::NamedNodes,
        Self::BulkWriter,
        Self::ReusedAddress,
        Self::Storm,
    ];
}

/// The operator's form of `--join`.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Joins {
    /// Every node lists all nodes.
    #[default]
    All,
    /// Every node lists only the first node.
    First,
    /// Every node lists all nodes but itself.
    Others,
    /// Every node lists all nodes, except that the second node omits the first.
    OneMissing,
    /// Every node lists one name that resolves to all nodes, and has `--bootstrap-expect`.
    OneName,
    /// Every node of a group lists its first voters.
    Voters,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Where nodes keep their items.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Storage {
    /// In memory alone.
    Memory,
    /// In files that a power loss may damage.
    Os,
    /// In files that are synced before a write is acknowledged.
    Fsync,
}

impl Storage {
    /// The durability setting of the nodes; `None` without a data directory.
    pub fn durability(self) -> Option<Durability> {
        match self {
            Self::Memory => None,
            Self::Os => Some(Durability::Os),
            Self::Fsync => Some(Durability::Fsync),
        }
    }
}

impl Setup {
    fn draw(seed: u64) -> Self {
        let setup = Self::draw_any(seed);
        let drawn =
            Draw::new(seed, 0x6472_6c6c).between(0, DRILL_EVERY * Drill::DRAWN.len() as u64 - 1);
        match usize::try_from(drawn).ok().and_then(|drawn| Drill::DRAWN.get(drawn)) {
            Some(drill) => setup.for_drill(*drill),
            None => setup.with_lasting_faults(),
        }
    }

    /// Whether the clients can take all the CPU time of a slow machine.
    pub fn saturates_cpus(&self) -> bool {
        self.load == Load::Flood && self.nanos_per_byte != 0
    }

    /// Whether `redis` applies.
    pub fn has_redis_clients(&self) -> bool {
        self.redis && self.takes_further_keys()
    }

    /// Whether clients send pipelines whose order across keys is checked.
    pub fn has_mixed_pipelines(&self) -> bool {
        self.mixes && self.takes_further_keys()
    }

    /// Whether `locks` applies.
    pub fn has_lockers(&self) -> bool {
        // An operator who writes a shard off gives up its locks and sessions.
        let writes_off =
            self.moves.is_some() && loss::Kind::draw(self) == Some(loss::Kind::WriteOff);
        self.locks && self.takes_further_keys() && !writes_off
    }

    /// Whether pages wait for the lock of a killed page, whose save takes long to upload.
    pub fn has_slow_saves(&self) -> bool {
        self.has_lockers() && self.mbit == 100 && self.agent && !self.far
    }

    /// The oracle is not told when keys beside the usual ones are flushed or evicted.
    fn takes_further_keys(&self) -> bool {
        let may_lose = self.flushes || self.loses_writes();
        self.drill.is_none() && self.load == Load::Mixed && !may_lose
    }

    /// Adds the faults that need a setup of their own, each to a share of the seeds.
    fn with_lasting_faults(self) -> Self {
        let mut draw = Draw::new(self.seed, 0x6c61);
        // With a cost for each byte or a full cache, large values would dominate the run.
        let takes_bulk =
            self.lists_all() && !self.far && self.nanos_per_byte == 0 && self.load == Load::Mixed;
        let mut setup = Self {
            audits: !draw.once_in(3),
            jitter_us: if draw.once_in(3) { draw.between(3000, 6000) } else { 0 },
            freezes: draw.once_in(4) && takes_bulk,
            imports: draw.once_in(5) && takes_bulk,
            ..self
        };
        let renews = draw.once_in(8) && !setup.far && !setup.grows;
        if setup.freezes {
            // Writes then queue, and large values go in parts.
            setup.mbit = 100;
        }
        if setup.imports && draw.once_in(2) {
            setup.jitter_us = draw.between(3000, 6000);
        }
        if draw.once_in(2) {
            setup.dns = draw.pick(&[Dns::Healthy, Dns::Slow, Dns::Silent, Dns::Failing]);
        }
        if !renews {
            return setup;
        }
        let (voters, mut drift_ppm) = (setup.nodes, setup.drift_ppm);
        drift_ppm.resize(2 * voters, 0);
        let (storage, joins, end_ms) = (Storage::Memory, Joins::OneName, setup.end_ms + 3000);
        Self { voters, nodes: 2 * voters, drift_ppm, storage, joins, end_ms, ..setup }
    }

    fn for_drill(self, drill: Drill) -> Self {
        let (nodes, storage, joins) = match drill {
            Drill::Heir | Drill::Removal => (5, self.storage, Joins::First),
            Drill::Power | Drill::SlowDisks | Drill::Disks | Drill::Recovery => {
                (3, Storage::Fsync, Joins::All)
            }
            Drill::NarrowLink
            | Drill::Backlog
            | Drill::ClockAhead
            | Drill::StaleMap
            | Drill::LongSyncs
            | Drill::LastCopies
            | Drill::NamedNodes
            | Drill::BulkWriter
            | Drill::ReusedAddress
            | Drill::Storm
            | Drill::Sick => {
                return self.for_script(drill);
            }
            Drill::Stops => (self.nodes, Storage::Memory, Joins::All),
            Drill::Transfer | Drill::LatePackets | Drill::WrongDates | Drill::Standstill => {
                (3, self.storage, Joins::All)
            }
            Drill::PartialLinks => {
                let nodes = Draw::new(self.seed, 0x6c69).between(3, 5);
                (usize::try_from(nodes).unwrap_or(3), self.storage, Joins::All)
            }
        };
        // Each fault of these drills takes seconds.
        let is_slow = matches!(
            drill,
            Drill::LatePackets | Drill::PartialLinks | Drill::SlowDisks | Drill::Standstill
        );
        Self {
            drill: Some(drill),
            // The intact links connect a quorum of all nodes, but maybe not of a smaller
            // membership.
            gives_up: self.gives_up && drill != Drill::PartialLinks,
            nodes,
            storage,
            joins,
            grows: matches!(drill, Drill::Heir | Drill::Removal),
            load: Load::Mixed,
            end_ms: if is_slow { 20_000 } else { 12_000 },
            disk_ms: if drill == Drill::SlowDisks {
                Draw::new(self.seed, 0x6469).between(40, 200)
            } else {
                0
            },
            drift_ppm: vec![0; nodes],
            // This lease lasts longer than a leader waits for its successor.
            election_ms: if drill == Drill::Transfer && self.seed.is_multiple_of(2) {
                vec![(1000, 1900)]
            } else {
                Vec::new()
            },
            hurry: true,
            // Drills choose their leaders.
            priorities: Vec::new(),
            // No read may wait for a disk, but a read in a pipeline waits for the writes before it.
            pipelines: self.pipelines && drill != Drill::SlowDisks,
            flushes: false,
            quorum_reads: drill == Drill::Standstill,
            far: false,
            nanos_per_byte: 0,
            uneven: false,
            fetches: false,
            agent: self.agent || drill == Drill::LatePackets,
            ..self
        }
    }

    /// Three nodes and an agent, for a drill that is played once.
    fn for_script(self, drill: Drill) -> Self {
        let plain = self.for_drill(Drill::LatePackets);
        let plain =
            Self { drill: Some(drill), hurry: false, gives_up: false, end_ms: 8000, ..plain };
        let in_memory = Self { storage: Storage::Memory, ..plain.clone() };
        let group =
            Self { voters: 3, nodes: 6, drift_ppm: vec![0; 6], clients: 2, ..in_memory.clone() };
        match plain.drill {
            Some(Drill::LongSyncs) => Self { storage: Storage::Fsync, end_ms: 14_000, ..plain },
            Some(Drill::LastCopies) => {
                let mut draw = Draw::new(plain.seed, 0x6c63);
                let imports = draw.once_in(3);
                let kills = !imports && draw.once_in(2);
                let end_ms = if imports { 40_000 } else { 12_000 };
                Self { joins: Joins::OneName, imports, kills, end_ms, ..group }
            }
            Some(Drill::NamedNodes) => Self { joins: Joins::Voters, end_ms: 20_000, ..group },
            Some(Drill::BulkWriter) => {
                Self { imports: true, clients: 9, end_ms: 25_000, ..in_memory }
            }
            Some(Drill::ReusedAddress) => {
                Self { storage: Storage::Fsync, dns: Some(Dns::Healthy), end_ms: 23_000, ..plain }
            }
            Some(Drill::Storm) => {
                Self { storage: Storage::Fsync, fleet: 50, clients: 2, end_ms: 21_000, ..plain }
            }
            Some(Drill::NarrowLink) => Self { clients: 9, mbit: 1000, ..plain },
            Some(Drill::Backlog) => Self { clients: 6, end_ms: 14_000, ..plain },
            Some(Drill::Sick) => {
                Self { end_ms: 22_000, storage: Storage::Fsync, pipelines: false, ..plain }
            }
            Some(Drill::StaleMap) => {
                let moves = Some(Moves { clusters: 2, loses_writes: false });
                Self { moves, clients: 1, storage: Storage::Fsync, ..plain }
            }
            _ => plain,
        }
    }

    fn with_moves(self) -> Self {
        let mut draw = Draw::new(self.seed, 0x6d76);
        let clusters = if draw.once_in(4) { 3 } else { 2 };
        Self {
            moves: Some(Moves { clusters, loses_writes: draw.once_in(10) }),
            nodes: 3,
            clients: 2,
            load: Load::Mixed,
            joins: Joins::All,
            end_ms: if Aim::draw(&self) == Some(Aim::Copies) {
                4500
            } else {
                draw.between(2500, 3800)
            },
            disk_ms: self.disk_ms / 10,
            election_ms: Vec::new(),
            agent: true,
            hurry: false,
            grows: false,
            far: false,
            fetches: false,
            nanos_per_byte: 0,
            uneven: false,
            ..self
        }
    }

    /// Whether acknowledged writes may be lost.
    pub fn loses_writes(&self) -> bool {
        self.moves.is_some_and(|moves| moves.loses_writes)
    }

    /// Whether `host` has a node that takes time to store a byte while others do not, under a flood.
    /// As a follower, it then falls ever further behind without any fault.
    pub fn is_overloaded(&self, host: HostId) -> bool {
        self.uneven && self.load == Load::Flood && host < self.nodes && host.is_multiple_of(2)
    }

    /// The option `--leader-priority` on `host`.
    pub fn priority(&self, host: HostId) -> u32 {
        self.priorities.get(host).copied().unwrap_or(0)
    }

    /// Whether machines are replaced as in an autoscaling group.
    pub fn renews(&self) -> bool {
        self.voters != 0
    }

    /// Whether every node is given the addresses of all. Otherwise the first node founds another
    /// cluster if it restarts empty while no peer reaches it.
    pub fn lists_all(&self) -> bool {
        !matches!(self.joins, Joins::First | Joins::OneMissing)
    }

    /// The quality of healthy links: within one switch, or between distant machines.
    pub fn calm(&self) -> LinkQuality {
        let near = (200, self.jitter_us.max(1500));
        LinkQuality {
            latency_us: if self.far { (100_000, 150_000) } else { near },
            loss_per_mille: 0,
        }
    }

    /// Whether nothing fails in the run, so that every request must succeed.
    pub fn is_healthy(&self) -> bool {
        matches!(self.drill, Some(Drill::NarrowLink | Drill::StaleMap | Drill::BulkWriter))
    }

    /// Creates the client side of a node or an agent.
    pub fn server(&self) -> SimulatedServer {
        let operation_budget = self.timing().budget;
        SimulatedServer::new(FrontendConfig { threads: 1, operation_budget, ..Default::default() })
    }

    /// How long nodes wait for each other.
    pub fn timing(&self) -> Timing {
        // Short enough for leadership to return between the faults of a run.
        let probation = Duration::from_millis(Draw::new(self.seed, 0x7062).between(0, 1000));
        let mut timing = Timing { probation, ..Timing::default() };
        if self.quiet_ms != 0 {
            timing.quiet_after = Duration::from_millis(self.quiet_ms);
        }
        if !self.far {
            return timing;
        }
        Timing {
            heartbeat: Duration::from_millis(500),
            election_timeout_min: Duration::from_millis(2000),
            lease: Duration::from_millis(3000),
            budget: Duration::from_millis(8000),
            ..timing
        }
    }

    fn draw_any(seed: u64) -> Self {
        let mut draw = Draw::new(seed, 0x7365);
        let nodes = if draw.once_in(4) { 5 } else { 3 };
        let storage = match draw.between(0, 5) {
            0 | 1 => Storage::Memory,
            2 => Storage::Os,
            _ => Storage::Fsync,
        };
        let load = if draw.once_in(10) { Load::Flood } else { Load::Mixed };
        let clients = u32::try_from(draw.between(3, 8)).unwrap_or(3);
        let end_ms = draw.between(4, 8) * 1000 + 500;
        let mut drift_ppm = vec![0; nodes];
        if draw.once_in(3) {
            let mut draw = Draw::new(seed, 0x6472);
            drift_ppm.fill_with(|| i64::try_from(draw.between(0, 20_000)).unwrap_or(0) - 10_000);
        }
        let mut draw = Draw::new(seed, 0x6f70);
        let joins = draw_joins(&mut draw);
        // Timeouts differ as they do during a rolling change of the option.
        let periods = [(50, 75), (100, 150), (300, 450), (1000, 1900)];
        let differing = if draw.once_in(5) { nodes } else { 0 };
        let election_ms = (0..differing).filter_map(|_| draw.pick(&periods)).collect();
        let mut draw = Draw::new(seed, 0x6c6f);
        let (hurry, flushes, quorum_reads) = (draw.once_in(2), draw.once_in(3), draw.once_in(5));
        // A command of a few hundred bytes then takes a millisecond, as one of a megabyte does.
        let nanos_per_byte = if draw.once_in(4) { 3000 } else { 0 };
        let far = Draw::new(seed, 0x6672).once_in(10);
        // Everything takes ten times as long between distant machines.
        let end_ms = if far { 5 * end_ms } else { end_ms };
        let grows = !far && joins == Joins::First && Draw::new(seed, 0x6772).once_in(2);
        let (nodes, end_ms) = if grows { (5, 2 * end_ms) } else { (nodes, end_ms) };
        drift_ppm.resize(nodes, 0);
        Self {
            seed,
            nodes,
            storage,
            load,
            clients,
            drift_ppm,
            end_ms,
            joins,
            grows,
            election_ms,
            hurry,
            flushes,
            redis: Draw::new(seed, 0x7265_6469).once_in(3),
            quorum_reads,
            far,
            nanos_per_byte,
            uneven: nanos_per_byte != 0 && !Draw::new(seed, 0x756e).once_in(3),
            jitter_us: 0,
            freezes: false,
            imports: false,
            kills: false,
            fleet: 0,
            voters: 0,
            priorities: draw_priorities(seed, nodes),
            audits: false,
            dns: None,
            drill: None,
            moves: None,
            pipelines: !Draw::new(seed, 0x7069).once_in(4),
            mixes: true,
            locks: true,
            mbit: Draw::new(seed, 0x6d62).pick(&[100, 1000, 10_000]).unwrap_or(0),
            quiet_ms: draw_quiet_ms(seed),
            // With slow disks, nodes that join one by one would not be done by the first fault.
            disk_ms: if joins == Joins::All { draw_disk_ms(seed) } else { 0 },
            gives_up: !far && Draw::new(seed, 0x6775).once_in(3),
            only_agent: Draw::new(seed, 0x6f61).once_in(4),
            agent: Draw::new(seed, 0x6167).once_in(2),
            // With a cost for each byte, the fetches would take a minute.
            fetches: nanos_per_byte == 0 && Draw::new(seed, 0x6665).once_in(4),
        }
    }
}

fn draw_joins(draw: &mut Draw) -> Joins {
    match draw.between(0, 19) {
        0..4 => Joins::First,
        4 | 5 => Joins::Others,
        6 | 7 => Joins::OneMissing,
        8 | 9 => Joins::OneName,
        _ => Joins::All,
    }
}

/// Draws leader priorities, often with ties, for a third of the seeds.
fn draw_priorities(seed: u64, nodes: usize) -> Vec<u32> {
    let mut draw = Draw::new(seed, 0x7072_696f);
    let count = if draw.once_in(3) { nodes } else { 0 };
    (0..count).filter_map(|_| draw.pick(&[0, 1, 2])).collect()
}

/// Draws a short time until the cluster goes quiet, because clients seldom pause for a second.
fn draw_quiet_ms(seed: u64) -> u64 {
    let mut draw = Draw::new(seed, 0x7175);
    if draw.once_in(2) { draw.between(5, 200) } else { 0 }
}

/// Draws slow syncs, like those of shared disks, for a quarter of the seeds.
fn draw_disk_ms(seed: u64) -> u64 {
    let mut draw = Draw::new(seed, 0x6469);
    if draw.once_in(4) { draw.between(2, 200) } else { 0 }
}

/// One run of so many is a drill.
const DRILL_EVERY: u64 = 3;

/// A file that keeps a found bug.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Regression {
    /// The violation, in a sentence.
    pub story: String,
    /// The commit that had the bug.
    pub commit: String,
    /// The build in which the bug was found: `release`, or `checked`.
    pub profile: String,
    /// The setup of the failed run.
    pub setup: Setup,
    /// The faults of the failed run.
    pub faults: Vec<Planned>,
}

impl Scenario {
    /// The scenario that `seed` draws.
    pub fn of_seed(seed: u64) -> Self {
        Self { options: format!("--seed {seed}"), setup: Setup::draw(seed), faults: None }
    }

    /// The scenario of `seed` if it drew `drill`.
    pub fn of_drill(seed: u64, drill: Drill) -> Self {
        let name = drill.to_possible_value().map(|name| name.get_name().to_owned());
        let options = format!("--seed {seed} --drill {}", name.unwrap_or_default());
        Self { options, setup: Setup::draw_any(seed).for_drill(drill), faults: None }
    }

    /// Lets all clients ask an agent.
    #[must_use]
    pub fn through_agent(self) -> Self {
        let Self { options, mut setup, faults } = self;
        (setup.agent, setup.only_agent) = (true, true);
        Self { options: format!("{options} --agents"), setup, faults }
    }

    /// Several clusters of one seed, between which keys move.
    pub fn of_seed_with_moves(seed: u64) -> Self {
        let setup = Setup::draw_any(seed).with_moves();
        Self { options: format!("--seed {seed} --moves"), setup, faults: None }
    }

    /// The scenario of a [`Regression`].
    ///
    /// # Errors
    ///
    /// If the file cannot be read or understood.
    pub fn of_file(path: &Path) -> Result<Self> {
        let context = || format!("{}", path.display());
        let text = fs::read_to_string(path).with_context(context)?;
        let Regression { setup, faults, .. } = toml::from_str(&text).with_context(context)?;
        let options = format!("--replay {}", path.display());
        Ok(Self { options, setup, faults: Some(faults) })
    }
}

impl fmt::Display for Regression {
    /// Writes one line for each field and each fault, so that the file is easy to edit.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "story = {}", in_line(&self.story)?)?;
        writeln!(f, "commit = {}", in_line(&self.commit)?)?;
        writeln!(f, "profile = {}", in_line(&self.profile)?)?;
        writeln!(f, "setup = {}", in_line(&self.setup)?)?;
        writeln!(f, "faults = [")?;
        for fault in &self.faults {
            writeln!(f, "    {},", in_line(fault)?)?;
        }
        writeln!(f, "]")
    }
}

fn in_line(value: &impl Serialize) -> Result<String, fmt::Error> {
    let mut text = String::new();
    value.serialize(toml::ser::ValueSerializer::new(&mut text)).map_err(|_| fmt::Error)?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Fault, Name};

    fn regression() -> Regression {
        let node = Name(1);
        let faults = [
            Fault::Kill { node },
            Fault::Cut { from: vec![Name(0)], to: vec![node, Name(2)] },
            Fault::HealLinks,
            Fault::WallJump { node, by_ms: -200 },
        ];
        Regression {
            story: "an \"item\" was gone".to_owned(),
            commit: "abc".to_owned(),
            profile: "checked".to_owned(),
            setup: Setup::draw(7),
            faults: faults.into_iter().map(|fault| Planned { ms: 1200, fault }).collect(),
        }
    }

    #[test]
    fn a_file_keeps_setup_and_faults() {
        let written = regression();
        let text = written.to_string();
        let read: Regression = toml::from_str(&text).unwrap();
        assert_eq!((read.setup, read.faults), (written.setup, written.faults), "{text}");
        assert!(text.contains(r#"    { ms = 1200, fault = "kill", node = "n2" },"#), "{text}");
    }

    #[test]
    fn mistakes_in_a_file_are_refused() {
        let text = regression().to_string();
        for (right, wrong) in [
            (r#""kill", node = "n2""#, r#""kill", node = "n0""#),
            (r#""kill", node = "n2""#, r#""kill", nodes = "n2""#),
            (r#""kill", node = "n2""#, r#""kill", node = "n2", power = true"#),
            (r#""kill""#, r#""kil""#),
            ("clients", "client"),
        ] {
            assert!(text.contains(right), "{right}: {text}");
            let read = toml::from_str::<Regression>(&text.replacen(right, wrong, 1));
            assert!(read.is_err(), "{wrong}");
        }
    }
}
