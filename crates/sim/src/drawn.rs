//! Draws faults from a seed. No other module knows the kinds of faults.

mod lasting;
mod renewal;
mod scripts;

use std::iter;

use clap::ValueEnum;
use replication::View;

use crate::cluster::Cluster;
use crate::faults::{DOWN_MS, TORN_WITHIN_MS};
use crate::host::{DiskPace, Host};
use crate::network::LinkQuality;
use crate::plan::{Fault, Name, Planned};
use crate::rng::Draw;
use crate::scenario::{Drill, Joins, Setup, Storage};

/// Draws faults one after the other, each with the step that ends it.
pub struct Drawn {
    draw: Draw,
    kinds: Vec<Kind>,
    next_at_us: u64,
    /// Until this time the cluster is forming, and faults follow each other quickly.
    early_until_us: u64,
    /// When all faults end, in milliseconds.
    end_ms: u64,
    /// The node whose wall clock may be an hour off.
    hour_off: Option<Name>,
    /// Whether the run is a drill, whose faults are further apart so that they do not interfere.
    is_drill: bool,
    /// The machine that is about to get the vote of another one.
    heir: Option<Name>,
    /// The new machine that is to die while it copies.
    doomed: Option<Name>,
    /// The process that is to freeze as soon as it sends a large value.
    freezing: Option<Name>,
    /// Whether the end of a grace period has yet to be planned.
    kills: bool,
    /// Whether a node has ever answered clients.
    has_served: bool,
}

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// A process is killed.
    Kill,
    /// A machine loses power.
    PowerLoss,
    /// All processes are killed at once.
    KillAll,
    /// All machines lose power at once, some of them in the middle of slow syncs.
    PowerLossAll,
    /// The power goes in the middle of a change to the disk.
    TornPowerLoss,
    /// A node comes back with an empty disk.
    Wipe,
    /// A node comes back with files of a moment ago.
    SetBack,
    /// A node comes back with half of a file.
    CutShort,
    /// A node comes back with a copy of another one's disk.
    CopyDisk,
    /// A node comes back with damaged files.
    FlipBit,
    /// One node is cut off, in both directions or one.
    Isolate,
    /// An endpoint is cut off for longer than its clients wait.
    CutOff,
    /// Some links are cut for seconds, in one direction or both; a majority still hear each other.
    CutLinks,
    /// Two nodes cannot hear each other, the others hear both.
    Bridge,
    /// The cluster falls apart in two.
    Split,
    /// A process is stopped for a while.
    Pause,
    /// A machine is suspended for a while, with its monotonic clock.
    Suspend,
    /// The leader and others, a majority together, are suspended for the same time.
    SuspendMost,
    /// A wall clock jumps.
    WallJump,
    /// A monotonic clock jumps ahead.
    JumpAhead,
    /// A node is killed, and comes back under another name.
    Rename,
    /// A node is killed, and comes back at another address.
    Move,
    /// Syncs take long for a while.
    SlowDisk,
    /// A disk is full for a while.
    FullDisk,
    /// A sync fails.
    SyncFailure,
    /// Links are slow or lose packets for a while.
    LinkQuality,
    /// An operator transfers leadership.
    MoveLeader,
    /// An operator removes a member.
    RemoveMember,
    /// A process is told to end, and may be killed before it has ended.
    Stop,
    /// Several processes are told to end at the same moment.
    StopTogether,
    /// A majority is lost for good, as the operator believes.
    Disaster,
    /// Another machine joins.
    Grow,
    /// A machine takes the place of another one.
    Replace,
    /// A member is removed, and its machine goes away.
    Shrink,
    /// The round trip between all machines grows to 60 ms at most, and stays.
    Distance,
    /// The syncs of one disk, or of all disks during an election, do not return for seconds.
    StallDisk,
    /// A firewall drops the packets between the agent and one node, or all but one.
    Firewall,
    /// New connections to some nodes, or from one endpoint, fail, while open ones go on.
    Block,
    /// A node or the agent is stopped in the middle of its work.
    Freeze,
    /// A node misses megabytes of writes.
    Lag,
    /// Machines are launched and terminated in any order, and some die while they copy.
    Renew,
}

