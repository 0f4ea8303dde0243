//! The connection to a cluster from outside: for agents, and for nodes of other clusters.
//!
//! ```text
//!  commands ──▶ Batcher ──▶ Proposer ──▶ leader
//!  reads ─────▶ Fetcher ───────────────▶ leader, or another replica
//!                           Lookout ───▶ all nodes: members, leader, map of the keys
//! ```

pub mod fetcher;
mod health;
mod listing;
pub mod lookout;
mod poller;
mod replicas;
pub mod survey;

use std::io;
use std::sync::Arc;

use engine::{Command, Holder, Listing, Outcome, Scope, Unavailable};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use transport::env::random;
use transport::env::world::{Net, Wire};
use transport::forward::stream::Forward;
use transport::pb;
use transport::peer::accept::AGENT;
use transport::peer::channels::Channels;
use transport::peer::identity::Identity;
use transport::peer::leader::{Leader, LeaderWatch};
use transport::peer::member::Member;
use transport::peer::tls::PeerTls;
use transport::timing::Timing;

use self::fetcher::{FetchKeeper, Fetcher};
use self::health::Health;
use self::lookout::{ClusterView, Lookout, Sought};
use self::replicas::Replicas;
use crate::write::batcher::Batcher;
use crate::write::proposer::Proposer;

/// The queues and tasks for one cluster. Requests wait until `Link::use_if` allows them.
pub struct Link {
    pub(crate) batcher: Arc<Batcher>,
    pub(crate) fetcher: Arc<Fetcher>,
    /// The cluster as its nodes describe it.
    pub(crate) heard: watch::Receiver<ClusterView>,
    pub(crate) sought: Arc<Mutex<Sought>>,
    pub(crate) health: watch::Receiver<Health>,
    /// [`LeaderWatch::doubt`] makes the lookout ask the nodes again.
    pub(crate) watch: LeaderWatch,
    pub(crate) channels: Arc<Channels>,
    /// The same as `heard` while the cluster may be used, otherwise empty.
    usable: watch::Sender<ClusterView>,
    leader: watch::Sender<Leader>,
    tasks: Mutex<JoinSet<()>>,
}

impl Link {
    /// Looks for a cluster at the `given` addresses, or for the cluster of a map that `holder`
    /// describes. `news` is notified whenever a node has replied.
    pub(crate) fn open(
        dialer: &Dialer,
        given: &[String],
        holder: Option<Holder>,
        news: &Arc<Notify>,
    ) -> Arc<Self> {
        let channels = Arc::new(dialer.channels());
        let (leader, watch) = LeaderWatch::new(Leader::Nobody);
        let (hear, heard) = watch::channel(ClusterView::default());
        let (usable, view) = watch::channel(ClusterView::default());
        let (batcher, fetcher) =
            (Arc::new(Batcher::new(dialer.timing.budget)), Arc::<Fetcher>::default());
        let sought =
            Arc::new(Mutex::new(Sought { given: given.to_vec(), holder, ..Sought::default() }));

        let lookout =
            Lookout::new(dialer, Arc::clone(&channels), Arc::clone(&sought), watch.clone(), hear);
        let health = lookout.health();
        let keeper =
            FetchKeeper::new(Arc::clone(&fetcher), Arc::clone(&channels), watch.clone(), view);
        let proposer = propose_to(Arc::clone(&channels), watch.clone(), Arc::clone(&batcher));
        let tasks =
            [lookout.run(Arc::clone(news)).boxed(), keeper.run().boxed(), proposer.run().boxed()];
        let tasks = Mutex::new(tasks.into_iter().collect());
        Arc::new(Self {
            batcher,
            fetcher,
            heard,
            sought,
            health,
            watch,
            channels,
            usable,
            leader,
            tasks,
        })
    }

    /// Ends the link's tasks. A request that still waits is never answered.
    pub(crate) fn close(&self) {
        self.batcher.drain();
        self.tasks.lock().abort_all();
        self.channels.forget_all();
    }

    /// Lets requests go to the cluster that `view` describes, or to no cluster.
    pub(crate) fn use_if(&self, is_usable: bool, view: &ClusterView) {
        let view = if is_usable { view.clone() } else { ClusterView::default() };
        let leader = view.leader();
        self.leader.send_if_modified(|known| {
            let is_new = *known != leader;
            if is_new && let Leader::Peer(peer) = &leader {
                tracing::info!(
                    at = peer.member.peer,
                    "{} leads (term {})",
                    peer.member.name,
                    view.term
                );
            }
            *known = leader;
            is_new
        });
        self.usable.send_replace(view);
    }

    /// Lists this cluster's items.
    pub(crate) fn listing(&self, scope: Scope) -> Listing {
        let (channels, leader) = (Arc::clone(&self.channels), self.watch.clone());
        Replicas { channels, leader, view: self.usable.subscribe() }.list(scope)
    }

