//! A segment file and its header.
//!
//! The name is `wal-%016x.seg` with the segment's number; numbers are consecutive from 1. The
//! file has its full length from the start, so that an append never changes it. It begins with
//! (little-endian):
//!
//! | offset | bytes | what |
//! |---|---|---|
//! | 0 | 4 | `RCWL` |
//! | 4 | 2 | format version, 1 |
//! | 6 | 2 | 0 |
//! | 8 | 8 | segment number |
//! | 16 | 8 | owner: the replica id |
//! | 24 | 8 | length of the file in bytes |
//! | 32 | 28 | 0 |
//! | 60 | 4 | CRC-32 of bytes 0 to 59 |
//!
//! Frames (`frame.rs`) follow the header, beginning with the head. The rest of the file is zeros.

use std::io;

use bytes::{Buf, BufMut};
use canary::Canary;

use crate::disk::{Disk, File};
use crate::error::Error;

/// The header's length in bytes: where the first frame is.
pub(crate) const HEADER_LEN: u64 = HEADER_SIZE as u64;

/// An open segment.
pub(crate) struct Segment {
    pub(crate) number: u64,
    /// Bytes that may be used, header included.
    pub(crate) len: u64,
    /// The CRC of the segment's header, which seeds the CRC of each frame's header.
    pub(crate) seed: u32,
    pub(crate) file: Box<dyn File>,
}

/// The length of a replica's first segment: up to a quarter less than `usual`, in whole pages.
///
/// All replicas append the same bytes, so they would otherwise prepare each later segment at the same
/// moment, and no quorum would have quiet disks. Later segments are not shortened, because the log
/// between two snapshots would then span one more.
pub(crate) fn first_len(owner: u64, usual: u64) -> u64 {
    let hash = crc32fast::hash(&owner.to_le_bytes());
    usual - u64::from(hash) % (usual / 4 / PAGE_LEN + 1) * PAGE_LEN
}

impl Segment {
    /// Creates segment `number`, durable under its name and filled with zeros after the header.
    pub(crate) fn create(
        disk: &dyn Disk,
        number: u64,
        owner: u64,
        len: u64,
    ) -> Result<Self, Error> {
        let (temporary, name) = (temporary_name(number), segment_name(number));
        match disk.remove(&temporary) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(Error::io("remove", &temporary, error));
            }
            Ok(()) | Err(_) => {}
        }
        let file = disk.create(&temporary, len).map_err(|e| Error::io("create", &temporary, e))?;
        let header = encode_header(number, owner, len);
        let seed = crc32fast::hash(header.split_at(CRC_AT).0);
        let write = || {
            write_zeros(&*file, len)?;
            file.write_all_at(&header, 0)?;
            file.sync_data()
        };
        // Rename last, because recovery treats a segment without a valid header as damaged.
        let rename =
            |()| disk.rename(&temporary, &name).map_err(|e| Error::io("rename", &temporary, e));
        let written = write().map_err(|e| Error::io("write", &temporary, e)).and_then(rename);
        // If the removal fails too, the next attempt or the next start repeats it.
        written.inspect_err(|_| drop(disk.remove(&temporary)))?;
        if !Canary::NoDirectorySync.is_planted() {
            disk.sync_dir().map_err(|e| Error::io("sync the directory of", &name, e))?;
        }
        Ok(Self { number, len, seed, file })
    }

    /// Opens segment `number` of `owner` and checks its header.
    pub(crate) fn open(disk: &dyn Disk, number: u64, owner: u64) -> Result<Self, Error> {
        let name = segment_name(number);
        let file = disk.open(&name).map_err(|e| Error::io("open", &name, e))?;
        let file_len = file.len().map_err(|e| Error::io("read the length of", &name, e))?;
        let corrupt = |offset, what| Error::Corrupt { file: name.clone(), offset, what };
        if file_len < HEADER_LEN {
            return Err(corrupt(file_len, "the header is incomplete"));
        }
        let mut bytes = [0; HEADER_SIZE];
        file.read_exact_at(&mut bytes, 0).map_err(|e| Error::io("read", &name, e))?;

        let (fields, mut crc) = bytes.split_at(CRC_AT);
        let seed = crc32fast::hash(fields);
        let mut fields = fields;
        if fields.get_u32() != MAGIC {
            return Err(corrupt(0, "the file is not a log segment"));
        }
        let version = fields.get_u16_le();
        if VERSION < version {
            return Err(Error::Version { file: name, found: version, known: VERSION });
        }
        if seed != crc.get_u32_le() {
            return Err(corrupt(0, "the header is damaged"));
        }
        fields.advance(2);
        if fields.get_u64_le() != number {
            return Err(corrupt(8, "the header belongs to another segment: files were swapped"));
        }
        let found = fields.get_u64_le();
        if found != owner {
            return Err(Error::Foreign { file: name, found, owner });
        }
        let len = fields.get_u64_le();
        if file_len < len {
            return Err(corrupt(file_len, "the end of the file is missing"));
        }
        Ok(Self { number, len, seed, file })
    }

    /// Writes `bytes` at `at`, from where on the segment has only zeros.
    pub(crate) fn append(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        // Before it changes a part of a page that has left the page cache, the kernel reads the page,
        // which takes as long as a sync. So a new page is first written as a whole.
        let end = at + bytes.len() as u64;
        let page = end - end % PAGE_LEN;
        if (at..end).contains(&page) && page + PAGE_LEN <= self.len {
            self.file.write_all_at(&[0; PAGE_SIZE], page)?;
        }
        self.file.write_all_at(bytes, at)
    }

    pub(crate) fn name(&self) -> String {
        segment_name(self.number)
    }

    pub(crate) fn corrupt(&self, offset: u64, what: &'static str) -> Error {
        Error::Corrupt { file: self.name(), offset, what }
    }

    pub(crate) fn io(&self, action: &'static str, error: io::Error) -> Error {
        Error::io(action, &self.name(), error)
    }
}