impl Kind {
    fn leaves_alone(self) -> bool {
        matches!(
            self,
            Self::Isolate
                | Self::CutOff
                | Self::CutLinks
                | Self::Bridge
                | Self::Block
                | Self::Split
                | Self::Pause
                | Self::Suspend
                | Self::SuspendMost
                | Self::LinkQuality
                | Self::Distance
                | Self::RemoveMember
                | Self::Disaster
        )
    }

    /// Whether this kind adds machines to the cluster or takes them away.
    fn resizes(self) -> bool {
        matches!(self, Self::Grow | Self::Replace | Self::Shrink)
    }

    /// Whether this kind takes every host for a member, under its first name and address.
    fn needs_fixed_members(self) -> bool {
        matches!(
            self,
            Self::KillAll
                | Self::PowerLossAll
                | Self::SuspendMost
                | Self::Rename
                | Self::Move
                | Self::RemoveMember
                | Self::Disaster
        )
    }

    /// Whether the setup decides about this kind, instead of a draw among all kinds.
    fn needs_own_setup(self) -> bool {
        matches!(self, Self::Freeze | Self::Lag | Self::Renew)
    }

    /// Whether a cluster tolerates this kind only in the absence of other faults.
    fn is_for_drills(self) -> bool {
        matches!(self, Self::SetBack | Self::CutShort | Self::CopyDisk | Self::StopTogether)
    }

    fn needs_disk(self) -> bool {
        matches!(
            self,
            Self::TornPowerLoss
                | Self::Wipe
                | Self::FlipBit
                | Self::SlowDisk
                | Self::StallDisk
                | Self::FullDisk
                | Self::SyncFailure
        )
    }
}

/// Whether a run with `setup` tolerates `kind`.
fn fits(setup: &Setup, kind: Kind) -> bool {
    let has_disk = setup.storage.durability().is_some();
    // A first node that lists only itself, loses its state and is contacted by no peer after
    // the restart must found a new cluster. Such setups therefore get no disk faults, because
    // the peers may be down.
    let lists_all = setup.lists_all();
    (has_disk && lists_all || !kind.needs_disk())
                && (lists_all || !kind.leaves_alone())
                // A jump shortens the lease that a follower grants.
                && (setup.quorum_reads || kind != Kind::JumpAhead)
                // With a disk, a node keeps its id, and is known by that.
                && (!has_disk || kind != Kind::Rename)
                // No peer would find a first node that has lost its state and lists only itself.
                && (lists_all || setup.storage == Storage::Fsync || kind != Kind::Move)
                // Distant nodes take longer to replace a replica than these faults are apart.
                && (!setup.far
                    || !kind.needs_disk() && !matches!(kind, Kind::RemoveMember | Kind::Disaster))
                && (setup.grows || !kind.resizes())
                && !(setup.renews() && kind.needs_fixed_members())
                && (setup.agent || kind != Kind::Firewall)
                && (!setup.far && setup.moves.is_none() || kind != Kind::Distance)
                && !kind.is_for_drills()
                && !kind.needs_own_setup()
}

/// The kinds that a drill draws; none if it has a script.
fn kinds_of(drill: Drill) -> Vec<Kind> {
    match drill {
        Drill::Heir => vec![Kind::Replace],
        Drill::Removal => vec![Kind::RemoveMember],
        Drill::Power => vec![Kind::PowerLossAll],
        Drill::Transfer => vec![Kind::MoveLeader],
        Drill::LatePackets => vec![Kind::CutOff],
        Drill::PartialLinks => vec![Kind::CutLinks],
        Drill::SlowDisks | Drill::WrongDates => vec![Kind::Kill],
        Drill::Standstill => vec![Kind::SuspendMost],
        Drill::Disks => vec![Kind::SetBack, Kind::CutShort, Kind::CopyDisk],
        Drill::Stops => vec![Kind::StopTogether],
        Drill::Recovery => vec![Kind::Disaster],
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
        | Drill::Sick => Vec::new(),
    }
}

