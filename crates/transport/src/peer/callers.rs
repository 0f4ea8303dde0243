//! Members that have called this node lately: they live, even if this node cannot reach them.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::peer::member::ReplicaId;

/// The time of each replica's last call.
#[derive(Debug, Default)]
pub struct Callers(Mutex<BTreeMap<ReplicaId, Instant>>);

impl Callers {
    /// Notes a call of the member `replica`.
    pub fn note(&self, replica: ReplicaId) {
        let mut callers = self.0.lock();
        callers.retain(|_, at| at.elapsed() < LATELY);
        callers.insert(replica, Instant::now());
    }

    /// Whether `replica` has called a moment ago.
    pub fn has_heard(&self, replica: ReplicaId) -> bool {
        self.0.lock().get(&replica).is_some_and(|at| at.elapsed() < LATELY)
    }
}

/// A member calls a silent peer ten times within this period.
const LATELY: Duration = Duration::from_secs(1);
