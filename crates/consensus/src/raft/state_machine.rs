//! openraft's view of the engine: applies entries, freezes and installs snapshots.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use engine::LogIndex;
use futures_util::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use transport::env::world::Offload;
use transport::peer::member::{Member, ReplicaId};

use crate::apply::applied::AppliedIndex;
use crate::apply::applier::Applier;
use crate::raft::storage::snapshot_file::{ReceivedFile, SnapshotStore, WriteSpeed};
use crate::raft::types::{
    BatchEntry, Entry, EntryResult, LeaderId, LogId, Membership, Snapshot, SnapshotData,
    SnapshotMeta, StoredMembership, TypeConfig, log_index,
};

/// This replica's state, as openraft sees it.
pub struct StateMachine {
    applier: Applier,
    last_applied: Option<LogId>,
    membership: StoredMembership,
    /// Where snapshots are kept; none on a node without a data directory.
    snapshots: Option<Arc<SnapshotStore>>,
    offload: Offload,
}

impl StateMachine {
    /// A state machine without an applied entry. `snapshots` is `None` without a data directory.
    pub fn new(applier: Applier, snapshots: Option<Arc<SnapshotStore>>, offload: Offload) -> Self {
        let membership = StoredMembership::default();
        Self { applier, last_applied: None, membership, snapshots, offload }
    }

    /// The handles for readers: the applied index, and the items.
    pub(super) fn read_handles(&self) -> (Arc<AppliedIndex>, engine::Reader) {
        self.applier.read_handles()
    }

    /// Replaces the blank state by a snapshot, at the start.
    pub fn install(&mut self, meta: &SnapshotMeta, restored: engine::Restored) {
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.applier.install(restored);
    }

    /// Begins a new cluster of one member with the current state, which is applied up to `last`.
    /// The log continues after `last`, so that cas uniques stay valid. With a data directory, the
    /// state is made durable first.
    ///
    /// # Errors
    ///
    /// The error of the disk.
    pub fn begin_cluster(
        &mut self,
        last: LogIndex,
        id: ReplicaId,
        founder: Member,
    ) -> io::Result<()> {
        // Term 0 is below every vote of the new cluster.
        let leader_id = LeaderId { term: 0, node_id: id };
        let last = LogId::new(leader_id, last.0 - 1);
        let nodes = BTreeMap::from([(id, founder)]);
        let membership = Membership::new(vec![[id].into()], nodes).map_err(io::Error::other)?;
        self.last_applied = Some(last);
        self.membership = StoredMembership::new(Some(last), membership);
        if let Some(store) = &self.snapshots {
            store.save(&self.meta(), self.applier.freeze(), WriteSpeed::Full)?;
        }
        self.applier.publish();
        Ok(())
    }

    /// Takes a copy-on-write view of the state.
    fn snapshot(&self) -> Snapshot {
        let snapshot = SnapshotData::Frozen(Box::new(self.applier.freeze()));
        Snapshot { meta: self.meta(), snapshot }
    }

    fn meta(&self) -> SnapshotMeta {
        let last_membership = self.membership.clone();
        SnapshotMeta { last_log_id: self.last_applied, last_membership }
    }

    async fn apply_entry(&mut self, entry: Entry) -> Result<EntryResult, io::Error> {
        let index = log_index(&entry.log_id);
        let answer = match entry.payload {
            EntryPayload::Blank => {
                self.applier.skip(index);
                EntryResult::Nothing
            }
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
                self.applier.skip(index);
                EntryResult::Nothing
            }
            EntryPayload::Normal(BatchEntry { stamped_at, body }) => {
                EntryResult::Applied(self.applier.apply(index, stamped_at, &body).await?)
            }
        };
        self.last_applied = Some(entry.log_id);
        Ok(answer)
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.last_applied, self.membership.clone()))
    }

    /// Answers go out after the state is published, so that an acknowledged write can be read.
    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(entry) = entries.next().await {
            let (entry, responder) = entry?;
            let answer = self.apply_entry(entry).await?;
            self.applier.publish();
            if let Some(responder) = responder {
                responder.send(answer);
            }
            self.applier.yield_if_due().await;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        let (view, store) = (Some(self.snapshot()), self.snapshots.clone());
        Builder { view, store, offload: self.offload.clone() }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        let (restored, file) = restore(snapshot)?;
        (self.last_applied, self.membership) = (meta.last_log_id, meta.last_membership.clone());
        self.applier.replace(restored).await?;
        if let Some(store) = &self.snapshots {
            // If the file cannot be kept, `save` writes it again, and handles the error.
            let _ = self.offload.run_blocking(move || file.map(|file| file.keep())).await;
            save(Arc::clone(store), self.snapshot(), WriteSpeed::Full, &self.offload).await?;
        }
        Ok(())
    }

    /// Returns the current state, which may be newer than the snapshot that allowed the last purge.
    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        Ok(self.last_applied.is_some().then(|| self.snapshot()))
    }
}

