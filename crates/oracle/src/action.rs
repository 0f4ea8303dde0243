//! An operation with its reply, as a precondition on the state of a key and an effect on it.

use crate::history::{Input, Ttl};
use crate::values::ValueId;

/// The number of a token (a cas unique) within its key; 0 if the token is not known.
pub(crate) type TokenId = u32;

/// An operation of one key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Op {
    /// The index among the operations of the key.
    pub(crate) index: u32,
    pub(crate) call: u64,
    /// `UNKNOWN_RETURN` if the operation may take effect at any later time.
    pub(crate) ret: u64,
    /// Whether the outcome is unknown: the operation takes effect before `ret`, or never.
    pub(crate) unknown: bool,
    /// The index of an overlapping known operation that must take effect before this one.
    pub(crate) after: Option<u32>,
    pub(crate) action: Action,
}

/// The state of a key before an operation, and the state after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// The value is there and stays.
    Read { value: ValueId, token: TokenId },
    /// The value is there and gets another expiry.
    ReadRenew { value: ValueId, token: TokenId, ttl: Ttl },
    /// The key has no item from now on.
    Gone,
    /// An item exists and is unchanged.
    Stays,
    /// An item with another token exists and is unchanged.
    Differs { token: TokenId },
    /// An item with a non-numeric value exists and is unchanged.
    NotANumber,
    /// The item is stored.
    Put { value: ValueId, ttl: Ttl, when: When },
    /// An item exists, and `piece` is appended or prepended.
    Extend { piece: ValueId, front: bool },
    /// An item exists and is deleted.
    Remove,
    /// An item exists and gets another expiry.
    Renew { ttl: Ttl },
    /// A number is there and changes, to `number` if that is known.
    Count { by: u64, up: bool, number: Option<u64> },
    /// The edit with this number runs, and gives `reply` if that is known.
    Edit { edit: usize, reply: Option<i64> },
    /// No state allows this reply.
    Impossible,
}

/// Whether a request may give an item an expiry.
pub(crate) fn expires(input: &Input) -> bool {
    match input {
        Input::Gat { ttl }
        | Input::Set { ttl, .. }
        | Input::Add { ttl, .. }
        | Input::Replace { ttl, .. }
        | Input::Cas { ttl, .. }
        | Input::Touch { ttl } => matches!(ttl, Ttl::Millis(_)),
        Input::Get
        | Input::Gets
        | Input::Append { .. }
        | Input::Prepend { .. }
        | Input::Delete
        | Input::Edit(_)
        | Input::Incr { .. }
        | Input::Decr { .. } => false,
    }
}

/// The condition of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum When {
    Always,
    Gone,
    Alive,
    /// An item with this token is there.
    Token(TokenId),
}

impl Action {
    /// The token that the reply proves to be the item's.
    pub(crate) fn shows(&self) -> TokenId {
        match *self {
            Self::Read { token, .. }
            | Self::ReadRenew { token, .. }
            | Self::Put { when: When::Token(token), .. } => token,
            Self::Put { when: When::Always | When::Gone | When::Alive, .. }
            | Self::Gone
            | Self::Stays
            | Self::Differs { .. }
            | Self::NotANumber
            | Self::Extend { .. }
            | Self::Remove
            | Self::Renew { .. }
            | Self::Count { .. }
            | Self::Edit { .. }
            | Self::Impossible => 0,
        }
    }

    /// The ttl that the action sets, if any.
    pub(crate) fn ttl(&self) -> Option<Ttl> {
        match *self {
            Self::ReadRenew { ttl, .. } | Self::Put { ttl, .. } | Self::Renew { ttl } => Some(ttl),
            Self::Read { .. }
            | Self::Gone
            | Self::Stays
            | Self::Differs { .. }
            | Self::NotANumber
            | Self::Extend { .. }
            | Self::Remove
            | Self::Count { .. }
            | Self::Edit { .. }
            | Self::Impossible => None,
        }
    }
}
