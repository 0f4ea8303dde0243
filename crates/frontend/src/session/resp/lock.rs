//! Extends a lock by an amount, for which no edit has a step: reads it, and then writes on the
//! condition of its cas unique.

use engine::{Backend, Command, Outcome, StepError, Store, is_hash};
use protocol::{Extension, ReplyTo, RespError, RespReply};

use super::Progress;
use crate::session::{Halt, Session};

impl<B: Backend> Session<B> {
    /// Stores the lock again, so that concurrent extensions conflict and each one counts. The time
    /// between the read and the write only makes the lock last longer.
    #[expect(clippy::wildcard_enum_match_arm, reason = "a `cas` has only a few outcomes")]
    pub(super) fn extend(
        &mut self,
        extension: Extension<'_>,
        reply: RespReply,
        len: usize,
    ) -> Result<(), Halt> {
        self.in_order()?;
        self.deadlines.begin_steps();
        let Extension { key, token: value, .. } = extension;
        let is_extended = loop {
            if let Progress::Extending(found) = &self.progress {
                let (flags, cas, expiry) = (found.0.flags(), Some(found.0.cas_unique()), found.1);
                let store = Store { key, flags, expiry, value, cas, ..Store::default() };
                match self.outcome_of(&Command::Store(store))? {
                    Outcome::Stored(_) => break true,
                    Outcome::Exists => self.progress = Progress::None,
                    Outcome::OutOfMemory => {
                        ReplyTo::Resp(reply).out_of_memory(self.output.bytes());
                        return Ok(());
                    }
                    _ => break false,
                }
            }
            let at = self.read_at(len)?;
            let Ok((item, _)) = self.find(key, at, false)? else { break false };
            if is_hash(item.flags(), item.value()) {
                reply.refuse(RespError::Failed(StepError::WrongType), self.output.bytes());
                return Ok(());
            }
            let Some(deadline) = item.deadline().filter(|_| item.value() == value) else {
                break false;
            };
            let Some(expiry) = extension.expiry(deadline.0.saturating_sub(at.0)) else {
                break true;
            };
            self.progress = Progress::Extending(Box::new((item, expiry)));
        };
        self.context.counters.cmd_touch.add(1);
        reply.integer(is_extended.into(), self.output.bytes());
        Ok(())
    }
}
