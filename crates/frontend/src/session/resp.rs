//! The Redis commands that memcached does not have; the others arrive as memcached's requests.
//!
//! A command that takes several steps stays at the front of the input, and is parsed again after
//! each wait. Its reply begins only when its last step is done, so that an error can replace it.

use engine::{Backend, CasUnique, Command, Delete, Expiry, Item, MetaGet, UnixMillis, Wanted};
use protocol::{Arguments, ProtocolError, ReplyTo, RespError, RespReply, RespRequest, RespVersion};

use super::{Halt, Need, Session};
use crate::budget::{ALWAYS_LEN, ValueCharge};
use crate::output::NO_ROOM;
use crate::pending::{Deletions, Failure, Kind, PendingReply, unavailable};
use crate::prefixes::PrefixEvent;

/// The steps that the command at the front of the input has taken.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The keys that have been read or proposed.
    pub(super) done_count: usize,
    /// The keys of an `EXISTS` that were found.
    found_count: u32,
    /// The items of an `MGET`, one for each key that has been read.
    items: Vec<Option<(Item, ValueCharge)>>,
    /// Bytes of the values in `items`.
    items_len: usize,
    /// The cas unique of the item that a compare-and-delete has found equal.
    equal: Option<CasUnique>,
}

impl<B: Backend> Session<B> {
    pub(super) fn execute_resp(
        &mut self,
        request: RespRequest<'_>,
        reply_to: ReplyTo,
        len: usize,
    ) -> Result<(), Need> {
        let ReplyTo::Resp(reply) = reply_to else { unreachable!("only RESP has this request") };
        let done = match request {
            RespRequest::DeleteAll(keys) => self.delete_all(keys, reply),
            RespRequest::DeleteIfEqual { key, value } => {
                self.delete_if_equal(key, value, reply, len)
            }
            RespRequest::Exists(keys) => self.count_existing(keys, reply, len),
            RespRequest::GetAll(keys) => self.get_all(keys, reply, len),
            RespRequest::Ttl { key, unit_ms } => self.ttl(key, unit_ms, reply, len),
            RespRequest::Persist(key) => return self.persist(key, reply_to),
            RespRequest::Hello { version, login } => return self.hello(version, login, reply),
            RespRequest::Echo(message) => {
                return self.in_order().map(|()| reply.bulk(message, self.output.bytes()));
            }
            RespRequest::Info => return self.in_order().map(|()| reply.info(self.output.bytes())),
            RespRequest::Ping => return self.in_order().map(|()| reply.pong(self.output.bytes())),
        };
        self.end_read(done, reply_to)?;
        self.end_steps();
        Ok(())
    }

    /// Forgets the steps of the command at the front.
    pub(super) fn end_steps(&mut self) {
        (self.progress, self.pending.deletions) = Default::default();
        self.deadlines.end_steps();
    }

    fn hello(
        &mut self,
        version: RespVersion,
        login: Option<(&[u8], &[u8])>,
        reply: RespReply,
    ) -> Result<(), Need> {
        self.in_order()?;
        let error = if login.is_some_and(|(user, password)| !self.check_password(user, password)) {
            ProtocolError::AuthFailed
        } else if self.parser.awaits_authentication() {
            ProtocolError::Resp(RespError::AuthRequired)
        } else {
            self.parser.set_resp_version(version);
            RespReply { version, ..reply }.hello(self.socket.fd().into(), self.output.bytes());
            return Ok(());
        };
        ReplyTo::Resp(reply).error(error, self.output.bytes());
        Ok(())
    }

    /// Only the outcome of an `mg` tells whether the item had a deadline.
    fn persist(&mut self, key: &[u8], reply_to: ReplyTo) -> Result<(), Need> {
        let get = MetaGet { key, touch: Some(Expiry::Never), ..MetaGet::default() };
        let answer = || PendingReply::Tell { reply_to, kind: Kind::Persist };
        self.propose(&Command::MetaGet(get), reply_to, answer)?;
        self.context.counters.cmd_touch.add(1);
        Ok(())
    }

    fn ttl(&mut self, key: &[u8], unit_ms: u64, reply: RespReply, len: usize) -> Result<(), Halt> {
        let at = self.read_at(len)?;
        let rounded = |UnixMillis(deadline)| {
            let left = deadline.saturating_sub(at.0).saturating_add(unit_ms / 2) / unit_ms;
            i64::try_from(left).unwrap_or(i64::MAX)
        };
        let found = self.find(key, at, false)?;
        let ttl = found.map_or(NO_ITEM, |(item, _)| item.deadline().map_or(NO_DEADLINE, rounded));
        reply.integer(ttl, self.output.bytes());
        Ok(())
    }

    fn count_existing(
        &mut self,
        keys: Arguments<'_>,
        reply: RespReply,
        len: usize,
    ) -> Result<(), Halt> {
        let at = self.read_at(len)?;
        for key in keys.skip(self.progress.done_count) {
            self.progress.found_count += u32::from(self.find(key, at, false)?.is_ok());
            self.progress.done_count += 1;
        }
        reply.integer(self.progress.found_count.into(), self.output.bytes());
        Ok(())
    }

