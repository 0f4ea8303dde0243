//! Checks and decodes one chunk, which needs no other chunk and is most of the work of a restore.

use super::freeze::checksum;
use super::record::Record;
use super::{CHECKSUM_LEN, HEADER_LEN, MAGIC};
use crate::STATE_VERSION;
use crate::codec::Cursor;

/// The records of a chunk, or its defect, for [`Restorer::push_decoded`](crate::Restorer::push_decoded).
#[derive(Debug)]
pub struct Chunk {
    pub(super) number: u32,
    /// The state version and the records.
    pub(super) contents: Result<(u8, Vec<Record>), &'static str>,
}

impl Chunk {
    /// Decodes the chunk that is expected to have this number, from 0.
    pub fn decode(bytes: &[u8], number: u32) -> Self {
        Self { number, contents: records(bytes, number) }
    }
}

fn records(chunk: &[u8], number: u32) -> Result<(u8, Vec<Record>), &'static str> {
    let (version, payload) = open(chunk, number)?;
    let (mut cursor, mut records) = (Cursor(payload), Vec::new());
    while !cursor.is_empty() {
        let record = Record::decode(&mut cursor).ok_or("unknown or truncated record")?;
        if u16::from(version) < record.version() {
            return Err("a record of a newer version");
        }
        records.push(record);
    }
    Ok((version, records))
}

/// Checks a chunk's header and checksum and returns its version and its payload.
fn open(chunk: &[u8], number: u32) -> Result<(u8, &[u8]), &'static str> {
    let mut cursor = Cursor(chunk);
    let header = Cursor(chunk).bytes(HEADER_LEN).ok_or("header cut short")?;
    if cursor.bytes(MAGIC.len()) != Some(MAGIC) {
        return Err("no magic number");
    }
    let version = cursor.u16().and_then(|version| u8::try_from(version).ok());
    let Some(version @ 1..=STATE_VERSION) = version else {
        return Err("unknown version");
    };
    if cursor.u32() != Some(number) {
        return Err("chunks out of order");
    }
    let payload_len = cursor.u32().ok_or("header cut short")?;
    let want = cursor.u64().ok_or("header cut short")?;
    debug_assert_eq!(chunk.len() - cursor.len(), HEADER_LEN + CHECKSUM_LEN);
    let payload = cursor.0;
    if payload.len() != payload_len as usize {
        return Err("the length differs");
    }
    if checksum(header, payload) != want {
        return Err("the checksum differs");
    }
    Ok((version, payload))
}