impl Drawn {
    /// Picks a few kinds for the seed, because subsets find other bugs than all kinds together.
    pub fn new(setup: &Setup) -> Self {
        let mut draw = Draw::new(setup.seed, 0x6661);
        let mut kinds = Kind::value_variants().to_vec();
        kinds.retain(|kind| fits(setup, *kind));
        draw.shuffle(&mut kinds);
        let count = usize::try_from(draw.between(2, 6)).unwrap_or(2);
        kinds.truncate(count);
        if kinds.contains(&Kind::Move) {
            // Peers cannot recognize a node that has changed both name and address.
            kinds.retain(|kind| *kind != Kind::Rename);
        }
        if let Some(drill) = setup.drill {
            kinds = kinds_of(drill);
        } else if setup.grows {
            kinds.extend([Kind::Grow, Kind::Grow]);
        }
        if setup.drill.is_none() {
            kinds.extend(iter::repeat_n(Kind::Freeze, 2 * usize::from(setup.freezes)));
            kinds.extend(iter::repeat_n(Kind::Lag, 2 * usize::from(setup.imports)));
            kinds.extend(iter::repeat_n(Kind::Renew, 4 * usize::from(setup.renews())));
        }
        // Faults may hit the bootstrap if all nodes found the cluster together, because no client
        // gets a reply before the cluster exists.
        let is_early = setup.lists_all()
            && setup.drill.is_none()
            && setup.moves.is_none()
            && Draw::new(setup.seed, 0x6561).once_in(4);
        let next_at_us = if is_early {
            draw.between(0, EARLY_US / 4)
        } else {
            let first_us = if setup.far { 10 * FIRST_US } else { FIRST_US };
            draw.between(first_us, 2 * first_us)
        };
        let formed_us = u64::try_from(setup.timing().listening().as_micros()).unwrap_or(0);
        Self {
            draw,
            kinds,
            next_at_us: formed_us + next_at_us,
            early_until_us: formed_us + EARLY_US,
            end_ms: setup.end_ms,
            hour_off: None,
            is_drill: setup.drill.is_some(),
            heir: None,
            doomed: None,
            freezing: None,
            kills: setup.kills,
            has_served: false,
        }
    }

    /// Whether the seed has picked this kind of fault.
    pub fn draws(&self, kind: Kind) -> bool {
        self.kinds.contains(&kind)
    }

    /// Whether the next fault comes while the cluster is forming.
    pub fn hits_bootstrap(&self) -> bool {
        self.next_at_us < self.early_until_us
    }

    /// How long a node that has just ended is down.
    pub fn down_ms(&mut self) -> u64 {
        self.ms(DOWN_MS / 20, DOWN_MS)
    }

    /// Draws the next faults if they are due, with the later steps that end them.
    pub fn next(&mut self, cluster: &Cluster) -> Vec<Planned> {
        if let Some((left, right)) = self.sides_of_change(cluster) {
            let cuts = self.cut_between(&left, &right).into_iter();
            return cuts.map(|(ms, fault)| Planned { ms: cluster.now_ms() + ms, fault }).collect();
        }
        if let Some(death) = self.death_in_copy(cluster).or_else(|| self.end_of_grace(cluster)) {
            return vec![death];
        }
        if let Some(freeze) = self.freeze_in_transfer(cluster) {
            return freeze;
        }
        if cluster.now_us < self.next_at_us {
            return Vec::new();
        }
        if let Some(faults) = scripts::draw(cluster, &mut self.draw) {
            self.next_at_us = u64::MAX;
            return faults;
        }
        // Wait for the cluster to form. If the first node were killed before any peer knew of it,
        // the node whose `--join` lacks it would found another cluster.
        self.has_served |= cluster.hosts.iter().any(Host::is_serving);
        // A group's new machines never found a cluster.
        if (cluster.setup.joins == Joins::OneMissing || cluster.setup.renews()) && !self.has_served
        {
            return Vec::new();
        }
        let pause_us = if cluster.now_us < self.early_until_us {
            self.draw.between(1000, 60_000)
        } else if kinds_take_long(&self.kinds) || 0 < cluster.setup.disk_ms && self.is_drill {
            self.draw.between(3 * PAUSE_US, 4 * PAUSE_US)
        } else if self.is_drill {
            self.draw.between(PAUSE_US / 2, PAUSE_US)
        } else {
            self.draw.between(PAUSE_US / 10, PAUSE_US)
        };
        self.next_at_us = cluster.now_us + pause_us;
        let kind = self.draw.pick(&self.kinds);
        let node = self.any_up(cluster);
        let Some((kind, node)) = kind.zip(node) else { return Vec::new() };
        let faults = self.draw_faults(cluster, kind, node).into_iter();
        faults.map(|(ms, fault)| Planned { ms: cluster.now_ms() + ms, fault }).collect()
    }

