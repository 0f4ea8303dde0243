//! A cluster that begins with one survivor's state, after the others are lost for good.
//!
//! ```text
//!   survivor: frozen state + its log behind it ──file──▶ new replica, new cluster, one voter
//! ```
//!
//! The image includes the entries after the applied state, because a leader may have acknowledged
//! some of them and died before announcing the commit. Unacknowledged writes may take effect late,
//! as their clients were told.
//!
//! The process restarts from the file; if interrupted before the new replica is durable, it starts
//! as the old one. The new membership names the lost cluster, whose other nodes then set their
//! files aside and join. Log indices continue, so that cas uniques stay valid.
//!
//! # Format of the file, version 3
//!
//! Numbers are little-endian. The file holds log entries, and may outlast an upgrade if the node
//! fails to start, so later releases read it.
//!
//! ```text
//! magic "RCBG", version u16: 3, then frames: tag u8, length u32, crc32 of all else u32, payload
//!   5 Cluster u64: the lost cluster, and how far its time was ahead of the survivor's wall clock
//!             in milliseconds, i64; first
//!   1 Chunk   of a snapshot, see crate `engine`, module `snapshot`
//!   2 Entry   index u64, stamped_at u64, body: see crate `engine`, module `batch`
//!   3 Skip    index u64: a blank or a membership entry
//!   4 End     nothing, and nothing after it
//! ```

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::Path;

use consensus::raft::storage::log::LoggedEntry;
use engine::{LogIndex, Restorer, UnixMillis};

/// The state that a new cluster begins with.
#[derive(Debug)]
pub struct RecoveryImage {
    /// The cluster that is lost.
    succeeds: u64,
    /// The lost cluster's time minus the survivor's wall clock, in milliseconds.
    ahead_ms: i64,
    engine: engine::StateMachine,
}

/// Why a recovery file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryImageError {
    /// The file cannot be read.
    #[error("cannot read the recovery file")]
    Io(#[from] io::Error),
    /// The file is cut off, damaged, or no recovery file. The text says what is wrong.
    #[error("invalid recovery file: {0}")]
    Corrupt(String),
}

fn corrupt(why: impl std::fmt::Display) -> RecoveryImageError {
    RecoveryImageError::Corrupt(why.to_string())
}

impl RecoveryImage {
    /// Reads a recovery file that [`Node::save_survivor`](crate::Node::save_survivor) has written.
    ///
    /// # Errors
    ///
    /// [`RecoveryImageError`]; nothing of a damaged file is used.
    pub fn read(path: &Path) -> Result<Self, RecoveryImageError> {
        let mut frames = Frames::open(File::open(path)?)?;
        let mut restorer = Restorer::new();
        let (tag, cluster) = frames.next()?;
        let (Some((succeeds, ahead_ms)), CLUSTER) = (cluster.split_first_chunk(), tag) else {
            return Err(corrupt("the cluster is missing"));
        };
        let ahead_ms = ahead_ms.try_into().map_err(corrupt)?;
        let (succeeds, ahead_ms) = (u64::from_le_bytes(*succeeds), i64::from_le_bytes(ahead_ms));
        let mut frame = frames.next()?;
        while frame.0 == CHUNK {
            restorer.push(&frame.1).map_err(corrupt)?;
            frame = frames.next()?;
        }
        let mut engine = engine::StateMachine::new();
        engine.install(restorer.finish().map_err(corrupt)?);
        while frame.0 != END {
            replay(&mut engine, &frame)?;
            frame = frames.next()?;
        }
        frames.ended()?;
        if engine.applied() == LogIndex(0) {
            return Err(corrupt("the log is empty"));
        }
        Ok(Self { succeeds, ahead_ms, engine })
    }

    /// The state, the id of the lost cluster, and the milliseconds by which its time was ahead of
    /// the wall clock.
    pub(crate) fn into_parts(self) -> (engine::StateMachine, u64, i64) {
        (self.engine, self.succeeds, self.ahead_ms)
    }
}

fn replay(
    engine: &mut engine::StateMachine,
    frame: &(u8, Vec<u8>),
) -> Result<(), RecoveryImageError> {
    let (tag, payload) = frame;
    let cut = || corrupt("an entry is cut off");
    let (index, rest) = payload.split_first_chunk().ok_or_else(cut)?;
    let index = LogIndex(u64::from_le_bytes(*index));
    if index <= engine.applied() {
        return Err(corrupt(format!("entry {} is out of order", index.0)));
    }
    match *tag {
        SKIP => engine.skip(index),
        ENTRY => {
            let (stamped_at, body) = rest.split_first_chunk().ok_or_else(cut)?;
            let stamped_at = UnixMillis(u64::from_le_bytes(*stamped_at));
            // An unreadable entry is an error, as on every replica, because skipping it would lose
            // writes.
            engine.apply(index, stamped_at, body).map_err(|error| {
                let index = index.0;
                corrupt(format!(
                    "entry {index} cannot be applied by this version of raftcached ({error}): start the \
                     node with the version that ran before, and recover it with that"
                ))
            })?;
        }
        tag => return Err(corrupt(format!("frame {tag}"))),
    }
    Ok(())
}

