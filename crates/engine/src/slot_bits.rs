//! The small fields of a slot, packed into one word, because padding would cost 8 bytes an item.

use std::sync::atomic::{AtomicU32, Ordering};

use crate::item::Marks;
use crate::order::Segment;
use crate::{UnixMillis, Usage};

/// An item's marks and segment, which are replicated, and its last use on this replica.
///
/// ```text
///   bits 31 to 29   bit 28      bit 27    bits 26 to 0
///   marks           protected   fetched   second of the last use; wraps after four years
/// ```
///
/// Readers change the last use alone. The other fields need `&mut`, so no change of them is lost.
#[derive(Debug)]
pub(crate) struct SlotBits(AtomicU32);

impl SlotBits {
    pub(crate) fn new(marks: Marks, segment: Segment, written_at: UnixMillis) -> Self {
        let mut bits = Self(AtomicU32::new(second(written_at)));
        bits.set_marks(marks);
        bits.set_segment(segment);
        bits
    }

    pub(crate) fn marks(&self) -> Marks {
        Marks::from_byte((self.load() >> MARKS_SHIFT) as u8).unwrap_or_default()
    }

    pub(crate) fn set_marks(&mut self, marks: Marks) {
        *self.0.get_mut() = self.load() & !MARKS | u32::from(marks.to_byte()) << MARKS_SHIFT;
    }

    pub(crate) fn segment(&self) -> Segment {
        if self.load() & PROTECTED == 0 { Segment::Probation } else { Segment::Protected }
    }

    pub(crate) fn set_segment(&mut self, segment: Segment) {
        *self.0.get_mut() = self.load() & !PROTECTED | (segment as u32 * PROTECTED);
    }

    /// Notes that the item is read. Returns whether this is the first time in this second.
    pub(crate) fn fetch(&self, at: UnixMillis) -> bool {
        let old = self.load();
        let new = old & !SECOND | FETCHED | second(at);
        // A needless store would take the cache line from the other readers.
        if old != new {
            self.0.store(new, Ordering::Relaxed);
        }
        old != new
    }

    pub(crate) fn usage(&self, at: UnixMillis) -> Usage {
        let bits = self.load();
        let idle_s = second(at).wrapping_sub(bits) & SECOND;
        let is_behind = SECOND - BEHIND_MAX_S < idle_s;
        Usage { fetched: bits & FETCHED != 0, idle_s: if is_behind { 0 } else { idle_s.into() } }
    }

    fn load(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Clone for SlotBits {
    fn clone(&self) -> Self {
        Self(AtomicU32::new(self.load()))
    }
}

fn second(at: UnixMillis) -> u32 {
    u32::try_from((at.0 / 1000) & u64::from(SECOND)).unwrap_or_default()
}

const MARKS_SHIFT: u32 = 29;
const MARKS: u32 = u32::MAX << MARKS_SHIFT;
const PROTECTED: u32 = 1 << 28;
const FETCHED: u32 = 1 << 27;
const SECOND: u32 = FETCHED - 1;
/// A reader's time may be this far behind the last use, which then counts as "now".
const BEHIND_MAX_S: u32 = 24 * 60 * 60;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_use_survives_the_wrap_and_changes_no_other_field() {
        let at = |seconds: u64| UnixMillis((13 * u64::from(FETCHED) - 12 + seconds) * 1000);
        let usage = |fetched, idle_s| Usage { fetched, idle_s };
        let mut bits = SlotBits::new(Marks::BASE64, Segment::Protected, at(10));
        assert_eq!(bits.usage(at(14)), usage(false, 4));
        assert!(bits.fetch(at(15)) && !bits.fetch(at(15)));
        assert_eq!((bits.marks(), bits.segment()), (Marks::BASE64, Segment::Protected));
        bits.set_marks(Marks::STALE);
        bits.set_segment(Segment::Probation);
        assert_eq!((bits.marks(), bits.segment()), (Marks::STALE, Segment::Probation));
        assert_eq!(bits.clone().usage(at(17)), usage(true, 2));
        assert_eq!(bits.usage(at(9)), usage(true, 0), "another node's time may be behind");
    }
}
