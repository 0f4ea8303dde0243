//! The steps of an edit: a short program that reads and changes one item atomically.
//!
//! Every Redis command on hashes and counters, every transaction and every known script is such a
//! program. A program consists of commands, each closed by [`Step::End`]. A step that fails, or a
//! [`Step::Require`] that does not hold, skips the rest of its command.

use crate::{Expiry, StoreMode};

/// One step. Each gives one [`Answer`], unless its description says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "each step describes its fields")]
pub enum Step<'a> {
    /// Closes a command.
    End,
    /// Gives no answer if the string has this `value`, or with `is_prefix` begins with it.
    /// Otherwise the answer is null, and the command ends.
    Require { value: &'a [u8], is_prefix: bool },
    /// The name of the item's type.
    Type,
    /// 1 if there is an item, else 0.
    Exists,
    /// The milliseconds that are left: -1 without a deadline, and -2 without an item.
    Ttl,
    /// Removes the item. Answers as [`Step::Exists`] before.
    Delete,
    /// Gives the item a new `expiry`; 1 if there is an item and `when` holds, else 0.
    Expire { expiry: Expiry, when: ExpireIf },
    /// The string, or null.
    Get,
    /// Stores a string in the place of any item; null if `mode` forbids that. Without an `expiry`,
    /// the deadline stays. The modes that extend a value count as [`StoreMode::Set`].
    Set { mode: StoreMode, value: &'a [u8], expiry: Option<Expiry> },
    /// Adds to a signed counter, which begins at 0. The answer is the sum.
    Count(i64),
    /// The value of this field of a hash, or null.
    GetField(&'a [u8]),
    /// 1 if the hash has this field, else 0.
    HasField(&'a [u8]),
    /// Sets `field` to `value`, but with `only_new` overwrites none. 1 if the field is new, else 0.
    SetField { field: &'a [u8], value: &'a [u8], only_new: bool },
    /// Removes this field, and the hash with its last field. Answers as [`Step::HasField`] before.
    DeleteField(&'a [u8]),
    /// As [`Step::Count`], adds `by` to `field`.
    CountField { field: &'a [u8], by: i64 },
    /// For each field, oldest first: an answer with its name if `names`, and one with its value if
    /// `values`.
    Fields { names: bool, values: bool },
    /// The number of fields.
    FieldCount,
}

/// The condition of [`Step::Expire`]. Each part that is set must hold.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ExpireIf {
    /// Whether the item has a deadline.
    pub has_deadline: Option<bool>,
    /// Whether the new deadline is later (`true`) or earlier than the old one. "Never" is the latest.
    pub is_later: Option<bool>,
}

/// The result of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer<'a> {
    /// The answer to [`Step::End`].
    End,
    /// There is no value, or a condition did not hold.
    Null,
    /// The string was stored.
    Done,
    /// A count, a counter or a time.
    Number(i64),
    /// A value or a name.
    Bytes(&'a [u8]),
    /// The step had no effect, for this reason.
    Failed(StepError),
}

/// Why a step has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepError {
    /// The step is for a string and found a hash, or the reverse.
    WrongType,
    /// The string is no [`integer`].
    NotAnInteger,
    /// The field is no [`integer`].
    FieldNotAnInteger,
    /// The sum does not fit 64 bits.
    Overflow,
}

impl<'a> Step<'a> {
    /// The one field of a hash that the step reads or changes.
    pub fn field(&self) -> Option<&'a [u8]> {
        match *self {
            Self::GetField(field)
            | Self::HasField(field)
            | Self::SetField { field, .. }
            | Self::DeleteField(field)
            | Self::CountField { field, .. } => Some(field),
            Self::End
            | Self::Require { .. }
            | Self::Type
            | Self::Exists
            | Self::Ttl
            | Self::Delete
            | Self::Expire { .. }
            | Self::Get
            | Self::Set { .. }
            | Self::Count(_)
            | Self::Fields { .. }
            | Self::FieldCount => None,
        }
    }

    /// Whether the step may change the item.
    pub fn writes(&self) -> bool {
        matches!(
            self,
            Self::Delete
                | Self::Expire { .. }
                | Self::Set { .. }
                | Self::Count(_)
                | Self::SetField { .. }
                | Self::DeleteField(_)
                | Self::CountField { .. }
        )
    }
}

/// Reads a number as Redis does, which takes only the shortest form: no plus sign, no leading zero,
/// no `-0`.
pub fn integer(text: &[u8]) -> Option<i64> {
    let is_shortest = matches!(text, [b'0'] | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    // The longest is that of `i64::MIN`.
    let text = Some(text).filter(|text| is_shortest && text.len() <= 20)?;
    str::from_utf8(text).ok()?.parse().ok()
}
