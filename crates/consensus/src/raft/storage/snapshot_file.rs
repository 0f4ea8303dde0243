//! Snapshots on disk: one file, whole and verified, or none.
//!
//! # Format, version 1
//!
//! Numbers are little-endian. The file is `snapshot-<index, hex>`, where the index is that of the
//! last entry it contains; it has that name only once all of it is durable.
//!
//! ```text
//! offset  bytes  field
//!      0      4  magic: "RCSF"
//!      4      4  version: 1
//!      8      -  blocks; the first is `SnapshotHeader` of proto/peer.proto with an empty vote,
//!                the others are chunks of crate `engine`, module `snapshot`; the last is empty
//!
//! block
//!      0      4  crc32 of everything behind it in the block
//!      4      4  number of the block, from 0
//!      8      4  raw_len: bytes before compression
//!     12      4  len: bytes here; less than raw_len: lz4 block format
//!     16      -  bytes
//! ```

mod received;

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prost::Message;
use tokio::sync::Notify;
use transport::pb;
use wal::{Disk, File};

pub(crate) use self::received::ReceivedFile;

use crate::raft::convert;
use crate::raft::packed::{Packed, Packer};
use crate::raft::restore::Restore;
use crate::raft::types::{SnapshotMeta, log_index};

/// The snapshots of one replica; only the newest is kept.
pub struct SnapshotStore {
    disk: Arc<dyn Disk>,
    /// The newest durable snapshot.
    latest: Mutex<Latest>,
    /// Held while a snapshot is written.
    writing: Mutex<()>,
    /// Whether there is a [`ReceivedFile`].
    is_receiving: AtomicBool,
    saved: Notify,
    /// The last attempt, with the bytes that it wrote, if it found the disk full.
    unsaved: Mutex<Option<Latest>>,
}

/// The position and size of a snapshot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Latest {
    /// The index of the snapshot's last entry, counted from 1; 0 if there is no snapshot.
    pub index: u64,
    /// The length of the file.
    pub bytes: u64,
}

/// The share of the disk's time that writing a snapshot may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteSpeed {
    /// Full speed, because no client is served before the file is written.
    Full,
    /// Half of the time, in short pieces, because clients' writes wait for the same disk.
    Beside,
}

/// A snapshot that was found, with the state in it.
pub struct LoadedSnapshot {
    /// The snapshot's last entry and membership.
    pub meta: SnapshotMeta,
    /// The state, ready to be installed.
    pub restored: engine::Restored,
}

impl SnapshotStore {
    #[cfg(any(test, fuzzing))]
    pub(crate) fn open(disk: Arc<dyn Disk>) -> io::Result<(Self, Option<LoadedSnapshot>)> {
        Self::open_with(disk, &|_, _| ())
    }

    /// Opens the store, reads the newest snapshot, and removes unfinished snapshots. `report` gets
    /// the bytes that have been read, and the length of the file.
    ///
    /// # Errors
    ///
    /// A damaged snapshot, with file and offset. The replica's state is then lost, because the log
    /// before the snapshot is purged.
    pub(crate) fn open_with(
        disk: Arc<dyn Disk>,
        report: &dyn Fn(u64, u64),
    ) -> io::Result<(Self, Option<LoadedSnapshot>)> {
        let names = disk.list()?;
        for name in names.iter().filter(|name| [UNFINISHED, RECEIVED].contains(&name.as_str())) {
            disk.remove(name)?;
        }
        let indices = names
            .iter()
            .filter_map(|name| u64::from_str_radix(name.strip_prefix(PREFIX)?, 16).ok());
        let newest = indices.max();
        let mut latest = Latest::default();
        let found = match newest {
            None => None,
            Some(index) => {
                let name = name_of(index);
                let file = disk.open(&name)?;
                latest = Latest { index, bytes: file.len()? };
                let mut reader = Reader { name, file: &*file, at: 0, number: 0 };
                let found = reader.read(|at| report(at, latest.bytes))?;
                if log_of(&found.meta) != index || found.restored.applied().0 != index {
                    return Err(reader.damaged("the index in the file differs from the file name"));
                }
                Some(found)
            }
        };
        let store = Self {
            disk,
            latest: Mutex::new(latest),
            writing: Mutex::default(),
            is_receiving: AtomicBool::new(false),
            saved: Notify::new(),
            unsaved: Mutex::default(),
        };
        store.remove_older_than(latest.index)?;
        Ok((store, found))
    }

