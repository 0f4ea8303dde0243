//! Lets other tasks use the timer of `Duties`, because their own would wake an idle node more often.

use std::sync::Arc;

use tokio::sync::Notify;
use tokio::time::Instant;

/// The moments at which `Duties` looks at the group: a heartbeat interval apart, or a few.
#[derive(Debug, Clone, Default)]
pub(crate) struct Looks(Arc<Notify>);

impl Looks {
    pub(super) fn notify(&self) {
        self.0.notify_waiters();
    }

    /// Waits for the first look from `at` on.
    pub(super) async fn from(&self, at: Instant) {
        loop {
            self.0.notified().await;
            if at <= Instant::now() {
                return;
            }
        }
    }
}
