//! Everything a replica keeps: in memory, or in its data directory.

pub mod data_dir;
pub mod log;
pub mod snapshot_file;

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use transport::env::fatal::Fatal;
use transport::env::loading::Loading;
use transport::env::world::{Offload, WallClock, World};
use transport::peer::member::ReplicaId;

use crate::apply::applied::AppliedIndex;
use crate::raft::error::StartError;
use crate::raft::storage::data_dir::{DataDir, DataDirError, OpenDir};
use crate::raft::storage::log::ReplicaLog;
use crate::raft::storage::snapshot_file::{LoadedSnapshot, SnapshotStore};
use crate::raft::types::log_index;

/// One replica's log, vote and snapshots.
#[derive(Default)]
pub struct Storage {
    /// The log and the vote.
    pub log: ReplicaLog,
    /// `None` without a data directory: all state is in memory.
    pub disk: Option<DiskStorage>,
}

/// The open files of a data directory, beside the log.
pub struct DiskStorage {
    /// The snapshot files.
    pub snapshots: Arc<SnapshotStore>,
    dir: Mutex<OpenDir>,
    path: PathBuf,
    wall: WallClock,
    /// The reason why the disk has failed, if it has.
    failure: watch::Receiver<Option<String>>,
}

impl Storage {
    /// Opens the data directory of `config`, if any, and reads the newest snapshot. `fresh` is the
    /// id for a new replica, and `renew` forces a new replica. `lease` is the lease that the
    /// replica will grant. Blocks while the log is read.
    ///
    /// # Errors
    ///
    /// [`StartError`] with file and offset, for any damage other than a torn tail.
    pub fn open(
        config: Option<&DataDir>,
        world: &World,
        name: &str,
        fresh: ReplicaId,
        renew: bool,
        lease: Duration,
        loading: &Loading,
    ) -> Result<(Self, Option<LoadedSnapshot>), StartError> {
        let Some(config) = config else { return Ok((Self::default(), None)) };
        let mut dir = OpenDir::open(config, &world.files, name, fresh, renew, lease)?;
        let path = dir.replica_path();
        let unusable = |why| DataDirError::Unusable { path: path.clone(), why };
        let broken = |error: std::io::Error| unusable(error.to_string());
        let log_bytes = dir.wal.disk_bytes();
        let report = |at, len| loading.advance(at, len + log_bytes);
        let opened = SnapshotStore::open_with(Arc::clone(&dir.disk), &report);
        let (snapshots, found) = opened.map_err(broken)?;
        let recovered = dir.recovered.take().unwrap_or_default();
        if let Some(wal::DroppedTail { file, offset, bytes }) = &recovered.dropped {
            tracing::warn!(file, offset, bytes, "torn tail of the log dropped");
        }
        let (wal, offload) = (dir.wal.clone(), world.offload.clone());
        let log = ReplicaLog::on_disk(wal, recovered, offload).map_err(broken)?;
        let covered = snapshots.latest().index;
        if let Some(purged) = log.purged().map(|purged| log_index(&purged).0)
            && covered < purged
        {
            return Err(unusable(format!(
"the log begins after entry {purged}, but the snapshot of the entries before is missing \
(the newest snapshot ends at entry {covered}; 0: there is none): delete the whole data \
directory to start as a new replica"
)).into());
        }
        let (sender, failure) = watch::channel(None);
        dir.wal.on_failure(move |error| drop(sender.send(Some(error.to_string()))));
        let (snapshots, dir) = (Arc::new(snapshots), Mutex::new(dir));
        let wall = Arc::clone(&world.wall);
        let disk = DiskStorage { snapshots, dir, path, wall, failure };
        Ok((Self { log, disk: Some(disk) }, found))
    }

    /// Reports the progress of applying the log at the start, which continues that of `open`.
    pub(super) async fn report_replay(
        &self,
        applied: &AppliedIndex,
        loading: &Loading,
    ) -> Infallible {
        let snapshot = self.disk.as_ref().map(|disk| disk.snapshots.latest()).unwrap_or_default();
        let (bytes, last) = (self.log.disk_bytes(), self.log.past().last_index);
        loop {
            tokio::time::sleep(REPORT_EVERY).await;
            let [done, all] = [applied.index(), last].map(|it| it.saturating_sub(snapshot.index));
            loading.advance(snapshot.bytes + bytes / all.max(1) * done, snapshot.bytes + bytes);
        }
    }

