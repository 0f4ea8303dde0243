//! Starts a node: opens its storage, joins it to its group, and starts its tasks.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use client::dispatch::Dispatcher;
use client::dispatch::driver::Driver;
use consensus::apply::applied::AppliedIndex;
use consensus::apply::applier::Applier;
use consensus::raft::StartError;
use consensus::raft::leader::publish_leader;
use consensus::raft::lease::Lease;
use consensus::raft::network::Network;
use consensus::raft::replica::Replica;
use consensus::raft::serve::RaftService;
use consensus::raft::state_machine::StateMachine;
use consensus::raft::storage::Storage;
use consensus::raft::storage::snapshot_file::LoadedSnapshot;
use consensus::raft::view::RaftView;
use consensus::time::clock::ClusterClock;
use futures_util::{FutureExt, Stream, StreamExt};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::transport::Server;
use transport::env::random;
use transport::env::world::{Listener, World};
use transport::peer::accept::{ClosedListener, Opening, PeerAcceptor};
use transport::peer::channels::{Channels, WINDOW_LEN};
use transport::peer::identity::Identity;
use transport::peer::leader::Leader;
use transport::peer::member::{Member, ReplicaId};
use transport::peer::own_call::OwnCall;
use transport::peer::refusals::Refusals;
use transport::peer::stream::PeerStream;

use crate::duties::failure_detector::replace_dead_leader;
use crate::duties::looks::Looks;
use crate::duties::report_uses::report_uses;
use crate::duties::roll_call::RollCall;
use crate::duties::slow_nodes::SlowNodes;
use crate::duties::trim_log::{MemoryTrimmer, trim_disk_log};
use crate::duties::verify_clock::verify_clock;
use crate::duties::{Duties, tick};
use crate::members::Members;
use crate::members::join::Formation;
use crate::node::Node;
use crate::node::client::{Client, Parts};
use crate::node::config::NodeConfig;
use crate::node::life::{NodeState, watch_life};
use crate::recover::image::RecoveryImage;
use crate::service::cluster::ClusterService;
use crate::service::cluster::forward::RELAYS_MAX;
use crate::service::door::Door;
use crate::service::gate::Gate;

/// Starts the raft thread.
///
/// # Errors
///
/// [`StartError`] for timing that openraft refuses, or when no thread can be started.
pub fn start(config: NodeConfig) -> Result<Node, StartError> {
    let (ready, started) = std::sync::mpsc::sync_channel(1);
    let thread = std::thread::Builder::new().name("raft".to_owned());
    thread.spawn(move || run_thread(config, &ready)).map_err(StartError::Thread)?;
    started.recv().map_err(|_| {
        StartError::Thread(std::io::Error::other("the thread stopped while starting"))
    })?
}

/// Runs the raft thread: one runtime, at a higher priority than client threads if the system
/// allows.
fn run_thread(config: NodeConfig, ready: &std::sync::mpsc::SyncSender<Result<Node, StartError>>) {
    if let Err(error) =
        rustix::process::setpriority_process(Some(rustix::thread::gettid()), RAFT_NICE)
    {
        tracing::info!(target: "details", %error, "cannot raise the priority of the raft thread");
    }
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            let _ = ready.send(Err(StartError::Thread(error)));
            return;
        }
    };
    runtime.block_on(async {
        match build(config).await {
            Ok((node, tasks)) => {
                let stopped = node.stop.subscribe();
                let _ = ready.send(Ok(node));
                supervise(tasks, stopped).await;
            }
            Err(error) => {
                let _ = ready.send(Err(error));
            }
        }
    });
}

/// Starts a node on the runtime of the caller. The future is the node's life: it ends when the node
/// is told to stop, and dropping it ends the node's tasks as a crash does, but for those of raft,
/// which end with the runtime.
///
/// # Errors
///
/// As [`start`].
pub async fn start_here(
    config: NodeConfig,
) -> Result<(Node, impl Future<Output = ()>), StartError> {
    let (node, tasks) = build(config).await?;
    let stopped = node.stop.subscribe();
    Ok((node, supervise(tasks, stopped)))
}