    /// The two sides of a partition at the moment when the heir gets its vote: leader and heir, and
    /// all other machines, which have not heard of the change yet.
    fn sides_of_change(&mut self, cluster: &Cluster) -> Option<(Vec<Name>, Vec<Name>)> {
        let heir = self.heir?;
        let views = cluster.views();
        let replica = views.iter().find(|(host, _)| *host == heir.0)?.1.replica;
        let changes = |view: &View| view.leads && !view.settled && view.voters.contains(&replica);
        let leader = Name(views.iter().find(|(_, view)| changes(view))?.0);
        self.heir = None;
        let hosts = (0..cluster.hosts.len()).map(Name);
        Some(hosts.partition(|name| [leader, heir].contains(name)))
    }

    fn any_up(&mut self, cluster: &Cluster) -> Option<Name> {
        let up: Vec<_> =
            cluster.hosts.iter().filter(|host| host.is_up()).map(|host| host.id).collect();
        let leader = cluster.leader().filter(|_| self.draw.once_in(2));
        leader.or_else(|| self.draw.pick(&up)).map(Name)
    }

    /// Draws a duration from `least` to `most` milliseconds.
    fn ms(&mut self, least: u64, most: u64) -> u64 {
        self.draw.between(least * 1000, most * 1000).div_ceil(1000)
    }

    /// Faults of one kind, each with the milliseconds until it happens.
    fn draw_faults(&mut self, cluster: &Cluster, kind: Kind, node: Name) -> Vec<(u64, Fault)> {
        let all: Vec<_> = (0..cluster.hosts.len()).map(Name).collect();
        let others: Vec<_> = all.iter().copied().filter(|other| *other != node).collect();
        // An agent has links, too.
        let linked = cluster.others(node);
        match kind {
            Kind::Kill => self.kill(cluster, node),
            Kind::PowerLoss => vec![(0, Fault::PowerLoss { node })],
            Kind::KillAll => all.into_iter().map(|node| (0, Fault::Kill { node })).collect(),
            Kind::PowerLossAll => self.lose_all_power(cluster, &all),
            Kind::TornPowerLoss => self.tear(cluster, node),
            Kind::Wipe => vec![(0, Fault::Kill { node }), (0, Fault::Wipe { node })],
            Kind::SetBack | Kind::CutShort | Kind::CopyDisk => {
                self.exchange_disk(cluster, kind, node, others)
            }
            Kind::StopTogether => self.stop_together(all),
            Kind::FlipBit => self.damage(node),
            Kind::Isolate => self.isolate(node, linked),
            Kind::CutOff => self.cut_off(cluster, node),
            Kind::CutLinks => self.cut_links(all),
            Kind::Bridge => {
                let other = self.draw.pick(&linked).unwrap_or(node);
                self.cut_between(&[node], &[other])
            }
            Kind::Split => self.split(linked, node),
            Kind::Pause => {
                vec![(0, Fault::Pause { node }), (self.ms(20, 3000), Fault::Resume { node })]
            }
            Kind::Suspend => {
                vec![(0, Fault::Suspend { node }), (self.ms(20, 300), Fault::Resume { node })]
            }
            Kind::SuspendMost => self.suspend_most(cluster, all),
            Kind::WallJump => vec![(0, self.jump(node))],
            Kind::JumpAhead => vec![(0, self.jump_ahead(node))],
            // A first node that was stopped, forgets, and gets another name begins another cluster.
            Kind::Rename if node == Name(0) && cluster.setup.joins == Joins::First => Vec::new(),
            Kind::Rename => {
                vec![(0, Fault::Rename { node, to: format!("pod-{}", cluster.now_ms()) })]
            }
            Kind::Move if can_be_found(cluster, node) => {
                // There are few addresses, so that nodes also return to earlier ones.
                let place = u32::try_from(self.draw.between(0, 2)).unwrap_or(0);
                vec![(0, Fault::Move { node, place })]
            }
            Kind::Move => Vec::new(),
            Kind::SlowDisk => {
                let usual = pace(node, DiskPace::usual(&cluster.setup));
                vec![(0, self.slow_disk(node)), (self.ms(100, 3000), usual)]
            }
            Kind::FullDisk => {
                vec![(0, Fault::FullDisk { node }), (self.ms(100, 3000), Fault::FreeDisk { node })]
            }
            Kind::SyncFailure => vec![(0, Fault::SyncFailure { node })],
            Kind::LinkQuality => self.worsen(&cluster.setup),
            Kind::Distance => self.distance(),
            Kind::StallDisk => self.stall(cluster, node),
            Kind::Firewall => self.firewall(cluster, node, &others),
            Kind::Block => self.block(cluster, node, others),
            Kind::Freeze => self.freeze(cluster, node),
            Kind::Lag => self.lag(cluster),
            Kind::Renew => self.renew(cluster),
            Kind::MoveLeader => self.move_leader(cluster, node, all),
            Kind::RemoveMember if self.is_drill => self.remove_amid_growth(cluster, node),
            Kind::RemoveMember => self.remove_member(&all, &others, node),
            Kind::Stop => self.stop(node),
            Kind::Disaster => vec![(0, Fault::Disaster { survivor: node })],
            Kind::Grow | Kind::Replace => self.call_machine(cluster, kind, node, &all),
            Kind::Shrink => {
                let retired = self.draw.pick(&all).unwrap_or(node);
                vec![(0, Fault::RetireMember { asked: node, node: retired })]
            }
        }
    }

