//! Encodes the records of one append straight into the writer's queue.

use std::collections::BTreeMap;

use crate::error::Error;
use crate::extent::Extent;
use crate::frame::{FRAME_LEN, Frame, Kind};
use crate::{RECORD_LEN_MAX, VALUE_LEN_MAX};

/// Takes the records of one [`Wal::append`](crate::Wal::append), in order.
///
/// After a refused record, further records are ignored and the whole append fails.
pub struct Appender<'a> {
    pub(crate) extent: &'a mut Extent,
    pub(crate) notes: &'a mut BTreeMap<u8, Vec<u8>>,
    pub(crate) buf: &'a mut Vec<u8>,
    pub(crate) outcome: Result<(), Error>,
}

impl Appender<'_> {
    /// Appends entry `index`, whose body is the concatenation of `body`, at most [`RECORD_LEN_MAX`]
    /// bytes. `index` must follow the last entry. An empty log accepts any index above the purge
    /// point.
    pub fn entry(&mut self, index: u64, body: &[&[u8]]) {
        self.record(Kind::Entry, 0, index, body, RECORD_LEN_MAX, |extent| extent.append(index));
    }

    /// Removes the entries above index `after`, or all entries for `None`. The log continues from
    /// `after`.
    pub fn truncate(&mut self, after: Option<u64>) {
        let from = after.map_or(Some(0), |after| after.checked_add(1));
        let Some(from) = from else { return };
        self.record(Kind::Truncate, 0, from, &[], 0, |extent| {
            extent.truncate(from);
            Ok(())
        });
    }

    /// Purges the entries up to and including `through`, which may lie beyond the last entry.
    /// `value`, at most [`VALUE_LEN_MAX`] bytes, is stored with the purge point. The purge point
    /// never goes back.
    pub fn purge(&mut self, through: u64, value: &[u8]) {
        self.record(Kind::Purge, 0, through, &[value], VALUE_LEN_MAX, |extent| {
            extent.purge(through)
        });
    }

    /// Sets a register: a numbered cell that keeps its latest value, of at most [`VALUE_LEN_MAX`]
    /// bytes.
    pub fn register(&mut self, register: u8, value: &[u8]) {
        self.record(Kind::Register, register, 0, &[value], VALUE_LEN_MAX, |_| Ok(()));
        if self.outcome.is_ok() {
            // A queued note is older, and must not overwrite this value.
            self.notes.remove(&register);
        }
    }

    fn record(
        &mut self,
        kind: Kind,
        register: u8,
        index: u64,
        body: &[&[u8]],
        len_max: usize,
        apply: impl FnOnce(&mut Extent) -> Result<(), Error>,
    ) {
        if self.outcome.is_err() {
            return;
        }
        let len = body.iter().fold(0_usize, |sum, part| sum.saturating_add(part.len()));
        self.outcome = match u32::try_from(len) {
            Ok(short) if len <= len_max => apply(self.extent).map(|()| {
                let frame = Frame { register, index, len: short, ..Frame::bare(kind) };
                push_frame(self.buf, frame, UNSEALED_SEED, body);
            }),
            Ok(_) | Err(_) => Err(Error::TooLarge { len, len_max }),
        };
    }
}

/// Appends a frame with its payload's checksum, for the segment that `seed` stands for.
pub(crate) fn push_frame(buf: &mut Vec<u8>, mut frame: Frame, seed: u32, payload: &[&[u8]]) {
    let start = buf.len();
    buf.resize(start + FRAME_LEN, 0);
    for part in payload {
        buf.extend_from_slice(part);
    }
    buf.resize(buf.len() + frame.padding(), 0);
    let (header, payload) = buf.split_at_mut(start + FRAME_LEN);
    frame.payload_crc = crc32fast::hash(payload);
    if let Some(header) = header.get_mut(start..) {
        header.copy_from_slice(&frame.encode(seed));
    }
}

/// The checksum seed of queued frames. Only the writer knows a frame's segment and `synced`.
pub(crate) const UNSEALED_SEED: u32 = 0;
