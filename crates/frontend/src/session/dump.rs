//! `lru_crawler metadump` and `mgdump`: all items, one stripe of the state at a time. On every
//! node, a dump reflects all writes that were acknowledged before it began.

use engine::{Backend, UnixMillis};
use protocol::{Compat, DumpClasses, DumpForm, ProtocolError, ReplyTo};

use super::{Halt, Need, PartialRequest, Session};
use crate::clock::wall_clock;
use crate::lower;
use crate::stats::DUMP_ROOM_LEN;

/// How far a dump has come.
#[derive(Debug, Clone, Copy)]
pub(super) struct Dump {
    form: DumpForm,
    /// The next stripe of the state; past the last stripe if no items are left to show.
    stripe: usize,
    reply_to: ReplyTo,
    /// Length of the command, which stays in the input until it is answered.
    line_len: usize,
    /// Seconds by which the wall clock is ahead of cluster time, rounded so that each dump shows
    /// the same dates.
    ahead_s: i64,
}

impl<B: Backend> Session<B> {
    /// Begins a dump, which [`Session::resume_dump`] carries out.
    pub(super) fn dump(
        &mut self,
        form: DumpForm,
        classes: DumpClasses,
        reply_to: ReplyTo,
        line_len: usize,
    ) -> Result<(), Halt> {
        self.in_order()?;
        let options = &self.context.shared.options;
        if options.dump_refused {
            reply_to.error(ProtocolError::MetaDumpNotAllowed, self.output.bytes());
            return Ok(());
        }
        let at = self.read_at(line_len)?;
        let ahead_ms = wall_clock().0.wrapping_sub(at.0).cast_signed();
        let ahead_s = (ahead_ms + 500).div_euclid(1000);
        if self.context.shared.options.compat == Compat::V1_6_45 && form == DumpForm::Metadump {
            reply_to.done(self.output.bytes());
        }
        let stripe = match classes {
            DumpClasses::All => 0,
            DumpClasses::Empty => usize::MAX,
        };
        self.partial = PartialRequest::Dump(Dump { form, stripe, reply_to, line_len, ahead_s });
        Err(Need::Flush.into())
    }

    /// Appends the items of one stripe. After the last stripe, returns the length of the request.
    pub(super) fn resume_dump(&mut self, dump: Dump) -> Result<usize, Need> {
        let Dump { form, stripe, reply_to, line_len, ahead_s } = dump;
        if !self.output.account.has_room(DUMP_ROOM_LEN) {
            return Err(Need::Memory(DUMP_ROOM_LEN));
        }
        let Some(items) = self.backend.stripe(stripe) else {
            self.partial = PartialRequest::None;
            reply_to.dump_end(form, self.output.bytes());
            return Ok(line_len);
        };
        let now_s = wall_clock().0 / 1000;
        // Show deadlines by the wall clock, because a client may use them as exptimes on another
        // server.
        let date_s = |deadline: UnixMillis| (deadline.0 / 1000).saturating_add_signed(ahead_s);
        for (item, usage) in items {
            let shown = protocol::DumpedItem {
                key: item.key(),
                key_is_base64: item.marks().has(engine::Marks::BASE64),
                deadline_s: item.deadline().map(date_s),
                used_s: now_s.saturating_sub(usage.idle_s),
                cas: item.cas_unique().0,
                fetched: usage.fetched,
                flags: item.flags(),
                total_len: lower::total_len(&item),
            };
            let with_flags = self.context.shared.options.compat == Compat::V1_6_45;
            reply_to.dump_item(form, &shown, with_flags, self.output.bytes());
        }
        self.partial = PartialRequest::Dump(Dump { stripe: stripe + 1, ..dump });
        // Pause after each stripe, so that other connections run and the client can read.
        Err(if self.output.must_be_read() { Need::Flush } else { Need::Yield })
    }
}
