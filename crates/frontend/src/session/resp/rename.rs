//! `RENAME`, which is one command if a shard has both keys, and otherwise takes steps:
//!
//! ```text
//!   read the new key ─▶ read the old key ─▶ copy, if the new key ─▶ delete the old key,
//!        ▲                                  is unchanged            if it is unchanged
//!        └──────────── either has changed: take the copy back ◀────────────┘
//! ```
//!
//! The item exists under one key at least, whichever step fails. If a logout deletes the old key
//! meanwhile, the copy is taken back, and the reply is that there is no such key.
//!
//! Both keys are read in either case, because a read moves an item in from `--move-from`.

use engine::{Backend, CasUnique, Command, Expiry, Item, Outcome, Store, StoreMode, UnixMillis};
use protocol::{ProtocolError, ReplyTo, RespError, RespReply};

use super::{Progress, delete};
use crate::pending::Failure;
use crate::session::{Halt, Session};

/// A rename in progress.
#[derive(Default)]
pub(crate) struct Renaming {
    stage: Stage,
    /// The item that the new key had, and that of the old key.
    replaced: Option<Read>,
    moved: Option<Read>,
}

/// The next step.
#[derive(Default, Clone, Copy)]
enum Stage {
    #[default]
    ReadNew,
    ReadOld,
    Rename,
    Copy,
    /// Each has the cas unique of the copy.
    Delete(CasUnique),
    TakeBack(CasUnique),
}

/// An item with the lifetime that it had left.
struct Read(Item, Expiry);

impl Read {
    fn new(item: Item, at: UnixMillis) -> Self {
        let left = |deadline: UnixMillis| Expiry::AfterMillis(deadline.0.saturating_sub(at.0));
        let expiry = item.deadline().map_or(Expiry::Never, left);
        Self(item, expiry)
    }

    /// Stores the item under `key`, if that has the cas unique `cas`, or with `None`, no item.
    fn store<'a>(&'a self, key: &'a [u8], cas: Option<CasUnique>) -> Command<'a> {
        let (Self(item, expiry), mode) = (self, cas.map_or(StoreMode::Add, |_| StoreMode::Set));
        let (flags, value) = (item.flags(), item.value());
        Command::Store(Store { mode, key, flags, expiry: *expiry, value, cas, ..Store::default() })
    }
}

impl<B: Backend> Session<B> {
    pub(super) fn rename(
        &mut self,
        key: &[u8],
        to: &[u8],
        reply: RespReply,
        len: usize,
    ) -> Result<(), Halt> {
        self.in_order()?;
        self.deadlines.begin_steps();
        let progress = std::mem::take(&mut self.progress);
        let mut renaming = if let Progress::Renaming(it) = progress { it } else { Box::default() };
        let done = loop {
            if let Some(done) = self.rename_step(&mut renaming, key, to, len).transpose() {
                break done;
            }
        };
        let has_copy = matches!(renaming.stage, Stage::Delete(_) | Stage::TakeBack(_));
        self.progress = Progress::Renaming(renaming);
        let (out, reply_to) = (self.output.bytes(), ReplyTo::Resp(reply));
        match done {
            Err(Halt::Failed(_) | Halt::Unavailable(_)) if has_copy => Err(Halt::Failed(COPIED))?,
            Err(halt) => Err(halt)?,
            Ok(Outcome::Done) => reply.status(b"OK", out),
            Ok(Outcome::TooLarge) => reply_to.error(ProtocolError::TooLarge, out),
            Ok(Outcome::OutOfMemory) => reply_to.out_of_memory(out),
            Ok(_) => reply.refuse(RespError::NoSuchKey, out),
        }
        Ok(())
    }

    /// The keys are read one after the other, because a copy must not replace an item that was
    /// stored after the old key was read.
    pub(super) fn key_to_read_for_rename<'a>(&self, key: &'a [u8], to: &'a [u8]) -> &'a [u8] {
        let Progress::Renaming(renaming) = &self.progress else { return to };
        if let Stage::ReadOld = renaming.stage { key } else { to }
    }

    /// Returns the outcome of the whole rename, at its end.
    #[expect(clippy::wildcard_enum_match_arm, reason = "each command has only a few outcomes")]
    fn rename_step(
        &mut self,
        renaming: &mut Renaming,
        key: &[u8],
        to: &[u8],
        len: usize,
    ) -> Result<Option<Outcome>, Halt> {
        let mut read = |key| -> Result<_, Halt> {
            let at = self.read_at(len)?;
            Ok(self.find(key, at, false)?.ok().map(|(item, _)| Read::new(item, at)))
        };
        let replaced_cas = renaming.replaced.as_ref().map(|it| it.0.cas_unique());
        renaming.stage = match (renaming.stage, &renaming.moved) {
            (Stage::ReadNew, _) => {
                renaming.replaced = read(to)?;
                Stage::ReadOld
            }
            (Stage::ReadOld, _) => {
                renaming.moved = read(key)?;
                Stage::Rename
            }
            (_, None) => return Ok(Some(Outcome::NotFound)),
            (Stage::Rename, _) => {
                match self.outcome_of(&Command::Rename { key, to: &self.database.join(to) })? {
                    Outcome::NotStored => Stage::Copy,
                    outcome => return Ok(Some(outcome)),
                }
            }
            (Stage::Copy, Some(moved)) => match self.outcome_of(&moved.store(to, replaced_cas))? {
                Outcome::Stored(copy) => Stage::Delete(copy),
                refusal @ (Outcome::TooLarge | Outcome::OutOfMemory) => return Ok(Some(refusal)),
                _ => Stage::ReadNew,
            },
            (Stage::Delete(copy), Some(Read(item, _))) => {
                match self.outcome_of(&delete(key, Some(item.cas_unique())))? {
                    Outcome::Deleted => return Ok(Some(Outcome::Done)),
                    _ => Stage::TakeBack(copy),
                }
            }
            (Stage::TakeBack(copy), _) => {
                let restore = renaming.replaced.as_ref().map(|it| it.store(to, Some(copy)));
                self.outcome_of(&restore.unwrap_or(delete(to, Some(copy))))?;
                Stage::ReadNew
            }
        };
        Ok(None)
    }
}

const COPIED: Failure = Failure { text: "the item may exist under both keys", is_uncertain: true };
