//! The timing and the content of a lookout's next call to one node.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use transport::pb;
use transport::peer::channels::Channels;
use transport::peer::leader::LeaderWatch;

use super::health::Health;
use super::lookout::{ClusterView, Contact, Sought};

/// The lookout's state, which a call reads when it leaves.
pub(super) struct Poller {
    pub(super) channels: Arc<Channels>,
    pub(super) sought: Arc<Mutex<Sought>>,
    pub(super) watch: LeaderWatch,
    pub(super) view: watch::Receiver<ClusterView>,
    pub(super) health: watch::Receiver<Health>,
    pub(super) report: watch::Receiver<String>,
}

/// A finished call.
pub(super) struct Asked {
    pub(super) contact: Contact,
    pub(super) pause: Option<Duration>,
    pub(super) at: Instant,
    pub(super) reply: Result<pb::StatusReply, Status>,
    /// Has seen the report that the call carried.
    pub(super) report: watch::Receiver<String>,
}

impl Poller {
    /// Calls a new contact at once, and any other after `pause` at the earliest.
    ///
    /// Pauses and timeouts grow with the length of an outage, because the calls of hundreds of
    /// agents may be its cause.
    pub(super) async fn ask(mut self, contact: Contact, pause: Option<Duration>) -> Asked {
        let (address, name) = &contact;
        if let Some(pause) = pause {
            let outage = self.backoff_base().saturating_sub(ELECTION_MAX);
            sleep(pause.max(OUTAGE_PAUSE_MAX.min(outage / 4))).await;
            if self.health.borrow().outage().is_none() {
                self.wait_for_reason(address).await;
            } else if !outage.is_zero() {
                let _ = timeout(outage.min(IDLE_PAUSE_MAX), self.watch.doubted()).await;
            }
        }
        let term = self.view.borrow().term;
        let is_unled = term != 0 && self.health.borrow().outage().is_some();
        let timing = self.channels.timing;
        let limit = (self.backoff_base() / 2).min(timing.budget).max(timing.call());
        let request = pb::StatusRequest {
            expected_holder: self.sought.lock().holder.as_ref().map_or(0, |holder| holder.id),
            awaits_term: if is_unled { term + 1 } else { 0 },
            agent: self.report.borrow_and_update().clone(),
            ..Default::default()
        };
        let at = Instant::now();
        let reply = self.channels.status_at(address, name.as_deref(), request, limit).await;
        Asked { contact, pause, at, reply, report: self.report }
    }

    /// The length of the current outage, unless backing off is not allowed.
    fn backoff_base(&self) -> Duration {
        let outage = self.health.borrow().outage().filter(|_| !self.watch.is_vigilant());
        outage.map_or(Duration::ZERO, |(_, since)| since.elapsed())
    }

    async fn wait_for_reason(&mut self, address: &str) {
        let Self { watch, view, report, health, .. } = self;
        let leads = || {
            let view = view.borrow();
            view.members.get(&view.leader).is_some_and(|leader| leader.peer == address)
        };
        let news_for_leader = async {
            while report.changed().await.is_ok() {
                if leads() {
                    return;
                }
            }
            std::future::pending().await
        };
        let is_alone = view.borrow().members.len() == 1;
        tokio::select! {
            () = sleep(if is_alone { ASK_LONE_EVERY } else { ASK_EVERY }) => {}
            () = watch.doubted() => {}
            () = news_for_leader => {}
            _ = health.wait_for(|health| health.outage().is_some()) => {}
        }
    }
}

const ASK_EVERY: Duration = Duration::from_secs(5);
/// If the only known node dies, nobody can tell of the nodes that have joined it.
const ASK_LONE_EVERY: Duration = Duration::from_secs(1);
/// An outage of up to this length is an ordinary change of the leader, which no pause may delay.
const ELECTION_MAX: Duration = Duration::from_millis(500);
const OUTAGE_PAUSE_MAX: Duration = Duration::from_millis(500);
/// The further pause during an outage while no request waits.
const IDLE_PAUSE_MAX: Duration = Duration::from_millis(1500);
