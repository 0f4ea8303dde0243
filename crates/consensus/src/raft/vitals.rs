//! What a node notices of slowness: delays in its daily work, and the leader's finding about it.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use transport::pb;

/// Counts noticeable delays, and keeps the last finding of slowness.
#[derive(Debug)]
pub struct Vitals {
    noticeable: Duration,
    symptoms: AtomicU32,
    finding: Mutex<Option<(pb::Slowness, Instant)>>,
}

impl Vitals {
    /// A delay of `noticeable` or more counts as a symptom.
    pub(crate) fn new(noticeable: Duration) -> Self {
        Self { noticeable, symptoms: AtomicU32::new(0), finding: Mutex::default() }
    }

    /// Notes how long a reply has taken, or how late a timer was.
    pub fn note(&self, delay: Duration) {
        if self.noticeable <= delay {
            self.symptoms.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The number of symptoms since the last call.
    pub fn take_symptoms(&self) -> u32 {
        self.symptoms.swap(0, Ordering::Relaxed)
    }

    /// Records that this node is slow. Returns whether that is news.
    pub(super) fn set_slow(&self, finding: pb::Slowness) -> bool {
        let before = self.finding.lock().replace((finding, Instant::now()));
        before.is_none_or(|(old, at)| old.cause != finding.cause || CURRENT < at.elapsed())
    }

    /// The last finding, if this node has been slow lately.
    pub fn finding(&self) -> Option<pb::Slowness> {
        let (finding, at) = self.finding.lock().filter(|(_, at)| at.elapsed() < REMEMBERED)?;
        let age_ms = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
        Some(pb::Slowness { age_ms, ..finding })
    }

    /// Whether this node has ever been found slow.
    pub fn has_finding(&self) -> bool {
        self.finding.lock().is_some()
    }

    /// Whether this node is the last choice for a leader.
    pub fn was_slow(&self) -> bool {
        self.finding().is_some()
    }
}

/// The leader repeats a finding every three seconds, for as long as it holds. A cluster that has
/// been healthy for ten seconds must say OK, after its last slow sync and a check that counts it.
pub const CURRENT: Duration = Duration::from_secs(7);
/// A node with a CPU quota may look healthy as soon as it does not lead any more.
const REMEMBERED: Duration = Duration::from_secs(600);
