//! A node's data directory: its identity, its log and its snapshots.
//!
//! ```text
//!   DIR/lock                   held while a process uses the directory
//!   DIR/identity               identifies the replica; see the text below
//!   DIR/replica-<id, hex>/     log segments (crate `wal`) and snapshots of that replica
//!
//!   raftcached data directory, version 1
//!   name n1
//!   replica 1234567890123456789
//!   boots 3                                 0: promised, but never run
//!   durability os
//!   boot-id 6f1a…                           the machine's, when the node was last started
//!   state running                           or: clean, after an orderly end
//!   lease-ms 75                             the lease that the replica may have granted; older
//!                                           programs do not write it
//!   alone-since-ms 1798000000000            wall clock time at which the replica formed a cluster
//!                                           alone; absent if it did not, or an older program ran
//!                                           spaces up to 512 bytes in all; may be absent
//!   checksum 89abcdef                       crc32 of all lines above
//! ```
//!
//! A replica id is never used again once its memory may have been lost, because the replica could
//! vote twice in one term. That is so when `--durability os` met a crash of the operating system:
//! the machine's boot id has changed, and the node had not shut down cleanly. Such a directory gets
//! a new replica id; the old replica's files stay until the new one serves, because they may be the
//! last copy of the items.
//!
//! To restart on a full disk, a node deletes temporary files and, if necessary, overwrites its
//! identity file in place.

#[cfg(fuzzing)]
pub(crate) mod fuzzing;

use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use canary::Canary;
use transport::env::world::Files;
use transport::peer::member::ReplicaId;
use wal::{Disk, Recovered, Wal};

use crate::raft::storage::snapshot_file::SnapshotStore;

/// The location and the options of a node's data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataDir {
    /// The directory, which is created if it is missing.
    pub path: PathBuf,
    /// When a write counts as safe on this node.
    pub durability: Durability,
    /// The length of the log's segments in bytes.
    pub segment_len: u64,
}

impl DataDir {
    /// Moves the identity and all replicas into a new subdirectory, and returns its path. The next
    /// start creates a new replica. Nothing is deleted. No process may be using the directory.
    ///
    /// # Errors
    ///
    /// The error of the system, with the file's name.
    pub fn put_aside(&self) -> Result<PathBuf, DataDirError> {
        let failed = |path: &Path, source| DataDirError::Io { path: path.to_owned(), source };
        let names = std::fs::read_dir(&self.path).map_err(|error| failed(&self.path, error))?;
        let names: Vec<_> = names.flatten().map(|entry| entry.file_name()).collect();
        let number = (1..).find(|number| !self.path.join(format!("old-{number}")).exists());
        let aside = self.path.join(format!("old-{}", number.unwrap_or(0)));
        wal::create_dir(&aside).map_err(|error| failed(&aside, error))?;
        // The identity moves first, because no replica starts without it.
        for name in std::iter::once(IDENTITY.into()).chain(names) {
            let moves = name == IDENTITY || name.to_string_lossy().starts_with(REPLICA_PREFIX);
            let from = self.path.join(&name);
            if moves && from.exists() {
                let to = aside.join(&name);
                std::fs::rename(&from, &to)
                    .and_then(|()| wal::sync_parent(&to))
                    .and_then(|()| wal::sync_parent(&from))
                    .map_err(|error| failed(&from, error))?;
            }
        }
        Ok(aside)
    }

    /// Deletes the identity and its replica. If an earlier replica is here too, which may be the
    /// last copy of the items, the files are only [put aside](Self::put_aside). Returns the path of
    /// the files that remain.
    ///
    /// # Errors
    ///
    /// If the files cannot be put aside.
    pub fn discard(&self) -> Result<Option<PathBuf>, DataDirError> {
        let aside = self.put_aside()?;
        let names: io::Result<Vec<_>> = std::fs::read_dir(&aside).and_then(Iterator::collect);
        let is_replica =
            |it: &&std::fs::DirEntry| it.file_name().to_string_lossy().starts_with(REPLICA_PREFIX);
        let is_alone = names.is_ok_and(|names| names.iter().filter(is_replica).count() == 1);
        let is_deleted = is_alone && std::fs::remove_dir_all(&aside).is_ok();
        Ok((!is_deleted).then_some(aside))
    }
}

