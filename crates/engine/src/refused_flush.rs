//! Takes the flushes out of a batch, for a cluster that forbids them (`-F`), or whose users they
//! would log out.
//!
//! A batch carries the commands of many clients, which must not fail because one of them flushes.
//! So each flush is replaced by a conditional delete that finds nothing. Every release can apply
//! that command, and its outcome is recorded like any other, so a batch that is sent again reports
//! what has really happened, whichever leader answers.
//!
//! The leader does not enforce `-X` likewise, because backups need the listing of keys.

use operation::Delete;

use crate::batch::Batch;
use crate::{BatchBuilder, CasUnique, Command, MapCommand, Outcome, Reader, commands_of};

/// Whether the batch has a flush, or a step of the flush of several clusters.
pub fn has_flush(body: &[u8]) -> bool {
    commands_of(body).any(|command| is_flush(&command))
}

/// The batch with a command without effect in place of each flush, or step of one, that
/// `is_refused`; `None` if the batch is corrupt.
pub fn without_flushes(
    body: &[u8],
    state: &Reader,
    is_refused: impl Fn(&Command<'_>) -> bool,
) -> Option<Vec<u8>> {
    let batch = Batch::decode(body).ok()?;
    let (header, key) = (batch.header, own_key(state));
    let cas = Some(CasUnique(u64::MAX));
    let refused = Command::Delete(Delete { key: key.as_bytes(), cas, ..Delete::default() });
    let mut builder = BatchBuilder::raising(header.version);
    for command in batch.commands() {
        builder.push(if is_flush(&command) && is_refused(&command) { &refused } else { &command });
    }
    Some(builder.finish(header.origin, header.seq, header.acked))
}

impl Outcome {
    /// Whether this outcome of a flush, or of one of its steps, says that the cluster forbids it.
    pub fn refuses_flush(&self) -> bool {
        matches!(self, Self::NotFound | Self::Exists)
    }
}

fn is_flush(command: &Command<'_>) -> bool {
    use MapCommand::{Flush, FlushDatabase, Pause};
    command.flush().is_some()
        || matches!(command, Command::Map(Pause { .. } | Flush { .. } | FlushDatabase { .. }))
}

/// A key that this cluster serves, because the outcome `Elsewhere` would make the sender try again
/// until its budget ends. That only happens for a cluster that holds next to no keys.
fn own_key(state: &Reader) -> String {
    let (share, part) = (state.share(), state.part());
    let is_served = |key: &String| match &share {
        Some(share) => share.serves(key.as_bytes()),
        None => part.is_none_or(|part| part.holds(key.as_bytes())),
    };
    let key = |number| format!("\0refused flush {number}");
    (0..KEYS_TRIED_MAX).map(key).find(is_served).unwrap_or_else(|| key(0))
}

const KEYS_TRIED_MAX: u32 = 1024;

#[cfg(test)]
mod tests {
    use operation::Store;

    use super::*;
    use crate::{Applied, BatchHeader, LogIndex, Origin, StateMachine, UnixMillis};

    #[test]
    fn the_other_commands_run_and_a_second_copy_flushes_nothing() {
        let set = |key| Command::Store(Store { key, value: b"v", ..Store::default() });
        let mut builder = BatchBuilder::new();
        for command in [set(b"a"), Command::FlushAll { after_ms: 0 }, set(b"b")] {
            builder.push(&command);
        }
        let body = builder.finish(Origin { node: 1, epoch: 1 }, 1, 0);
        let mut state = StateMachine::new();
        let admitted = without_flushes(&body, &state.reader(), |_| true).unwrap();
        assert!(has_flush(&body) && !has_flush(&admitted));
        assert_eq!(BatchHeader::check(&admitted), BatchHeader::check(&body));
        for (index, copy) in [(1, &admitted), (2, &body)] {
            let applied = state.apply(LogIndex(index), UnixMillis(1), copy).unwrap();
            let Applied::Outcomes(outcomes) = applied else { panic!("{applied:?}") };
            let refused: Vec<_> = outcomes.as_slice().iter().map(Outcome::refuses_flush).collect();
            assert_eq!(refused, [false, true, false]);
            assert_eq!(state.reader().stats().items, 2);
        }
    }
}
