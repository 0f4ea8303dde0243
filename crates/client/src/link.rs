//! The connection to a cluster from outside: for agents, and for nodes of other clusters.

pub mod endings;
pub mod explanation;
mod listing;
pub mod survey;
pub mod visit;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use engine::{Command, Holder, Outcome, Unavailable};
use futures_util::future::{BoxFuture, join_all};
use futures_util::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_stream::wrappers::UnboundedReceiverStream;
use transport::env::random;
use transport::env::world::{Net, Wire};
use transport::forward::stream::Forward;
use transport::pb;
use transport::peer::accept::AGENT;
use transport::peer::channels::Channels;
use transport::peer::identity::Identity;
use transport::peer::leader::Leader;
use transport::peer::member::{Member, Peer};
use transport::peer::tls::PeerTls;
use transport::timing::Timing;

use crate::dispatch::driver::Driver;
use crate::dispatch::health::Health;
use crate::dispatch::lookout::Lookout;
use crate::dispatch::view::{ClusterView, Sought};
use crate::dispatch::{Dispatcher, Event};
use crate::read::fetcher::Fetcher;
use crate::write::batcher::Batcher;

/// The queues and the task for one cluster. Requests wait until `Link::use_if` allows them.
pub struct Link {
    pub(crate) batcher: Arc<Batcher>,
    pub(crate) fetcher: Arc<Fetcher>,
    /// The cluster as its nodes describe it.
    pub(crate) heard: watch::Receiver<ClusterView>,
    pub(crate) sought: Arc<Mutex<Sought>>,
    pub(crate) health: watch::Receiver<Health>,
    pub(crate) channels: Arc<Channels>,
    /// The cluster to which requests may go; 0: none.
    allowed: AtomicU64,
    /// The task takes all events in each turn, so that few wait.
    events: mpsc::UnboundedSender<Event>,
    task: Mutex<JoinSet<()>>,
    spare: listing::Spare,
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
        let (channels, timing, now) = (Arc::new(dialer.channels()), dialer.timing, Instant::now());
        let ((hear, heard), (judge, health)) =
            (watch::channel(ClusterView::default()), watch::channel(Health::new(now)));
        let (batcher, fetcher) = (Arc::new(Batcher::new(timing.budget)), Arc::<Fetcher>::default());
        let sought =
            Arc::new(Mutex::new(Sought { given: given.to_vec(), holder, ..Sought::default() }));
        let lookout = Lookout::new(Arc::clone(&sought), (hear, judge), Arc::clone(news), now);
        let (identity, queues) =
            (Arc::clone(&channels.identity), (Arc::clone(&batcher), Arc::clone(&fetcher)));
        let dispatcher = Dispatcher::of_guest(identity, timing, queues, lookout, now);