/// When a write counts as safe on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// A write is synced to the disk, and survives a power cut.
    Fsync,
    /// A write is handed to the operating system and synced within a second. It survives a crash of
    /// the process.
    Os,
}

impl Durability {
    fn name(self) -> &'static str {
        match self {
            Self::Fsync => "fsync",
            Self::Os => "os",
        }
    }
}

/// Why a data directory cannot be used. Nothing in it has been changed.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// The directory belongs to another node or program, or is damaged.
    #[error("{path}: {why}")]
    Unusable {
        /// The file or directory.
        path: PathBuf,
        /// The defect, and what to do about it.
        why: String,
    },
    /// The log cannot be opened, or the directory cannot be locked.
    #[error("{path}")]
    Wal {
        /// The directory.
        path: PathBuf,
        /// The log's error, with file and offset.
        source: wal::Error,
    },
    /// A file operation failed.
    #[error("{path}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
}

/// A data directory in use by this process.
pub(crate) struct OpenDir {
    root: Root,
    identity: Identity,
    /// The current replica's files.
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) wal: Wal,
    /// The recovered log; `None` for a replica that has never run.
    pub(crate) recovered: Option<Recovered>,
    /// The lease that this replica granted before it was started, as far as it is known.
    pub(crate) granted: Duration,
}

/// `DIR` itself, locked.
struct Root {
    path: PathBuf,
    disk: Arc<dyn Disk>,
    files: Arc<dyn Files>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Identity {
    name: String,
    replica: ReplicaId,
    boots: u64,
    durability: Durability,
    boot_id: String,
    clean: bool,
    /// For how long this replica may have promised to vote for no other candidate.
    lease: Option<Duration>,
    /// When this replica began a cluster without any other node, in milliseconds since 1970.
    alone_since_ms: Option<u64>,
}

impl OpenDir {
    /// Opens or creates the directory for the node called `name`; `fresh` is the replica id for a
    /// new replica. `renew` forces a new replica, because the old replica's state begins a new
    /// cluster. Until [`Self::take_over`], the directory is still the old replica's.
    pub(crate) fn open(
        config: &DataDir,
        files: &Arc<dyn Files>,
        name: &str,
        fresh: ReplicaId,
        renew: bool,
        lease: Duration,
    ) -> Result<Self, DataDirError> {
        let path = config.path.clone();
        let disk =
            files.open(&path).map_err(|source| DataDirError::Wal { path: path.clone(), source })?;
        let root = Root { path, disk, files: Arc::clone(files) };
        let boot_id = files
            .boot_id()
            .map_err(|source| DataDirError::Io { path: "boot id".into(), source })?;
        let identity = root.identify(name, fresh, renew, &boot_id)?;
        root.remove_unfinished_files()?;
        let keeps_old = renew && !Canary::RenewedTooSoon.is_planted();
        // If the machine has crashed under an unsynced log, `identify` has made a new replica.
        let was_unsynced = identity.durability == Durability::Os && !identity.clean;
        let open_log = if was_unsynced { Wal::open_strictly } else { Wal::open };
        let durability = config.durability;
        let granted = identity.lease.unwrap_or(lease);
        // The longer lease is recorded, because both may be in force until the old lease has run
        // out.
        let kept = Some(granted.max(lease));
        let mut identity = Identity { durability, boot_id, clean: false, lease: kept, ..identity };
        let replica_path = root.path.join(identity.dir_name());
        let first = identity.boots == 0;
        if first {
            // The identity is written before the log exists, so that an interrupted first start can
            // be told from a deleted log.
            if !keeps_old {
                root.write_identity(&identity)?;
            }
            root.remove(&replica_path)?;
        } else if !files.is_dir(&replica_path) {
            let why = "the log is missing, and with it the votes of this node: delete the whole \
                       data directory to start as a new replica";
            return Err(DataDirError::Unusable { path: replica_path, why: why.to_owned() });
        }
        let broken = |source| DataDirError::Wal { path: replica_path.clone(), source };
        let disk = files.open(&replica_path).map_err(broken)?;
        let segment_len = config.segment_len;
        let config = identity.wal_config(&**files, segment_len);
        let (wal, recovered) = if first {
            (Wal::create(Arc::clone(&disk), config).map_err(broken)?, None)
        } else {
            let (wal, recovered) = open_log(Arc::clone(&disk), config).map_err(broken)?;
            (wal, Some(recovered))
        };
        identity.boots += 1;
        if !keeps_old {
            root.write_identity(&identity)?;
            root.forget_blank_predecessors(&identity, segment_len)?;
        }
        Ok(Self { root, identity, disk, wal, recovered, granted })
    }

