//! What a session knows about the bytes at the front of its input.

use crate::buffer::InputBuffer;

/// Stretches of the input, in bytes from its front. They all shrink as requests are consumed.
#[derive(Debug, Default)]
pub(crate) struct InputMarks {
    /// Still to arrive and to be dropped: the rest of a value that was refused.
    pub(crate) skipped: usize,
    /// May have waited in the input while the process stood still.
    pub(crate) old: usize,
    /// Had arrived before the last wait, whose result therefore applies to them.
    pub(super) covered: usize,
    /// Put back by a broken chain.
    pub(super) repeated: usize,
}

impl InputMarks {
    /// Drops the next `len` bytes of the input, some of which may still have to arrive.
    #[inline]
    pub(super) fn consume(&mut self, input: &mut InputBuffer, len: usize) {
        let here = input.consume(len);
        self.skipped = len - here;
        for stretch in [&mut self.old, &mut self.covered, &mut self.repeated] {
            *stretch = stretch.saturating_sub(here);
        }
    }

    /// Puts `requests` back in front of the input. They are old if they were, or precede old ones.
    pub(super) fn repeat(&mut self, input: &mut InputBuffer, requests: Vec<u8>, were_old: bool) {
        self.repeated += requests.len();
        self.old += if were_old || self.old != 0 { requests.len() } else { 0 };
        input.prepend(requests);
    }
}
