//! Lists the items of a cluster from outside. One page is in flight at a time, so that a listing
//! leaves the link to clients.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use engine::{LANES, Lanes, Listing, Page, Scope, Unavailable};
use futures_util::{StreamExt, TryFutureExt, stream};
use tokio::time::{sleep, timeout};
use transport::pb;
use transport::peer::exchange::Exchange;
use transport::peer::member::Peer;

use super::Link;

/// A listing of one replica. No other replica can continue it, because each has its own order.
struct ListStream {
    request: pb::ListRequest,
    exchange: Exchange<pb::ListRequest, pb::ListReply>,
}

impl Link {
    /// Lists this cluster's items.
    pub(crate) fn listing(self: Arc<Self>, scope: Scope) -> Listing {
        let opened = async move {
            let opening = timeout(self.channels.timing.budget, self.open_any(scope));
            let (first, rest) = opening.await.map_err(|_| Unavailable::Timeout)?;
            let rest = stream::try_unfold(rest, async |mut rest| {
                Ok(rest.next().await?.map(|page| (page, rest)))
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
        };
        let exchange = self.channels.list(&replica).await.ok()?;
        let mut stream = ListStream { request, exchange };
        Some((stream.next().await.ok()??, stream))
    }
}

impl ListStream {
    /// Needs no timeout, because the connection fails when the replica sends no keep-alives.
    async fn next(&mut self) -> Result<Option<Page>, Unavailable> {
        self.exchange.send(self.request);
        let reply = self.exchange.reply().await.ok().flatten().ok_or(Unavailable::Timeout)?;
        if reply.page.is_empty() {
            return Ok(None);
        }
        Page::decode(&reply.page).map(Some).ok_or(Unavailable::Timeout)
    }
}
