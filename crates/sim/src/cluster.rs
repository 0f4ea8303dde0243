//! The hosts of a cluster, and the bookkeeping that keeps faults within what Raft tolerates.

use std::collections::{BTreeMap, BTreeSet};

use engine::UnixMillis;
use replication::View;
use tokio::io::DuplexStream;

use crate::agent::AgentHost;
use crate::host::{Host, WALL_BEGINS_MS};
use crate::log_time::LogTime;
use crate::network::{HostId, Network};
use crate::plan::Name;
use crate::rng::Draw;
use crate::scenario::{Drill, Setup, Storage};

/// The hosts of a cluster and the network between them.
pub struct Cluster {
    /// The hosts of the nodes, indexed by [`HostId`].
    pub hosts: Vec<Host>,
    /// The machine of an application, if it has an agent.
    pub(crate) agent: Option<AgentHost>,
    /// A node of another installation, on the application's machine.
    pub(crate) stranger: Option<Host>,
    /// The network between the hosts.
    pub network: Network,
    /// The setup with which the cluster started.
    pub setup: Setup,
    /// Microseconds since the run began.
    pub now_us: u64,
    /// The endpoint that all clients use if [`Setup::is_healthy`]. They wait until it is set.
    pub under_test: Option<HostId>,
    /// Hosts whose replica has lost what it had acknowledged and is not yet replaced.
    forgotten: BTreeSet<HostId>,
    /// Hosts whose replica is about to lose its state.
    doomed: BTreeSet<HostId>,
    /// Hosts that have lost their state since the last call of `take_lost`.
    lost: Vec<HostId>,
    /// Hosts whose node an operator may have removed, and how often.
    removed: BTreeMap<HostId, u32>,
    /// Machines that are off, and no part of the cluster for now.
    away: BTreeSet<HostId>,
    /// Machines that run without a copy, because the cluster had no vote for them; all are `away`.
    pub(crate) turned_away: BTreeSet<HostId>,
    /// Hosts whose machine goes away when their node has been removed.
    retiring: BTreeSet<HostId>,
    /// The last view of the replica on each host, which may be down, while that has its state.
    last_views: BTreeMap<HostId, View>,
    /// Hosts whose node may end by itself, and until when.
    excused: Vec<Option<u64>>,
    draw: Draw,
}

/// The client ports of an endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Port {
    /// The text protocol.
    Memcached,
    /// RESP2.
    Redis,
}

impl Cluster {
    /// Creates all hosts and starts their nodes; only the first node if the cluster is to grow.
    ///
    /// # Errors
    ///
    /// If a process cannot have a runtime.
    pub fn start(setup: Setup, network: Network) -> std::io::Result<Self> {
        network.set_link_quality(setup.calm());
        (0..network.hosts()).for_each(|host| network.set_bandwidth(host, setup.mbit));
        let mut draw = Draw::new(setup.seed, 0x636c);
        let mut hosts: Vec<_> =
            (0..setup.nodes).map(|id| Host::new(id, draw.bits(), &setup, &network)).collect();
        let agent = setup.agent.then(|| AgentHost::start(setup.seed ^ 0x6167, &setup, &network));
        let begin = match setup.voters {
            _ if setup.grows => 1,
            0 => hosts.len(),
            voters => voters,
        };
        if setup.drill == Some(Drill::WrongDates) {
            hosts.iter().for_each(|host| host.jump_wall(CLOCKS_OFF_MS));
        }
        for host in hosts.iter_mut().take(begin) {
            host.start(&setup, 0, None)?;
        }
        Ok(Self {
            away: (begin..hosts.len()).collect(),
            excused: vec![None; hosts.len()],
            hosts,
            agent: agent.transpose()?,
            stranger: None,
            network,
            setup,
            now_us: 0,
            under_test: None,
            forgotten: BTreeSet::new(),
            doomed: BTreeSet::new(),
            lost: Vec::new(),
            removed: BTreeMap::new(),
            retiring: BTreeSet::new(),
            turned_away: BTreeSet::new(),
            last_views: BTreeMap::new(),
            draw,
        })
    }

