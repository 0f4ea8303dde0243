//! Runs the steps of an edit on a draft of one item.
//!
//! The state machine stores the draft afterwards. An endpoint answers a program that only reads
//! with the same code, from an item that it has looked up.

mod codec;
mod digests;
mod fields;

use std::borrow::Cow;

use operation::{Answer, ExpireIf, Step, StepError, integer};

pub use self::codec::{answers_of, encode_step};
use self::codec::{decode_step, encode_answer};
use self::fields::{Fields, Parts};
pub use self::fields::{HASH_FLAGS, hash_value, is_hash};
use crate::codec::Cursor;
use crate::item::Deadline;
use crate::{Cause, Expiry, Item, Outcome, StoreMode, UnixMillis};

/// The answers of `steps` for `item` at the time `at`, as [`answers_of`] reads them. Changes are
/// dropped. `None` if the answers are too long for this `-I`.
pub fn inspect(
    item: Option<&Item>,
    steps: &[u8],
    at: UnixMillis,
    item_len_max: u64,
) -> Option<Vec<u8>> {
    // These steps look at no field, so a hash passes for a string and is not decoded.
    let is_shallow = steps_of(steps).all(|it| matches!(it, Step::Exists | Step::Ttl | Step::End));
    let shallow = item.filter(|_| is_shallow).map(|item| Item { flags: 0, ..item.clone() });
    Draft::new(shallow.as_ref().or(item), false, steps, at).run(item_len_max).ok()
}

/// The steps of an edit, up to the first malformed one.
pub(crate) fn steps_of(encoded: &[u8]) -> impl Iterator<Item = Step<'_>> {
    let mut rest = Cursor(encoded);
    std::iter::from_fn(move || decode_step(&mut rest))
}

/// An item as the steps so far have left it.
pub(crate) struct Draft<'a> {
    steps: &'a [u8],
    content: Content<'a>,
    pub(crate) flags: u32,
    pub(crate) deadline: Deadline,
    /// Whether a step has changed the value.
    pub(crate) is_rewritten: bool,
    /// Whether a step has set the deadline.
    pub(crate) is_touched: bool,
    /// How the item has gone, if it has.
    pub(crate) cause: Cause,
    now: UnixMillis,
}