pub(crate) fn segment_name(number: u64) -> String {
    format!("{PREFIX}{number:016x}{SUFFIX}")
}

/// The number of a segment's file name; `None` for any other name.
pub(crate) fn segment_number(name: &str) -> Option<u64> {
    let digits = name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?;
    let number = u64::from_str_radix(digits, 16).ok()?;
    // Accept only the canonical spelling: no sign, no capitals, no short form. Refuse `u64::MAX`,
    // so that the next number cannot overflow.
    (number < u64::MAX && segment_name(number) == name).then_some(number)
}

/// Whether `name` is the file name of an unfinished segment.
pub(crate) fn is_temporary(name: &str) -> bool {
    name.starts_with(PREFIX) && name.ends_with(TEMPORARY)
}

/// Writes zeros over `[from, to)`.
pub(crate) fn zero(file: &dyn File, from: u64, to: u64) -> io::Result<()> {
    let zeros = vec![0; ZERO_CHUNK_LEN];
    let mut at = from;
    while at < to {
        let left = usize::try_from(to - at).unwrap_or(usize::MAX);
        let chunk = zeros.get(..left).unwrap_or(&zeros);
        file.write_all_at(chunk, at)?;
        at += chunk.len() as u64;
    }
    Ok(())
}

/// Writes the whole file once, so that later syncs are cheaper: syncing blocks that were only
/// reserved must also update the file system's extent map.
fn write_zeros(file: &dyn File, len: u64) -> io::Result<()> {
    let mut at = 0;
    while at < len {
        let to = len.min(at + ZERO_SYNC_LEN);
        zero(file, at, to)?;
        // Sync in small steps, so that a sync of the writer does not wait for the whole file.
        file.sync_data()?;
        at = to;
    }
    Ok(())
}

fn encode_header(number: u64, owner: u64, len: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_SIZE);
    bytes.put_u32(MAGIC);
    bytes.put_u16_le(VERSION);
    bytes.put_u16_le(0);
    bytes.put_u64_le(number);
    bytes.put_u64_le(owner);
    bytes.put_u64_le(len);
    bytes.resize(CRC_AT, 0);
    bytes.put_u32_le(crc32fast::hash(&bytes));
    bytes
}

fn temporary_name(number: u64) -> String {
    format!("{PREFIX}{number:016x}{TEMPORARY}")
}

const MAGIC: u32 = u32::from_be_bytes(*b"RCWL");
const VERSION: u16 = 1;
const CRC_AT: usize = HEADER_SIZE - 4;
pub(crate) const HEADER_SIZE: usize = 64;
const PREFIX: &str = "wal-";
const SUFFIX: &str = ".seg";
const TEMPORARY: &str = ".tmp";
const PAGE_SIZE: usize = 4096;
const PAGE_LEN: u64 = PAGE_SIZE as u64;
const ZERO_CHUNK_LEN: usize = 64 * 1024;
const ZERO_SYNC_LEN: u64 = 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_seldom_end_their_segments_within_a_mebibyte() {
        let lens: Vec<_> = (0..=1000).map(|owner| first_len(owner * 7919, 64 << 20)).collect();
        assert!(lens.iter().all(|len| (48 << 20..=64 << 20).contains(len)));
        let close = lens.windows(2).filter(|pair| pair[0].abs_diff(pair[1]) < 1 << 20).count();
        assert!(close < 200, "{close}");
    }
}
