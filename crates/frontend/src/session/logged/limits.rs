//! Adapts a connection's logged reads to the size of its items, and to how often they are skipped.
//!
//! A broken chain was sent in vain. Its window therefore halves with each break, and grows by the
//! bytes of each read that succeeds. So the waste is bounded by the useful work, and a connection
//! whose reads are all skipped soon waits as if there were no logged reads.

use engine::LOGGED_READS_LEN_MAX;

#[derive(Debug)]
pub(super) struct ChainLimits {
    /// The bytes of requests and replies that the chain may hold.
    window: usize,
    item_len_max: u32,
}

impl Default for ChainLimits {
    fn default() -> Self {
        Self { window: WINDOW_MAX, item_len_max: ITEM_LEN_MIN }
    }
}

impl ChainLimits {
    /// The largest item that the next read may return.
    pub(super) fn item_len_max(&self) -> u32 {
        self.item_len_max
    }

    /// Whether a chain that has `held` bytes may take `len` more.
    pub(super) fn admits(&mut self, held: usize, len: usize) -> bool {
        let fits = held + len <= self.window;
        if !fits && held == 0 {
            // The cause may pass, so a closed window lets one read through now and then.
            self.grow(self.item_len_max as usize / 32);
        }
        fits
    }

    /// Notes the answer to a read that had reserved `len` bytes.
    pub(super) fn grow(&mut self, len: usize) {
        self.window = WINDOW_MAX.min(self.window + len);
    }

    /// Notes a broken chain.
    pub(super) fn shrink(&mut self) {
        self.window /= 2;
    }

    /// The limit rises at once and falls slowly, so that it fits a mix of sizes.
    pub(super) fn note_item(&mut self, len: u32) {
        if len <= ITEM_LEN_MAX {
            let wanted = (2 * len).clamp(ITEM_LEN_MIN, ITEM_LEN_MAX);
            self.item_len_max = wanted.max(self.item_len_max - self.item_len_max / 256);
        }
    }
}

/// Half of the endpoint's room is left to its other connections.
const WINDOW_MAX: usize = LOGGED_READS_LEN_MAX / 2;
/// Nearly all sessions are smaller.
const ITEM_LEN_MIN: u32 = 16 * 1024;
/// A larger item would hold up the outcomes of other clients' writes.
const ITEM_LEN_MAX: u32 = 256 * 1024;