    /// Milliseconds since the run began.
    pub fn now_ms(&self) -> u64 {
        self.now_us / 1000
    }

    /// Advances all hosts by one tick, in random order.
    pub fn tick(&mut self) {
        self.now_us += TICK_US;
        if self.setup.drill == Some(Drill::WrongDates) && self.now_us == CLOCKS_SET_US {
            self.hosts.iter().for_each(|host| host.jump_wall(-CLOCKS_OFF_MS));
        }
        self.network.advance(self.now_us);
        let mut order: Vec<_> = (0..self.hosts.len()).collect();
        self.draw.shuffle(&mut order);
        for host in order {
            if let Some(host) = self.hosts.get_mut(host) {
                LogTime::set(self.now_us, host.id);
                host.run(self.now_us, TICK_US);
            }
        }
        self.stranger.iter_mut().for_each(|host| host.run(self.now_us, TICK_US));
        if let Some(agent) = &mut self.agent {
            LogTime::set(self.now_us, self.hosts.len());
            agent.run(self.now_us);
        }
    }

    /// Connects a client to the endpoint on `host`, if one runs. The socket buffers `len` bytes in
    /// each direction, and the endpoint measures absolute exptimes from `wall_ms`.
    pub fn connect(
        &self,
        (host, port): (HostId, Port),
        len: usize,
        wall_ms: u64,
    ) -> Option<DuplexStream> {
        let (client, server) = tokio::io::duplex(len);
        match self.hosts.get(host) {
            Some(host) => host.accept(server, UnixMillis(wall_ms), port == Port::Redis)?,
            None => {
                self.agent.as_ref()?.accept(server, UnixMillis(wall_ms), port == Port::Redis)?
            }
        }
        Some(client)
    }

    /// Whether the agent can find this cluster at new addresses, by asking another one.
    pub fn agent_knows_others(&self) -> bool {
        self.agent.as_ref().is_none_or(AgentHost::knows_others)
    }

    /// Since when the process of a node or the agent is paused.
    pub fn paused_us(&self, host: HostId) -> Option<u64> {
        self.hosts.get(host).map_or_else(|| self.agent.as_ref()?.frozen_us, |it| it.paused_us)
    }

    /// Resumes a node or the agent.
    pub fn resume(&mut self, host: HostId) {
        match self.hosts.get_mut(host) {
            Some(host) => host.resume(self.now_us),
            None => self.agent.iter_mut().for_each(|agent| agent.resume(self.now_us)),
        }
    }

    /// The wall clock of a node or the agent, in milliseconds since 1970.
    pub fn wall_ms(&self, host: HostId) -> u64 {
        self.hosts.get(host).map_or(WALL_BEGINS_MS + self.now_ms(), Host::wall_ms)
    }

    /// How often the process of a node or the agent has been started.
    pub fn starts(&self, host: HostId) -> u64 {
        self.hosts.get(host).map_or(1, |host| host.starts)
    }

    /// The views of all running nodes. A node with a copy of another node's disk is left out unless
    /// it serves or leads.
    pub fn views(&self) -> Vec<(HostId, View)> {
        let view = |host: &Host| {
            let view = host.node()?.view();
            (host.copy_of.is_none() || view.serving || view.leads).then_some((host.id, view))
        };
        self.hosts.iter().filter_map(view).collect()
    }

    /// Notes which replicas have been replaced or have come back whole.
    pub fn remember(&mut self, views: &[(HostId, View)]) {
        let last = |view: &View| View { digests: Vec::new(), ..view.clone() };
        self.last_views.extend(views.iter().map(|(host, view)| (*host, last(view))));
        let (hosts, doomed) = (&self.hosts, &self.doomed);
        self.forgotten.retain(|host| {
            if doomed.contains(host) {
                return true;
            }
            let view = hosts.get(*host).and_then(Host::node).map(|node| node.view());
            !view.is_some_and(|view| {
                view.serving && view.settled && view.voters.contains(&view.replica)
            })
        });
    }

