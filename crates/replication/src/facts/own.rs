//! This node's own part of the status.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use client::route::router::Reach;
use consensus::raft::replica::Replica;
use consensus::raft::view::RaftView;
use engine::{EngineStats, Reserves, STATE_VERSION, Settings};
use parking_lot::Mutex;
use transport::pb;
use transport::peer::member::ReplicaId;
use transport::peer::version::Versions;
use transport::timing::micros;

use crate::members::Members;
use crate::status::agents::Agents;
use crate::status::keys::MoveFacts;
use crate::status::readiness::Readiness;
use crate::status::upgrade::UpgradeStep;
use crate::status::{ClientFigures, RefusedCommands};

/// The options with which this node was started; see `NodeConfig`.
pub(crate) struct Options {
    pub(crate) settings: Settings,
    pub(crate) reserves: Reserves,
    /// How many nodes the option `--join` names.
    pub(crate) named: usize,
    /// The option `--bootstrap-expect`, or 0.
    pub(crate) founders: usize,
    pub(crate) waits_for_map: bool,
    pub(crate) of_clients: Vec<String>,
}

/// Reports this node's status, and asks the other members for theirs.
pub(crate) struct Reporter {
    pub(crate) members: Arc<Members>,
    pub(crate) options: Options,
    /// The next step of an upgrade, by the last replies of the members.
    pub(super) upgrade: Mutex<Option<UpgradeStep>>,
    pub(super) moves: MoveFacts,
    pub(crate) agents: Agents,
    pub(crate) readiness: Readiness,
    /// Set while a replica with a past has not made sure that its cluster is still on the map.
    pub(crate) may_be_written_off: AtomicBool,
    /// The peer addresses of the last shard that has named its own in a call.
    pub(crate) calling_shard: Mutex<Vec<String>>,
    /// As of the last roll call, because the check takes system calls.
    pub(crate) lacks_descriptors: AtomicBool,
    pub(crate) clients: OnceLock<Clients>,
}

/// Callbacks that describe the clients of this node, because this crate does not know them.
pub(crate) struct Clients {
    pub(crate) figures: Box<dyn Fn() -> ClientFigures + Send + Sync>,
    pub(crate) refused: Box<dyn Fn() -> RefusedCommands + Send + Sync>,
}

impl Reporter {
    pub(crate) fn new(members: Arc<Members>, options: Options) -> Self {
        let (upgrade, moves, agents, clients) = Default::default();
        let may_be_written_off = members.replica.log.has_past().into();
        let readiness =
            Readiness::new(Arc::clone(&members), options.named != 0, options.waits_for_map);
        Self {
            members,
            options,
            upgrade,
            moves,
            agents,
            readiness,
            may_be_written_off,
            calling_shard: Mutex::default(),
            lacks_descriptors: AtomicBool::new(false),
            clients,
        }
    }

    /// The replicas that answer this leader.
    fn answered(&self, view: &RaftView) -> Vec<ReplicaId> {
        let lately = self.members.replica.timing.alive_within();
        let members = view.members().map(|(id, _)| id).filter(|_| view.leads());
        members.filter(|id| self.members.replica.peers.get(*id).answered_within(lately)).collect()
    }

    /// The members at their newest addresses. A node that is cut off from the leader may be the only
    /// one that can tell an agent where another node has moved to.
    fn members_now(&self, view: &RaftView) -> Vec<pb::MemberOf> {
        let now = |(id, logged)| {
            let moved = self.members.replica.peers.get(id).moved;
            pb::MemberOf { id, member: Some(moved.as_deref().unwrap_or(logged).into()) }
        };
        view.members().map(now).collect()
    }

    /// As [`Reporter::own`], with what only members judge.
    pub(crate) fn own_for_members(&self) -> pb::StatusReply {
        let view = self.members.replica.view();
        let trust = |id| self.members.replica.peers.get(id).said?.trust.clone();
        let members: Vec<_> = view.members().map(|(id, it)| (id, &*it.peer, trust(id))).collect();
        let exposed_agents = self.agents.exposed(&members);
        let digests = self.members.replica.applied.digests().into_iter();
        let digests = digests.map(|(index, digest)| pb::DigestAt { index, digest }).collect();
        let refused = self.clients.get().and_then(|it| json_unless_empty((it.refused)()));
        let refused_commands = refused.unwrap_or_default();
        let replica = &self.members.replica;
        let sessions = view.leads().then(|| serde_json::to_string(&self.own_sessions()?).ok());
        pb::StatusReply {
            sessions: sessions.flatten().unwrap_or_default(),
            exposed_agents,
            digests,
            refused_commands,
            stops: Some(self.members.stops.report(view.id())),
            priority: Some(self.members.priority.report(&view)),
            is_named: Some(self.members.is_named()),
            yields: self.members.yields(),
            surplus: self.members.surplus(&view).unwrap_or_default(),
            disk_write_ms: micros(replica.log.writes().latest()) / 1000,
            loaded_items: replica.loading.done(),
            write_rate: replica.leading.catch_ups.write_rate(),
            ..self.own()
        }
    }

