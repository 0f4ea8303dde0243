//! Files that may share a disk with a node, and leave it the space and the bandwidth that it needs.
//!
//! The node's metrics identify its file system by size and free space. Unlike a path, these figures
//! are the same in every container.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::iter;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use nix::sys::statfs::{FUSE_SUPER_MAGIC, statfs};
use replication::SEGMENT_LEN_DEFAULT as SEGMENT_LEN;
use rustix::fs::{StatVfs, fstatvfs};

use crate::commands::http;
use crate::commands::layout::bytes;
use crate::config::values::HostPort;
use crate::streams::print_error;

/// A file or a pipe. On a node's disk, a write fails before it takes space that the node needs.
pub(super) struct GuardedFile {
    file: File,
    node: Option<Neighbour>,
    unsynced_len: usize,
}

/// The node whose data directory is on the same file system.
struct Neighbour {
    admin: HostPort,
    usage: Usage,
    asked: Instant,
}

/// A node's disk, in bytes.
#[derive(Debug, Clone, Copy, Default)]
struct Usage {
    size: u64,
    available: u64,
    data_dir: u64,
    items: u64,
}

impl GuardedFile {
    /// `admins` are the admin addresses of local processes that may have a data directory.
    pub(super) fn new(file: File, admins: &[HostPort]) -> io::Result<Self> {
        let admins = if file.metadata()?.is_file() { admins } else { &[] };
        let node = admins.iter().find_map(|admin| {
            Neighbour::find(&file, admin).unwrap_or_else(|error| {
                print_error(format_args!(
                    "warning: cannot check that the node at {admin} keeps enough disk space: \
                     {error:#}"
                ));
                None
            })
        });
        Ok(Self { file, node, unsynced_len: 0 })
    }

    /// Creates a file without a name, which other users cannot open, in `dir` or else in the first
    /// usable directory for temporary files. `/tmp` comes last, because it may be in memory.
    pub(super) fn temporary(dir: Option<&Path>, admins: &[HostPort]) -> anyhow::Result<Self> {
        let of_user = std::env::var_os("TMPDIR").filter(|dir| !dir.is_empty()).map(PathBuf::from);
        let dir = dir.or(of_user.as_deref());
        let file = match dir {
            Some(dir) => tempfile::tempfile_in(dir),
            None => tempfile::tempfile_in("/var/tmp").or_else(|_| tempfile::tempfile_in("/tmp")),
        };
        file.and_then(|file| Self::new(file, admins)).with_context(|| {
            let dir = dir.unwrap_or(Path::new("/tmp")).display();
            format!("cannot create a temporary file in {dir} (see --spool-dir)")
        })
    }

    /// As [`GuardedFile::temporary`] in `dir`, but a FUSE mount is the last choice, because one of
    /// an object store may be unable to read the file back, and may keep it.
    pub(super) fn temporary_near(dir: &Path, admins: &[HostPort]) -> anyhow::Result<Self> {
        if statfs(dir).is_ok_and(|it| it.filesystem_type() == FUSE_SUPER_MAGIC)
            && let Ok(file) = Self::temporary(None, admins)
        {
            return Ok(file);
        }
        Self::temporary(Some(dir), admins)
    }

    pub(super) fn is_beside_node(&self) -> bool {
        self.node.is_some()
    }

    /// Fails with the figures if `len` more bytes would leave the node too little.
    pub(super) fn check_room(&mut self, len: u64) -> io::Result<()> {
        let Some(node) = &mut self.node else { return Ok(()) };
        node.usage.available = available(&fstatvfs(&self.file)?);
        if !node.usage.has_room_for(len) || ASK_EVERY < node.asked.elapsed() {
            node.ask_again();
        }
        let (began, first) = (Instant::now(), node.usage);
        let later = iter::from_fn(|| {
            (began.elapsed() < SNAPSHOT_WAIT_MAX).then(|| {
                std::thread::sleep(ASK_EVERY);
                node.ask_again();
                node.usage
            })
        });
        if finds_room(iter::once(first).chain(later), len) {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "the disk has {} free, the node at {} needs {} for its log and its next snapshot, and \
             this file needs {} more: use another disk, enlarge this one, or keep fewer backups",
            bytes(node.usage.available),
            node.admin,
            bytes(node.usage.reserve()),
            bytes(len)
        )))
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        if self.file.metadata()?.is_file() { self.file.sync_all() } else { Ok(()) }
    }
}

impl Write for GuardedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.node.is_none() {
            return self.file.write(bytes);
        }
        let bytes = bytes.get(..SYNC_LEN - self.unsynced_len).unwrap_or(bytes);
        self.check_room(bytes.len() as u64)?;
        let len = self.file.write(bytes)?;
        self.unsynced_len = (self.unsynced_len + len) % SYNC_LEN;
        if self.unsynced_len == 0 {
            let began = Instant::now();
            self.file.sync_data()?;
            // The node has the disk to itself for half of the time, however slow the disk is.
            std::thread::sleep(began.elapsed().min(PAUSE_MAX));
        }
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Read for GuardedFile {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.file.read(bytes)
    }
}

impl Seek for GuardedFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

impl Neighbour {
    /// The last figures stay in force while the node does not reply.
    fn ask_again(&mut self) {
        self.usage = Usage::ask(&self.admin).ok().flatten().unwrap_or(self.usage);
        self.asked = Instant::now();
    }

