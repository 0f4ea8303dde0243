//! Why a new cluster does not form, as a node sees it that is not the one to form it.

use std::time::Duration;

use client::link::Dialer;
use tokio::time::Instant;
use transport::pb;
use transport::peer::channels::Channels;
use transport::peer::member::Member;

/// The last news of the blank node with the lowest name. Only that node forms the cluster, so a
/// mistake in its options holds up all others.
#[derive(Default)]
pub(super) struct Founder {
    ask_at: Option<Instant>,
    /// The founder's own reason for waiting; empty if it has given none.
    reason: String,
}

impl Founder {
    /// The reason why this node waits for `founder`, in words that follow "waiting".
    pub(super) async fn wait_for(&mut self, founder: &Member, channels: &Channels) -> String {
        let Member { name, peer, .. } = founder;
        if *self.ask_at.get_or_insert(Instant::now() + ASK_EVERY) <= Instant::now() {
            // A blank node tells its status only to callers from outside a cluster.
            let (outside, limit) = (Dialer::of_node(channels).channels(), channels.timing.call());
            let reply = outside.status_at(peer, None, pb::StatusRequest::default(), limit).await;
            self.reason = reply.map(|reply| reply.waiting).unwrap_or_default();
            self.ask_at = None;
        }
        match self.reason.as_str() {
            "" => format!("for {name} ({peer}) to form the cluster"),
            reason => {
                format!("for {name} ({peer}) to form the cluster; {name} is waiting {reason}")
            }
        }
    }
}

/// Longer than a founder needs if nothing is wrong.
const ASK_EVERY: Duration = Duration::from_secs(1);