    /// Whether a file of this name is a whole snapshot.
    pub(crate) fn is_snapshot_name(name: &str) -> bool {
        name.starts_with(PREFIX)
    }

    /// The newest snapshot that is durable.
    pub fn latest(&self) -> Latest {
        *self.latest.lock()
    }

    /// Whether a snapshot is due for which the disk has no room. The log grows meanwhile.
    pub fn lacks_space(&self) -> bool {
        self.unsaved.lock().is_some()
    }

    /// Waits for a snapshot whose last entry is after `index`.
    pub async fn newer_than(&self, index: u64) -> Latest {
        loop {
            let saved = self.saved.notified();
            let latest = self.latest();
            if index < latest.index {
                return latest;
            }
            saved.await;
        }
    }

    /// Writes a snapshot and makes it durable; older ones are removed. Blocks the thread for the
    /// whole write.
    pub(crate) fn save(
        &self,
        meta: &SnapshotMeta,
        frozen: engine::Frozen,
        pace: WriteSpeed,
    ) -> io::Result<Latest> {
        let _writing = self.writing.lock();
        let index = log_of(meta);
        if index <= self.latest().index {
            return Ok(self.latest());
        }
        let earlier = self.unsaved.lock().filter(|unsaved| unsaved.index == index);
        let mut latest = earlier.unwrap_or(Latest { index, bytes: 0 });
        let written = self.write(meta, frozen, pace, &mut latest.bytes);
        *self.unsaved.lock() = written.as_ref().is_err_and(wal::is_storage_full).then_some(latest);
        // If the removal fails too, the next attempt or the next start repeats it.
        written.inspect_err(|_| drop(self.disk.remove(UNFINISHED)))?;
        self.publish(latest)
    }

    fn publish(&self, latest: Latest) -> io::Result<Latest> {
        *self.latest.lock() = latest;
        self.saved.notify_waiters();
        self.remove_older_than(latest.index)?;
        Ok(latest)
    }

    /// `bytes` is how far the last attempt at this snapshot came, and is updated.
    fn write(
        &self,
        meta: &SnapshotMeta,
        frozen: engine::Frozen,
        pace: WriteSpeed,
        bytes: &mut u64,
    ) -> io::Result<()> {
        if self.disk.list()?.iter().any(|name| name == UNFINISHED) {
            self.disk.remove(UNFINISHED)?;
        }
        // Reserving that much fails at once on a disk that is still full, whereas writing would
        // take the log's space again and again.
        if *bytes != 0 {
            self.disk.create(UNFINISHED, *bytes)?;
            self.disk.remove(UNFINISHED)?;
        }
        let file = self.disk.create(UNFINISHED, 0)?;
        let mut writer = Writer::new(file, pace);
        let written = writer.snapshot(meta, frozen);
        *bytes = writer.at;
        written?;
        self.disk.rename(UNFINISHED, &name_of(log_of(meta)))?;
        self.disk.sync_dir()
    }

    fn remove_older_than(&self, index: u64) -> io::Result<()> {
        for name in self.disk.list()? {
            if name.starts_with(PREFIX) && name != name_of(index) {
                self.disk.remove(&name)?;
            }
        }
        Ok(())
    }
}

struct Writer {
    file: Box<dyn File>,
    at: u64,
    number: u32,
    buffer: Vec<u8>,
    packer: Packer,
    pace: WriteSpeed,
    /// The offset up to which the file is durable.
    synced: u64,
}

impl Writer {
    fn new(file: Box<dyn File>, pace: WriteSpeed) -> Self {
        Self {
            file,
            at: 0,
            number: 0,
            buffer: Vec::new(),
            packer: Packer::default(),
            pace,
            synced: 0,
        }
    }

    fn snapshot(&mut self, meta: &SnapshotMeta, frozen: engine::Frozen) -> io::Result<()> {
        self.begin(meta)?;
        frozen.encode().try_for_each(|chunk| self.raw_block(chunk))?;
        self.end()
    }