    /// Kills a node, and now and then again while its new replica is joining.
    fn kill(&mut self, cluster: &Cluster, node: Name) -> Vec<(u64, Fault)> {
        let mut faults = vec![(0, Fault::Kill { node })];
        if kills_twice(&cluster.setup) && cluster.is_whole() && self.draw.once_in(2) {
            let back = self.ms(200, 500);
            faults.push((back, Fault::Start { node }));
            faults.push((back + self.ms(8, 40), Fault::Kill { node }));
        }
        faults
    }

    /// Restarts a node with an older image of its disk, a truncated file or another node's disk.
    fn exchange_disk(
        &mut self,
        cluster: &Cluster,
        kind: Kind,
        node: Name,
        mut others: Vec<Name>,
    ) -> Vec<(u64, Fault)> {
        if kind == Kind::SetBack {
            // Restore the image before the next fault is drawn, which may take another image.
            return vec![
                (0, Fault::TakeImage { node }),
                (self.ms(300, 700), Fault::SetBack { node }),
            ];
        }
        if kind == Kind::CutShort {
            return vec![(0, Fault::CutShort { node, file: self.draw.between(0, 99) })];
        }
        others.retain(|name| cluster.hosts.get(name.0).is_some_and(Host::is_serving));
        let of = self.draw.pick(&others);
        of.map(|of| (0, Fault::CopyDisk { node, of })).into_iter().collect()
    }

    fn split(&mut self, mut nodes: Vec<Name>, node: Name) -> Vec<(u64, Fault)> {
        nodes.push(node);
        self.draw.shuffle(&mut nodes);
        let (left, right) = nodes.split_at(nodes.len() / 2);
        self.cut_between(left, right)
    }

    fn stop_together(&mut self, mut nodes: Vec<Name>) -> Vec<(u64, Fault)> {
        self.draw.shuffle(&mut nodes);
        let most = nodes.len() as u64 - 1;
        nodes.truncate(usize::try_from(self.draw.between(2, most)).unwrap_or(2));
        vec![(0, Fault::StopTogether { nodes })]
    }

    /// Adds a spare machine to the cluster, or replaces a member by it, if there is a spare.
    fn call_machine(
        &mut self,
        cluster: &Cluster,
        kind: Kind,
        asked: Name,
        all: &[Name],
    ) -> Vec<(u64, Fault)> {
        let (away, here): (Vec<Name>, Vec<_>) =
            all.iter().partition(|name| cluster.is_away(name.0));
        let (Some(new), Some(old)) = (self.draw.pick(&away), self.draw.pick(&here)) else {
            return Vec::new();
        };
        // The cluster grows to three nodes before a member is replaced.
        if kind == Kind::Replace && 3 <= here.len() {
            self.heir = self.draw.once_in(2).then_some(new);
            return vec![(0, Fault::ReplaceMember { asked, old, new })];
        }
        // The first node lists only itself, so without `member add` it would found a cluster.
        let is_added = new == Name(0) || kind == Kind::Replace || self.draw.once_in(2);
        let start = Fault::Start { node: new };
        vec![(0, if is_added { Fault::AddMember { asked, node: new } } else { start })]
    }