    /// The host of a replica that has its state, whether or not its process runs.
    pub fn host_of(&self, replica: u64) -> Option<HostId> {
        let (host, _) = self.last_views.iter().find(|(_, view)| view.replica == replica)?;
        Some(*host).filter(|host| !self.forgotten.contains(host))
    }

    /// Every other host that has links, which includes the agent.
    pub fn others(&self, host: Name) -> Vec<Name> {
        (0..self.network.hosts()).map(Name).filter(|other| *other != host).collect()
    }

    fn newest_view(&self) -> Option<&View> {
        self.last_views.values().max_by_key(|view| (view.term, view.last_index))
    }

    /// Whether the replicas on `hosts` are a quorum: of the newest membership, which may not be
    /// committed, and of the memberships that they know themselves.
    pub fn is_quorum(&self, hosts: &[HostId]) -> bool {
        let newest = self.newest_view();
        let own = hosts.iter().filter_map(|host| self.last_views.get(host));
        let is_among = |id: &&u64| self.host_of(**id).is_some_and(|host| hosts.contains(&host));
        let mut sets = own.clone().chain(newest).flat_map(|view| &view.voter_sets);
        // Founders that have not heard of the cluster wait for one that has.
        own.clone().any(|view| !view.voters.is_empty())
            && sets.all(|set| set.len() < 2 * set.iter().filter(is_among).count())
    }

    /// The hosts of the voters that have their state, by the newest membership.
    pub fn intact_voters(&self) -> Vec<HostId> {
        let newest = self.newest_view();
        newest.iter().flat_map(|view| &view.voters).filter_map(|id| self.host_of(*id)).collect()
    }

    /// Whether at most a minority will have lost its state if `hosts` lose theirs.
    pub fn may_forget(&self, hosts: &[HostId]) -> bool {
        let by_voters = self.may_voters_forget(hosts);
        // Nodes that are far apart may still be joining, so only the voters count.
        if self.setup.grows || self.setup.far || self.setup.renews() {
            return by_voters == Some(true);
        }
        // Voters that were given up have made the cluster smaller, also while it has no leader.
        let is_kept = |id: &&u64| self.host_of(**id).is_some_and(|it| !hosts.contains(&it));
        let mut sets = self.newest_view().into_iter().flat_map(|view| &view.voter_sets);
        if self.setup.gives_up
            && sets.any(|set| 2 * set.iter().filter(is_kept).count() <= set.len())
        {
            return false;
        }
        let lost: BTreeSet<_> = self.forgotten.iter().chain(hosts).collect();
        lost.len() * 2 < self.setup.nodes && by_voters != Some(false)
    }

    /// Like [`Cluster::may_forget`], but counts the leader's voters. `None` if there is no leader,
    /// or a membership change leaves the answer open.
    fn may_voters_forget(&self, hosts: &[HostId]) -> Option<bool> {
        let views = self.views();
        let leaders = views.iter().filter(|(_, view)| view.leads);
        let (_, view) = leaders.max_by_key(|(_, view)| view.term)?;
        let is_lost = |voter: &&u64| self.host_of(**voter).is_none_or(|it| hosts.contains(&it));
        let lost = view.voters.iter().filter(is_lost).count();
        // During a membership change there are two sets of voters.
        if view.settled { Some(lost * 2 < view.voters.len()) } else { (lost == 0).then_some(true) }
    }

