//! Collects the reads that matter for eviction and are not in the log yet.
//!
//! ```text
//!   Reader::look ──▶ Uses ──▶ Reader::take_uses ──▶ a batch of `Protect` ──▶ all replicas
//! ```
//!
//! A read costs no entry. When half of the memory is used, each replica collects its reads of items
//! that are close to eviction, and reports many reads in one batch. A lost report is harmless.

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::ids::LogPosition;
use crate::order::Segment;
use crate::slot::Slot;
use crate::{BATCH_COMMANDS_MAX, Command};

/// A read of an item that would be evicted soon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Use {
    key: Box<[u8]>,
    placed_at: LogPosition,
}

impl Use {
    /// The command that reports the read to all replicas.
    pub fn command(&self) -> Command<'_> {
        Command::Protect { key: &self.key, placed_at: self.placed_at }
    }
}

/// A callback that wakes a task. It must not block.
pub type Wake = Box<dyn Fn() + Send + Sync>;

/// The uses that were gathered and not taken yet.
#[derive(Default)]
pub(crate) struct Uses {
    /// For each [`Segment`], reads of items that were placed before this log position count.
    wanted: [AtomicU64; 2],
    gathered: Mutex<Vec<Use>>,
    pub(crate) on_use: OnceLock<Wake>,
}

impl fmt::Debug for Uses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Uses").field("wanted", &self.wanted).finish_non_exhaustive()
    }
}

impl Uses {
    /// Gathers uses of items that were placed in their segment before these positions.
    pub(crate) fn want(&self, before: [LogPosition; 2]) {
        for (wanted, LogPosition(before)) in self.wanted.iter().zip(before) {
            wanted.store(before, Ordering::Relaxed);
        }
    }

    /// The use of an item that has just been read, if it counts.
    pub(crate) fn of(&self, slot: &Slot) -> Option<Use> {
        let [probation, protected] = &self.wanted;
        let wanted = match slot.bits.segment() {
            Segment::Probation => probation,
            Segment::Protected => protected,
        };
        let counts = slot.order.0 < wanted.load(Ordering::Relaxed);
        counts.then(|| Use { key: slot.data.key().into(), placed_at: slot.order })
    }

    pub(crate) fn gather(&self, one: Use) {
        let mut gathered = self.gathered.lock();
        let is_first = gathered.is_empty();
        if gathered.len() < BATCH_COMMANDS_MAX {
            gathered.push(one);
        }
        drop(gathered);
        if is_first && let Some(on_use) = self.on_use.get() {
            on_use();
        }
    }

    pub(crate) fn take(&self) -> Vec<Use> {
        std::mem::take(&mut self.gathered.lock())
    }
}