    /// Makes this replica the owner of the data directory, once it has its predecessor's state.
    pub(crate) fn take_over(&self) -> Result<(), DataDirError> {
        self.root.write_identity(&self.identity)
    }

    /// Records `lease` as the granted lease. The lease from before the restart must have run out.
    pub(crate) fn grant(&mut self, lease: Duration) -> Result<(), DataDirError> {
        if self.identity.lease == Some(lease) {
            return Ok(());
        }
        self.identity.lease = Some(lease);
        self.root.write_identity(&self.identity)
    }

    /// Notes when this replica began a cluster without any other node.
    pub(crate) fn note_alone(&mut self, since_ms: u64) -> Result<(), DataDirError> {
        self.identity.alone_since_ms = Some(since_ms);
        self.root.write_identity(&self.identity)
    }

    /// When this replica formed a cluster alone, in milliseconds since 1970; `None` if it did not.
    pub(crate) fn alone_since_ms(&self) -> Option<u64> {
        self.identity.alone_since_ms
    }

    pub(crate) fn replica(&self) -> ReplicaId {
        self.identity.replica
    }

    /// How often this replica has been started, this time included.
    pub(crate) fn boots(&self) -> u64 {
        self.identity.boots
    }

    /// Where the replica's files are, for messages.
    pub(crate) fn replica_path(&self) -> PathBuf {
        self.root.path.join(self.identity.dir_name())
    }

    /// Whether files of an earlier replica are here that may be the last copy of the items.
    pub(crate) fn has_predecessor(&self) -> bool {
        let own = self.identity.dir_name();
        self.root.replica_names().is_ok_and(|names| names.iter().any(|name| *name != own))
    }

    /// Deletes the files of earlier replicas. This replica must have caught up.
    pub(crate) fn forget_predecessors(&self) -> io::Result<()> {
        let own = self.identity.dir_name();
        for name in self.root.replica_names().map_err(io::Error::other)? {
            if name != own {
                self.root.files.remove(&self.root.path.join(&name))?;
                tracing::info!(name, "files of an earlier replica removed");
            }
        }
        Ok(())
    }

    /// Notes that everything was made durable before the node ended.
    pub(crate) fn mark_clean(&mut self) -> Result<(), DataDirError> {
        self.identity.clean = true;
        self.root.write_identity(&self.identity)
    }
}

impl Root {
    fn io(&self, source: io::Error) -> DataDirError {
        DataDirError::Io { path: self.path.clone(), source }
    }

    /// The identity of the node called `name`: that of its earlier replica, or a new one.
    fn identify(
        &self,
        name: &str,
        fresh: ReplicaId,
        renew: bool,
        boot_id: &str,
    ) -> Result<Identity, DataDirError> {
        let fresh = if Canary::ReplicaIdReused.is_planted() {
            u64::from(crc32fast::hash(name.as_bytes())) | 1
        } else {
            fresh
        };
        match self.read_identity()? {
            None => {
                self.expect_no_replica()?;
                Ok(Identity::new(name, fresh))
            }
            Some(found) if found.name != name => {
                let why = format!(
                    "this is the data directory of node `{}`, not of `{name}`: give this node a \
                     directory of its own, or empty this one if the old name was a mistake and \
                     the cluster has refused it",
                    found.name
                );
                Err(DataDirError::Unusable { path: self.path.clone(), why })
            }
            Some(found) if found.may_have_lost(boot_id) => {
                tracing::warn!(
                    replica = found.replica,
                    "the operating system stopped while --durability os was in use: acknowledged \
                     writes may be missing here, so this node starts as a new replica"
                );
                Ok(Identity::new(name, fresh))
            }
            Some(_) if renew => Ok(Identity::new(name, fresh)),
            Some(found) => Ok(found),
        }
    }

