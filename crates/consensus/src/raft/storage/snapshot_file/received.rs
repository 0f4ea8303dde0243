//! Writes the leader's snapshot to the disk while it arrives, because its chunks are the blocks of
//! the file. After any error the file is dropped, and the installed state is saved the usual way.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Latest, RECEIVED, SnapshotStore, WriteSpeed, Writer, log_of, name_of};
use crate::raft::packed::Packed;
use crate::raft::types::SnapshotMeta;

/// A temporary file, which is removed unless it is kept.
pub(crate) struct ReceivedFile {
    writer: Writer,
    index: u64,
    turn: Turn,
}

/// The right to use the name of the temporary file.
struct Turn(Arc<SnapshotStore>);

impl SnapshotStore {
    /// Begins the file, unless the snapshot of another leader is still arriving.
    pub(crate) fn receive(self: &Arc<Self>, meta: &SnapshotMeta) -> Option<ReceivedFile> {
        if self.is_receiving.swap(true, Ordering::AcqRel) {
            return None;
        }
        let turn = Turn(Arc::clone(self));
        let mut writer = Writer::new(self.disk.create(RECEIVED, 0).ok()?, WriteSpeed::Full);
        writer.begin(meta).ok()?;
        Some(ReceivedFile { writer, index: log_of(meta), turn })
    }
}

impl ReceivedFile {
    pub(crate) fn append(mut self, chunk: &Packed) -> Option<Self> {
        self.writer.block(chunk).is_ok().then_some(self)
    }

    /// Ends the file, and makes its contents durable.
    pub(crate) fn finish(mut self) -> Option<Self> {
        self.writer.end().is_ok().then_some(self)
    }

    /// Makes the finished file the newest snapshot. Its state must have been verified.
    pub(crate) fn keep(self) -> io::Result<()> {
        let Turn(store) = &self.turn;
        let _writing = store.writing.lock();
        if store.latest().index < self.index {
            store.disk.rename(RECEIVED, &name_of(self.index))?;
            store.disk.sync_dir()?;
            *store.unsaved.lock() = None;
            store.publish(Latest { index: self.index, bytes: self.writer.at })?;
        }
        Ok(())
    }
}

impl std::fmt::Debug for ReceivedFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReceivedFile").field("index", &self.index).finish_non_exhaustive()
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        // There is no file if it was kept. One that cannot be removed goes at the next start.
        let _ = self.0.disk.remove(RECEIVED);
        self.0.is_receiving.store(false, Ordering::Release);
    }
}