    fn begin(&mut self, meta: &SnapshotMeta) -> io::Result<()> {
        self.put(&[MAGIC.as_slice(), &VERSION.to_le_bytes()].concat())?;
        self.raw_block(convert::snapshot_header_to(&convert::no_vote(), meta).encode_to_vec())
    }

    fn end(&mut self) -> io::Result<()> {
        self.raw_block(Vec::new())?;
        self.file.sync_data()
    }

    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        let start = self.at;
        self.at += bytes.len() as u64;
        self.file.write_all_at(bytes, start)?;
        let pieces = if self.pace == WriteSpeed::Full { 4 } else { 1 };
        if pieces * SYNC_EVERY_BYTES <= self.at - self.synced {
            self.pause_for_log()?;
        }
        Ok(())
    }

    /// Syncs the last piece, or the operating system would flush the whole snapshot at once, and
    /// every sync of the log would wait. Beside clients, then pauses for as long as the sync took.
    fn pause_for_log(&mut self) -> io::Result<()> {
        let begun = Instant::now();
        self.file.sync_data()?;
        self.synced = self.at;
        if self.pace == WriteSpeed::Beside {
            std::thread::sleep(begun.elapsed().min(GIVE_WAY_MAX));
        }
        Ok(())
    }

    fn raw_block(&mut self, raw: Vec<u8>) -> io::Result<()> {
        let packed = self.packer.pack(raw).map_err(io::Error::other)?;
        self.block(&packed)
    }

    fn block(&mut self, Packed { raw_len, bytes }: &Packed) -> io::Result<()> {
        let len = u32::try_from(bytes.len()).map_err(io::Error::other)?;
        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.clear();
        buffer.extend([0; 4]);
        buffer.extend(self.number.to_le_bytes());
        buffer.extend(raw_len.to_le_bytes());
        buffer.extend(len.to_le_bytes());
        buffer.extend_from_slice(bytes);
        if let Some((checksum, rest)) = buffer.split_first_chunk_mut::<4>() {
            *checksum = crc32fast::hash(rest).to_le_bytes();
        }
        self.put(&buffer)?;
        self.buffer = buffer;
        self.number += 1;
        Ok(())
    }
}

struct Reader<'a> {
    name: String,
    file: &'a dyn File,
    at: u64,
    number: u32,
}

impl Reader<'_> {
    fn read(&mut self, report: impl Fn(u64)) -> io::Result<LoadedSnapshot> {
        let head = self.take(8)?;
        if !head.starts_with(MAGIC) {
            return Err(self.damaged("the file is not a snapshot"));
        }
        if head.get(4..) != Some(VERSION.to_le_bytes().as_slice()) {
            return Err(self.damaged("the format version is not supported, expected version 1"));
        }
        let header = self.block()?.unpack().map_err(|error| self.damaged(&error.to_string()))?;
        let header = pb::SnapshotHeader::decode(header);
        let header = header.map_err(|error| self.damaged(&error.to_string()))?;
        let header = convert::snapshot_header_from(header);
        let (_, meta) = header.map_err(|error| self.damaged(&error.to_string()))?;
        let mut restorer = Restore::new(engine::Restorer::new());
        loop {
            let chunk = self.block()?;
            if chunk.raw_len == 0 && chunk.bytes.is_empty() {
                break;
            }
            restorer.push(chunk).map_err(|error| self.damaged(&error.to_string()))?;
            report(self.at);
        }
        let restored = restorer.finish().map_err(|error| self.damaged(&error.to_string()))?;
        if self.at != self.file.len()? {
            return Err(self.damaged("unexpected data after the end"));
        }
        Ok(LoadedSnapshot { meta, restored })
    }

    fn block(&mut self) -> io::Result<Packed> {
        let start = self.at;
        let head = self.take(BLOCK_HEAD_LEN)?;
        let word = |at: usize| {
            let bytes = head.get(at..at + 4).and_then(|bytes| bytes.try_into().ok());
            bytes.map_or(0, u32::from_le_bytes)
        };
        let (want, number, raw_len, len) = (word(0), word(4), word(8), word(12));
        // The checksum has not verified the length yet, so the file size bounds the allocation.
        if self.file.len()?.saturating_sub(self.at) < u64::from(len) {
            self.at = start;
            return Err(self.damaged("the file is incomplete"));
        }
        let bytes = self.take(len as usize)?;
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(head.get(4..).unwrap_or_default());
        hasher.update(&bytes);
        if hasher.finalize() != want || number != self.number {
            self.at = start;
            return Err(self.damaged("checksum mismatch"));
        }
        self.number += 1;
        Ok(Packed { raw_len, bytes: bytes.into() })
    }

    fn take(&mut self, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        let mut filled = 0;
        while let Some(rest) = bytes.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match self.file.read_at(rest, self.at + filled as u64)? {
                0 => return Err(self.damaged("the file is incomplete")),
                read => filled += read,
            }
        }
        self.at += len as u64;
        Ok(bytes)
    }

    fn damaged(&self, what: &str) -> io::Error {
        let Self { name, at, .. } = self;
        let why = format!("{name}, offset {at}: {what}");
        io::Error::new(io::ErrorKind::InvalidData, why)
    }
}