/// Keeps the tasks running until the node is told to stop.
async fn supervise(mut tasks: JoinSet<()>, mut stopped: watch::Receiver<bool>) {
    let _ = stopped.wait_for(|stop| *stop).await;
    tasks.shutdown().await;
}

/// Opens the node's storage, and starts all of its tasks.
async fn build(mut config: NodeConfig) -> Result<(Node, JoinSet<()>), StartError> {
    let (mut tasks, refusals) = (JoinSet::new(), Arc::default());
    let (openings, openings_asked) = mpsc::channel(1);
    let gate = spawn_peers(&mut tasks, &mut config, openings_asked, Arc::clone(&refusals))?;
    let begin_from = config.begin_from.take();
    let (replica, storage, leader) = open(&config, begin_from, refusals).await?;
    let members =
        Arc::new(Members::new(Arc::clone(&replica), config.voter_rules(), config.leader_priority));
    if let Some(ago) = storage.alone_for() {
        members.waiting.begin_alone(ago);
    }
    members.standby.begin(std::mem::take(&mut config.standby_of));
    recall_cluster(&members, &storage, &config.join).await;
    let may_vote = !replica.fatal.is_raised();
    let (state_sender, state) = watch::channel(NodeState::Starting);
    let (stop, _) = watch::channel(false);
    let node = Node {
        openings,
        client: Client::new(&members, config.options()),
        runtime: Handle::current(),
        state,
        stop: Arc::new(stop),
        storage: Arc::new(storage),
        offload: config.world.offload.clone(),
        members,
    };
    tasks.spawn(publish_leader(replica, leader).boxed());
    if may_vote {
        spawn_duties(&mut tasks, &node, &config);
        gate.send_replace(Some(node.gate()));
    }
    let formation = Formation { join: config.join, expect: config.bootstrap_expect };
    tasks.spawn(watch_life(node.clone(), formation, state_sender).boxed());
    Ok((node, tasks))
}

/// Opens the data directory, if there is one, and the state: blank, that of the newest snapshot, or
/// `begin_from`. Then starts raft. Also returns the sender that publishes the leader.
async fn open(
    config: &NodeConfig,
    begin_from: Option<RecoveryImage>,
    refusals: Arc<Refusals>,
) -> Result<(Arc<Replica>, Storage, watch::Sender<Leader>), StartError> {
    let (world, timing, fresh) = (&config.world, config.timing, random::id());
    let _step = config.loading.begin("loading its data directory");
    let (storage, found) = open_storage(config, fresh, begin_from.is_some()).await?;
    let id = storage.replica().unwrap_or(fresh);
    let mut identity = Identity::new(id, config.member(), config.version.clone());
    identity.boots = storage.boots();
    identity.has_predecessor = storage.has_predecessor();
    identity.only_joins = config.bootstrap_expect == Some(0);
    identity.on_disk = storage.disk.is_some();
    let (net, tls) = (Arc::clone(&world.net), config.peer_tls.clone());
    let channels = Channels::new(Arc::new(identity), timing, net, tls, refusals);
    let clock = Arc::new(ClusterClock::new(Arc::clone(&world.wall)));
    let mut state_machine = open_state(&storage, &channels.identity, &clock, world, begin_from)?;
    if let Some(found) = found {
        state_machine.install(&found.meta, found.restored);
    }
    storage.outlast_leases(timing.lease).await?;
    let lease = Lease::new(!config.quorum_reads, Arc::clone(&world.uptime));
    let (offload, log) = (world.offload.clone(), storage.log.clone());
    let network = Network::new(Arc::new(channels), clock, offload, log, lease);
    let (replica, leader) =
        Replica::open(&storage, network, state_machine, config.loading.clone()).await?;
    Ok((Arc::new(replica), storage, leader))
}