    fn find(file: &File, admin: &HostPort) -> anyhow::Result<Option<Self>> {
        let (before, usage, after) = (fstatvfs(file)?, Usage::ask(admin)?, fstatvfs(file)?);
        let is_same = |usage: &Usage| {
            [&before, &after].into_iter().any(|here| {
                usage.size.abs_diff(here.f_blocks.saturating_mul(here.f_frsize)) <= DRIFT_LEN
                    && usage.available.abs_diff(available(here)) <= DRIFT_LEN
            })
        };
        let found = |usage| Self { admin: admin.clone(), usage, asked: Instant::now() };
        Ok(usage.filter(is_same).map(found))
    }
}

impl Usage {
    /// `None` for a process without a data directory.
    fn ask(admin: &HostPort) -> anyhow::Result<Option<Self>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let reply = runtime.block_on(http::get(admin, "/metrics", ASK_WITHIN))?;
        anyhow::ensure!(reply.status == 200, "status {}", reply.status);
        let text = String::from_utf8_lossy(&reply.body);
        if !text.contains("raftcached_log_sync_seconds") {
            return Ok(None);
        }
        let figure = |name: &str| {
            let sample = text.lines().find_map(|it| it.strip_prefix(name)?.rsplit_once(' '));
            let value = sample.and_then(|(_, value)| value.parse().ok());
            value.with_context(|| format!("its metrics lack {name}"))
        };
        Ok(Some(Self {
            size: figure("raftcached_disk_size_bytes")?,
            available: figure("raftcached_disk_available_bytes")?,
            data_dir: figure("raftcached_data_dir_bytes")?,
            items: figure("memcached_current_bytes")?,
        }))
    }

    /// The size of the data directory when a snapshot is complete: two snapshots, the log between
    /// them, and two more segments.
    fn peak(&self) -> u64 {
        // The log begins anywhere in a segment, and grows while a snapshot is written.
        let log =
            (self.items / 2 + SEGMENT_LEN / 2).next_multiple_of(SEGMENT_LEN) + 2 * SEGMENT_LEN;
        self.items.saturating_mul(2).saturating_add(log)
    }

    /// The growth of the data directory until its next snapshot is complete.
    fn reserve(&self) -> u64 {
        // A leader that keeps the log for a slow follower reaches that size before its snapshot.
        self.peak().saturating_sub(self.data_dir).max(self.items)
    }

    /// Whether room is missing only because the node is near its peak, as during a snapshot.
    fn lacks_room_briefly(&self, len: u64) -> bool {
        !self.has_room_for(len)
            && self.peak().saturating_add(len) <= self.available.saturating_add(self.data_dir)
    }

    fn has_room_for(&self, len: u64) -> bool {
        self.reserve().saturating_add(len) <= self.available
    }
}

/// Takes readings until one has room for `len` bytes, or two in a row show a lasting shortage. One
/// proves nothing: a file that the node is deleting counts neither as used by it nor as free.
fn finds_room(readings: impl Iterator<Item = Usage>, len: u64) -> bool {
    let mut was_lasting = false;
    for usage in readings {
        if usage.has_room_for(len) {
            return true;
        }
        let is_lasting = !usage.lacks_room_briefly(len);
        if is_lasting && was_lasting {
            break;
        }
        was_lasting = is_lasting;
    }
    false
}

fn available(system: &StatVfs) -> u64 {
    system.f_bavail.saturating_mul(system.f_frsize)
}

/// A sync of the node's log waits behind this many bytes at most: 2 ms at 125 MB/s.
pub(super) const SYNC_LEN: usize = 256 * 1024;
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Two readings of one busy file system may differ by this much. On ZFS, even the size varies.
const DRIFT_LEN: u64 = SEGMENT_LEN;
const ASK_EVERY: Duration = Duration::from_secs(1);
/// On a planned disk, only small caches wait, whose snapshots are quick.
const SNAPSHOT_WAIT_MAX: Duration = Duration::from_secs(30);
const ASK_WITHIN: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_planned_disk_has_room_for_its_last_backup() {
        for mib in [8_u64, 32, 40, 64, 65, 128, 193, 12 << 10] {
            let (items, planned) = (mib << 20, (4 * mib + 128).max(256) << 20);
            for data_dir in [0, items + SEGMENT_LEN, items + 3 * SEGMENT_LEN] {
                let available = planned + items - data_dir;
                let usage = Usage { size: 0, available, data_dir, items };
                assert!(usage.has_room_for(items), "{usage:?}");
                assert!(!usage.has_room_for(available + 1), "{usage:?}");
            }
        }
    }

    #[test]
    fn a_snapshot_in_progress_is_waited_for() {
        let usage = Usage { size: 0, available: 68 << 20, data_dir: 267 << 20, items: 40 << 20 };
        assert_eq!(
            [9, 39, 70].map(|mib| usage.lacks_room_briefly(mib << 20)),
            [false, true, false]
        );
    }

    #[test]
    fn a_snapshot_that_is_being_deleted_is_waited_for() {
        let [writing, deleting, done] = [(39, 270), (39, 231), (78, 231)].map(|(free, used)| {
            Usage { size: 0, available: free << 20, data_dir: used << 20, items: 40 << 20 }
        });
        assert!(finds_room([writing, writing, deleting, done].into_iter(), 1));
        assert!(!finds_room([deleting, deleting, done].into_iter(), 1));
    }

    #[test]
    fn a_long_log_does_not_replace_the_room_for_a_snapshot() {
        for data_dir in [1200, 2000, 2600, 9000] {
            let usage = Usage { items: 1000 << 20, data_dir: data_dir << 20, ..Usage::default() };
            assert!(usage.items <= usage.reserve(), "{usage:?}");
        }
    }
}
