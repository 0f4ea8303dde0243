//! `DEL`, `EXISTS` and `MGET` of any number of keys, which take one key after the other.
//!
//! Such a command waits for the cluster every few hundred keys. It is parsed only once, so that its
//! cost is linear.

use engine::{Backend, HASH_FLAGS, Item, Omit, Wanted, is_hash};
use protocol::{Arguments, ArgumentsLeft, ReplyTo, RespReply};

use super::{Progress, delete};
use crate::budget::{ALWAYS_LEN, ValueCharge};
use crate::output::NO_ROOM;
use crate::pending::{Deletions, Failure, PendingReply};
use crate::prefixes::PrefixEvent;
use crate::session::keys::KEYS_PER_TURN;
use crate::session::{Halt, Need, Session};

/// A command in progress.
pub(crate) struct ManyKeys {
    verb: Verb,
    reply: RespReply,
    /// The length of the command, which stays in the input until it is answered.
    len: usize,
    /// The keys that have not been read or proposed.
    left: ArgumentsLeft,
    /// The keys of an `EXISTS` that were found.
    found_count: u32,
    /// The items of an `MGET`, one for each key that has been read.
    items: Vec<Option<(Item, ValueCharge)>>,
    /// Bytes of the values in `items`.
    items_len: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    Count,
    Delete,
    Get,
}

impl ManyKeys {
    /// Adds the next `count_max` keys to read. Returns the input behind the command.
    pub(crate) fn add_wanted<'a>(
        &self,
        input: &'a [u8],
        count_max: usize,
        wanted: &mut Vec<Wanted>,
    ) -> &'a [u8] {
        let (bytes, behind) = input.split_at_checked(self.len).unwrap_or_default();
        let one = |key: &[u8]| Wanted::head(key, self.verb == Verb::Get, self.omit());
        wanted.extend(Arguments::resume(bytes, self.left).take(count_max).map(one));
        behind
    }

    fn omit(&self) -> Omit {
        if self.verb == Verb::Get { Omit::Never } else { Omit::Always }
    }
}

impl<B: Backend> Session<B> {
    pub(super) fn begin_keys(
        &mut self,
        verb: Verb,
        keys: Arguments<'_>,
        reply: RespReply,
        bytes: &[u8],
    ) -> Result<(), Halt> {
        let (len, left, items) = (bytes.len(), keys.left(), Vec::new());
        let command = ManyKeys { verb, reply, len, left, found_count: 0, items, items_len: 0 };
        self.take_keys(Box::new(command), bytes)
    }

    /// Goes on with the command at the front of `input`, and returns its length at its end.
    pub(crate) fn resume_keys(&mut self, input: &[u8]) -> Result<usize, Need> {
        let Progress::Keys(command) = std::mem::take(&mut self.progress) else { return Ok(0) };
        let (reply, bytes) = (command.reply, input.get(..command.len).unwrap_or_default());
        let done = self.take_keys(command, bytes);
        self.end_command(done, reply, bytes).map(|()| bytes.len())
    }

    fn take_keys(&mut self, mut command: Box<ManyKeys>, bytes: &[u8]) -> Result<(), Halt> {
        let keys = Arguments::resume(bytes, command.left);
        let done = match command.verb {
            Verb::Count | Verb::Get => self.read_all(&mut command, keys),
            Verb::Delete => self.delete_all(&mut command, keys),
        };
        let held = command.items.capacity() * size_of::<Option<(Item, ValueCharge)>>();
        self.output.account.hold(held);
        self.progress = Progress::Keys(command);
        done
    }

    fn read_all(&mut self, command: &mut ManyKeys, mut keys: Arguments<'_>) -> Result<(), Halt> {
        let at = self.read_at(command.len)?;
        let mut turn_count = 0;
        while let Some(key) = keys.next().map(|key| self.database.sought(key)) {
            if KEYS_PER_TURN <= turn_count {
                return Err(Need::Yield.into());
            }
            turn_count += 1;
            let found = self.find_head(key, at, command.verb == Verb::Get, command.omit())?;
            let found = found.map(|head| head.item);
            command.left = keys.left();
            command.found_count += u32::from(found.is_ok());
            if command.verb == Verb::Count {
                continue;
            }
            let value_len = found.as_ref().map_or(0, |item| item.value().len());
            command.items_len += value_len + size_of::<Option<(Item, ValueCharge)>>();
            // Waiting for memory could last for ever, because this command holds some.
            if ALWAYS_LEN < command.items_len && !self.output.account.has_room(value_len) {
                return Err(Halt::Failed(Failure { text: NO_ROOM, is_uncertain: false }));
            }
            self.count_read(key, found.as_ref().map(|_| value_len).map_err(|why| *why));
            if found.as_ref().is_ok_and(|item| item.flags() == HASH_FLAGS) {
                turn_count += value_len as u64 / HASH_BYTES_PER_KEY;
            }
            let string = found.ok().filter(|item| !is_hash(item.flags(), item.value()));
            command.items.push(string.map(|item| (item.clone(), self.output.account.keep(&item))));
        }
        let (reply, reply_to) = (command.reply, ReplyTo::Resp(command.reply));
        if command.verb == Verb::Count {
            reply.integer(command.found_count.into(), self.output.bytes());
            return Ok(());
        }
        reply.array(command.items.len(), self.output.bytes());
        for found in std::mem::take(&mut command.items) {
            match found {
                Some((item, _charge)) => self.output.hit(reply_to, &[], item),
                None => reply_to.miss(&[], self.output.bytes()),
            }
        }
        Ok(())
    }

    /// Deletes the keys one by one, up to the first failure.
    fn delete_all(&mut self, command: &mut ManyKeys, mut keys: Arguments<'_>) -> Result<(), Halt> {
        while self.pending.deletions.failure.is_none()
            && let Some(key) = keys.next().map(|key| self.database.sought(key))
        {
            if self.pending.is_full() {
                return Err(Need::AnAnswer.into());
            }
            match self.check_age() {
                Ok(since) => {
                    self.propose_at_age(&delete(key, None), since, || PendingReply::Deletion)?;
                    self.count_prefix(key, PrefixEvent::Delete);
                }
                Err(failure) => self.pending.deletions.fail(failure),
            }
            command.left = keys.left();
        }
        self.in_order()?;
        match self.pending.deletions {
            Deletions { deleted_count, failure: None } => {
                command.reply.integer(deleted_count.into(), self.output.bytes());
                Ok(())
            }
            Deletions { deleted_count: 0, failure: Some(failure) } => Err(Halt::Failed(failure)),
            Deletions { .. } => Err(Halt::Failed(PARTLY_DELETED)),
        }
    }
}

/// `is_hash` checks this many bytes in the time that the lookup of one key takes.
const HASH_BYTES_PER_KEY: u64 = 256;

const PARTLY_DELETED: Failure =
    Failure { text: "only some of the keys were deleted", is_uncertain: true };
