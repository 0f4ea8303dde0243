//! A cluster that requests can be sent to.

use std::sync::Arc;

use bytes::Bytes;
use engine::{
    Command, Ending, Full, Listing, MapCommand, Outcome, Part, STATE_VERSION_OF_EDITS, Scope,
    Share, Unavailable, Wanted,
};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;
use transport::env::lanes::Lane;
use transport::peer::member::peers_of;

use crate::link::Link;
use crate::link::endings::{ask_for_endings, merge_endings};
use crate::link::explanation::NodeAnswer;
use crate::read::fetcher::Fetched;
use crate::write::proposal::Proposal;
use crate::write::queue::{Source, charge};

/// A node's own cluster, or a [`Link`].
pub trait Target: Send + Sync {
    /// Hands a command to the cluster's log.
    fn propose(&self, command: &Command<'_>, source: Source) -> Result<Proposal, Full>;

    /// Whether the cluster's state version has `command`; false while that is not known, until
    /// [`Target::ready`]. The error is for the client.
    fn takes(&self, _command: &Command<'_>) -> Result<bool, Unavailable> {
        Ok(true)
    }

    /// Waits until [`Target::propose`] may succeed again for a command of this lane and state
    /// version.
    fn ready(&self, lane: Option<Lane>, version: u8) -> BoxFuture<'_, Result<(), Unavailable>>;

    /// Reads the first key of `wanted` at least, linearizably.
    fn fetch(&self, wanted: Vec<Wanted>) -> BoxFuture<'_, Result<Fetched, Unavailable>>;

    /// Lists the cluster's items from one replica. An error may follow pages, if that fails.
    fn list(self: Arc<Self>, scope: Scope) -> Listing;

    /// Asks each member what has happened to `key`.
    fn explain<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Vec<NodeAnswer>>;

    /// As [`engine::Backend::endings`], for keys of this cluster.
    fn endings(&self, keys: Vec<Bytes>) -> BoxFuture<'_, Result<Vec<Ending>, Unavailable>>;

    /// As [`engine::Backend::outage`].
    fn outage(&self) -> Option<Unavailable>;

    /// The cluster's part of the keys, as far as this endpoint knows.
    fn part(&self) -> Option<Part>;

    /// The cluster's copy of the map, as far as this endpoint knows.
    fn share(&self) -> Option<Arc<Share>>;

    /// The peer addresses of the cluster's members, sorted; empty if they are not known.
    fn peers(&self) -> Vec<String>;

    /// The state version that the cluster may write, or a lower one.
    fn state_version(&self) -> u8 {
        engine::STATE_VERSION_FIRST
    }

    /// The number of live items that the cluster has evicted; 0 if it is not known.
    fn evictions(&self) -> u64 {
        0
    }

    /// Asks the cluster for its map and its members, without waiting for the reply.
    fn refresh(&self) {}
}

impl dyn Target {
    /// As [`Target::propose`], as soon as there is room. The budget counts from `since`, or from
    /// now.
    pub async fn enqueue(&self, command: &Command<'_>, since: Option<Instant>) -> Proposal {
        loop {
            match self.propose(command, Source { since, ..Source::default() }) {
                Ok(proposal) => return proposal,
                Err(Full) => drop(self.ready(None, command.version()).await),
            }
        }
    }

    /// Has the cluster execute a command about the map.
    pub async fn execute(&self, command: MapCommand<'_>) -> Result<Outcome, Unavailable> {
        self.enqueue(&Command::Map(command), None).await.await
    }

    /// Whether the cluster has confirmed a command about the map.
    pub async fn confirms(&self, command: MapCommand<'_>) -> bool {
        self.execute(command).await == Ok(Outcome::Done)
    }
}

impl Link {
    /// Commands of versions before that of edits are sent only by those who have checked.
    #[inline]
    fn has_version(&self, needed: u8) -> bool {
        needed < STATE_VERSION_OF_EDITS || needed <= self.state_version()
    }
}

impl Target for Link {
    fn propose(&self, command: &Command<'_>, source: Source) -> Result<Proposal, Full> {
        match self.takes(command) {
            Ok(true) => {}
            Ok(false) => return Err(Full),
            Err(refusal) => return Ok(Proposal::refused(refusal)),
        }
        let cost = command.cost();
        let backlog = source.backlog.filter(|_| cost.rewrites);
        let work = charge(cost, backlog.map_or(0, |backlog| backlog.likely_item_bytes()));
        let transfer = if cost.return_count == 0 { 0 } else { self.batcher.fetch_cost() };
        self.batcher.propose_from(command, work.max(transfer), Source { is_remote: true, ..source })
    }

    /// A node would refuse the whole batch, with the commands of other clients.
    #[inline]
    fn takes(&self, command: &Command<'_>) -> Result<bool, Unavailable> {
        if self.has_version(command.version()) {
            return Ok(true);
        }
        if self.knows_version(&self.heard.borrow()) {
            return Err(Unavailable::too_new("see raftcached status"));
        }
        Ok(false)
    }

    fn ready(&self, lane: Option<Lane>, version: u8) -> BoxFuture<'_, Result<(), Unavailable>> {
        Box::pin(async move {
            if !self.has_version(version) {
                self.learn_version().await?;
            }
            self.batcher.ready(lane).await
        })
    }

    fn fetch(&self, wanted: Vec<Wanted>) -> BoxFuture<'_, Result<Fetched, Unavailable>> {
        self.batcher.read(self.channels.timing.budget, self.fetcher.fetch(wanted)).boxed()
    }

    fn list(self: Arc<Self>, scope: Scope) -> Listing {
        self.listing(scope)
    }

    fn explain<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Vec<NodeAnswer>> {
        self.ask_all_about(key).boxed()
    }

    fn endings(&self, keys: Vec<Bytes>) -> BoxFuture<'_, Result<Vec<Ending>, Unavailable>> {
        let nodes = self.heard.borrow().peers().into_iter();
        let answers = nodes.map(|node| ask_for_endings(keys.clone(), &self.channels, node).boxed());
        merge_endings(answers.collect(), keys.len(), &self.channels.timing).boxed()
    }

    fn outage(&self) -> Option<Unavailable> {
        self.health.borrow().outage().map(|(why, _)| why)
    }

    fn part(&self) -> Option<Part> {
        self.heard.borrow().part
    }

    fn share(&self) -> Option<Arc<Share>> {
        self.heard.borrow().share.clone()
    }

    fn peers(&self) -> Vec<String> {
        peers_of(self.heard.borrow().members.values())
    }

    fn state_version(&self) -> u8 {
        self.heard.borrow().state_version
    }

    fn evictions(&self) -> u64 {
        self.heard.borrow().stats.evictions
    }

    fn refresh(&self) {
        self.doubt();
    }
}
