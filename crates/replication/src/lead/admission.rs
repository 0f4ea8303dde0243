//! Decides which batches may enter the log. Every write passes here, whichever endpoint sent it.

use engine::{BatchHeader, Command, KeyMap, MapCommand, Reader, commands_of};

use crate::forward::message::Verdict;
use crate::lead::Lead;

impl Lead {
    /// The verdict for a batch that must stay out of the log; `None` admits the batch.
    pub(super) async fn refusal(&self, body: &[u8]) -> Option<Verdict> {
        self.objection(body)?;
        // A deposed leader, or one that has not applied its whole log, judges by an old state.
        if self.prove().await.is_none() {
            return Some(Verdict::Retry);
        }
        self.objection(body)
    }

    fn objection(&self, body: &[u8]) -> Option<Verdict> {
        if !self.replica.applied.takes(body) {
            // Not all members can read the batch. Nodes know that by their copy of the state, but
            // agents do not: an agent gives the batch up after this verdict.
            return Some(Verdict::Gap { next_seq: 0 });
        }
        let is_closed = self.replica.signals.disk_space.is_closed();
        (is_closed && !may_use_reserve(body, &self.replica.reader)).then_some(Verdict::NoSpace)
    }
}

/// Whether a batch is admitted although the disks are full. An empty batch settles the fate of
/// earlier ones, for which reads wait.
fn may_use_reserve(body: &[u8], state: &Reader) -> bool {
    BatchHeader::decode(body).is_ok_and(|header| header.command_count == 0)
        || commands_of(body).any(|command| is_essential(&command, state))
}

/// Whether `command` makes keys readable again, or the next snapshot smaller. A repetition of such
/// a command is not essential, so that retries cannot use up the reserve.
#[expect(clippy::wildcard_enum_match_arm, reason = "a new command is refused like any write")]
pub(crate) fn is_essential(command: &Command<'_>, state: &Reader) -> bool {
    match *command {
        Command::LimitMemory { memory_limit } => {
            state.settings().evict && memory_limit < state.stats().bytes
        }
        Command::Map(MapCommand::Open { attempt }) => {
            let slice = state.share().and_then(|share| share.slice);
            slice.is_some_and(|slice| slice.attempt == attempt)
        }
        Command::Map(MapCommand::Adopt { map } | MapCommand::Resume { map }) => {
            state.share().zip(KeyMap::decode(map)).is_some_and(|(share, map)| {
                share.map.whole == map.whole
                    && share.map.version < map.version
                    && share.promised <= map.version.generation
            })
        }
        _ => false,
    }
}
