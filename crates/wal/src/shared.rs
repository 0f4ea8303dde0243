//! The state that the threads of a log share.

use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;

use crate::preparer::Preparer;
use crate::queue::Queue;
use crate::state::LogState;

/// The state that the threads share. No lock is held while another is taken.
pub(crate) struct WalState {
    pub(crate) queue: Queue,
    pub(crate) log: Mutex<LogState>,
    pub(crate) preparer: Preparer,
    /// Set by [`crate::Wal::end_segment`].
    pub(crate) ends_segment: AtomicBool,
}