    fn get_all(&mut self, keys: Arguments<'_>, reply: RespReply, len: usize) -> Result<(), Halt> {
        let (at, reply_to) = (self.read_at(len)?, ReplyTo::Resp(reply));
        for key in keys.skip(self.progress.done_count) {
            let found = self.find(key, at, true)?.map(|(item, _)| item);
            let value_len = found.as_ref().map_or(0, |item| item.value().len());
            self.progress.items_len += value_len;
            // Waiting for memory could last for ever, because this command holds some.
            if ALWAYS_LEN < self.progress.items_len && !self.output.account.has_room(value_len) {
                self.backend.forget();
                self.fail(Failure { text: NO_ROOM, is_uncertain: false }, reply);
                return Ok(());
            }
            let counters = &self.context.counters;
            counters.cmd_get.add(1);
            match found {
                Ok(_) => {
                    counters.get_hits.add(1);
                    self.note_hit(key, value_len);
                }
                Err(why) => {
                    counters.get_misses.add(1);
                    self.note_miss(key, why);
                }
            }
            let charged = found.ok().map(|item| (item.clone(), self.output.account.keep(&item)));
            self.progress.items.push(charged);
            self.progress.done_count += 1;
        }
        reply.array(keys.len(), self.output.bytes());
        for (key, found) in keys.zip(std::mem::take(&mut self.progress.items)) {
            match found {
                Some((item, _charge)) => self.output.hit(reply_to, key, item),
                None => reply_to.miss(key, self.output.bytes()),
            }
        }
        Ok(())
    }

    /// Deletes the keys one by one, up to the first failure.
    fn delete_all(&mut self, keys: Arguments<'_>, reply: RespReply) -> Result<(), Halt> {
        for key in keys.skip(self.progress.done_count) {
            if self.pending.deletions.failure.is_some() {
                break;
            }
            self.propose_deletion(key, None)?;
        }
        self.answer_deletions(reply)
    }

    /// Reads the item, and deletes it on the condition that its cas unique is still the same. If
    /// not, begins again, because the new value may be equal too.
    fn delete_if_equal(
        &mut self,
        key: &[u8],
        value: &[u8],
        reply: RespReply,
        len: usize,
    ) -> Result<(), Halt> {
        self.in_order()?;
        self.deadlines.begin_steps();
        if std::mem::take(&mut self.pending.deletions.is_outdated) {
            self.progress = Progress::default();
        }
        if self.progress.equal.is_none() {
            let at = self.read_at(len)?;
            let equal = self.find(key, at, false)?.ok().filter(|(item, _)| item.value() == value);
            self.progress.equal = equal.map(|(item, _)| item.cas_unique());
        }
        if self.progress.equal.is_some() && self.progress.done_count == 0 {
            self.propose_deletion(key, self.progress.equal)?;
        }
        self.answer_deletions(reply)
    }

    fn propose_deletion(&mut self, key: &[u8], cas: Option<CasUnique>) -> Result<(), Need> {
        if self.pending.is_full() {
            return Err(Need::AnAnswer);
        }
        match self.check_age() {
            Ok(since) => {
                let command = Command::Delete(Delete { key, cas, ..Delete::default() });
                self.propose_at_age(&command, since, || PendingReply::Deletion)?;
                self.count_prefix(key, PrefixEvent::Delete);
            }
            Err(failure) => self.pending.deletions.fail(failure),
        }
        self.progress.done_count += 1;
        Ok(())
    }

    fn answer_deletions(&mut self, reply: RespReply) -> Result<(), Halt> {
        self.in_order()?;
        let Deletions { deleted_count, failure, .. } = self.pending.deletions;
        let Some(failure) = failure else {
            reply.integer(deleted_count.into(), self.output.bytes());
            return Ok(());
        };
        self.backend.forget();
        self.fail(if deleted_count == 0 { failure } else { PARTLY_DELETED }, reply);
        Ok(())
    }

    fn fail(&mut self, failure: Failure, reply: RespReply) {
        unavailable(failure, ReplyTo::Resp(reply), &mut self.output, &self.context.counters);
    }
}

/// Adds up to `count_max` keys that `request` reads behind its first `done_count`. Returns whether
/// the reads of the next request may be fetched together with them.
pub(super) fn add_wanted(
    request: RespRequest<'_>,
    done_count: usize,
    count_max: usize,
    wanted: &mut Vec<Wanted>,
) -> bool {
    let is_use = matches!(request, RespRequest::GetAll(_));
    let one = |key: &[u8]| Wanted { key: key.into(), is_use };
    match request {
        RespRequest::Exists(keys) | RespRequest::GetAll(keys) => {
            wanted.extend(keys.skip(done_count).take(count_max).map(one));
        }
        RespRequest::DeleteIfEqual { key, .. } | RespRequest::Ttl { key, .. } => {
            wanted.push(one(key));
        }
        RespRequest::DeleteAll(_)
        | RespRequest::Echo(_)
        | RespRequest::Hello { .. }
        | RespRequest::Info
        | RespRequest::Persist(_)
        | RespRequest::Ping => {}
    }
    matches!(request, RespRequest::Exists(_) | RespRequest::GetAll(_) | RespRequest::Ttl { .. })
}

/// The reply of `TTL` for an item that never expires.
const NO_DEADLINE: i64 = -1;
/// The reply of `TTL` for a missing item.
const NO_ITEM: i64 = -2;
const PARTLY_DELETED: Failure =
    Failure { text: "only some of the keys were deleted", is_uncertain: true };
