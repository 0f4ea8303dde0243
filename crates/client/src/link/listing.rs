//! Lists the items of a cluster from outside. Few pages are in flight at a time, so that a
//! listing leaves the link to clients.
//!
//! A `SCAN` makes thousands of short listings, each of which costs less than a TLS handshake. So
//! the stream of a finished listing serves the next one.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use engine::{LANES, Lanes, Listing, Page, Scope, Unavailable};
use futures_util::{StreamExt, TryFutureExt, stream};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Duration, sleep, timeout};
use transport::pb;
use transport::peer::exchange::Exchange;
use transport::peer::member::{Peer, ReplicaId};

use super::Link;

/// The stream of the last finished listing, for [`SPARE_FOR`].
#[derive(Default)]
pub(super) struct Spare {
    stream: Arc<Mutex<Option<ListStream>>>,
    closer: Mutex<JoinSet<()>>,
}

/// Lists one replica. No other replica can continue a listing, because each has its own order.
struct ListStream {
    replica: ReplicaId,
    exchange: Exchange<pb::ListRequest, pb::ListReply>,
    /// The requests whose replies have not been read.
    owed_count: usize,
}

impl Link {
    /// Lists this cluster's items.
    pub(crate) fn listing(self: Arc<Self>, scope: Scope) -> Listing {
        let opened = async move {
            let opening = timeout(self.channels.timing.budget, self.open_any(scope));
            let (first, rest) = opening.await.map_err(|_| Unavailable::Timeout)?;
            let rest = stream::try_unfold((self, rest), async |(link, mut rest)| {
                let Some(page) = rest.next().await? else {
                    link.spare.keep(rest);
                    return Ok(None);
                };
                Ok(Some((page, (link, rest))))
            });
            Ok(stream::iter([Ok(first)]).chain(rest))
        };
        opened.try_flatten_stream().boxed()
    }

    /// Asks the replicas in turn, until one has proven that it is up to date.
    async fn open_any(&self, scope: Scope) -> (Page, ListStream) {
        let timing = self.channels.timing;
        loop {
            for replica in self.replicas() {
                if let Ok(Some(opened)) =
                    timeout(timing.budget / 4, self.open_at(replica, scope)).await
                {
                    return opened;
                }
            }
            self.doubt();
            sleep(timing.alive_within()).await;
        }
    }

    /// The members that answer polls, the leader first; none during an outage.
    fn replicas(&self) -> Vec<Peer> {
        let (view, health) = (self.heard.borrow().clone(), self.health.borrow().clone());
        let serves =
            health.outage().is_none() && view.cluster == self.allowed.load(Ordering::Relaxed);
        let members = view.peers().into_iter();
        let answers = |it: &Peer| health.silent.iter().all(|(name, _)| *name != it.member.name);
        let mut replicas: Vec<_> = members.filter(|it| serves && answers(it)).collect();
        replicas.sort_by_key(|replica| replica.id != view.leader);
        replicas
    }

    async fn open_at(&self, replica: Peer, scope: Scope) -> Option<(Page, ListStream)> {
        let lanes = if let Scope::Items(lanes) = scope { lanes } else { Lanes::ALL };
        let request = pb::ListRequest {
            evictions: scope == Scope::Evictions,
            skips_first: lanes.start,
            skips_last: LANES.saturating_sub(lanes.end),
            restarts: true,
        };
        if let Some(spare) = self.spare.take(replica.id)
            && let Some(opened) = spare.begin(request).await
        {
            return Some(opened);
        }
        let exchange = self.channels.list(&replica).await.ok()?;
        ListStream { replica: replica.id, exchange, owed_count: 0 }.begin(request).await
    }
}

impl Spare {
    fn keep(&self, stream: ListStream) {
        *self.stream.lock() = Some(stream);
        let kept = Arc::clone(&self.stream);
        *self.closer.lock() = JoinSet::from_iter([async move {
            sleep(SPARE_FOR).await;
            kept.lock().take();
        }]);
    }

    fn take(&self, replica: ReplicaId) -> Option<ListStream> {
        self.stream.lock().take().filter(|stream| stream.replica == replica)
    }
}

impl ListStream {
    /// Every listing has a first page, so a replica that ends one at once has not begun it.
    async fn begin(mut self, request: pb::ListRequest) -> Option<(Page, Self)> {
        // These requests went beyond the end of the last listing.
        let surplus_count = std::mem::replace(&mut self.owed_count, 1);
        self.exchange.send(request);
        self.ask_ahead();
        for _ in 0..surplus_count {
            self.receive().await.ok()?;
        }
        Some((self.next().await.ok()??, self))
    }

    async fn next(&mut self) -> Result<Option<Page>, Unavailable> {
        self.ask_ahead();
        self.owed_count -= 1;
        self.receive().await
    }

    fn ask_ahead(&mut self) {
        (self.owed_count..IN_FLIGHT_MAX).for_each(|_| self.exchange.send(Default::default()));
        self.owed_count = IN_FLIGHT_MAX;
    }

    /// Needs no timeout, because the connection fails when the replica sends no keep-alives.
    async fn receive(&mut self) -> Result<Option<Page>, Unavailable> {
        let reply = self.exchange.reply().await.ok().flatten().ok_or(Unavailable::Timeout)?;
        if reply.page.is_empty() {
            return Ok(None);
        }
        Page::decode(&reply.page).map(Some).ok_or(Unavailable::Timeout)
    }
}

/// A short listing takes one round trip: its empty first page, a page of items, and its end.
const IN_FLIGHT_MAX: usize = 3;
/// An unused stream is closed after this time, because it costs the node a socket and keep-alives.
const SPARE_FOR: Duration = Duration::from_secs(5);