    fn read_identity(&self) -> Result<Option<Identity>, DataDirError> {
        let path = self.path.join(IDENTITY);
        let text = match self.read(IDENTITY) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(DataDirError::Io { path, source }),
        };
        match Identity::parse(&text) {
            Ok(identity) => Ok(Some(identity)),
            Err(why) => Err(DataDirError::Unusable { path, why }),
        }
    }

    /// Frees the space of files that a dead process was writing, also those of earlier replicas.
    fn remove_unfinished_files(&self) -> Result<(), DataDirError> {
        for name in self.replica_names()? {
            // The current replica reports this error when it opens its log.
            let Ok(disk) = self.files.open(&self.path.join(name)) else { continue };
            let names = disk.list().map_err(|source| self.io(source))?;
            for name in names.iter().filter(|name| name.ends_with(UNFINISHED_SUFFIX)) {
                disk.remove(name).map_err(|source| self.io(source))?;
            }
        }
        Ok(())
    }

    fn write_identity(&self, identity: &Identity) -> Result<(), DataDirError> {
        let text = identity.to_sector();
        let write = |file: Box<dyn wal::File>| {
            file.write_all_at(text.as_bytes(), 0)?;
            file.sync_data()
        };
        let replace = || {
            if self.disk.list()?.iter().any(|name| name == IDENTITY_TMP) {
                self.disk.remove(IDENTITY_TMP)?;
            }
            write(self.disk.create(IDENTITY_TMP, 0)?)?;
            self.disk.rename(IDENTITY_TMP, IDENTITY)
        };
        let written = replace().or_else(|error| {
            let _ = self.disk.remove(IDENTITY_TMP);
            match self.disk.open(IDENTITY) {
                // Overwriting needs no space, and a disk writes one sector whole or not at all.
                Ok(file) if wal::is_storage_full(&error) => write(file),
                Ok(_) | Err(_) => Err(error),
            }
        });
        let path = self.path.join(IDENTITY);
        written
            .and_then(|()| self.disk.sync_dir())
            .map_err(|source| DataDirError::Io { path, source })
    }

    fn replica_names(&self) -> Result<Vec<String>, DataDirError> {
        let mut names = self.files.names(&self.path).map_err(|source| self.io(source))?;
        names.retain(|name| name.starts_with(REPLICA_PREFIX));
        Ok(names)
    }

    /// Reads a file, up to `IDENTITY_LEN_MAX` bytes.
    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let file = self.disk.open(name)?;
        let mut text = vec![0; IDENTITY_LEN_MAX];
        let mut len = 0;
        while let Some(rest) = text.get_mut(len..).filter(|rest| !rest.is_empty()) {
            match file.read_at(rest, len as u64)? {
                0 => break,
                read => len += read,
            }
        }
        text.truncate(len);
        Ok(text)
    }

    fn remove(&self, path: &Path) -> Result<(), DataDirError> {
        let path = path.to_owned();
        self.files.remove(&path).map_err(|source| DataDirError::Io { path, source })
    }

    /// Removes earlier replicas that never had a batch, and so hold no items.
    fn forget_blank_predecessors(
        &self,
        own: &Identity,
        segment_len: u64,
    ) -> Result<(), DataDirError> {
        for name in self.replica_names()? {
            let id = name.strip_prefix(REPLICA_PREFIX);
            let id = id.and_then(|id| ReplicaId::from_str_radix(id, 16).ok());
            let Some(replica) = id.filter(|id| *id != own.replica) else { continue };
            let earlier = Identity { replica, ..own.clone() };
            let path = self.path.join(&name);
            if earlier.is_blank(&*self.files, &path, segment_len) {
                self.remove(&path)?;
                tracing::info!(name, "files of an earlier replica removed: it had no items");
            }
        }
        Ok(())
    }

    /// Refuses a log without an identity file, because its replica is unknown.
    fn expect_no_replica(&self) -> Result<(), DataDirError> {
        let names = self.replica_names()?;
        let Some(name) = names.first() else { return Ok(()) };
        let why = format!(
            "the file is missing, but {name} exists: restore the file, or delete the whole data \
             directory to start as a new replica"
        );
        Err(DataDirError::Unusable { path: self.path.join(IDENTITY), why })
    }
}

