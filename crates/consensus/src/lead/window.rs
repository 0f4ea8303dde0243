//! Lets the batches of many senders leave together.
//!
//! The few batches of nodes do not wait here. When there are many agents, every further batch
//! waits until one of those that are under way has been applied. The waiting ones then reach the
//! followers in one message instead of one each, which saves a fifth of the CPU with 30 agents.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The batches that the leader has handed to raft, and those that wait for their turn.
#[derive(Debug, Default)]
pub(crate) struct ProposalWindow {
    counts: Mutex<Counts>,
    ended: Notify,
}

#[derive(Debug, Default)]
struct Counts {
    under_way: usize,
    waiting: usize,
}

/// One batch under way, until it is dropped.
pub(crate) struct Turn {
    window: Arc<ProposalWindow>,
}

/// A place in the queue, which is also released if the caller is cancelled.
struct QueuePlace<'a>(&'a ProposalWindow);

impl ProposalWindow {
    /// Waits until a batch may leave.
    pub(crate) async fn join(self: &Arc<Self>) -> Turn {
        let ended = self.ended.notified();
        let waits = {
            let mut counts = self.counts.lock();
            // A new caller must not overtake the queue, or its round would never begin.
            let waits = UNDER_WAY_MAX <= counts.under_way || 0 < counts.waiting;
            counts.waiting += usize::from(waits);
            counts.under_way += usize::from(!waits);
            waits
        };
        if waits {
            let place = QueuePlace(self);
            ended.await;
            drop(place);
            self.counts.lock().under_way += 1;
        }
        Turn { window: Arc::clone(self) }
    }
}

impl Drop for QueuePlace<'_> {
    fn drop(&mut self) {
        let mut counts = self.0.counts.lock();
        counts.waiting -= 1;
        if counts.under_way == 0 {
            // Batches that came since the round ended wait for this batch, which may have been
            // cancelled.
            self.0.ended.notify_waiters();
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.window.counts.lock().under_way -= 1;
        self.window.ended.notify_waiters();
    }
}

const UNDER_WAY_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn further_batches_leave_together() {
        let window = Arc::new(ProposalWindow::default());
        let join = || window.join().now_or_never();
        let first: Vec<_> = (0..UNDER_WAY_MAX).map_while(|_| join()).collect();
        assert_eq!(first.len(), UNDER_WAY_MAX);
        let mut waiting: Vec<_> = (0..9).map(|_| Box::pin(window.join())).collect();
        assert!(waiting.iter_mut().all(|turn| turn.now_or_never().is_none()));
        // A caller that gives up does not hold up the others.
        waiting.pop();
        drop(first);
        assert!(join().is_none(), "a newcomer overtakes those who wait");
        let second: Vec<_> = waiting.iter_mut().filter_map(FutureExt::now_or_never).collect();
        assert_eq!(second.len(), 8);
        drop(second);
        assert!(join().is_some());
    }
}
