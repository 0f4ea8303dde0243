//! The state that results from the records written so far, and the locations of the entries.
//!
//! A head record repeats that state at the start of a segment. Its payload is empty before the
//! first record, then (little-endian):
//!
//! | bytes | what |
//! |---|---|
//! | 2 | 0 |
//! | 1 | bit 0: there is a purge point; bit 1: there are entries |
//! | 2 | how many registers |
//! | 8 | purge point, or 0 |
//! | 8 | first entry, or 0 |
//! | 8 | last entry, or 0 |
//! | 4 + n | length of the purge point's value, and the value |
//! | each register: 1 + 4 + n | register, length of its value, value; ascending |

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};

use crate::error::Error;
use crate::extent::Extent;
use crate::frame::{Frame, Kind};
use crate::run::Run;
use crate::segment::Segment;

/// The contents of a log on disk. Bodies of entries are read with [`crate::Wal::read`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The latest value of each register.
    pub registers: BTreeMap<u8, Bytes>,
    /// The purge point and its value.
    pub purged: Option<(u64, Bytes)>,
    /// The indices of the entries in the log.
    pub entries: Option<RangeInclusive<u64>>,
    /// The torn tail that was dropped; none of it was acknowledged as durable.
    pub dropped: Option<DroppedTail>,
}

/// The torn end of a log whose writer died.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DroppedTail {
    /// The file name of the segment.
    pub file: String,
    /// The offset of the tail in the segment, in bytes.
    pub offset: u64,
    /// The number of bytes dropped.
    pub bytes: u64,
}

/// The state of a log.
#[derive(Default)]
pub(crate) struct LogState {
    /// Whether there has been a record.
    is_begun: bool,
    pub(crate) extent: Extent,
    purge_value: Bytes,
    registers: BTreeMap<u8, Bytes>,
    runs: VecDeque<Run>,
}

impl LogState {
    /// Applies `frame`, which is at `offset` of `segment`. Only registers and purge points use
    /// `payload`.
    pub(crate) fn apply(
        &mut self,
        segment: &Arc<Segment>,
        offset: u64,
        frame: &Frame,
        payload: &[u8],
    ) -> Result<(), Error> {
        match frame.kind {
            Kind::Head | Kind::Mark | Kind::Seal => return Ok(()),
            Kind::Entry => {
                self.extent.append(frame.index)?;
                self.locate(segment, offset, frame);
            }
            Kind::Truncate => {
                self.extent.truncate(frame.index);
                self.cut();
            }
            Kind::Purge => {
                self.extent.purge(frame.index)?;
                self.purge_value = Bytes::copy_from_slice(payload);
                self.cut();
            }
            Kind::Register => {
                self.registers.insert(frame.register, Bytes::copy_from_slice(payload));
            }
        }
        self.is_begun = true;
        Ok(())
    }

    /// The payload of a head with this state.
    pub(crate) fn encode_head(&self) -> Vec<u8> {
        let mut head = Vec::new();
        if !self.is_begun {
            return head;
        }
        let Extent { purged, entries } = self.extent;
        head.put_u16_le(0);
        head.put_u8(u8::from(purged.is_some()) | u8::from(entries.is_some()) << 1);
        head.put_u16_le(u16::try_from(self.registers.len()).unwrap_or(u16::MAX));
        head.put_u64_le(purged.unwrap_or_default());
        head.put_u64_le(entries.unwrap_or_default().0);
        head.put_u64_le(entries.unwrap_or_default().1);
        put_value(&mut head, &self.purge_value);
        for (register, value) in &self.registers {
            head.put_u8(*register);
            put_value(&mut head, value);
        }
        head
    }

    /// Decodes the payload of a head; `None` if the payload is malformed.
    pub(crate) fn decode_head(mut head: &[u8]) -> Option<Self> {
        if head.is_empty() {
            return Some(Self::default());
        }
        head.try_get_u16_le().ok()?;
        let flags = head.try_get_u8().ok()?;
        let register_count = head.try_get_u16_le().ok()?;
        let purged = head.try_get_u64_le().ok()?;
        let entries = (head.try_get_u64_le().ok()?, head.try_get_u64_le().ok()?);
        let extent = Extent {
            purged: (flags & 1 != 0).then_some(purged),
            entries: (flags & 2 != 0).then_some(entries),
        };
        let purge_value = value(&mut head)?;
        let mut registers = BTreeMap::new();
        for _ in 0..register_count {
            registers.insert(head.try_get_u8().ok()?, value(&mut head)?);
        }
        let runs = VecDeque::new();
        head.is_empty().then_some(Self { is_begun: true, extent, purge_value, registers, runs })
    }

    /// The runs that have entries of `[from, to)`.
    pub(crate) fn runs(&self, from: u64, to: u64) -> Vec<Run> {
        let begin = self.runs.partition_point(|run| run.last < from);
        self.runs.iter().skip(begin).take_while(|run| run.first < to).cloned().collect()
    }

    /// The oldest segment with an entry that is neither purged nor truncated.
    pub(crate) fn oldest_segment(&self) -> Option<u64> {
        // Runs ascend by index, and so by segment, because higher indices are written later.
        Some(self.runs.front()?.segment.number)
    }

    /// Whether some entries have no known location, because their segment is missing.
    pub(crate) fn has_hole(&self) -> bool {
        self.extent.entries.map(|(first, _)| first) != self.runs.front().map(|run| run.first)
    }

    pub(crate) fn recovered(&self) -> Recovered {
        Recovered {
            registers: self.registers.clone(),
            purged: self.extent.purged.map(|through| (through, self.purge_value.clone())),
            entries: self.extent.entries.map(|(first, last)| first..=last),
            dropped: None,
        }
    }

    fn locate(&mut self, segment: &Arc<Segment>, offset: u64, frame: &Frame) {
        let span = frame.span();
        match self.runs.back_mut() {
            Some(run) if run.segment.number == segment.number && run.open => {
                run.extend(offset, span);
            }
            _ => self.runs.push_back(Run::new(segment.clone(), frame.index, offset, span)),
        }
    }

    /// Drops the locations of purged and truncated entries.
    fn cut(&mut self) {
        let Some((first, last)) = self.extent.entries else {
            self.runs.clear();
            return;
        };
        while self.runs.back().is_some_and(|run| last < run.first) {
            self.runs.pop_back();
        }
        if let Some(run) = self.runs.back_mut() {
            run.end_at(last);
        }
        while self.runs.front().is_some_and(|run| run.last < first) {
            self.runs.pop_front();
        }
        if let Some(run) = self.runs.front_mut() {
            run.first = run.first.max(first);
        }
    }
}

fn put_value(head: &mut Vec<u8>, value: &[u8]) {
    head.put_u32_le(u32::try_from(value.len()).unwrap_or(u32::MAX));
    head.put_slice(value);
}

fn value(head: &mut &[u8]) -> Option<Bytes> {
    let len = usize::try_from(head.try_get_u32_le().ok()?).ok()?;
    let (value, rest) = head.split_at_checked(len)?;
    *head = rest;
    Some(Bytes::copy_from_slice(value))
}