impl Identity {
    /// A replica that has never run.
    fn new(name: &str, replica: ReplicaId) -> Self {
        Self {
            name: name.to_owned(),
            replica,
            boots: 0,
            durability: Durability::Fsync,
            boot_id: String::new(),
            clean: false,
            lease: None,
            alone_since_ms: None,
        }
    }

    /// Whether acknowledged writes may have been lost with the page cache, in a crash of the
    /// machine.
    fn may_have_lost(&self, boot_id: &str) -> bool {
        self.durability == Durability::Os && !self.clean && self.boot_id != boot_id
    }

    fn dir_name(&self) -> String {
        format!("{REPLICA_PREFIX}{:016x}", self.replica)
    }

    /// Whether the replica's files at `path` can be read and hold nothing that a client ever wrote:
    /// no snapshot, and at most the entries with which a cluster begins.
    fn is_blank(&self, files: &dyn Files, path: &Path, segment_len: u64) -> bool {
        let open = || {
            let disk = files.open(path).ok()?;
            let has_snapshot =
                disk.list().ok()?.iter().any(|name| SnapshotStore::is_snapshot_name(name));
            // The log is only read, so it needs no threads.
            let work = wal::Work::Steps(wal::Steps::default());
            let config = wal::Config { work, ..self.wal_config(files, segment_len) };
            let (wal, found) = Wal::open(disk, config).ok()?;
            wal.close().ok()?;
            let last = found.entries.map(|entries| *entries.end());
            let begins = found.purged.is_none() && last.is_none_or(|last| last < FIRST_BATCH);
            Some(!has_snapshot && begins)
        };
        open().unwrap_or(false)
    }

    fn wal_config(&self, files: &dyn Files, segment_len: u64) -> wal::Config {
        let durability = match self.durability {
            Durability::Fsync => wal::Durability::Fsync,
            Durability::Os => wal::Durability::Os { sync_every: SYNC_EVERY },
        };
        wal::Config { owner: self.replica, segment_len, durability, work: files.log_work() }
    }

    /// The text with a line of spaces up to `SECTOR_LEN`, so that the file's length never changes.
    fn to_sector(&self) -> String {
        self.to_padded_text(SECTOR_LEN.saturating_sub(self.to_text().len()))
    }

    fn to_text(&self) -> String {
        self.to_padded_text(0)
    }

    fn to_padded_text(&self, padding: usize) -> String {
        let Self { name, replica, boots, durability, boot_id, clean, .. } = self;
        let durability = durability.name();
        let state = if *clean { "clean" } else { "running" };
        let mut text = format!(
            "{TITLE}\nname {name}\nreplica {replica}\nboots {boots}\ndurability {durability}\n\
             boot-id {boot_id}\nstate {state}\n"
        );
        if let Some(lease) = self.lease {
            let _ = writeln!(text, "lease-ms {}", lease.as_millis());
        }
        if let Some(since) = self.alone_since_ms {
            let _ = writeln!(text, "alone-since-ms {since}");
        }
        if let Some(spaces) = padding.checked_sub(1) {
            let _ = writeln!(text, "{:spaces$}", "");
        }
        let checksum = crc32fast::hash(text.as_bytes());
        let _ = writeln!(text, "checksum {checksum:08x}");
        text
    }

