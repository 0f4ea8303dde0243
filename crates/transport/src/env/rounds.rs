//! The threads whose tasks wait for one result.
//!
//! Waking a thread costs a system call, so each thread is woken once for all of its tasks. The
//! thread's round ends when all those tasks have run. Clients that have just had an answer mostly
//! ask again within the round, and their requests can then leave together.

use std::sync::{Arc, Weak};
use std::thread::{self, ThreadId};

use smallvec::SmallVec;

use crate::env::shared_result::Cell;

/// One share for each thread.
#[derive(Debug)]
pub struct ThreadCells<T>(SmallVec<ThreadCell<T>, 4>);

#[derive(Debug)]
struct ThreadCell<T> {
    thread: ThreadId,
    /// The result for tasks that wait on this thread.
    cell: Arc<Cell<T>>,
    /// Lives until the thread's round is over.
    round: Weak<()>,
}

impl<T: Clone + Send + 'static> ThreadCells<T> {
    /// Returns this thread's cell for the result of `all`. The callback `ended` runs when the
    /// thread's round is over. The caller must be a task of a single-threaded runtime.
    pub fn join(
        &mut self,
        all: &Arc<Cell<T>>,
        ended: impl FnOnce() + Send + 'static,
    ) -> Arc<Cell<T>> {
        let thread = thread::current().id();
        if let Some(share) = self.0.iter().find(|share| share.thread == thread) {
            return Arc::clone(&share.cell);
        }
        let (cell, round) = (Cell::new(), Arc::new(()));
        self.0.push(ThreadCell { thread, cell: Arc::clone(&cell), round: Arc::downgrade(&round) });
        let (all, mine) = (Arc::clone(all), Arc::clone(&cell));
        tokio::spawn(async move {
            mine.complete(all.wait().await);
            // This task continues after all tasks that are ready, and after those whose sockets
            // become ready.
            tokio::task::yield_now().await;
            drop(round);
            ended();
        });
        cell
    }
}

impl<T> ThreadCells<T> {
    /// Whether any thread is still in its round.
    pub(crate) fn are_in_round(&self) -> bool {
        self.0.iter().any(|share| share.round.strong_count() != 0)
    }
}

impl<T> Default for ThreadCells<T> {
    fn default() -> Self {
        Self(SmallVec::new())
    }
}
