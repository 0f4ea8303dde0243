//! The agents and nodes of other clusters that have a stream to this leader, on which it can ask
//! them to try new connections.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;
use transport::forward::message::Reply;
use transport::pb;

/// The open streams, by number.
#[derive(Debug, Default)]
pub struct Guests {
    streams: Mutex<BTreeMap<u64, Guest>>,
    /// Numbers streams and probes.
    count: AtomicU64,
}

#[derive(Debug, Clone)]
struct Guest {
    replies: mpsc::WeakSender<Reply>,
    probed: watch::Receiver<pb::Probed>,
}

/// Keeps a stream listed until it is dropped.
pub(crate) struct Listed<'a> {
    guests: &'a Guests,
    number: u64,
    probed: watch::Sender<pb::Probed>,
}

impl Guests {
    pub(crate) fn list(&self, replies: &mpsc::Sender<Reply>) -> Listed<'_> {
        let listed = Listed { guests: self, number: self.next(), probed: watch::Sender::default() };
        let guest = Guest { replies: replies.downgrade(), probed: listed.probed.subscribe() };
        self.streams.lock().insert(listed.number, guest);
        listed
    }

    /// Has the guests call `voters` on new connections. Returns the answers that come within `limit`.
    pub async fn probe(&self, voters: Vec<pb::MemberOf>, limit: Duration) -> Vec<pb::Probed> {
        let probe = &pb::Probe { number: self.next(), voters };
        let asked: Vec<_> = self.streams.lock().values().map(|it| it.clone().ask(probe)).collect();
        let answers = stream::iter(asked).buffer_unordered(PROBING_MAX).take_until(sleep(limit));
        answers.filter_map(std::future::ready).collect().await
    }

    fn next(&self) -> u64 {
        self.count.fetch_add(1, Ordering::Relaxed) + 1
    }
}

impl Guest {
    async fn ask(mut self, probe: &pb::Probe) -> Option<pb::Probed> {
        self.replies.upgrade()?.send(Reply::Probe(probe.clone())).await.ok()?;
        let probed = self.probed.wait_for(|probed| probe.number <= probed.number).await;
        probed.ok().as_deref().cloned()
    }
}

impl Listed<'_> {
    pub(crate) fn note(&self, probed: pb::Probed) {
        self.probed.send_replace(probed);
    }
}

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        self.guests.streams.lock().remove(&self.number);
    }
}

/// The handshakes of hundreds of agents at once would time out, which looks like a firewall.
const PROBING_MAX: usize = 32;
