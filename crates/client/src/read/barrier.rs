//! Linearizable reads of nodes without a lease: one barrier for all reads that wait at a moment.
//!
//! ```text
//!  readers ──join──▶ open cell ──▶ Dispatcher ─────▶ leader: index, time
//!     ▲                                                  │
//!     └── cell completes when this replica has applied the index
//! ```
//!
//! A reader joins the cell that has not been sent yet, so its barrier starts after the read did
//! (Raft dissertation 6.4).

use std::sync::Arc;

use engine::{Unavailable, UnixMillis};
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::time::Instant;
use transport::env::pace::Pace;
use transport::env::rounds::ThreadCells;
use transport::env::shared_result::Cell;
use transport::forward::copy::ReadCell;

/// Gathers concurrent readers behind one barrier.
#[derive(Debug, Default)]
pub struct Barrier {
    readers: Mutex<Readers>,
    pub(crate) wanted: AtomicWaker,
}

#[derive(Debug, Default)]
struct Readers {
    open: Option<ReadGroup>,
    pace: Pace<Result<UnixMillis, Unavailable>>,
}

#[derive(Debug)]
pub(crate) struct ReadGroup {
    pub(crate) cell: Arc<ReadCell>,
    pub(crate) born: Instant,
    pub(crate) count: usize,
    threads: ThreadCells<Result<UnixMillis, Unavailable>>,
}

impl Barrier {
    /// Waits until this replica may answer a read that starts now. Returns the time at which expiry
    /// is judged.
    pub async fn pass(self: &Arc<Self>) -> Result<UnixMillis, Unavailable> {
        self.join().wait().await
    }

    /// Adds a reader to the barrier that has not been sent yet.
    fn join(self: &Arc<Self>) -> Arc<ReadCell> {
        let mut readers = self.readers.lock();
        let (cell, is_first) = match &mut readers.open {
            Some(gathering) => {
                let barrier = Arc::clone(self);
                gathering.count += 1;
                let ended = move || barrier.end_round();
                (gathering.threads.join(&gathering.cell, ended), false)
            }
            // A reader that is alone needs neither a task nor a round.
            None => {
                let (cell, born) = (Cell::new(), Instant::now());
                let all = Arc::clone(&cell);
                readers.open =
                    Some(ReadGroup { cell, born, count: 1, threads: ThreadCells::default() });
                (all, true)
            }
        };
        drop(readers);
        if is_first {
            self.wanted.wake();
        }
        cell
    }

    fn end_round(&self) {
        if self.readers.lock().pace.ends_round() {
            self.wanted.wake();
        }
    }

    /// The readers that wait, if their barrier may leave while `unanswered` reads are in flight.
    ///
    /// # Errors
    ///
    /// The time until which the barrier is held; `None` if no reader waits.
    pub(crate) fn take(
        &self,
        unanswered: usize,
        now: Instant,
    ) -> Result<ReadGroup, Option<Instant>> {
        let mut readers = self.readers.lock();
        if readers.open.is_some() {
            readers.pace.check(unanswered, now).map_err(Some)?;
        }
        let mut gathering = readers.open.take().ok_or(None)?;
        readers.pace.leave(gathering.count, std::mem::take(&mut gathering.threads), now);
        Ok(gathering)
    }
}
