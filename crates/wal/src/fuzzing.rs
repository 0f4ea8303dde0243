//! Functions for the fuzz targets, see `fuzz/README.md`, and for tests of damaged logs.

use bytes::Bytes;

use crate::Recovered;
use crate::disk::Disk;
use crate::error::Error;
use crate::frame::FRAME_LEN;
use crate::reader::read;
use crate::recovery::{Crash, recover};
use crate::segment::{HEADER_SIZE, segment_name};

/// Recovers a log without starting it; returns its contents, bodies included.
///
/// # Errors
///
/// As `Wal::open` and `Wal::read`.
pub fn recovered(disk: &dyn Disk, owner: u64) -> Result<(Recovered, Vec<(u64, Bytes)>), Error> {
    let recovery = recover(disk, owner, Crash::Machine)?;
    let entries = read(&recovery.log.runs(0, u64::MAX), 0..u64::MAX, usize::MAX)?;
    Ok((Recovered { dropped: recovery.dropped, ..recovery.log.recovered() }, entries))
}

/// The file name of segment `number`.
pub fn file_name(number: u64) -> String {
    segment_name(number)
}

/// Gives a segment and the frames in it valid checksums, without which they would be refused at
/// once.
pub fn mend(segment: &mut [u8]) {
    let Some((header, mut frames)) = segment.split_first_chunk_mut::<HEADER_SIZE>() else { return };
    let (fields, crc) = header.split_at_mut(HEADER_SIZE - 4);
    let seed = crc32fast::hash(fields);
    crc.copy_from_slice(&seed.to_le_bytes());
    while let Some((head, rest)) = frames.split_first_chunk_mut::<FRAME_LEN>() {
        let [_, _, _, _, _, _, _, _, l0, l1, l2, l3, kind, ..] = *head;
        let len = u32::from_le_bytes([l0, l1, l2, l3]) as usize;
        let Some((payload, next)) = rest.split_at_mut_checked(len.next_multiple_of(8)) else {
            return;
        };
        if kind != 0 {
            let (crc, fields) = head.split_at_mut(4);
            let (payload_crc, _) = fields.split_at_mut(4);
            payload_crc.copy_from_slice(&crc32fast::hash(payload).to_le_bytes());
            let mut hasher = crc32fast::Hasher::new_with_initial(seed);
            hasher.update(fields);
            crc.copy_from_slice(&hasher.finalize().to_le_bytes());
        }
        frames = next;
    }
}