    /// Transfers leadership repeatedly, or once from a leader that does not hear of its successor.
    fn move_leader(
        &mut self,
        cluster: &Cluster,
        node: Name,
        mut all: Vec<Name>,
    ) -> Vec<(u64, Fault)> {
        if let Some(leader) = cluster.leader().map(Name)
            && (self.is_drill || self.draw.once_in(2))
        {
            all.retain(|name| *name != leader);
            let deafen = Fault::Cut { from: all, to: vec![leader] };
            let transfer = Fault::MoveLeader { asked: leader };
            // The leader first asks its successor, and must still hear that reply.
            return vec![
                (0, transfer),
                (self.ms(1, 8), deafen),
                (self.ms(50, 500), Fault::HealLinks),
            ];
        }
        let count = self.draw.between(1, 8);
        (0..count).map(|turn| (turn * 40, Fault::MoveLeader { asked: node })).collect()
    }

    /// Cuts `node` off from `others`, in one direction or both.
    fn isolate(&mut self, node: Name, others: Vec<Name>) -> Vec<(u64, Fault)> {
        let cut_out = Fault::Cut { from: vec![node], to: others.clone() };
        let cut_in = Fault::Cut { from: others, to: vec![node] };
        match self.draw.between(0, 2) {
            0 => vec![(0, cut_out), (0, cut_in), self.heal_links()],
            1 => vec![(0, cut_out), self.heal_links()],
            _ => vec![(0, cut_in), self.heal_links()],
        }
    }

    /// Cuts off a node or the agent for longer than the operation budget, so that requests fail.
    fn cut_off(&mut self, cluster: &Cluster, node: Name) -> Vec<(u64, Fault)> {
        let agent = Name(cluster.setup.nodes);
        let endpoint = if cluster.setup.agent && !self.draw.once_in(3) { agent } else { node };
        let others = cluster.others(endpoint);
        let budget_ms = u64::try_from(cluster.setup.timing().budget.as_millis()).unwrap_or(0);
        let mut faults = self.cut_between(&[endpoint], &others);
        faults.pop();
        faults.push((self.ms(budget_ms + 300, budget_ms + 1200), Fault::HealLinks));
        faults
    }

    fn suspend_most(&mut self, cluster: &Cluster, mut all: Vec<Name>) -> Vec<(u64, Fault)> {
        let majority = all.len() / 2 + 1;
        self.draw.shuffle(&mut all);
        all.sort_by_key(|node| Some(node.0) != cluster.leader());
        // `Resume` must come before the end of all faults, which resumes nodes without noting the
        // time.
        let until = self.ms(1000, 2000).min(self.end_ms.saturating_sub(cluster.now_ms()));
        let most = all.into_iter().take(majority);
        most.flat_map(|node| [(0, Fault::Suspend { node }), (until, Fault::Resume { node })])
            .collect()
    }

    fn cut_links(&mut self, mut all: Vec<Name>) -> Vec<(u64, Fault)> {
        self.draw.shuffle(&mut all);
        let majority = all.len() / 2 + 1;
        let mut faults = Vec::new();
        for (place, from) in all.iter().enumerate() {
            let first = if place < majority { majority } else { 0 };
            let others = all.iter().skip(first).filter(|to| *to != from);
            let to: Vec<_> = others.filter(|_| self.draw.once_in(2)).copied().collect();
            faults.push((0, Fault::Cut { from: vec![*from], to }));
        }
        faults.push((self.ms(4000, 5000), Fault::HealLinks));
        faults
    }

    fn damage(&mut self, node: Name) -> Vec<(u64, Fault)> {
        let flips = (0..3).map(|_| {
            let (file, bit) = (self.draw.between(0, 99), self.draw.between(0, 1 << 30));
            (0, Fault::FlipBit { node, file, bit })
        });
        iter::once((0, Fault::Kill { node })).chain(flips).collect()
    }

