//! The work of a log's threads, one step at a time.
//!
//! ```text
//!   queue ──write──▶ written ──sync──▶ told          prepare: segments made, removed, synced aside
//! ```
//!
//! A simulation runs on one thread, and calls the steps itself to control the disk's latency. Other
//! events, such as a crash, happen between two calls.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::clock::Clock;
use crate::error::Error;
use crate::shared::WalState;
use crate::writer::Writer;

/// Drives the log that was last opened with these steps. A clone drives the same log.
#[derive(Clone)]
pub struct Steps {
    log: Arc<Mutex<Option<Log>>>,
    pub(crate) clock: Clock,
}

impl Default for Steps {
    fn default() -> Self {
        Self { log: Arc::default(), clock: Clock::by_hand() }
    }
}

struct Log {
    shared: Arc<WalState>,
    writer: Writer,
    /// Whether a written batch is waiting for its sync.
    is_written: bool,
}

impl Steps {
    /// Sets the clock for the log's delays to the time since an arbitrary start. The clock never
    /// goes back.
    pub fn set_time(&self, elapsed: Duration) {
        self.clock.set(elapsed);
    }

    /// Writes the queued records, unless the previous batch is not synced yet or the disk is full.
    /// Returns whether a batch is waiting for its sync.
    pub fn write(&self) -> bool {
        self.with(|log| {
            if !log.is_written && log.shared.preparer.has_room() {
                log.is_written = log.writer.take()?;
                if log.is_written {
                    log.writer.write_batch()?;
                }
            }
            Ok(log.is_written)
        })
    }

    /// Syncs the written batch, and calls its callbacks. Returns whether the log has finished
    /// closing.
    pub fn sync(&self) -> bool {
        let ended =
            self.with(|log| Ok(std::mem::take(&mut log.is_written) && log.writer.finish()?));
        if ended {
            self.abandon();
        }
        ended
    }

    /// Prepares a segment, removes an old segment, or syncs a segment for
    /// [`Durability::Os`](crate::Durability::Os). Returns whether a task was completed.
    pub fn prepare(&self) -> bool {
        self.with(|log| Ok(log.shared.preparer.step(&log.shared.queue)))
    }

    /// Drops the log, as a crash does: queued records are never written, and no callback is called.
    pub fn abandon(&self) {
        let log = self.log.lock().take();
        // Drop outside of the lock, because a callback may own the log and close it when dropped.
        drop(log);
    }

    pub(crate) fn take_over(&self, shared: Arc<WalState>, mut writer: Writer) {
        let log = match writer.begin() {
            Ok(()) => Some(Log { shared, writer, is_written: false }),
            Err(error) => {
                writer.fail(&error);
                None
            }
        };
        let before = std::mem::replace(&mut *self.log.lock(), log);
        drop(before);
    }

    /// Completes the remaining work of a log that is closing.
    pub(crate) fn finish(&self) {
        while self.prepare() {}
        while self.write() && !self.sync() {}
        self.abandon();
    }

    /// Runs `step` on the log. Returns `false` if no log is open or the step fails.
    fn with(&self, step: impl FnOnce(&mut Log) -> Result<bool, Error>) -> bool {
        let mut log = self.log.lock();
        let Some(open) = log.as_mut() else { return false };
        match step(open) {
            Ok(done) => done,
            Err(error) => {
                let failed = log.take();
                drop(log);
                if let Some(mut failed) = failed {
                    failed.writer.fail(&error);
                    failed.shared.preparer.stop();
                }
                false
            }
        }
    }
}

impl fmt::Debug for Steps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Steps").finish_non_exhaustive()
    }
}