    /// This node's part of the status.
    pub(crate) fn own(&self) -> pb::StatusReply {
        let Replica { leading, vitals, disk_space, applied, reader, contact, timing, .. } =
            &*self.members.replica;
        let (view, identity) = (self.members.replica.view(), self.members.identity());
        let stats = reader.stats();
        let Reach { reached, unreached } = self.reach();
        let (stuck, snapshots) =
            (self.members.replica.disk_stuck(), &self.members.replica.snapshots);
        let clients = self.clients.get().map(|it| (it.figures)());
        pb::StatusReply {
            id: identity.id,
            member: Some((&identity.member()).into()),
            state: view.role(),
            version: identity.version.clone(),
            term: view.term(),
            leader: view.leader().unwrap_or_default(),
            commit: view.commit_index(),
            applied: applied.index(),
            items: stats.items,
            bytes: stats.bytes,
            serving: self.readiness.is_serving(),
            waiting: self.members.waiting.reason(),
            short_of_space: disk_space.is_short(),
            snapshot_blocked: snapshots.as_ref().is_some_and(|it| it.lacks_space()),
            members: self.members_now(&view),
            memory_limit: stats.memory_limit,
            gap_ms: leading.gap_ms(),
            clients: clients.map(|ClientFigures { connections, gets, hits, sets }| {
                pb::ClientFigures { connections, gets, hits, sets }
            }),
            started_with: Some(self.options.settings.into()),
            reserves: self.options.reserves.clone().with_sessions(0).encode().into(),
            session_percent: Some(self.options.reserves.session_percent().into()),
            state_version: STATE_VERSION.into(),
            part: reader.part().map(|engine::Part { whole, number, count }| pb::Part {
                whole,
                number: number.into(),
                count: count.into(),
            }),
            answered: self.answered(&view),
            absent: self.members.absent.list(&view).iter().map(Into::into).collect(),
            share: reader.share().map(|share| share.encode()).unwrap_or_default().into(),
            state_in_use: reader.state_version().into(),
            on_disk: identity.on_disk,
            awaits_map: self.readiness.awaits_map(),
            has_moving_agent: self.agents.has_moving(),
            counters: Some(counters(&stats)),
            lacks_quorum: contact.lacks_quorum(timing),
            client_options: self.options.of_clients.clone(),
            flush_in_ms: reader.flush_in_ms().unwrap_or_default(),
            slow: vitals.finding(),
            loading: self.members.replica.loading.report().unwrap_or_default(),
            reached,
            unreached,
            disk_stuck_ms: stuck.map_or(0, |stuck| micros(stuck) / 1000),
            lacks_descriptors: self.lacks_descriptors.load(Ordering::Relaxed),
            leaves: self.members.leaves(),
            links: self.members.links(),
            forms_alone: !identity.on_disk
                && self.members.waiting.needs_nobody.load(Ordering::Relaxed),
            forgets_map: !identity.on_disk && !self.options.waits_for_map,
            protocol: Versions::OURS.max,
            trust: self.members.replica.channels.tls().map(|tls| tls.trust()),
            move_obstacle: self.moves.obstacle.lock().unwrap_or_default().to_owned(),
            ..Default::default()
        }
    }
}

fn json_unless_empty(refused: RefusedCommands) -> Option<String> {
    (!refused.is_empty()).then(|| serde_json::to_string(&refused).ok())?
}

fn counters(stats: &EngineStats) -> pb::Counters {
    pb::Counters {
        total_items: stats.total_items,
        evictions: stats.evictions,
        evicted_unexpired: stats.evicted_unexpired,
        reclaimed: stats.reclaimed,
        flushed: stats.flushed,
        out_of_memory: stats.out_of_memory,
        evicted_in_use: stats.unreserved_evictions.in_use,
        evicted_unused: stats.unreserved_evictions.unused,
    }
}