        let (events, told) = mpsc::unbounded_channel();
        let mut reports = dialer.report.subscribe();
        reports.mark_changed();
        let reports = stream::unfold(reports, async |mut reports| {
            reports.changed().await.ok()?;
            let report = reports.borrow_and_update().clone();
            Some((Event::Report(report), reports))
        });
        let all = stream::select(UnboundedReceiverStream::new(told), reports).boxed();
        let task = Driver::run(dispatcher, from_outside(Arc::clone(&channels)), all).boxed();
        let (task, allowed) = (Mutex::new(JoinSet::from_iter([task])), AtomicU64::new(0));
        let spare = listing::Spare::default();
        Arc::new(Self {
            batcher,
            fetcher,
            heard,
            sought,
            health,
            channels,
            allowed,
            events,
            task,
            spare,
        })
    }

    /// Ends the link's task. A request that still waits is never answered.
    pub(crate) fn close(&self) {
        self.batcher.drain();
        self.task.lock().abort_all();
        self.channels.forget_all();
    }

    /// Lets requests go to the cluster that `view` describes, or to no cluster.
    pub(crate) fn use_if(&self, is_usable: bool, view: &ClusterView) {
        let cluster = if is_usable { view.cluster } else { 0 };
        if self.allowed.swap(cluster, Ordering::Relaxed) != cluster {
            self.tell(Event::Allow(cluster));
        }
    }

    /// Has the nodes asked again.
    pub(crate) fn doubt(&self) {
        self.tell(Event::Doubt);
    }

    fn tell(&self, event: Event) {
        // A link that is closed needs no news.
        let _ = self.events.send(event);
    }

    pub(crate) fn knows_version(&self, view: &ClusterView) -> bool {
        view.has_current_version(self.channels.timing.call())
    }

    /// Waits for [`Link::knows_version`], for one budget at most.
    pub(crate) async fn learn_version(&self) -> Result<(), Unavailable> {
        let mut heard = self.heard.clone();
        if !self.knows_version(&heard.borrow()) {
            self.doubt();
            let known = heard.wait_for(|view| self.knows_version(view)).map(|it| it.is_ok());
            let is_known = timeout(self.channels.timing.budget, known).await == Ok(true);
            is_known.then_some(()).ok_or(Unavailable::Timeout)?;
        }
        Ok(())
    }

    /// Waits for the figures of the leader at this moment. Of an outage, it waits out only the start.
    pub(crate) async fn refresh_view(&self) {
        let (asked_at, mut heard) = (Instant::now(), self.heard.clone());
        self.doubt();
        let fresh = heard.wait_for(|view| Some(asked_at) <= view.counted_at);
        let since = self.health.borrow().outage().map_or(asked_at, |(_, since)| since);
        let _ = timeout_at(since + 2 * self.channels.timing.call(), fresh).await;
    }

    /// Sends an agent's `report` to all members, and waits for a majority or one call's timeout.
    pub(crate) async fn tell_members(&self, report: &str) {
        let (members, channels) = (self.heard.borrow().peers(), &self.channels);
        let calls = members.iter().map(|Peer { member: Member { peer, name, .. }, .. }| {
            let request = pb::StatusRequest { agent: report.to_owned(), ..Default::default() };
            channels.status_at(peer, Some(name), request, channels.timing.call())
        });
        let replies = calls.collect::<stream::FuturesUnordered<_>>();
        let told = replies.filter(|reply| std::future::ready(reply.is_ok()));
        told.take(members.len() / 2 + 1).count().await;
    }

    /// The cluster as its leader sees it, or another node if that does not reply.
    pub(crate) async fn status(&self, wants_agents: bool) -> Result<pb::StatusReply, NoStatus> {
        let knows_no_member = self.heard.borrow().members.is_empty();
        if knows_no_member && let Some(reply) = self.status_of_blank_node().await {
            return Ok(reply);
        }
        let view = self.heard.borrow().clone();
        let mut members = view.peers();
        members.sort_by_key(|peer| peer.id != view.leader);
        for Peer { member, .. } in &members {
            if let Ok(reply) = self.channels.cluster_status(member, wants_agents).await {
                return Ok(reply);
            }
        }
        Err(NoStatus::Silent)
    }

    /// The status from a given node that has no cluster yet, which says what the node waits for.
    async fn status_of_blank_node(&self) -> Option<pb::StatusReply> {
        let (given, limit) = (self.sought.lock().given.clone(), 2 * self.channels.timing.call());
        let request = || pb::StatusRequest { wants_cluster: true, ..Default::default() };
        let calls = given.iter().map(|it| self.channels.status_at(it, None, request(), limit));
        let mut replies = join_all(calls).await.into_iter().flatten();
        replies.find(|reply| reply.members.is_empty() && !reply.cluster.is_empty())
    }
}

/// Why an agent cannot report the status of its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoStatus {
    /// No node replies.
    #[error("no node of the cluster responds; the log of this agent has the cause")]
    Silent,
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
    pub fn propose_once<'a>(
        &'a self,
        cluster: u64,
        leader: Leader,
        command: &'a Command<'_>,
    ) -> BoxFuture<'a, Result<Outcome, Unavailable>> {
        Box::pin(async move {
            let (channels, batcher) = (self.channels(), Arc::new(Batcher::new(self.timing.budget)));
            channels.identity.enter(cluster);
            let (identity, queue) = (Arc::clone(&channels.identity), Arc::clone(&batcher));
            let dispatcher = Dispatcher::of_writer(identity, self.timing, queue, Instant::now());
            let events = stream::iter([Event::Leader(leader)]).boxed();
            let proposal = batcher.propose(command, 0).map_err(|_| Unavailable::Timeout)?;
            tokio::select! {
                () = Driver::run(dispatcher, from_outside(Arc::new(channels)), events) => Err(Unavailable::Draining),
                outcome = proposal => outcome,
            }
        })
    }
}

/// Opens streams for an endpoint that never leads the cluster.
fn from_outside(channels: Arc<Channels>) -> Forward {
    Forward { channels, serve_here: Arc::new(|_| Box::pin(std::future::ready(()))) }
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

    fn confirm(&self, address: &str) -> BoxFuture<'static, bool> {
        self.0.confirm(address)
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