    fn parse(text: &[u8]) -> Result<Self, String> {
        let damaged = |what: &str| {
            format!(
                "the file is damaged ({what}), so this node cannot know which replica it is: \
                 delete the whole data directory to start as a new replica"
            )
        };
        let text = str::from_utf8(text).map_err(|_| damaged("not text"))?;
        let first = text.lines().next().unwrap_or_default();
        if first != TITLE {
            return Err(match first.strip_prefix(TITLE_PREFIX) {
                Some(version) => format!(
                    "format version {version} is not supported, this program supports version 1"
                ),
                None => damaged("unknown first line"),
            });
        }
        let body_len = text.rfind("checksum ").ok_or_else(|| damaged("no checksum"))?;
        let (body, checksum) = text.split_at(body_len);
        if checksum != format!("checksum {:08x}\n", crc32fast::hash(body.as_bytes())) {
            return Err(damaged("the checksum differs"));
        }
        let value = |key: &str| {
            let mut values =
                body.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix(' '));
            values.next().map(str::to_owned).ok_or_else(|| damaged(&format!("no `{key}`")))
        };
        let number = |key: &str| {
            value(key)?.parse::<u64>().map_err(|_| damaged(&format!("`{key}` is not a number")))
        };
        let optional = |key: &str| value(key).ok().map(|_| number(key)).transpose();
        Ok(Self {
            name: value("name")?,
            replica: number("replica")?,
            boots: number("boots")?,
            durability: match value("durability")?.as_str() {
                "fsync" => Durability::Fsync,
                "os" => Durability::Os,
                other => return Err(damaged(&format!("unknown durability `{other}`"))),
            },
            boot_id: value("boot-id")?,
            clean: value("state")? == "clean",
            lease: optional("lease-ms")?.map(Duration::from_millis),
            alone_since_ms: optional("alone-since-ms")?,
        })
    }
}