    /// Whether the learner on `host` has caught up with the only voter and is being promoted, so
    /// that losing the learner would lose the quorum.
    pub fn is_second_voter(&self, host: HostId) -> bool {
        let views = self.views();
        let view_of = |wanted| views.iter().find(|(host, _)| *host == wanted).map(|(_, view)| view);
        let (Some(new), Some(only)) = (view_of(host), self.leader().and_then(view_of)) else {
            return false;
        };
        !only.settled
            && only.voters.len() == 1
            && !only.voters.contains(&new.replica)
            && only.last_index <= new.last_index + CAUGHT_UP_ENTRIES
    }

    /// Notes that a host may have lost what its replica held, or is about to.
    pub fn forget(&mut self, host: HostId) {
        self.forgotten.insert(host);
    }

    /// Notes that a host will lose its state. The host counts as forgotten at least until `lose` or
    /// `spare` is called.
    pub fn doom(&mut self, host: HostId) {
        self.forgotten.insert(host);
        self.doomed.insert(host);
    }

    /// Notes that a host has lost its state, so that its replica id must not be used again.
    pub fn lose(&mut self, host: HostId) {
        // A standby that has crashed is started again like any other node.
        if self.turned_away.remove(&host) {
            self.away.remove(&host);
        }
        self.doomed.remove(&host);
        self.last_views.remove(&host);
        self.lost.push(host);
    }

    /// Cancels [`Cluster::doom`].
    pub fn spare(&mut self, host: HostId) {
        self.doomed.remove(&host);
    }

    /// Allows the node of `host` one more exit because it was removed.
    pub fn may_be_removed(&mut self, host: HostId) {
        *self.removed.entry(host).or_default() += 1;
    }

    /// Uses up one exit allowed by [`Cluster::may_be_removed`]; `false` if none is left.
    pub fn take_removed(&mut self, host: HostId) -> bool {
        let left = self.removed.get_mut(&host).filter(|left| **left != 0);
        left.map(|left| *left -= 1).is_some()
    }

    /// Marks `host` to stay off once its node has been removed.
    pub fn retire(&mut self, host: HostId) {
        self.retiring.insert(host);
    }

    /// Takes `host` out of the cluster if it was marked by [`Cluster::retire`], and says so.
    pub fn leave(&mut self, host: HostId) -> bool {
        self.retiring.remove(&host) && self.away.insert(host)
    }

    /// Takes the machine on `host` out of the cluster for good. Its process may still be ending.
    pub fn terminate(&mut self, host: HostId) {
        self.hosts.get_mut(host).into_iter().for_each(Host::stop_standing_by);
        self.turned_away.remove(&host);
        self.away.insert(host);
    }

