//! Locates entries by runs: sequences of consecutive entries within one segment.

use std::sync::Arc;

use crate::segment::Segment;

/// Entries `first..=last`, in ascending order of offset, with no other entries between them.
#[derive(Clone)]
pub(crate) struct Run {
    pub(crate) segment: Arc<Segment>,
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// A sparse, ascending index of offsets, which includes the run's original first entry.
    points: Vec<Point>,
    /// Bytes of the entries since the last point.
    since_point: u64,
    /// Whether the run can be extended. Truncated entries remain in the file after `last`, so their
    /// replacements begin a new run.
    pub(crate) open: bool,
}

#[derive(Clone, Copy)]
struct Point {
    index: u64,
    offset: u64,
}

impl Run {
    pub(crate) fn new(segment: Arc<Segment>, index: u64, offset: u64, span: u64) -> Self {
        let points = vec![Point { index, offset }];
        Self { segment, first: index, last: index, points, since_point: span, open: true }
    }

    /// Adds entry `last + 1`, which is at `offset` and takes `span` bytes.
    pub(crate) fn extend(&mut self, offset: u64, span: u64) {
        self.last += 1;
        if POINT_DISTANCE <= self.since_point {
            self.points.push(Point { index: self.last, offset });
            self.since_point = 0;
        }
        self.since_point += span;
    }

    /// Truncates the run after entry `last`.
    pub(crate) fn end_at(&mut self, last: u64) {
        if last < self.last {
            self.last = last;
            self.open = false;
        }
    }

    /// The bytes from the nearest point at or before entry `index` to the end of the run.
    pub(crate) fn bytes_from(&self, index: u64) -> u64 {
        let end = self.points.last().map_or(0, |point| point.offset) + self.since_point;
        self.seek(index.max(self.first)).map_or(0, |(_, offset)| end - offset)
    }

    /// The index and offset of the nearest point at or before entry `index`.
    pub(crate) fn seek(&self, index: u64) -> Option<(u64, u64)> {
        let behind = self.points.partition_point(|point| point.index <= index);
        let point = self.points.get(behind.checked_sub(1)?)?;
        Some((point.index, point.offset))
    }
}

/// The bytes of entries between two points. The points for 10 GiB of log take 2.5 MiB, and any
/// entry is found within one or two disk reads.
const POINT_DISTANCE: u64 = 64 * 1024;