    /// The figures of the leader at this moment, or else the last known ones.
    pub(crate) async fn fresh_view(&self) -> ClusterView {
        let (asked_at, mut heard) = (Instant::now(), self.heard.clone());
        let is_fresh = |view: &ClusterView| Some(asked_at) <= view.counted_at;
        let fresh = async {
            loop {
                // A lookout does not hear a doubt while it waits for a reply.
                self.watch.doubt();
                if timeout(lookout::ASK_AGAIN, heard.wait_for(is_fresh)).await.is_ok() {
                    return;
                }
            }
        };
        let _ = timeout(2 * self.channels.timing.call(), fresh).await;
        self.heard.borrow().clone()
    }

    /// The cluster as its leader sees it, or another node if that does not reply.
    pub(crate) async fn status(&self, wants_agents: bool) -> Result<pb::StatusReply, NoStatus> {
        let view = self.heard.borrow().clone();
        let mut members: Vec<_> = view.members.iter().collect();
        members.sort_by_key(|(id, _)| **id != view.leader);
        let mut why = NoStatus::Silent;
        for (_, member) in members {
            match self.channels.cluster_status(member, wants_agents).await {
                Ok(reply) if reply.cluster.is_empty() => why = NoStatus::Old,
                Ok(reply) => return Ok(reply),
                Err(_) => {}
            }
        }
        Err(why)
    }
}

/// Why an agent cannot report the status of its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoStatus {
    /// No node replies.
    #[error("no node of the cluster responds; the log of this agent has the cause")]
    Silent,
    /// The nodes that respond are too old to report the status of the cluster.
    #[error("the nodes run an older version: ask one of them with --cluster HOST:PORT")]
    Old,
    /// The agent has several clusters, which have not stored a map yet.
    #[error(
        "the clusters of this agent have no map yet: ask a node of each with --cluster HOST:PORT"
    )]
    Several,
}

/// Opens connections that identify the caller as an agent.
#[derive(Clone)]
pub struct Dialer {
    pub(crate) tls: Option<Arc<PeerTls>>,
    pub(crate) timing: Timing,
    pub(crate) net: Arc<dyn Net>,
    /// An agent's report about itself, as in [`pb::StatusRequest::agent`].
    pub(crate) report: watch::Sender<String>,
}

impl Dialer {
    /// Dials with the certificate of the node that has these channels.
    pub fn of_node(channels: &Channels) -> Self {
        Self::new(channels.tls(), channels.timing, Arc::clone(&channels.net))
    }

    /// A dialer without a report for the nodes yet.
    pub fn new(tls: Option<Arc<PeerTls>>, timing: Timing, net: Arc<dyn Net>) -> Self {
        Self { tls, timing, net, report: watch::Sender::default() }
    }

    /// Channels with an identity of their own.
    pub fn channels(&self) -> Channels {
        let identity = Arc::new(Identity::new(random::id(), Member::default(), String::new()));
        let net = Arc::new(AgentNet(Arc::clone(&self.net)));
        Channels::new(identity, self.timing, net, self.tls.clone(), Arc::default()).of_agent()
    }

    /// Sends one command to a cluster that clients may not use yet.
    pub async fn propose_once(
        &self,
        cluster: u64,
        leader: Leader,
        command: &Command<'_>,
    ) -> Result<Outcome, Unavailable> {
        let (channels, batcher) = (self.channels(), Arc::new(Batcher::new(self.timing.budget)));
        channels.identity.enter(cluster);
        let (_leader, leader) = LeaderWatch::new(leader);
        let proposer = propose_to(Arc::new(channels), leader, Arc::clone(&batcher));
        let proposal = batcher.propose(command, 0).map_err(|_| Unavailable::Timeout)?;
        tokio::select! {
            () = proposer.run() => Err(Unavailable::Draining),
            outcome = proposal => outcome,
        }
    }
}

/// Sends the batches of `batcher` to the leader. An agent never leads, and has no copy in which to
/// find outcomes: the leader sends all outcomes.
fn propose_to(channels: Arc<Channels>, leader: LeaderWatch, batcher: Arc<Batcher>) -> Proposer {
    let forward =
        Forward { channels, leader, serve_here: Arc::new(|_| Box::pin(std::future::ready(()))) };
    Proposer::new(batcher, forward, None)
}

/// Begins each connection with the byte that identifies an agent.
struct AgentNet(Arc<dyn Net>);

impl Net for AgentNet {
    fn sent(&self) -> u64 {
        self.0.sent()
    }

    fn is_simulated(&self) -> bool {
        self.0.is_simulated()
    }

    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Wire>> {
        let connecting = self.0.connect(address);
        Box::pin(async move {
            let mut stream = connecting.await?;
            stream.write_all(&[AGENT]).await?;
            Ok(stream)
        })
    }
}