/// Opens the storage on another thread, so that this one can answer peers.
async fn open_storage(
    config: &NodeConfig,
    fresh: ReplicaId,
    renew: bool,
) -> Result<(Storage, Option<LoadedSnapshot>), StartError> {
    let NodeConfig { data_dir, world, name, timing, loading, .. } = config;
    let (dir, own_world, name, loading) =
        (data_dir.clone(), world.clone(), name.clone(), loading.clone());
    let lease = timing.lease;
    let open =
        move || Storage::open(dir.as_ref(), &own_world, &name, fresh, renew, lease, &loading);
    // The threads of the log inherit their priority from this one.
    world.offload.run_blocking(open).await.map_err(StartError::Thread)?
}

/// A blank state, or that of `begin_from`, with which this replica begins a cluster.
fn open_state(
    storage: &Storage,
    identity: &Identity,
    clock: &Arc<ClusterClock>,
    World { offload, .. }: &World,
    begin_from: Option<RecoveryImage>,
) -> Result<StateMachine, StartError> {
    let (engine, begins) = match begin_from {
        Some(image) => {
            let (mut engine, succeeds, ahead_ms) = image.into_parts();
            engine.fence();
            (engine, Some((succeeds, ahead_ms)))
        }
        None => (engine::StateMachine::new(), None),
    };
    let (last, applied) = (engine.applied(), Arc::new(AppliedIndex::new(identity.id)));
    let applier = Applier::new(engine, applied, Arc::clone(clock), offload.clone());
    let snapshots = storage.disk.as_ref().map(|disk| Arc::clone(&disk.snapshots));
    let mut state_machine = StateMachine::new(applier, snapshots, offload.clone());
    if let Some((succeeds, ahead_ms)) = begins {
        let cluster = random::id();
        tracing::warn!(cluster, "starting a new cluster from the recovered state of this node");
        identity.enter(cluster);
        clock.resume(ahead_ms);
        let founder = Member { succeeds, ..identity.member() };
        let begun = state_machine.begin_cluster(last, identity.id, founder);
        begun.map_err(|error| storage.error(&error))?;
        storage.take_over()?;
    }
    Ok(state_machine)
}

/// Reads the cluster of a replica from its log, before the replica takes calls.
async fn recall_cluster(members: &Members, storage: &Storage, join: &[String]) {
    // openraft's metrics are empty at first, and show the log only later.
    let knows_log = |view: &RaftView| view.leader_id().term != 0;
    if members.replica.log.has_past() && !members.replica.wait_until(knows_log).await {
        return;
    }
    let cluster = members.known_cluster();
    if let Some(cluster) = cluster {
        members.identity().enter(cluster);
    }
    // An older image of the directory may be from before this replica knew its cluster.
    if cluster.is_some() || 1 < storage.boots() {
        members.check_past(members.replica.log.past(), join).await;
    }
    if cluster.is_some() {
        members.wait_for_own_addresses().await;
    }
}

/// Starts the node's background tasks.
///
/// The tasks are boxed: tokio's code for them is compiled once then, and not for each.
fn spawn_duties(tasks: &mut JoinSet<()>, node: &Node, config: &NodeConfig) {
    let Parts { barrier, lead, facts, writer, .. } = &*node.client.parts;
    let (members, forward) = (&node.members, node.forward());
    let Replica { channels, timing, applied, leader, .. } = &*members.replica;
    let (identity, copy) = (Arc::clone(&channels.identity), Arc::clone(applied));
    let queues = (Arc::clone(&writer.batcher), Arc::clone(barrier));
    let dispatcher = Dispatcher::of_member(identity, *timing, queues, copy, Instant::now());
    tasks.spawn(Driver::follow(dispatcher, forward, leader.clone()).boxed());
    tasks.spawn(verify_clock(Arc::clone(&members.replica), Arc::clone(barrier)).boxed());
    let (replica, limits) = (|| Arc::clone(&members.replica), config.log_limits);
    match &node.storage.disk {
        None => {
            let trimmer = MemoryTrimmer {
                replica: replica(),
                bytes_usual: limits.memory_len_max,
                bytes_max: limits.memory_bytes_max(&config.settings),
                backpressure: Arc::clone(&lead.backpressure),
                patience: Default::default(),
            };
            tasks.spawn(trimmer.run().boxed());
        }
        Some(disk) => {
            let snapshots = Arc::clone(&disk.snapshots);
            tasks.spawn(
                trim_disk_log(replica(), snapshots, limits.snapshot_every, limits.erase_every)
                    .boxed(),
            );
        }
    }
    tasks.spawn(replace_dead_leader(replica()).boxed());
    tasks.spawn(tick::tick(replica(), Arc::clone(writer)).boxed());
    tasks.spawn(report_uses(Arc::clone(writer)).boxed());
    let looks = Looks::default();
    let (join, log) = (config.join.clone(), node.status_log());
    let roll_call = RollCall::new(Arc::clone(facts), Arc::clone(writer), join, log);
    tasks.spawn(roll_call.run(looks.clone()).boxed());
    tasks.spawn(Duties { members: Arc::clone(members), looks: looks.clone() }.run().boxed());
    if config.detects_slow_nodes {
        tasks.spawn(SlowNodes::new(Arc::clone(members), looks).run().boxed());
    }
    tasks.spawn(node.map_keeper().run(node.offload.clone()).boxed());
}

