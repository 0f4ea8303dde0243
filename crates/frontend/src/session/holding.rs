//! The writes that begin and end a [hold](crate::holds).

use std::task::Context;

use engine::{Backend, Command};
use protocol::ReplyTo;

use super::Session;
use crate::holds::{HoldChange, Holds};

impl<B: Backend> Session<B> {
    /// The effect of `command` on the holds. A lock gets its lease, or else loses the `L` of its
    /// reply.
    #[inline]
    pub(super) fn hold_change(
        &mut self,
        command: &mut Command<'_>,
        reply_to: &mut ReplyTo,
    ) -> Option<HoldChange> {
        match (command, reply_to) {
            (Command::Store(store), ReplyTo::Meta(reply)) if reply.holds() => {
                let change = self.may_hold.then(|| self.pending.holds.prepare(store)).flatten();
                if change.is_none() {
                    *reply = reply.without_hold();
                }
                change
            }
            (Command::Delete(delete), _) if self.has_holds() => (!delete.mark_stale
                && !delete.drop_value)
                .then(|| HoldChange::Unlock(delete.key.into())),
            _ => None,
        }
    }

    /// Whether a lock is held, or its outcome is awaited.
    #[inline]
    pub(crate) fn has_holds(&self) -> bool {
        self.pending.holds.is_in_use()
    }

    /// Renews the locks that are due. The task is woken for the next renewal.
    #[inline]
    pub(crate) fn poll_holds(&mut self, cx: &mut Context<'_>) {
        self.pending.holds.poll(cx, &self.backend);
    }

    /// Takes the locks, at the end of the connection.
    pub(crate) fn take_holds(&mut self) -> Holds {
        std::mem::take(&mut self.pending.holds)
    }
}
