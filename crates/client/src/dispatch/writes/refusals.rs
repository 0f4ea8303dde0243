//! Keeps an origin's batches exactly-once and in order when the leader refuses one.
//!
//! A refusal costs no log entry, so it says nothing about other copies of the batch.
//!
//! - A batch that was sent once can never be applied, and neither can any later batch of its epoch.
//!   All of them fail, and a new epoch begins when the earlier batches have their outcomes.
//! - A batch that was resent may be in the log. An empty batch is sent under its number, and the
//!   state machine applies whichever came first: no outcomes mean that nothing was done.

/// The refusals in one epoch.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// Batches with lower numbers may have been sent more than once.
    resent_below: u64,
    /// The lowest number that will never be applied.
    hole: Option<u64>,
}

impl Refusals {
    /// Notes that the batches before `next_seq` are sent again.
    pub(super) fn note_resending(&mut self, next_seq: u64) {
        self.resent_below = next_seq;
    }

    /// Notes that the leader has refused a copy of batch `seq`.
    pub(super) fn note_refusal(&mut self, seq: u64) {
        if self.resent_below <= seq && !self.is_void(seq) {
            self.hole = Some(seq);
        }
    }

    /// Whether batch `seq` can never be applied.
    pub(super) fn is_void(&self, seq: u64) -> bool {
        self.hole.is_some_and(|hole| hole <= seq)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_batch_that_was_sent_once_is_void() {
        let mut refusals = Refusals::default();
        refusals.note_resending(4);
        refusals.note_refusal(3);
        assert!(!refusals.is_void(3) && !refusals.is_void(4), "the first copy may be in the log");
        [6, 5, 7].into_iter().for_each(|seq| refusals.note_refusal(seq));
        refusals.note_resending(9);
        assert_eq!([4, 5, 8].map(|seq| refusals.is_void(seq)), [false, true, true]);
    }
}
