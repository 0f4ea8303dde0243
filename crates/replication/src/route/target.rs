//! A cluster that requests can be sent to.

use std::sync::Arc;

use engine::{Command, Full, MapCommand, Outcome, Part, Share, Unavailable, Wanted};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use crate::link::Link;
use crate::link::fetcher::Fetched;
use crate::peer::member::peers_of;
use crate::write::batcher::{FETCH_COST, Proposal};

/// A node's own cluster, or a [`Link`].
pub(crate) trait Target: Send + Sync {
    /// Hands a command to the cluster's log. Its budget counts from `since`, or from now.
    fn propose(&self, command: &Command<'_>, since: Option<Instant>) -> Result<Proposal, Full>;

    /// Waits until [`Target::propose`] may succeed again.
    fn ready(&self) -> BoxFuture<'_, ()>;

    /// Reads the first key of `wanted` at least, linearizably.
    fn fetch(&self, wanted: Vec<Wanted>) -> BoxFuture<'_, Result<Fetched, Unavailable>>;

    /// The cluster's part of the keys, as far as this endpoint knows.
    fn part(&self) -> Option<Part>;

    /// The cluster's copy of the map, as far as this endpoint knows.
    fn share(&self) -> Option<Arc<Share>>;

    /// The peer addresses of the cluster's members, sorted; empty if they are not known.
    fn peers(&self) -> Vec<String>;

    /// Asks the cluster for its map and its members, without waiting for the reply.
    fn refresh(&self) {}
}

impl dyn Target {
    /// As [`Target::propose`], as soon as there is room.
    pub(crate) async fn enqueue(&self, command: &Command<'_>, since: Option<Instant>) -> Proposal {
        loop {
            match self.propose(command, since) {
                Ok(proposal) => return proposal,
                Err(Full) => self.ready().await,
            }
        }
    }

    /// Has the cluster execute a command about the map.
    pub(crate) async fn execute(&self, command: MapCommand<'_>) -> Result<Outcome, Unavailable> {
        self.enqueue(&Command::Map(command), None).await.await
    }

    /// Whether the cluster has confirmed a command about the map.
    pub(crate) async fn confirms(&self, command: MapCommand<'_>) -> bool {
        self.execute(command).await == Ok(Outcome::Done)
    }
}

impl Target for Link {
    fn propose(&self, command: &Command<'_>, since: Option<Instant>) -> Result<Proposal, Full> {
        self.batcher.propose_since(command, command.returns().map_or(0, |_| FETCH_COST), since)
    }

    fn ready(&self) -> BoxFuture<'_, ()> {
        self.batcher.ready().boxed()
    }

    fn fetch(&self, wanted: Vec<Wanted>) -> BoxFuture<'_, Result<Fetched, Unavailable>> {
        self.batcher.read(self.channels.timing.budget, self.fetcher.fetch(wanted)).boxed()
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

    fn refresh(&self) {
        self.watch.doubt();
    }
}