    /// The replica whose files these are.
    pub fn replica(&self) -> Option<ReplicaId> {
        self.disk.as_ref().map(|disk| disk.dir.lock().replica())
    }

    /// Waits out any lease that this replica may have granted before its restart. If the replica
    /// voted earlier, the old leader could still serve stale reads. Then records `lease` as the
    /// granted lease.
    ///
    /// # Errors
    ///
    /// The error of the disk.
    pub async fn outlast_leases(&self, lease: Duration) -> Result<(), StartError> {
        let Some(disk) = &self.disk else { return Ok(()) };
        if self.log.has_past() {
            let granted = disk.dir.lock().granted;
            tokio::time::sleep(granted.max(lease)).await;
        }
        Ok(disk.dir.lock().grant(lease)?)
    }

    /// Makes this replica the owner of the data directory, once it has its predecessor's state.
    ///
    /// # Errors
    ///
    /// The error of the disk.
    pub fn take_over(&self) -> Result<(), StartError> {
        self.disk.as_ref().map_or(Ok(()), |disk| Ok(disk.dir.lock().take_over()?))
    }

    /// How often the replica has been started, this time included.
    pub fn boots(&self) -> u64 {
        self.disk.as_ref().map_or(1, |disk| disk.dir.lock().boots())
    }

    /// Notes that this replica has just begun a cluster without any other node.
    pub fn note_alone(&self) {
        if let Some(DiskStorage { dir, wall, .. }) = &self.disk
            && let Err(error) = dir.lock().note_alone(wall())
        {
            tracing::warn!(%error, "cannot write to the data directory");
        }
    }

    /// How long ago this replica formed a cluster alone, according to its data directory.
    pub fn alone_for(&self) -> Option<Duration> {
        let DiskStorage { dir, wall, .. } = self.disk.as_ref()?;
        let since_ms = dir.lock().alone_since_ms()?;
        Some(Duration::from_millis(wall().saturating_sub(since_ms)))
    }

    /// Whether files of an earlier replica may be the last copy of the items.
    pub fn has_predecessor(&self) -> bool {
        self.disk.as_ref().is_some_and(|disk| disk.dir.lock().has_predecessor())
    }

    /// Deletes the files of earlier replicas. This replica must have caught up.
    pub fn forget_predecessors(&self) {
        if let Some(disk) = &self.disk
            && let Err(error) = disk.dir.lock().forget_predecessors()
        {
            tracing::warn!(%error, "cannot delete the files of an earlier replica");
        }
    }

    /// Resolves with the reason when the disk cannot be trusted any more.
    pub async fn failed(&self) -> String {
        let Some(disk) = &self.disk else { return std::future::pending().await };
        let mut failure = disk.failure.clone();
        let failed = failure.wait_for(Option::is_some).await;
        match failed.ok().and_then(|why| why.clone()) {
            Some(why) => format!("{}: {why}", disk.path.display()),
            // The log was closed cleanly, so it cannot fail any more.
            None => std::future::pending().await,
        }
    }

    /// The reason why raft died. Waits briefly, because a disk failure stops raft just before the
    /// failure itself is reported.
    pub async fn reason(&self, died: String) -> Fatal {
        let failed = tokio::time::timeout(DISK_SPEAKS_WITHIN, self.failed()).await;
        failed.map_or(Fatal::Raft(died), Fatal::Disk)
    }

    /// Makes everything durable and closes the files, after raft has stopped.
    pub async fn close(self: Arc<Self>, offload: &Offload) {
        let closed = offload.run_blocking(move || {
            let Some(disk) = &self.disk else { return };
            if let Err(error) = self.log.close() {
                tracing::error!(%error, "cannot close the log");
            } else if let Err(error) = disk.dir.lock().mark_clean() {
                tracing::error!(%error, "cannot mark the data directory as cleanly closed");
            }
        });
        let _ = closed.await;
    }

    /// The error for a storage that openraft refuses.
    pub fn error(&self, error: &dyn std::error::Error) -> StartError {
        match &self.disk {
            Some(disk) => {
                let (path, why) = (disk.path.clone(), error.to_string());
                DataDirError::Unusable { path, why }.into()
            }
            None => StartError::Config(error.to_string()),
        }
    }
}

const DISK_SPEAKS_WITHIN: Duration = Duration::from_millis(100);
const REPORT_EVERY: Duration = Duration::from_millis(200);