fn name_of(index: u64) -> String {
    format!("{PREFIX}{index:016x}")
}

fn log_of(meta: &SnapshotMeta) -> u64 {
    meta.last_log_id.as_ref().map_or(0, |last| log_index(last).0)
}

const MAGIC: &[u8; 4] = b"RCSF";
const VERSION: u32 = 1;
const BLOCK_HEAD_LEN: usize = 16;
/// Bytes that a disk writes in a few milliseconds.
const SYNC_EVERY_BYTES: u64 = 1024 * 1024;
const GIVE_WAY_MAX: Duration = Duration::from_millis(100);
const PREFIX: &str = "snapshot-";
const UNFINISHED: &str = "snapshot.tmp";
const RECEIVED: &str = "received.tmp";

#[cfg(test)]
mod tests {
    use std::path::Path;

    use engine::{BatchBuilder, Command, LogIndex, Origin, Store, UnixMillis};

    use super::*;
    use crate::raft::types::{LeaderId, LogId, StoredMembership};

    fn disk(dir: &Path) -> Arc<dyn Disk> {
        Arc::new(wal::OsDisk::open(dir).unwrap())
    }

    /// A state with one item, at the engine's index `index`.
    fn state(index: u64) -> (SnapshotMeta, engine::StateMachine) {
        let mut engine = engine::StateMachine::new();
        let mut batch = BatchBuilder::new();
        let store = Store { key: b"session", value: b"kept", ..Store::default() };
        batch.push(&Command::Store(store));
        let body = batch.finish(Origin { node: 1, epoch: 1 }, 1, 0);
        engine.apply(LogIndex(index), UnixMillis(5), &body).unwrap();
        let leader_id = LeaderId { term: 1, node_id: 1 };
        let last_log_id = Some(LogId::new(leader_id, index - 1));
        (SnapshotMeta { last_log_id, last_membership: StoredMembership::default() }, engine)
    }

    #[test]
    fn the_newest_is_found_again_and_older_ones_go() {
        let dir = tempfile::tempdir().unwrap();
        let (store, found) = SnapshotStore::open(disk(dir.path())).unwrap();
        assert!(found.is_none());
        for index in [7, 9, 8] {
            let (meta, engine) = state(index);
            store.save(&meta, engine.freeze(), WriteSpeed::Beside).unwrap();
        }
        assert_eq!(store.latest().index, 9);
        drop(store);
        std::fs::write(dir.path().join(UNFINISHED), b"cut off").unwrap();

        let (store, found) = SnapshotStore::open(disk(dir.path())).unwrap();
        let (meta, engine) = state(9);
        let found = found.unwrap();
        assert_eq!(found.meta, meta);
        assert_eq!(found.restored.digest(), engine.digest());
        assert_eq!(store.latest().index, 9);
        let mut names = store.disk.list().unwrap();
        names.retain(|name| name != "lock");
        assert_eq!(names, ["snapshot-0000000000000009"]);
    }

