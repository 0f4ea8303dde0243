//! Metrics of this endpoint's disk and certificate.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, fs, io};

use replication::SyncTimes;
use tokio::sync::Mutex;

use super::families::Families;
use crate::run::certificates::Certificates;

/// The data directory, if there is one; cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct DiskMeter(Option<Arc<Mutex<PathBuf>>>);

/// The figures of one scrape. Those that do not apply, or are not known, are `None`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Machine {
    syncs: Option<SyncTimes>,
    disk: Option<DiskUse>,
    expiries: Vec<(&'static str, u64)>,
}

#[derive(Debug, Clone, Copy)]
struct DiskUse {
    used_bytes: u64,
    available_bytes: u64,
    size_bytes: u64,
}

impl DiskMeter {
    pub(crate) fn new(data_dir: Option<PathBuf>) -> Self {
        Self(data_dir.map(|dir| Arc::new(Mutex::new(dir))))
    }

    /// A disk that hangs delays a scrape by [`MEASURE_LIMIT`], and occupies one thread at most.
    async fn measure(&self) -> Option<DiskUse> {
        let measure = async {
            let dir = Arc::clone(self.0.as_ref()?).lock_owned().await;
            let (sender, receiver) = tokio::sync::oneshot::channel();
            // Not a thread of the runtime, whose shutdown would wait for the disk.
            let thread = std::thread::Builder::new().name("disk-use".to_owned());
            thread.spawn(move || sender.send(DiskUse::of(&dir).ok())).ok()?;
            receiver.await.ok()?
        };
        tokio::time::timeout(MEASURE_LIMIT, measure).await.ok()?
    }
}

impl DiskUse {
    fn of(dir: &Path) -> io::Result<Self> {
        let system = rustix::fs::statvfs(dir)?;
        Ok(Self {
            used_bytes: allocated(dir)?,
            available_bytes: system.f_bavail.saturating_mul(system.f_frsize),
            size_bytes: system.f_blocks.saturating_mul(system.f_frsize),
        })
    }
}

/// The blocks of all files below `dir`, in bytes. Files may vanish meanwhile, and `lost+found` is
/// not readable.
fn allocated(dir: &Path) -> io::Result<u64> {
    let of_entry = |entry: fs::DirEntry| match entry.metadata()? {
        metadata if metadata.is_dir() => allocated(&entry.path()),
        metadata => Ok(metadata.blocks().saturating_mul(512)),
    };
    Ok(fs::read_dir(dir)?.flatten().flat_map(of_entry).sum())
}

impl Machine {
    pub(crate) async fn gather(disk: &DiskMeter, certificates: &Certificates) -> Self {
        Self {
            disk: disk.measure().await,
            syncs: disk.0.is_some().then(SyncTimes::now),
            expiries: certificates.expiries(),
        }
    }

    pub(super) fn encode(&self, families: &mut Families<'_>) -> fmt::Result {
        if let Some(SyncTimes { counts, sum_us }) = &self.syncs {
            families.histogram(
                "raftcached_log_sync_seconds",
                "Time that a sync of the Raft log to the disk takes.",
                &SyncTimes::BOUNDS_US,
                (counts, *sum_us),
            )?;
        }
        if let Some(DiskUse { used_bytes, available_bytes, size_bytes }) = self.disk {
            families.gauge(
                "raftcached_data_dir_bytes",
                "Disk space of the log and the snapshots.",
                used_bytes,
            )?;
            families.gauge(
                "raftcached_disk_available_bytes",
                "Free space on the file system of the data directory.",
                available_bytes,
            )?;
            families.gauge(
                "raftcached_disk_size_bytes",
                "Size of the file system of the data directory.",
                size_bytes,
            )?;
        }
        if self.expiries.is_empty() {
            return Ok(());
        }
        families.gauges(
            "raftcached_certificate_expiry_timestamp_seconds",
            "When the certificate for peers or for clients expires, in seconds since 1970.",
            self.expiries.iter().map(|(port, at)| ([("port", *port)], *at)),
        )
    }
}

#[cfg(test)]
impl Machine {
    pub(super) fn with_disk() -> Self {
        let disk = DiskUse { used_bytes: 0, available_bytes: 0, size_bytes: 0 };
        Self { syncs: Some(SyncTimes::now()), disk: Some(disk), expiries: Vec::new() }
    }

    pub(super) fn with_certificate() -> Self {
        Self { expiries: vec![("peer", 0)], ..Self::default() }
    }
}

const MEASURE_LIMIT: Duration = Duration::from_millis(500);