    /// The leader removes one of four members while another member is paused. While the leader
    /// waits for the paused member, a fifth machine gets a vote.
    fn remove_amid_growth(&mut self, cluster: &Cluster, asked: Name) -> Vec<(u64, Fault)> {
        let hosts = (0..cluster.hosts.len()).map(Name);
        let (away, mut here): (Vec<_>, Vec<_>) = hosts.partition(|name| cluster.is_away(name.0));
        here.retain(|name| *name != asked);
        self.draw.shuffle(&mut here);
        match (away.as_slice(), here.as_slice()) {
            (&[new], &[still, removed, _]) => {
                let (comes, goes) = (self.ms(1, 100), self.ms(1, 100));
                vec![
                    (0, Fault::Pause { node: still }),
                    (comes, join(asked, new)),
                    (goes, Fault::RetireMember { asked, node: removed }),
                    (400, Fault::Resume { node: still }),
                ]
            }
            ([], &[node, ..]) => vec![(0, Fault::RetireMember { asked, node })],
            (&[node, ..], _) => vec![(0, join(asked, node))],
            ([], []) => Vec::new(),
        }
    }

    fn remove_member(&mut self, all: &[Name], others: &[Name], node: Name) -> Vec<(u64, Fault)> {
        if let [dead, still, _, _] = *others
            && self.draw.once_in(2)
        {
            return self.remove_amid_return(node, dead, still);
        }
        let removed = self.draw.pick(all).unwrap_or(node);
        let removal = Fault::RemoveMember { asked: node, node: removed };
        if let Some((asked, second)) = self.draw.pick(others).zip(self.draw.pick(all))
            && self.draw.once_in(4)
        {
            // Two operators at once.
            return vec![(0, removal), (0, Fault::RemoveMember { asked, node: second })];
        }
        if removed == node || self.draw.once_in(2) {
            return vec![(0, removal)];
        }
        // The machine has died, and comes back while the operator's command is under way.
        let (asked, back) = (self.ms(1, 300), self.ms(1, 300));
        let start = Fault::Start { node: removed };
        vec![(0, Fault::PowerLoss { node: removed }), (asked, removal), (asked + back, start)]
    }

    /// The leader removes `still`, which is paused. While the leader waits for `still`, `dead`
    /// comes back, so that the removal was decided on an outdated membership.
    fn remove_amid_return(&mut self, asked: Name, dead: Name, still: Name) -> Vec<(u64, Fault)> {
        let at = self.ms(100, 400);
        let back = at + self.ms(1, 100);
        vec![
            (0, Fault::PowerLoss { node: dead }),
            (back, Fault::Start { node: dead }),
            (at, Fault::Pause { node: still }),
            (at, Fault::RemoveMember { asked, node: still }),
            (at + 400, Fault::Resume { node: still }),
        ]
    }

    fn lose_all_power(&mut self, cluster: &Cluster, all: &[Name]) -> Vec<(u64, Fault)> {
        let loss = |at| all.iter().map(move |node| (at, Fault::PowerLoss { node: *node }));
        if !self.is_drill && self.draw.once_in(2) {
            return loss(0).collect();
        }
        // Syncs take long everywhere, and so the power goes in the middle of many.
        let at = self.ms(SLOW.most_us / 1000, 3 * SLOW.most_us / 1000);
        let slow = all.iter().map(|node| (0, pace(*node, SLOW)));
        let usual = DiskPace::usual(&cluster.setup);
        let normal = all.iter().map(|node| (at, pace(*node, usual)));
        let mut faults: Vec<_> = slow.chain(loss(at)).chain(normal).collect();
        if self.is_drill || self.draw.once_in(2) {
            // The power fails again when the restarted nodes have hardly written anything.
            let back = at + self.ms(1, 10);
            // A first node that was removed would begin another cluster.
            let there = all.iter().filter(|node| !cluster.is_away(node.0));
            faults.extend(there.map(|node| (back, Fault::Start { node: *node })));
            faults.extend(loss(back + self.ms(5, 150)));
        }
        faults
    }

    fn tear(&mut self, cluster: &Cluster, node: Name) -> Vec<(u64, Fault)> {
        let torn = Fault::TornPowerLoss { node, change: self.draw.between(0, 30) };
        // The disk would stay dead if all faults ended before the power is gone.
        let within = TORN_WITHIN_MS.min(self.end_ms.saturating_sub(cluster.now_ms()));
        vec![(0, torn), (within, Fault::PowerLoss { node })]
    }