/// Starts the servers for peers and agents, which hold all calls until they are sent their gate.
fn spawn_peers(
    tasks: &mut JoinSet<()>,
    config: &mut NodeConfig,
    openings: mpsc::Receiver<Opening>,
    refusals: Arc<Refusals>,
) -> Result<watch::Sender<Option<Gate>>, StartError> {
    let listener =
        std::mem::replace(&mut config.peer_listener, Listener::Other(Box::new(ClosedListener)));
    let (tls, offload) = (config.peer_tls.clone(), &config.world.offload);
    let accepting = PeerAcceptor::new(listener, openings, tls, refusals, offload);
    let (acceptor, accepted) = accepting.map_err(StartError::PeerListener)?;
    tasks.spawn(acceptor.run().boxed());
    let (opener, gate) = watch::channel(None);
    let door = Door { gate, loading: config.loading.clone(), patience: config.timing.stalled() };
    let of_agents = serve_peers(door.clone(), accepted.of_agents);
    tasks.spawn_on(of_agents.boxed(), &accepted.agents_runtime);
    tasks.spawn(serve_peers(door, accepted.of_nodes).boxed());
    Ok(opener)
}

impl Node {
    fn gate(&self) -> Gate {
        let (members, Parts { barrier, lead, facts, .. }) = (&self.members, &*self.client.parts);
        let cluster = ClusterService {
            members: Arc::clone(members),
            facts: Arc::clone(facts),
            lead: lead.clone(),
            barrier: Arc::clone(barrier),
            home: Arc::clone(&self.client.parts) as _,
            runtime: self.runtime.clone(),
            relays: Arc::new(Semaphore::new(RELAYS_MAX)),
        };
        let raft = RaftService { replica: Arc::clone(&members.replica) };
        Gate { members: Arc::clone(members), raft, cluster }
    }
}

async fn serve_peers(
    door: Door,
    streams: impl Stream<Item = Result<PeerStream, Infallible>> + Send,
) {
    let of_calls = door.clone();
    let streams = streams.filter_map(move |Ok(stream)| {
        if !OwnCall::begins(&stream) {
            return std::future::ready(Some(Ok::<_, Infallible>(stream)));
        }
        tokio::spawn(of_calls.clone().serve_own(stream).boxed());
        std::future::ready(None)
    });
    let served = Server::builder()
        .initial_stream_window_size(WINDOW_LEN)
        .initial_connection_window_size(WINDOW_LEN)
        .max_concurrent_streams(STREAMS_MAX)
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .http2_max_header_list_size(HEADERS_LEN_MAX)
        .serve_with_incoming(door, streams)
        .await;
    if let Err(error) = served {
        tracing::error!(%error, "the server for peers has stopped");
    }
}

/// A flood of clients must not delay a heartbeat.
const RAFT_NICE: i32 = -10;

const STREAMS_MAX: u32 = 256;
/// Room for an envelope and the usual HTTP headers.
const HEADERS_LEN_MAX: u32 = 8 * 1024;
/// Pings to callers are rare, because each of them wakes an idle machine, and no request waits for
/// a dead caller.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(30);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_millis(1000);
