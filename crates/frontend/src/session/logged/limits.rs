//! Adapts a connection's logged reads to the size of its replies, and to how often they are skipped.
//!
//! A broken chain was sent in vain. The depth of chains therefore halves with each break, and grows
//! with each read that succeeds. So the waste is bounded by the useful work, and a connection whose
//! reads are all skipped soon waits as if there were no logged reads.

use engine::{LOGGED_READS_LEN_MAX, Wanted};

#[derive(Debug)]
pub(in crate::session) struct ChainLimits {
    /// The reads that a chain may hold, in units of 1 / [`READ`].
    depth: usize,
    item_len_max: usize,
}

impl Default for ChainLimits {
    fn default() -> Self {
        Self { depth: DEPTH_FIRST, item_len_max: ITEM_LEN_FIRST }
    }
}

impl ChainLimits {
    /// The largest item that the next read may return.
    pub(super) fn item_len_max(&self) -> u32 {
        u32::try_from(self.item_len_max).unwrap_or(u32::MAX)
    }

    /// Whether a chain that has `count` reads may take another.
    pub(super) fn admits(&mut self, count: usize) -> bool {
        // The cause of the skips may pass, so one read tries again now and then.
        self.depth += usize::from(self.depth < READ);
        count < self.depth / READ
    }

    /// Notes an answered read, whose reply needed only `needed_len` bytes of an item of `item_len`.
    pub(super) fn note_success(&mut self, item_len: usize, needed_len: usize) {
        self.depth = match 2 * needed_len < item_len {
            true => self.depth.saturating_sub(READ / 2),
            false => DEPTH_MAX.min(self.depth + READ),
        };
    }

    /// Notes a broken chain.
    pub(super) fn note_break(&mut self) {
        self.depth /= 2;
    }

    /// Notes that a reply has needed `len` bytes of its item.
    ///
    /// A higher limit leaves room for fewer reads. It therefore rises to a skipped item only if
    /// skips have made the chains that short anyway, and a rare large item does not raise it.
    pub(in crate::session) fn note_needed(&mut self, len: usize) {
        let wanted = (2 * len).clamp(ITEM_LEN_MIN, ITEM_LEN_MAX);
        let pays = len <= ITEM_LEN_MAX && self.depth / READ * wanted <= CHAIN_LEN_MAX / 2;
        if self.item_len_max < len && pays {
            // The link has yet to show how many such items it takes.
            self.depth = self.depth.min(2 * READ);
        }
        let floor = if len <= self.item_len_max || pays { wanted } else { ITEM_LEN_MIN };
        self.item_len_max = floor.max(self.item_len_max - self.item_len_max / 64);
    }
}

/// The bytes that an agent would fetch for `answers` about an item of `item_len` on the usual path.
pub(in crate::session) fn needed_len(item_len: usize, answers: Option<&[u8]>) -> usize {
    answers.filter(|_| Wanted::WHOLE_LEN_MAX < item_len).map_or(item_len, <[u8]>::len)
}

/// The bytes of requests and replies in a chain. Half of the endpoint's room is left to its other
/// connections.
pub(super) const CHAIN_LEN_MAX: usize = LOGGED_READS_LEN_MAX / 2;

/// Once reads are always skipped, one in half this many tries the log.
const READ: usize = 64;
/// The depth doubles with each round trip.
const DEPTH_FIRST: usize = 8 * READ;
const DEPTH_MAX: usize = 256 * READ;

/// Nearly all sessions are smaller.
const ITEM_LEN_FIRST: usize = 16 * 1024;
/// Any link has room for the limits of the deepest chain.
const ITEM_LEN_MIN: usize = 2 * 1024;
/// A larger item would hold up the outcomes of other clients' writes.
const ITEM_LEN_MAX: usize = 256 * 1024;