enum Content<'a> {
    Absent,
    String(Cow<'a, [u8]>),
    /// At least one field, between two steps.
    Hash(Fields<'a>),
}

impl<'a> Draft<'a> {
    /// `is_distinct` tells that no name repeats in the item.
    pub(crate) fn new(
        item: Option<&'a Item>,
        is_distinct: bool,
        steps: &'a [u8],
        now: UnixMillis,
    ) -> Self {
        let content = item.map_or(Content::Absent, |item| {
            let fields = Fields::decode(item.flags, item.value(), is_distinct, steps_of(steps));
            fields.map_or(Content::String(item.value().into()), Content::Hash)
        });
        let (flags, deadline) = item.map_or((0, Deadline::NEVER), |it| (it.flags, it.deadline));
        Self {
            steps,
            content,
            flags,
            deadline,
            is_rewritten: false,
            is_touched: false,
            cause: Cause::Deleted,
            now,
        }
    }

    pub(crate) fn exists(&self) -> bool {
        !matches!(self.content, Content::Absent)
    }

    pub(crate) fn field_count(&self) -> usize {
        self.fields().ok().flatten().map_or(0, Fields::len)
    }

    /// The bytes to store.
    pub(crate) fn value(&self) -> Parts<'_> {
        match &self.content {
            Content::Absent => Parts::new(),
            Content::String(value) => Parts::from_iter([Cow::Borrowed(&**value)]),
            Content::Hash(fields) => fields.encode(),
        }
    }

    /// Returns the encoded answers, or the outcome of an edit that must have no effect.
    pub(crate) fn run(&mut self, item_len_max: u64) -> Result<Vec<u8>, Outcome> {
        let (mut rest, mut answers, mut is_skipping) = (Cursor(self.steps), Vec::new(), false);
        while !rest.is_empty() {
            let step = decode_step(&mut rest).ok_or(Outcome::NotStored)?;
            if is_skipping && step != Step::End {
                continue;
            }
            let mut give = |answer: Answer<'_>| encode_answer(answer, &mut answers);
            is_skipping = match self.step(step, &mut give) {
                Ok(()) => false,
                Err(stop) => {
                    give(stop.map_or(Answer::Null, Answer::Failed));
                    true
                }
            };
            // Enough for a whole item with its framing, and for no number of copies of it.
            if item_len_max.saturating_mul(2).min(u32::MAX.into()) < answers.len() as u64 {
                return Err(Outcome::TooLarge);
            }
        }
        Ok(answers)
    }

    /// The error ends the command; `None` stands for a requirement that does not hold.
    fn step(
        &mut self,
        step: Step<'a>,
        give: &mut impl FnMut(Answer<'_>),
    ) -> Result<(), Option<StepError>> {
        let flag = |is_set: bool| Answer::Number(is_set.into());
        let answer = match step {
            Step::End => Answer::End,
            Step::Require { value, is_prefix } => {
                let fits = |it: &[u8]| if is_prefix { it.starts_with(value) } else { it == value };
                return self.string()?.is_some_and(fits).then_some(()).ok_or(None);
            }
            Step::Type => Answer::Bytes(match self.content {
                Content::Absent => b"none",
                Content::String(_) => b"string",
                Content::Hash(_) => b"hash",
            }),
            Step::Exists => flag(self.exists()),
            Step::Ttl => Answer::Number(self.ttl()),
            Step::Delete => flag(self.remove(Cause::Deleted)),
            Step::Expire { expiry, when } => flag(self.expire(expiry, when)),
            Step::Get => self.string()?.map_or(Answer::Null, Answer::Bytes),
            Step::Set { mode, value, expiry } => self.set(mode, value, expiry),
            Step::Count(by) => {
                let sum = add(self.string()?, by, StepError::NotAnInteger)?;
                (self.content, self.is_rewritten) = (Content::String(text_of(sum)), true);
                Answer::Number(sum)
            }
            Step::GetField(field) => self.field(field)?.map_or(Answer::Null, Answer::Bytes),
            Step::HasField(field) => flag(self.field(field)?.is_some()),
            Step::SetField { field, value, only_new } => {
                let is_new = self.field(field)?.is_none();
                if is_new || !only_new {
                    self.put_field(field, value.into());
                }
                flag(is_new)
            }
            Step::DeleteField(field) => flag(self.remove_field(field)?),
            Step::CountField { field, by } => {
                let sum = add(self.field(field)?, by, StepError::FieldNotAnInteger)?;
                self.put_field(field, text_of(sum));
                Answer::Number(sum)
            }
            Step::Fields { names, values } => {
                // A pass without answers would escape the limit on their length.
                let Some(fields) = self.fields()?.filter(|_| names || values) else {
                    return Ok(());
                };
                fields.for_each(|name, value| {
                    let wanted = names.then_some(name).into_iter().chain(values.then_some(value));
                    wanted.for_each(|bytes| give(Answer::Bytes(bytes)));
                });
                return Ok(());
            }
            Step::FieldCount => {
                Answer::Number(self.fields()?.map_or(0, Fields::len).try_into().unwrap_or(i64::MAX))
            }
        };
        give(answer);
        Ok(())
    }

    fn string(&self) -> Result<Option<&[u8]>, StepError> {
        match &self.content {
            Content::Absent => Ok(None),
            Content::String(value) => Ok(Some(value)),
            Content::Hash(_) => Err(StepError::WrongType),
        }
    }

    fn fields(&self) -> Result<Option<&Fields<'a>>, StepError> {
        match &self.content {
            Content::Absent => Ok(None),
            Content::String(_) => Err(StepError::WrongType),
            Content::Hash(fields) => Ok(Some(fields)),
        }
    }

    fn field(&self, name: &[u8]) -> Result<Option<&[u8]>, StepError> {
        Ok(self.fields()?.and_then(|fields| fields.get(name)))
    }

    /// The item must be no string.
    fn put_field(&mut self, name: &'a [u8], value: Cow<'a, [u8]>) {
        if !self.exists() {
            (self.content, self.flags) = (Content::Hash(Fields::default()), HASH_FLAGS);
        }
        if let Content::Hash(fields) = &mut self.content {
            fields.put(name, value);
            self.is_rewritten = true;
        }
    }

    fn remove_field(&mut self, name: &[u8]) -> Result<bool, StepError> {
        let exists = self.field(name)?.is_some();
        if exists && let Content::Hash(fields) = &mut self.content {
            fields.remove(name);
            self.is_rewritten = true;
            if fields.len() == 0 {
                self.remove(Cause::Emptied);
            }
        }
        Ok(exists)
    }

    fn remove(&mut self, cause: Cause) -> bool {
        let existed = self.exists();
        if existed {
            self.cause = cause;
        }
        (self.content, self.flags, self.deadline) = (Content::Absent, 0, Deadline::NEVER);
        existed
    }

    fn set(&mut self, mode: StoreMode, value: &'a [u8], expiry: Option<Expiry>) -> Answer<'static> {
        if mode == if self.exists() { StoreMode::Add } else { StoreMode::Replace } {
            return Answer::Null;
        }
        (self.content, self.flags, self.is_rewritten) = (Content::String(value.into()), 0, true);
        if let Some(expiry) = expiry {
            self.expire(expiry, ExpireIf::default());
        }
        Answer::Done
    }

    fn expire(&mut self, expiry: Expiry, when: ExpireIf) -> bool {
        // `None`, which is the past, comes before every deadline.
        let (old, new) = (Some(self.deadline), Deadline::of(expiry, self.now));
        let holds = self.exists()
            && when.has_deadline.is_none_or(|has| has == (self.deadline != Deadline::NEVER))
            && when.is_later.is_none_or(|is_later| if is_later { old < new } else { new < old });
        match new {
            Some(deadline) if holds => (self.deadline, self.is_touched) = (deadline, true),
            None if holds => drop(self.remove(Cause::PastDeadline)),
            Some(_) | None => {}
        }
        holds
    }

    fn ttl(&self) -> i64 {
        match self.deadline {
            _ if !self.exists() => -2,
            Deadline::NEVER => -1,
            Deadline(at) => at.saturating_sub(self.now.0).try_into().unwrap_or(i64::MAX),
        }
    }
}

fn add(old: Option<&[u8]>, by: i64, malformed: StepError) -> Result<i64, StepError> {
    old.map_or(Some(0), integer).ok_or(malformed)?.checked_add(by).ok_or(StepError::Overflow)
}

fn text_of(number: i64) -> Cow<'static, [u8]> {
    itoa::Buffer::new().format(number).as_bytes().to_vec().into()
}

#[cfg(test)]
mod tests;