    /// Notes whether the node on `id` has become a standby or was called up, and says which.
    pub fn watch_standby(&mut self, id: HostId) -> Option<&'static str> {
        let host = self.hosts.get_mut(id)?;
        if host.begins_to_stand_by() {
            self.away.insert(id);
            self.turned_away.insert(id);
            self.last_views.remove(&id);
            return Some("is turned away");
        }
        host.is_called_up().then(|| {
            self.away.remove(&id);
            self.turned_away.remove(&id);
            "is called up"
        })
    }

    /// The hosts without a machine.
    pub fn free_hosts(&self) -> Vec<HostId> {
        let is_free = |host: &&Host| !host.is_up() && !self.turned_away.contains(&host.id);
        let free = self.hosts.iter().filter(|host| self.is_away(host.id)).filter(is_free);
        free.map(|host| host.id).collect()
    }

    /// Starts a new machine on a free host.
    ///
    /// # Errors
    ///
    /// If the process cannot have a runtime.
    pub fn launch(&mut self, id: HostId) -> std::io::Result<()> {
        let name = format!("m{}-{}", id + 1, self.now_ms());
        if let Some(host) = self.hosts.get_mut(id) {
            host.renamed = Some(name);
            self.network.move_host(id, u32::try_from(host.starts).unwrap_or(0) + 1);
        }
        self.start_host(id)
    }

    /// Whether all nodes are there and vote.
    pub fn is_whole(&self) -> bool {
        let views = self.views();
        let size = self.hosts.len();
        let is_part = |view: &View| view.serving && view.settled && view.voters.len() == size;
        self.forgotten.is_empty()
            && views.len() == size
            && views.iter().all(|(_, view)| is_part(view))
    }

    /// Whether all nodes run and `host` leads them, and therefore has every acknowledged write.
    pub fn is_whole_under(&self, host: HostId) -> bool {
        let views = self.views();
        let newest = views.iter().map(|(_, view)| view.term).max();
        let leads = |(id, view): &(HostId, View)| {
            *id == host && view.leads && view.serving && Some(view.term) == newest
        };
        views.len() == self.hosts.len() && self.forgotten.is_empty() && views.iter().any(leads)
    }

    /// Whether a machine is off, and no part of the cluster.
    pub fn is_away(&self, host: HostId) -> bool {
        self.away.contains(&host)
    }

    /// How many machines are part of the cluster.
    pub fn size(&self) -> usize {
        self.hosts.len() - self.away.len()
    }

    /// Whether a host's replica has lost its state and has not been replaced yet.
    pub fn is_forgotten(&self, host: HostId) -> bool {
        self.forgotten.contains(&host)
    }

    /// Hosts that have lost what they held since the last call.
    pub fn take_lost(&mut self) -> Vec<HostId> {
        std::mem::take(&mut self.lost)
    }

    /// Whether a crash, or with `power` a power loss, makes a replica lose acknowledged state.
    pub fn forgets(&self, power: bool) -> bool {
        match self.setup.storage {
            Storage::Memory => true,
            Storage::Os => power,
            Storage::Fsync => false,
        }
    }

    /// Like [`Cluster::forgets`], but a node with a disk loses nothing after a clean shutdown.
    pub fn forgets_on(&self, host: HostId, power: bool) -> bool {
        let rests = self.hosts.get(host).is_some_and(|host| host.rests);
        self.forgets(power) && !(rests && self.setup.storage != Storage::Memory)
    }

    /// Allows the node of `host` to exit by itself during the next `us` microseconds.
    pub fn excuse(&mut self, host: HostId, us: u64) {
        if let Some(excused) = self.excused.get_mut(host) {
            *excused = Some(excused.unwrap_or(0).max(self.now_us + us));
        }
    }

    /// Extends the excuses that hold now, because their faults are going to last.
    pub fn prolong_excuses(&mut self, us: u64) {
        let current = self.excused.iter_mut().flatten().filter(|until| self.now_us <= **until);
        current.for_each(|until| *until += us);
    }

    /// Whether the node of `host` is allowed to exit by itself at this time.
    pub fn is_excused(&self, host: HostId) -> bool {
        self.excused.get(host).copied().flatten().is_some_and(|until| self.now_us <= until)
    }

    /// The host with the highest term among those whose node considers itself the leader.
    pub fn leader(&self) -> Option<HostId> {
        let leaders = self.views().into_iter().filter(|(_, view)| view.leads);
        leaders.max_by_key(|(_, view)| view.term).map(|(host, _)| host)
    }

    /// Starts the node of a host that is down.
    ///
    /// # Errors
    ///
    /// If the process cannot have a runtime.
    pub fn start_host(&mut self, host: HostId) -> std::io::Result<()> {
        match self.hosts.get_mut(host) {
            Some(host) if !host.is_up() => {
                self.away.remove(&host.id);
                self.turned_away.remove(&host.id);
                host.start(&self.setup, self.now_us, None)
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// The step of the simulation.
pub const TICK_US: u64 = 1000;

/// How far all wall clocks are ahead in [`Drill::WrongDates`], until `CLOCKS_SET_US`.
const CLOCKS_OFF_MS: i64 = 3_600_000;
const CLOCKS_SET_US: u64 = 1_400_000;

/// A learner this close to the leader gets a vote.
const CAUGHT_UP_ENTRIES: u64 = 64;