/// Writes a frozen state and the entries after it, and syncs the file.
///
/// # Errors
///
/// The error of `file`.
pub(crate) fn write(
    file: File,
    (cluster, ahead_ms): (u64, i64),
    frozen: engine::Frozen,
    tail: &[LoggedEntry],
) -> io::Result<()> {
    let mut out = BufWriter::new(file);
    out.write_all(MAGIC)?;
    out.write_all(&VERSION.to_le_bytes())?;
    put(&mut out, CLUSTER, &[cluster.to_le_bytes(), ahead_ms.to_le_bytes()].concat())?;
    for chunk in frozen.encode() {
        put(&mut out, CHUNK, &chunk)?;
    }
    let mut payload = Vec::new();
    for LoggedEntry { index, batch } in tail {
        payload.clear();
        payload.extend_from_slice(&index.0.to_le_bytes());
        let tag = match batch {
            Some((stamped_at, body)) => {
                payload.extend_from_slice(&stamped_at.0.to_le_bytes());
                payload.extend_from_slice(body);
                ENTRY
            }
            None => SKIP,
        };
        put(&mut out, tag, &payload)?;
    }
    put(&mut out, END, &[])?;
    out.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()
}

fn put(out: &mut impl Write, tag: u8, payload: &[u8]) -> io::Result<()> {
    let too_long = |_| io::Error::new(io::ErrorKind::InvalidInput, "frame is too long");
    let len = u32::try_from(payload.len()).map_err(too_long)?;
    out.write_all(&[tag])?;
    out.write_all(&len.to_le_bytes())?;
    out.write_all(&checksum(tag, len, payload).to_le_bytes())?;
    out.write_all(payload)
}

fn checksum(tag: u8, len: u32, payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&[tag]);
    hasher.update(&len.to_le_bytes());
    hasher.update(payload);
    hasher.finalize()
}

struct Frames(BufReader<File>);

impl Frames {
    fn open(file: File) -> Result<Self, RecoveryImageError> {
        let mut frames = Self(BufReader::new(file));
        let (magic, version) = (frames.array::<4>()?, frames.array::<2>()?);
        if magic != *MAGIC || u16::from_le_bytes(version) != VERSION {
            return Err(corrupt("unknown file format"));
        }
        Ok(frames)
    }

    fn next(&mut self) -> Result<(u8, Vec<u8>), RecoveryImageError> {
        let [tag] = self.array()?;
        let len = u32::from_le_bytes(self.array()?);
        let crc = u32::from_le_bytes(self.array()?);
        let mut payload = Vec::new();
        // The buffer grows with the bytes read, so that a damaged length cannot cause a huge
        // allocation.
        self.0.by_ref().take(u64::from(len)).read_to_end(&mut payload)?;
        if payload.len() as u64 != u64::from(len) || checksum(tag, len, &payload) != crc {
            return Err(corrupt("a frame is cut off or changed"));
        }
        Ok((tag, payload))
    }

    fn ended(&mut self) -> Result<(), RecoveryImageError> {
        let mut more = [0];
        if self.0.read(&mut more)? == 0 {
            Ok(())
        } else {
            Err(corrupt("unexpected data after the end"))
        }
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], RecoveryImageError> {
        let mut bytes = [0; N];
        match self.0.read_exact(&mut bytes) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Err(corrupt("the file is incomplete"))
            }
            read => Ok(read.map(|()| bytes)?),
        }
    }
}

const MAGIC: &[u8; 4] = b"RCBG";
const VERSION: u16 = 3;
const CHUNK: u8 = 1;
const ENTRY: u8 = 2;
const SKIP: u8 = 3;
const END: u8 = 4;
const CLUSTER: u8 = 5;

#[cfg(test)]
mod tests {
    use super::*;

    use bytes::Bytes;
    use engine::{BatchBuilder, Command, Origin, Store};

    fn body(seq: u64, key: &[u8]) -> Bytes {
        let mut builder = BatchBuilder::new();
        builder.push(&Command::Store(Store { key, value: b"value", ..Store::default() }));
        builder.finish(Origin { node: 7, epoch: 1 }, seq, seq - 1).into()
    }

    /// A state with one item at index 5, and behind it a blank entry and one with another item.
    fn saved() -> tempfile::NamedTempFile {
        let mut engine = engine::StateMachine::new();
        engine.apply(LogIndex(5), UnixMillis(1), &body(1, b"applied")).unwrap();
        let batch = Some((UnixMillis(2), body(2, b"tail")));
        let tail = [
            LoggedEntry { index: LogIndex(6), batch: None },
            LoggedEntry { index: LogIndex(7), batch },
        ];
        let file = tempfile::NamedTempFile::new().unwrap();
        write(file.reopen().unwrap(), (42, -7), engine.freeze(), &tail).unwrap();
        file
    }

    #[test]
    fn the_state_and_the_log_behind_it_come_back() {
        let image = RecoveryImage::read(saved().path()).unwrap();
        let (engine, succeeds, ahead_ms) = image.into_parts();
        assert_eq!((engine.applied(), succeeds, ahead_ms), (LogIndex(7), 42, -7));
        let reader = engine.reader();
        for key in [&b"applied"[..], b"tail"] {
            assert!(reader.get(key, UnixMillis(2)).is_some(), "{key:?}");
        }
    }

    #[test]
    fn a_damaged_file_is_refused() {
        let whole = std::fs::read(saved().path()).unwrap();
        let damaged = tempfile::NamedTempFile::new().unwrap();
        for cut in 0..whole.len() {
            std::fs::write(damaged.path(), &whole[..cut]).unwrap();
            assert!(RecoveryImage::read(damaged.path()).is_err(), "cut at {cut}");
        }
        for at in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            std::fs::write(damaged.path(), &bytes).unwrap();
            assert!(RecoveryImage::read(damaged.path()).is_err(), "changed at {at}");
        }
        std::fs::write(damaged.path(), [&whole[..], b"x"].concat()).unwrap();
        assert!(RecoveryImage::read(damaged.path()).is_err(), "something behind the end");
    }
}