    /// To write the fixture of a new version: run this test with `UPDATE=1`.
    #[test]
    fn version_1_is_what_the_fixture_says() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = SnapshotStore::open(disk(dir.path())).unwrap();
        let (meta, engine) = state(9);
        store.save(&meta, engine.freeze(), WriteSpeed::Full).unwrap();
        let written = std::fs::read(dir.path().join("snapshot-0000000000000009")).unwrap();
        let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/snapshot-file-v1.bin");
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(&fixture, &written).unwrap();
        }
        let stored = std::fs::read(&fixture).unwrap();
        assert_eq!(unpacked(&written), unpacked(&stored));

        drop(store);
        std::fs::write(dir.path().join("snapshot-0000000000000009"), stored).unwrap();
        let found = SnapshotStore::open(disk(dir.path())).unwrap().1.unwrap();
        assert_eq!((found.meta, found.restored.digest()), (meta, engine.digest()));
    }

    /// The parts of a file as the format describes them. lz4 has many encodings of the same bytes,
    /// so each block gives its number and its unpacked bytes.
    fn unpacked(file: &[u8]) -> Vec<Vec<u8>> {
        let (head, mut rest) = file.split_at(8);
        let mut parts = vec![head.to_vec()];
        while !rest.is_empty() {
            let word = |at: usize| u32::from_le_bytes(rest[at..at + 4].try_into().unwrap());
            let (block, later) = rest.split_at(16 + word(12) as usize);
            assert_eq!(word(0), crc32fast::hash(&block[4..]));
            let packed = Packed { raw_len: word(8), bytes: block[16..].to_vec().into() };
            parts.extend([block[4..8].to_vec(), packed.unpack().unwrap().to_vec()]);
            rest = later;
        }
        parts
    }

    /// Method: incompressible values, so that the file has several pieces.
    #[test]
    fn a_snapshot_beside_clients_is_synced_by_the_piece() {
        let mut engine = engine::StateMachine::new();
        let mut state = 1_u64;
        for index in 1..=5 {
            let value: Vec<u8> = std::iter::repeat_with(|| {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                (state >> 56) as u8
            })
            .take(600_000)
            .collect();
            let mut batch = BatchBuilder::new();
            let key = format!("k{index}").into_bytes();
            batch.push(&Command::Store(Store { key: &key, value: &value, ..Store::default() }));
            let body = batch.finish(Origin { node: 1, epoch: 1 }, index, 0);
            engine.apply(LogIndex(index), UnixMillis(5), &body).unwrap();
        }
        let last_log_id = Some(LogId::new(LeaderId { term: 1, node_id: 1 }, 4));
        let meta = SnapshotMeta { last_log_id, last_membership: StoredMembership::default() };
        // The counts include the final sync.
        for (pace, want) in [(WriteSpeed::Full, 1), (WriteSpeed::Beside, 3)] {
            let disk = wal::testing::SimDisk::new(1);
            let (store, _) = SnapshotStore::open(Arc::new(disk.clone())).unwrap();
            let before = disk.sync_count();
            store.save(&meta, engine.freeze(), pace).unwrap();
            let syncs = disk.sync_count() - before;
            assert_eq!(syncs, want, "{pace:?}");
        }
    }

    /// Method: at every byte, the file is truncated, and one bit is flipped.
    #[test]
    fn damage_is_refused_by_file_and_offset() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = SnapshotStore::open(disk(dir.path())).unwrap();
        let (meta, engine) = state(9);
        store.save(&meta, engine.freeze(), WriteSpeed::Beside).unwrap();
        drop(store);
        let path = dir.path().join("snapshot-0000000000000009");
        let whole = std::fs::read(&path).unwrap();
        let refused = |bytes: &[u8], case: &str| {
            std::fs::write(&path, bytes).unwrap();
            let error = SnapshotStore::open(disk(dir.path())).err().expect(case).to_string();
            assert!(error.starts_with("snapshot-0000000000000009, offset "), "{case}: {error}");
        };
        for at in 0..whole.len() {
            refused(&whole[..at], &format!("cut at {at}"));
            let mut flipped = whole.clone();
            flipped[at] ^= 1 << (at % 8);
            refused(&flipped, &format!("bit flipped in byte {at}"));
        }
        refused(&[&whole[..], b"x"].concat(), "a byte too many");
        std::fs::write(&path, &whole).unwrap();
        assert!(SnapshotStore::open(disk(dir.path())).unwrap().1.is_some());
    }
}