/// Holds a frozen view of the state. With a data directory, the view is written to disk. Otherwise,
/// a snapshot is encoded only when a peer needs it.
pub(crate) struct Builder {
    view: Option<Snapshot>,
    store: Option<Arc<SnapshotStore>>,
    offload: Offload,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let view = self.view.take();
        let view = view.ok_or_else(|| io::Error::other("a builder builds one snapshot"))?;
        match self.store.take() {
            None => Ok(view),
            Some(store) => {
                let meta = view.meta.clone();
                save(store, view, WriteSpeed::Beside, &self.offload).await?;
                Ok(Snapshot { meta, snapshot: SnapshotData::Saved })
            }
        }
    }
}

/// Makes a view durable, on a thread of its own. Retries while the disk is full, which is safe
/// because the log is not purged meanwhile.
///
/// The view is dropped on that thread too: it may be the last that holds all the items that have
/// been written over meanwhile, and to free them takes longer than a client should wait.
async fn save(
    store: Arc<SnapshotStore>,
    view: Snapshot,
    pace: WriteSpeed,
    offload: &Offload,
) -> Result<(), io::Error> {
    let SnapshotData::Frozen(mut frozen) = view.snapshot else { return Ok(()) };
    loop {
        let (store, meta) = (Arc::clone(&store), view.meta.clone());
        let work = move || match store.save(&meta, (*frozen).clone(), pace) {
            Ok(_) => None,
            Err(error) => Some((error, frozen)),
        };
        match offload.run("snapshot", work).await? {
            None => return Ok(()),
            Some((error, kept)) if wal::is_storage_full(&error) => {
                frozen = kept;
                tracing::error!(%error, "disk full: snapshot not written, retrying in 1 s");
                tokio::time::sleep(FULL_PAUSE).await;
            }
            Some((error, _)) => return Err(error),
        }
    }
}

/// The state in `snapshot`, verified, and the file that has it.
fn restore(snapshot: SnapshotData) -> io::Result<(engine::Restored, Option<Box<ReceivedFile>>)> {
    match snapshot {
        SnapshotData::Restored(restored, file) => Ok((*restored, file)),
        SnapshotData::Saved => Err(io::Error::other("a saved snapshot is read at the start only")),
        SnapshotData::Frozen(frozen) => {
            let mut restorer = engine::Restorer::new();
            for chunk in frozen.encode() {
                restorer.push(&chunk).map_err(io::Error::other)?;
            }
            Ok((restorer.finish().map_err(io::Error::other)?, None))
        }
    }
}

const FULL_PAUSE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    /// A leader checks the batches that it proposes. So an unreadable one comes from a newer
    /// program, which has applied it. To skip the batch would make this replica differ.
    #[tokio::test]
    async fn a_batch_that_cannot_be_read_is_an_error() {
        use crate::time::clock::ClusterClock;
        use openraft::entry::RaftEntry;
        use transport::env::world::system_wall;

        let (engine, clock) = (engine::StateMachine::new(), ClusterClock::new(system_wall()));
        let applier = Applier::new(engine, Arc::default(), Arc::new(clock), Offload::Threads);
        let mut state_machine = StateMachine::new(applier, None, Offload::Threads);
        let log_id = |index| LogId::new(LeaderId { term: 1, node_id: 1 }, index);
        let mut batch = engine::BatchBuilder::new();
        batch.push(&engine::Command::Tick);
        let body = batch.finish(engine::Origin { node: 1, epoch: 1 }, 1, 0);
        let unknown_command = [body.get(..37).unwrap(), &[0xff]].concat();
        let newer_version = [&[0xff], body.get(1..).unwrap()].concat();
        let proposal =
            |body: Vec<u8>| BatchEntry { stamped_at: engine::UnixMillis(1), body: body.into() };
        let good = Entry::new(log_id(0), EntryPayload::Normal(proposal(body)));
        state_machine.apply_entry(good).await.unwrap();
        for body in [unknown_command, newer_version] {
            let entry = Entry::new(log_id(1), EntryPayload::Normal(proposal(body)));
            let error = state_machine.apply_entry(entry).await.unwrap_err().to_string();
            assert!(error.contains("entry 2 cannot be applied"), "{error}");
            assert_eq!(state_machine.last_applied, Some(log_id(0)));
        }
    }
}