const REPLICA_PREFIX: &str = "replica-";
const IDENTITY: &str = "identity";
const IDENTITY_TMP: &str = "identity.tmp";
const UNFINISHED_SUFFIX: &str = ".tmp";
const SECTOR_LEN: usize = 512;
const TITLE_PREFIX: &str = "raftcached data directory, version ";
const TITLE: &str = "raftcached data directory, version 1";
/// The index of the first batch, counted from 0. The first membership and the first leader's blank
/// entry precede it.
const FIRST_BATCH: u64 = 2;
const SYNC_EVERY: Duration = Duration::from_secs(1);
/// Ample room for a name of 255 bytes and all other fields.
const IDENTITY_LEN_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use transport::env::world::World;

    use super::*;

    fn config(path: &Path, durability: Durability) -> DataDir {
        DataDir { path: path.to_owned(), durability, segment_len: 1024 * 1024 }
    }

    const LEASE: Duration = Duration::from_millis(75);

    fn open_with(
        path: &Path,
        durability: Durability,
        fresh: ReplicaId,
        lease: Duration,
    ) -> Result<OpenDir, DataDirError> {
        let files = World::real().files;
        OpenDir::open(&config(path, durability), &files, "n1", fresh, false, lease)
    }

    fn open(path: &Path, durability: Durability, fresh: ReplicaId) -> Result<OpenDir, String> {
        open_with(path, durability, fresh, LEASE).map_err(|error| error.to_string())
    }

    fn write_and_close(open: OpenDir, entries: u64) {
        for index in 0..entries {
            open.wal.append(|records| records.entry(index, &[b"entry"]), |_| ());
        }
        open.wal.close().unwrap();
    }

    fn edit_identity(path: &Path, edit: impl FnOnce(&mut Identity)) {
        let mut identity = Identity::parse(&std::fs::read(path.join(IDENTITY)).unwrap()).unwrap();
        edit(&mut identity);
        std::fs::write(path.join(IDENTITY), identity.to_text()).unwrap();
    }

    #[test]
    fn version_1_is_what_the_fixture_says() {
        let fixture = include_str!("../../../fixtures/identity-v1");
        let identity = Identity {
            boots: 3,
            durability: Durability::Os,
            boot_id: "6f1a".to_owned(),
            ..Identity::new("n1", 1_234_567_890_123_456_789)
        };
        assert_eq!(identity.to_text(), fixture);
        assert_eq!(Identity::parse(fixture.as_bytes()).unwrap().to_text(), fixture);
    }

    /// A node that restarts with a shorter election timeout must not vote while its old leader
    /// still answers reads.
    #[test]
    fn a_lease_outlives_the_options_it_was_granted_with() {
        let dir = tempfile::tempdir().unwrap();
        let long = Duration::from_millis(1900);
        // Four starts: with the long lease, with the short lease but killed while waiting, with the
        // short lease, and with the long lease again.
        for (lease, waits, granted) in
            [(long, true, long), (LEASE, false, long), (LEASE, true, long), (long, true, LEASE)]
        {
            let mut open = open_with(dir.path(), Durability::Fsync, 1, lease).unwrap();
            assert_eq!(open.granted, granted);
            if waits {
                open.grant(lease).unwrap();
            }
            open.wal.close().unwrap();
        }
    }

    #[test]
    fn a_replica_keeps_its_id_and_counts_its_starts() {
        let dir = tempfile::tempdir().unwrap();
        for (fresh, boots) in [(7, 1), (8, 2), (9, 3)] {
            let open = open(dir.path(), Durability::Fsync, fresh).unwrap();
            assert_eq!((open.replica(), open.boots()), (7, boots));
            assert_eq!(open.recovered.is_some(), boots != 1);
            open.wal.close().unwrap();
        }
    }

    #[test]
    fn a_crashed_system_makes_a_new_replica_of_an_os_node_only() {
        for (durability, clean, want) in
            [(Durability::Os, false, 2), (Durability::Os, true, 1), (Durability::Fsync, false, 1)]
        {
            let dir = tempfile::tempdir().unwrap();
            write_and_close(open(dir.path(), durability, 1).unwrap(), FIRST_BATCH + 1);
            edit_identity(dir.path(), |identity| {
                identity.boot_id = "another".to_owned();
                identity.clean = clean;
            });
            let open = open(dir.path(), durability, 2).unwrap();
            assert_eq!(open.replica(), want, "{durability:?}, clean: {clean}");
            assert_eq!(open.has_predecessor(), want == 2);
            open.forget_predecessors().unwrap();
            assert!(!open.has_predecessor());
        }
    }

    /// Only with `Fsync` can a record that no sync covers be one that was never acknowledged.
    #[test]
    fn a_damaged_tail_is_refused_if_it_was_written_without_syncs() {
        use Durability::{Fsync, Os};
        for (written, opened) in [(Os, Os), (Os, Fsync), (Fsync, Os)] {
            let dir = tempfile::tempdir().unwrap();
            let first = open(dir.path(), written, 1).unwrap();
            let segment = first.replica_path().join("wal-0000000000000001.seg");
            write_and_close(first, 1);
            let mut bytes = std::fs::read(&segment).unwrap();
            *bytes.iter_mut().rfind(|byte| **byte != 0).unwrap() ^= 1;
            std::fs::write(&segment, bytes).unwrap();
            let refusal = open(dir.path(), opened, 2).err();
            assert_eq!(refusal.is_some(), written == Os, "{written:?}, {opened:?}: {refusal:?}");
        }
    }

    /// Otherwise, nodes that lost power while their cluster began would wait for another cluster
    /// for ever.
    #[test]
    fn a_predecessor_without_a_batch_is_no_copy_of_anything() {
        for entries in 0..=FIRST_BATCH {
            let dir = tempfile::tempdir().unwrap();
            write_and_close(open(dir.path(), Durability::Os, 1).unwrap(), entries);
            edit_identity(dir.path(), |identity| identity.boot_id = "another".to_owned());
            let open = open(dir.path(), Durability::Os, 2).unwrap();
            assert_eq!((open.replica(), open.has_predecessor()), (2, false), "{entries} entries");
        }
    }

    #[test]
    fn what_is_put_aside_is_kept_and_not_used() {
        let dir = tempfile::tempdir().unwrap();
        for (fresh, aside) in [(1, "old-1"), (2, "old-2")] {
            let open = open(dir.path(), Durability::Fsync, fresh).unwrap();
            assert_eq!(open.replica(), fresh);
            open.wal.close().unwrap();
            drop(open);
            let moved = config(dir.path(), Durability::Fsync).put_aside().unwrap();
            assert_eq!(moved, dir.path().join(aside));
            assert!(moved.join(IDENTITY).exists());
        }
    }

    #[test]
    fn a_discarded_replica_is_deleted_but_its_predecessor_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let config = config(dir.path(), Durability::Os);
        write_and_close(open(dir.path(), Durability::Os, 1).unwrap(), 9);
        assert_eq!(config.discard().unwrap(), None);
        write_and_close(open(dir.path(), Durability::Os, 2).unwrap(), 9);
        edit_identity(dir.path(), |identity| identity.boot_id = "another".to_owned());
        write_and_close(open(dir.path(), Durability::Os, 3).unwrap(), 0);
        assert_eq!(config.discard().unwrap(), Some(dir.path().join("old-1")));
        assert!(dir.path().join("old-1/replica-0000000000000002").exists());
    }

    /// `member recover` gives the state of a lost cluster to a new replica.
    #[test]
    fn the_old_replica_stays_until_a_new_one_has_what_it_had() {
        let dir = tempfile::tempdir().unwrap();
        write_and_close(open(dir.path(), Durability::Fsync, 7).unwrap(), 9);
        let config = config(dir.path(), Durability::Fsync);
        let renew = |fresh| {
            let files = World::real().files;
            OpenDir::open(&config, &files, "n1", fresh, true, LEASE).unwrap()
        };
        write_and_close(renew(8), 0);
        let old = open(dir.path(), Durability::Fsync, 9).unwrap();
        assert_eq!(old.replica(), 7, "it was interrupted");
        write_and_close(old, 0);
        let new = renew(10);
        new.take_over().unwrap();
        write_and_close(new, 0);
        assert_eq!(open(dir.path(), Durability::Fsync, 11).unwrap().replica(), 10);
    }

    #[test]
    fn a_first_start_that_was_cut_off_starts_again() {
        let dir = tempfile::tempdir().unwrap();
        open(dir.path(), Durability::Fsync, 1).unwrap().wal.close().unwrap();
        edit_identity(dir.path(), |identity| identity.boots = 0);
        let open = open(dir.path(), Durability::Fsync, 2).unwrap();
        assert_eq!((open.replica(), open.boots(), open.recovered.is_some()), (1, 1, false));
    }

    #[test]
    fn what_is_missing_or_foreign_is_refused_by_name() {
        let dir = tempfile::tempdir().unwrap();
        open(dir.path(), Durability::Fsync, 1).unwrap().wal.close().unwrap();
        let other = config(dir.path(), Durability::Fsync);
        let other = OpenDir::open(&other, &World::real().files, "n2", 1, false, LEASE);
        let error = other.err().unwrap().to_string();
        assert!(error.contains("node `n1`, not of `n2`"), "{error}");

        let held = open(dir.path(), Durability::Fsync, 1).unwrap();
        assert!(open(dir.path(), Durability::Fsync, 1).is_err(), "a second process");
        held.wal.close().unwrap();
        drop(held);

        let kept = std::fs::read(dir.path().join(IDENTITY)).unwrap();
        std::fs::remove_file(dir.path().join(IDENTITY)).unwrap();
        let error = open(dir.path(), Durability::Fsync, 1).err().unwrap();
        assert!(error.contains("identity: the file is missing"), "{error}");

        std::fs::write(dir.path().join(IDENTITY), kept).unwrap();
        std::fs::remove_dir_all(dir.path().join("replica-0000000000000001")).unwrap();
        let error = open(dir.path(), Durability::Fsync, 1).err().unwrap();
        assert!(error.contains("the log is missing"), "{error}");
    }

    /// Method: every bit is flipped, and the file is truncated at every byte.
    #[test]
    fn a_flipped_bit_is_seen() {
        let identity = Identity { boots: 3, ..Identity::new("n1", u64::MAX) };
        let text = identity.to_text();
        assert_eq!(Identity::parse(text.as_bytes()), Ok(identity));
        for at in 0..text.len() {
            for bit in 0..8 {
                let mut flipped = text.clone().into_bytes();
                flipped[at] ^= 1 << bit;
                assert!(Identity::parse(&flipped).is_err(), "byte {at}, bit {bit}");
            }
            assert!(Identity::parse(&text.as_bytes()[..at]).is_err(), "cut at {at}");
        }
    }

    #[test]
    fn a_newer_version_is_named() {
        let error = Identity::parse(b"raftcached data directory, version 2\n").unwrap_err();
        assert!(error.contains("version 2 is not supported"), "{error}");
    }
}
