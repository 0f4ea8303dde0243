//! `mg` and `me`, which read; the other meta commands are ordinary writes.
//!
//! An `mg` that may touch, create or win an item goes through the log. The marks "stale", "won" and
//! "key in base64" are replicated.

use engine::{Backend, CasUnique, Command, Head, MetaGet, Missing, UnixMillis, Usage};
use protocol::{MetaReply, MetaStatus, ProtocolError, ReplyTo};

use super::{Halt, Session};
use crate::clock::wall_clock;
use crate::lower;
use crate::pending::PendingReply;
use crate::pending::meta::{MetaKind, PendingMetaReply, ReplyExtras, hit, omit_of};

impl<B: Backend> Session<B> {
    /// Executes `mg` as a read, or through the log if it may change or create the item.
    pub(super) fn meta_get(
        &mut self,
        get: &MetaGet<'_>,
        unless_cas: Option<CasUnique>,
        no_bump: bool,
        reply_to: ReplyTo,
        len: usize,
    ) -> Result<(), Halt> {
        let Some(reply) = self.meta_reply(reply_to) else { return Ok(()) };
        let key = get.key;
        let touches = get.touch.is_some();
        let usage = if touches && !self.backend.fetches() {
            // A touch always goes through the log, so the lookup of the usage needs no barrier.
            match self.find(key, wall_clock(), !no_bump) {
                Ok(Ok((_, usage))) => usage,
                Ok(Err(_)) | Err(_) => Usage::default(),
            }
        } else {
            let at = self.read_at(len)?;
            let omit = omit_of(reply, unless_cas);
            match self.find_head(key, at, !no_bump, omit)? {
                Ok(head) if head.item.is_changed_by(get, at) => head.usage,
                Err(_) if get.vivify.is_some() => Usage::default(),
                found => {
                    if let Some(head) = found.as_ref().ok().filter(|it| !omit.covers(&it.item)) {
                        self.may_keep(head.value_len)?;
                    }
                    self.send_meta(key, found, at, reply, unless_cas);
                    return Ok(());
                }
            }
        };
        let asked = MetaKind::Get { unless_cas, touches, usage };
        self.propose(&Command::MetaGet(*get), reply_to, || {
            PendingReply::Meta(PendingMetaReply::new(reply, key, asked))
        })?;
        Ok(())
    }

    /// Appends and counts the reply of an `mg` that has changed nothing at the time `at`.
    pub(super) fn send_meta(
        &mut self,
        key: &[u8],
        found: Result<Head, Missing>,
        at: UnixMillis,
        reply: MetaReply,
        unless_cas: Option<CasUnique>,
    ) {
        self.count_read(key, found.as_ref().map(|head| head.value_len).map_err(|why| *why));
        let Ok(Head { item, usage, value_len }) = found else {
            return reply.status(MetaStatus::En, key, self.output.bytes());
        };
        let shown = ReplyExtras { value_len, ..ReplyExtras::read(&item, usage, at) };
        hit(reply, item, &shown, unless_cas, &mut self.output);
    }

    /// Executes `me`, which does not count as a use of the item.
    pub(super) fn meta_debug(
        &mut self,
        key: &[u8],
        reply_to: ReplyTo,
        len: usize,
    ) -> Result<(), Halt> {
        let Some(reply) = self.meta_reply(reply_to) else { return Ok(()) };
        let at = self.read_at(len)?;
        let found = self.find(key, at, false)?;
        let bytes = self.output.bytes();
        match found {
            Err(_) => reply.status(MetaStatus::En, key, bytes),
            Ok((item, usage)) => {
                let shown = ReplyExtras::read(&item, usage, at);
                reply.debug_item(&shown.of_item(&item), THE_CLASS, lower::total_len(&item), bytes);
            }
        }
        Ok(())
    }

    /// Extracts the [`MetaReply`], which the parser provides for every meta command.
    fn meta_reply(&mut self, reply_to: ReplyTo) -> Option<MetaReply> {
        if let ReplyTo::Meta(reply) = reply_to {
            return Some(reply);
        }
        reply_to.error(ProtocolError::UnknownCommand, self.output.bytes());
        None
    }
}

/// All items count as one slab class, as in `stats items`.
const THE_CLASS: u32 = 1;
