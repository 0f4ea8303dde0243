//! Lists the items of a cluster from outside. One page is in flight at a time, so that a listing
//! leaves the link to clients.

use std::sync::Arc;

use engine::{Listing, Page, Scope, Unavailable};
use futures_util::{StreamExt, TryFutureExt, stream};
use tokio::sync::mpsc;
use tokio::time::{Duration, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use transport::pb;
use transport::peer::call::Messages;
use transport::peer::member::Peer;

use super::replicas::Replicas;

/// A listing of one replica. No other replica can continue it, because each has its own order.
struct ListStream {
    request: pb::ListRequest,
    requests: mpsc::Sender<pb::ListRequest>,
    replies: Messages<pb::ListReply>,
}

impl Replicas {
    pub(super) fn list(self, scope: Scope) -> Listing {
        let opened = async move {
            let opening = timeout(self.channels.timing.budget, self.open_any(scope));
            let (first, rest) = opening.await.map_err(|_| Unavailable::Timeout)??;
            let rest = stream::try_unfold(rest, async |mut rest| {
                Ok(rest.next().await?.map(|page| (page, rest)))
            });
            Ok(stream::iter([Ok(first)]).chain(rest))
        };
        opened.try_flatten_stream().boxed()
    }

    /// Asks the replicas in turn, until one has proven that it is up to date.
    async fn open_any(&self, scope: Scope) -> Result<(Page, ListStream), Unavailable> {
        let mut count = 0;
        loop {
            if let Some(replica) = self.choose(count) {
                if !self.view.borrow().lists {
                    return Err(Unavailable::NoListing);
                }
                let patience = self.channels.timing.budget / 4;
                if let Ok(Some(opened)) = timeout(patience, self.open(replica, scope)).await {
                    return Ok(opened);
                }
            }
            self.leader.doubt();
            count += 1;
            sleep(RETRY_AFTER).await;
        }
    }

    async fn open(&self, replica: Arc<Peer>, scope: Scope) -> Option<(Page, ListStream)> {
        let (requests, outbound) = mpsc::channel(1);
        let replies = self.channels.list(&replica, ReceiverStream::new(outbound)).await.ok()?;
        let request = pb::ListRequest { evictions: scope == Scope::Evictions };
        let mut stream = ListStream { request, requests, replies };
        Some((stream.next().await.ok()??, stream))
    }
}

impl ListStream {
    /// Needs no timeout, because the connection fails when the replica sends no keep-alives.
    async fn next(&mut self) -> Result<Option<Page>, Unavailable> {
        self.requests.try_send(self.request).map_err(|_| Unavailable::Timeout)?;
        let reply = self.replies.message().await.ok().flatten().ok_or(Unavailable::Timeout)?;
        if reply.page.is_empty() {
            return Ok(None);
        }
        Page::decode(&reply.page).map(Some).ok_or(Unavailable::Timeout)
    }
}

const RETRY_AFTER: Duration = Duration::from_millis(20);
