//! Executes entries on the engine; it knows nothing of Raft.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use canary::Canary;
use engine::{LogIndex, UnixMillis};
use parking_lot::Mutex;
use transport::env::world::Offload;

use crate::apply::applied::AppliedIndex;
use crate::time::clock::ClusterClock;

/// The one writer of this replica's state.
pub struct Applier {
    /// Shared with one thread, which applies expensive entries.
    engine: Arc<Mutex<engine::StateMachine>>,
    applied: Arc<AppliedIndex>,
    clock: Arc<ClusterClock>,
    offload: Offload,
    /// Bytes copied since other tasks had a turn.
    unbroken: u64,
}

impl Applier {
    /// An applier that owns `engine`, and publishes its progress in `applied`.
    pub fn new(
        engine: engine::StateMachine,
        applied: Arc<AppliedIndex>,
        clock: Arc<ClusterClock>,
        offload: Offload,
    ) -> Self {
        Self { engine: Arc::new(Mutex::new(engine)), applied, clock, offload, unbroken: 0 }
    }

    /// Applies the batch `body` as the entry `index`. An expensive one is applied on another
    /// thread, because heartbeats share this one.
    ///
    /// An unreadable batch is an error. It has passed the leader's check, so the leader runs a
    /// newer version, and skipping the batch would lose writes that other replicas have applied.
    pub(crate) async fn apply(
        &mut self,
        index: LogIndex,
        stamped_at: UnixMillis,
        body: &Bytes,
    ) -> io::Result<engine::Applied> {
        let stamped_at =
            if Canary::TtlByLocalClock.is_planted() { self.clock.now() } else { stamped_at };
        let (engine, batch) = (Arc::clone(&self.engine), body.clone());
        let cost = engine.lock().cost(body);
        self.unbroken = self.unbroken.saturating_add(cost);
        let progress = Arc::clone(&self.applied);
        let apply = move || {
            progress.begin(index.0);
            engine.lock().apply(index, stamped_at, &batch)
        };
        let applied = self.offload.run_for_clients(cost, apply).await?;
        let applied = applied.map_err(|error| {
            let index = index.0;
            io::Error::other(format!(
                "entry {index} cannot be applied by this version of raftcached: {error}"
            ))
        })?;
        if let engine::Applied::Outcomes(outcomes) = &applied {
            self.applied.keep(body, outcomes);
        }
        Ok(applied)
    }

    /// The handles for readers: the applied index, and the items.
    pub(crate) fn read_handles(&self) -> (Arc<AppliedIndex>, engine::Reader) {
        (Arc::clone(&self.applied), self.engine.lock().reader())
    }

    /// Counts an entry that holds no batch.
    pub(crate) fn skip(&self, index: LogIndex) {
        self.engine.lock().skip(index);
    }

    /// Replaces the whole state.
    pub(crate) fn install(&self, restored: engine::Restored) {
        self.engine.lock().install(restored);
        self.publish();
    }

    /// As [`Applier::install`], on another thread, because freeing the old items may take seconds.
    pub(crate) async fn replace(&self, restored: engine::Restored) -> io::Result<()> {
        let engine = Arc::clone(&self.engine);
        self.offload.run("snapshot", move || engine.lock().install(restored)).await?;
        self.publish();
        Ok(())
    }

    /// Takes a copy-on-write view of the state.
    pub(crate) fn freeze(&self) -> engine::Frozen {
        self.engine.lock().freeze()
    }

    /// Publishes the applied index to readers, with the epochs, time and version of the state.
    pub(crate) fn publish(&self) {
        let mut engine = self.engine.lock();
        if let Some(newest) = engine.take_newest_epochs() {
            self.applied.set_epochs(newest);
        }
        self.clock.at_least(engine.now());
        self.applied.set_version(engine.version());
        self.applied.publish(engine.applied().0, engine.digest());
    }

    /// Lets heartbeats have a turn after about a millisecond of applying.
    pub(crate) async fn yield_if_due(&mut self) {
        if YIELD_BYTES < self.unbroken {
            self.unbroken = 0;
            tokio::task::yield_now().await;
        }
    }
}

const YIELD_BYTES: u64 = 1024 * 1024;
