//! `mg` and `me`, which read; the other meta commands are ordinary writes.
//!
//! An `mg` that may touch, create or win an item goes through the log. The marks "stale", "won" and
//! "key in base64" are replicated.

use engine::{Backend, CasUnique, Command, MetaGet, Usage};
use protocol::{MetaReply, MetaStatus, ProtocolError, ReplyTo};

use super::{Halt, Session};
use crate::clock::wall_clock;
use crate::lower;
use crate::pending::PendingReply;
use crate::pending::meta::{MetaKind, PendingMetaReply, ReplyExtras, hit};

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
            match self.find(key, at, !no_bump)? {
                Ok((item, usage)) if !item.is_changed_by(get, at) => {
                    if reply.wants_value() {
                        self.may_keep(item.value().len())?;
                    }
                    self.count_meta_get(true);
                    self.note_hit(key, item.value().len());
                    let shown = ReplyExtras::read(&item, usage, at);
                    hit(reply, item, &shown, unless_cas, &mut self.output);
                    return Ok(());
                }
                Err(why) if get.vivify.is_none() => {
                    self.count_meta_get(false);
                    self.note_miss(key, why);
                    reply.status(MetaStatus::En, key, self.output.bytes());
                    return Ok(());
                }
                Ok((_, usage)) => usage,
                Err(_) => Usage::default(),
            }
        };
        let asked = MetaKind::Get { unless_cas, touches, usage };
        self.propose(&Command::MetaGet(*get), reply_to, || {
            PendingReply::Meta(PendingMetaReply::new(reply, key, asked))
        })?;
        Ok(())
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

    fn count_meta_get(&self, hit: bool) {
        let counters = &self.context.counters;
        counters.cmd_get.add(1);
        if hit { counters.get_hits.add(1) } else { counters.get_misses.add(1) }
    }
}

/// All items count as one slab class, as in `stats items`.
const THE_CLASS: u32 = 1;