    fn cut_between(&mut self, left: &[Name], right: &[Name]) -> Vec<(u64, Fault)> {
        let cut = |from: &[Name], to: &[Name]| Fault::Cut { from: from.to_vec(), to: to.to_vec() };
        vec![(0, cut(left, right)), (0, cut(right, left)), self.heal_links()]
    }

    fn worsen(&mut self, setup: &Setup) -> Vec<(u64, Fault)> {
        let least = self.draw.between(100, 5000);
        let most = least + self.draw.between(0, 30_000);
        let loss_per_mille = self.draw.pick(&[0, 10, 50, 200]).unwrap_or(0);
        let bad = LinkQuality { latency_us: (least, most), loss_per_mille };
        vec![(0, link_quality(bad)), (self.ms(500, 4000), link_quality(setup.calm()))]
    }

    fn heal_links(&mut self) -> (u64, Fault) {
        (self.ms(50, 3000), Fault::HealLinks)
    }

    fn jump_ahead(&mut self, node: Name) -> Fault {
        let by_ms = u32::try_from(self.draw.between(20, 150)).unwrap_or(20);
        Fault::JumpAhead { node, by_ms }
    }

    fn jump(&mut self, node: Name) -> Fault {
        let hour: i64 = 3_600_000;
        let mut by_ms = self.draw.pick(&[-hour, -200, 200, hour]).unwrap_or(hour);
        // The cluster tolerates one wall clock that is far off, but not two.
        if hour == by_ms.abs() && *self.hour_off.get_or_insert(node) != node {
            by_ms = by_ms.signum() * 200;
        }
        Fault::WallJump { node, by_ms }
    }
}

/// Whether a killed node may be killed again just after its start.
pub fn kills_twice(setup: &Setup) -> bool {
    setup.storage == Storage::Memory && setup.joins == Joins::All && !setup.far
}

/// Whether there is one kind of fault only, and it takes seconds.
fn kinds_take_long(kinds: &[Kind]) -> bool {
    matches!(kinds, [Kind::CutOff | Kind::CutLinks | Kind::SuspendMost])
}

/// Lets a spare machine join. The first node needs `member add`, because it lists only itself and
/// would found a cluster.
fn join(asked: Name, node: Name) -> Fault {
    if node == Name(0) { Fault::AddMember { asked, node } } else { Fault::Start { node } }
}

/// Whether the peers will learn the new address if `node` moves.
fn can_be_found(cluster: &Cluster, node: Name) -> bool {
    let (setup, views) = (&cluster.setup, cluster.views());
    let serving = views.iter().filter(|(_, view)| view.serving).count();
    // Members know the newest addresses, and a starting node gets them with `--join`. A running
    // node that is not a member yet has only its `--join` list, which goes stale.
    let lists_all = matches!(setup.joins, Joins::All | Joins::OneName);
    let are_members = views.iter().all(|(_, view)| !view.voters.is_empty());
    let has_disk = setup.storage.durability().is_some();
    let is_findable = lists_all && has_disk && are_members && 0 < serving;
    // The agent is configured with the address of the first node only.
    !(setup.agent && node == Name(0)) && (is_findable || serving == cluster.size())
}

fn pace(node: Name, DiskPace { least_us, most_us }: DiskPace) -> Fault {
    Fault::DiskPace { node, least_us, most_us }
}

fn link_quality(
    LinkQuality { latency_us: (least_us, most_us), loss_per_mille }: LinkQuality,
) -> Fault {
    Fault::LinkQuality { least_us, most_us, loss_per_mille }
}

/// The pace of a disk that is about to die, or that many machines share.
const SLOW: DiskPace = DiskPace { least_us: 100_000, most_us: 300_000 };
/// The earliest time of the first fault, unless faults are to hit the bootstrap.
const FIRST_US: u64 = 1_000_000;
/// The time in which a cluster forms, after its nodes have listened for an older one.
const EARLY_US: u64 = 400_000;
/// The longest pause between two faults; slow drills use a multiple.
const PAUSE_US: u64 = 1_500_000;
