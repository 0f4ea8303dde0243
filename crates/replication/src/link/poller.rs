//! The timing and the content of a lookout's next call to one node.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::health::Health;
use super::lookout::{ClusterView, Contact, Sought};
use crate::pb;
use crate::peer::channels::Channels;
use crate::peer::leader::LeaderWatch;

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
}

impl Poller {
    /// Calls a new contact at once, and any other after `pause` at the earliest.
    pub(super) async fn ask(mut self, contact: Contact, pause: Option<Duration>) -> Asked {
        let (address, name) = &contact;
        if let Some(pause) = pause {
            sleep(pause).await;
            self.wait_for_reason(address).await;
        }
        let term = self.view.borrow().term;
        let is_unled = term != 0 && self.health.borrow().outage().is_some();
        let request = pb::StatusRequest {
            expected_holder: self.sought.lock().holder.as_ref().map_or(0, |holder| holder.id),
            awaits_term: if is_unled { term + 1 } else { 0 },
            agent: self.report.borrow().clone(),
            ..Default::default()
        };
        let at = Instant::now();
        let reply = self.channels.status_at(address, name.as_deref(), request).await;
        Asked { contact, pause, at, reply }
    }

    async fn wait_for_reason(&mut self, address: &str) {
        let Self { watch, view, report, .. } = self;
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
        tokio::select! {
            () = sleep(ASK_EVERY) => {}
            () = watch.doubted() => {}
            () = news_for_leader => {}
        }
    }
}

const ASK_EVERY: Duration = Duration::from_secs(5);
