//! The results of commands and of batches.
//!
//! # Format of [`Outcomes`]
//!
//! Nodes exchange this format, and snapshots store single outcomes in it. Numbers are
//! little-endian.
//!
//! ```text
//! offset  bytes  field
//!      0      8  seq
//!      8      4  count: 0 to 4096
//!     12      -  outcomes
//!
//! outcome: a tag of one byte, then
//!   0 Stored       cas u64
//!   1 NotStored    2 Exists    3 NotFound    4 Deleted
//!   5 Touched      flags u32, cas u64
//!   6 Value        flags u32, deadline u64, cas u64, key_len u8, value_len u32, key, value
//!   7 Number       value u64, cas u64
//!   8 NonNumeric   9 TooLarge  10 OutOfMemory  11 Done
//!  12 Meta         marks u8, won u8 (0 or 1), before u64, now u64, then as Value
//!  13 StoredLen    cas u64, value_len u32
//!  14 Elsewhere
//!  15 Skipped      item_len u32
//! ```
//!
//! A deadline of `2^64 - 1` means that the item never expires. Marks: 1 stale, 2 token sent, 4
//! base64. Only meta commands, which came with version 2 of the batch, have 12 and 13 for outcomes;
//! 14 came with version 3, and 15 with version 10.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use crate::codec::{Cursor, Put};
use crate::item::{Data, Deadline, Marks};
use crate::{BATCH_COMMANDS_MAX, CasUnique, Item, KEY_LEN_MAX, STATE_VERSION_OF_READS, UnixMillis};

/// The result of one command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The item was stored with this cas unique.
    Stored(CasUnique),
    /// The condition of `Add`, `Replace`, `Append` or `Prepend` did not hold.
    NotStored,
    /// The item exists, but its cas unique differs from the command's.
    Exists,
    /// There is no item.
    NotFound,
    /// The item was deleted, or `md` has marked it as stale or emptied it.
    Deleted,
    /// The item has its new deadline.
    Touched {
        /// The item's flags.
        flags: u32,
        /// The item's cas unique, which a touch does not change.
        cas: CasUnique,
    },
    /// The item, with its new deadline.
    Value(Item),
    /// The counter's new value.
    Number {
        /// The value as a number; the stored text may be padded with blanks.
        value: u64,
        /// The item's new cas unique.
        cas: CasUnique,
    },
    /// The value is not a decimal number that fits 64 bits.
    NonNumeric,
    /// The item would be larger than [`Settings::item_len_max`](crate::Settings::item_len_max).
    TooLarge,
    /// There is no memory for the item.
    OutOfMemory,
    /// A command that concerns no item was executed.
    Done,
    /// Another cluster holds the key, and nothing was done: see [`Part`](crate::Part).
    Elsewhere,
    /// The item that a meta command found, or made.
    Meta(MetaOutcome),
    /// A meta command has stored the item.
    StoredLen {
        /// The item's new cas unique.
        cas: CasUnique,
        /// The length of the item's whole value after the command, in bytes.
        value_len: u32,
    },
    /// The command was not executed: see [`Command::Read`](crate::Command::Read).
    Skipped {
        /// The bytes of the item's key and value if the item is the cause, or else 0.
        item_len: u32,
    },
}

/// Outcomes of a batch, shared by all clients that wait for one of them.
pub type SharedOutcomes = Arc<Outcomes>;

/// The item that a meta command found, or made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetaOutcome {
    /// The item after the command, but with the marks that it had before.
    pub item: Item,
    /// For `mg`, whether the client has won the right to renew or fill in the value. For `ma`,
    /// whether the item was created.
    pub won: bool,
    pub(crate) before: Deadline,
    /// The cluster time at which the command was executed.
    pub now: UnixMillis,
}

impl MetaOutcome {
    /// The item's deadline before the command; `None` if the item had no deadline or is new.
    pub fn deadline_before(&self) -> Option<UnixMillis> {
        (self.before != Deadline::NEVER).then_some(UnixMillis(self.before.0))
    }

    fn encode(&self, output: &mut Vec<u8>) {
        output.extend_from_slice(&[self.item.marks.to_byte(), u8::from(self.won)]);
        output.put_u64(self.before.0);
        output.put_u64(self.now.0);
        encode_item(&self.item, output);
    }

    fn decode(cursor: &mut Cursor<'_>) -> Option<Self> {
        let (marks, won) = (Marks::from_byte(cursor.u8()?)?, cursor.u8()?);
        let (before, now) = (Deadline(cursor.u64()?), UnixMillis(cursor.u64()?));
        let item = Item { marks, ..decode_item(cursor)? };
        (won < 2).then_some(Self { item, won: won == 1, before, now })
    }

    fn hash(&self) -> u64 {
        let marks = u64::from(self.item.marks.to_byte()) << 1 | u64::from(self.won);
        let (content, rest) = (self.item.data.content_hash(), item_rest(&self.item));
        mix([content, rest, marks, self.before.0, self.now.0])
    }
}

/// The outcomes of one batch, in the order of its commands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcomes {
    seq: u64,
    outcomes: Box<[Outcome]>,
}

impl Outcomes {
    pub(crate) fn new(seq: u64, outcomes: Vec<Outcome>) -> Self {
        Self { seq, outcomes: outcomes.into_boxed_slice() }
    }

    /// The batch's number.
    pub fn seq(&self) -> u64 {
        self.seq
    }

    /// One outcome per command.
    pub fn as_slice(&self) -> &[Outcome] {
        &self.outcomes
    }

    /// Appends the bytes that [`Outcomes::decode`] reads.
    pub fn encode(&self, output: &mut Vec<u8>) {
        output.put_u64(self.seq);
        // A batch has at most `BATCH_COMMANDS_MAX` commands.
        output.put_u32(u32::try_from(self.outcomes.len()).unwrap_or(u32::MAX));
        self.outcomes.iter().for_each(|outcome| outcome.encode(output));
    }

    /// Reads what [`Outcomes::encode`] wrote.
    ///
    /// # Errors
    ///
    /// If the bytes are not valid outcomes.
    pub fn decode(input: &[u8]) -> Result<Self, CorruptOutcomes> {
        let mut cursor = Cursor(input);
        let cut = CorruptOutcomes { reason: "cut short" };
        let seq = cursor.u64().ok_or(cut)?;
        let count = cursor.u32().ok_or(cut)? as usize;
        if BATCH_COMMANDS_MAX < count {
            return Err(CorruptOutcomes { reason: "too many outcomes" });
        }
        let outcomes = (0..count).map(|_| Outcome::decode(&mut cursor)).collect::<Option<Vec<_>>>();
        let outcomes =
            outcomes.ok_or(CorruptOutcomes { reason: "unknown or truncated outcome" })?;
        if !cursor.is_empty() {
            return Err(CorruptOutcomes { reason: "trailing bytes" });
        }
        Ok(Self::new(seq, outcomes))
    }

    /// The bytes of the items in these outcomes. The store may have dropped the items since.
    pub fn item_bytes(&self) -> u64 {
        self.outcomes.iter().map(Outcome::item_bytes).sum()
    }

    /// The hash of the sequence number and all outcomes.
    pub(crate) fn digest(&self) -> u64 {
        let start = mix([self.seq, self.outcomes.len() as u64]);
        self.outcomes.iter().fold(start, |sum, outcome| {
            let [tag, first, second] = outcome.words();
            mix([sum, tag, first, second])
        })
    }
}

impl Outcome {
    pub(crate) fn encode(&self, output: &mut Vec<u8>) {
        output.push(self.tag());
        match self {
            Self::Stored(cas) => output.put_u64(cas.0),
            Self::Touched { flags, cas } => {
                output.put_u32(*flags);
                output.put_u64(cas.0);
            }
            Self::Value(item) => encode_item(item, output),
            Self::Number { value, cas } => {
                output.put_u64(*value);
                output.put_u64(cas.0);
            }
            Self::Meta(meta) => meta.encode(output),
            Self::Skipped { item_len } => output.put_u32(*item_len),
            Self::StoredLen { cas, value_len } => {
                output.put_u64(cas.0);
                output.put_u32(*value_len);
            }
            Self::NotStored
            | Self::Exists
            | Self::NotFound
            | Self::Deleted
            | Self::NonNumeric
            | Self::TooLarge
            | Self::OutOfMemory
            | Self::Done
            | Self::Elsewhere => {}
        }
    }

    pub(crate) fn decode(cursor: &mut Cursor<'_>) -> Option<Self> {
        Some(match cursor.u8()? {
            0 => Self::Stored(CasUnique(cursor.u64()?)),
            1 => Self::NotStored,
            2 => Self::Exists,
            3 => Self::NotFound,
            4 => Self::Deleted,
            5 => Self::Touched { flags: cursor.u32()?, cas: CasUnique(cursor.u64()?) },
            6 => Self::Value(decode_item(cursor)?),
            7 => Self::Number { value: cursor.u64()?, cas: CasUnique(cursor.u64()?) },
            8 => Self::NonNumeric,
            9 => Self::TooLarge,
            10 => Self::OutOfMemory,
            11 => Self::Done,
            12 => Self::Meta(MetaOutcome::decode(cursor)?),
            13 => Self::StoredLen { cas: CasUnique(cursor.u64()?), value_len: cursor.u32()? },
            14 => Self::Elsewhere,
            15 => Self::Skipped { item_len: cursor.u32()? },
            _ => return None,
        })
    }

    fn tag(&self) -> u8 {
        match self {
            Self::Stored(_) => 0,
            Self::NotStored => 1,
            Self::Exists => 2,
            Self::NotFound => 3,
            Self::Deleted => 4,
            Self::Touched { .. } => 5,
            Self::Value(_) => 6,
            Self::Number { .. } => 7,
            Self::NonNumeric => 8,
            Self::TooLarge => 9,
            Self::OutOfMemory => 10,
            Self::Done => 11,
            Self::Meta(_) => 12,
            Self::StoredLen { .. } => 13,
            Self::Elsewhere => 14,
            Self::Skipped { .. } => 15,
        }
    }

    /// The outcome in three words, for the digest.
    fn words(&self) -> [u64; 3] {
        let tag = u64::from(self.tag());
        match self {
            Self::Stored(cas) => [tag, cas.0, 0],
            Self::Touched { flags, cas } => [tag, u64::from(*flags), cas.0],
            Self::Value(item) => [tag, item.data.content_hash(), item_rest(item)],
            Self::Meta(meta) => [tag, meta.hash(), 0],
            Self::Skipped { item_len } => [tag, u64::from(*item_len), 0],
            Self::StoredLen { cas, value_len } => [tag, cas.0, u64::from(*value_len)],
            Self::Number { value, cas } => [tag, *value, cas.0],
            Self::NotStored
            | Self::Exists
            | Self::NotFound
            | Self::Deleted
            | Self::NonNumeric
            | Self::TooLarge
            | Self::OutOfMemory
            | Self::Done
            | Self::Elsewhere => [tag, 0, 0],
        }
    }

    /// The first batch version whose commands can have this outcome.
    pub(crate) fn version(&self) -> u16 {
        match self {
            Self::Skipped { .. } => STATE_VERSION_OF_READS.into(),
            Self::Elsewhere => 3,
            Self::Meta(_) | Self::StoredLen { .. } => 2,
            Self::Stored(_)
            | Self::NotStored
            | Self::Exists
            | Self::NotFound
            | Self::Deleted
            | Self::Touched { .. }
            | Self::Value(_)
            | Self::Number { .. }
            | Self::NonNumeric
            | Self::TooLarge
            | Self::OutOfMemory
            | Self::Done => 1,
        }
    }

    pub(crate) fn item_bytes(&self) -> u64 {
        self.data().map_or(0, Data::len)
    }

    /// The key and value of the item that the outcome returns.
    pub(crate) fn data(&self) -> Option<&Data> {
        let (Self::Value(item) | Self::Meta(MetaOutcome { item, .. })) = self else { return None };
        Some(&item.data)
    }

    pub(crate) fn data_mut(&mut self) -> Option<&mut Data> {
        let (Self::Value(item) | Self::Meta(MetaOutcome { item, .. })) = self else { return None };
        Some(&mut item.data)
    }
}

fn item_rest(item: &Item) -> u64 {
    mix([u64::from(item.flags), item.deadline.0, item.cas.0])
}

/// Writes flags, deadline, cas unique, lengths, key and value. Snapshots use the same encoding.
pub(crate) fn encode_item(item: &Item, output: &mut Vec<u8>) {
    output.put_u32(item.flags);
    output.put_u64(item.deadline.0);
    output.put_u64(item.cas.0);
    // Both lengths fit, because a batch encodes them with the same widths.
    output.push(u8::try_from(item.key().len()).unwrap_or(u8::MAX));
    output.put_u32(u32::try_from(item.value().len()).unwrap_or(u32::MAX));
    output.extend_from_slice(item.key());
    output.extend_from_slice(item.value());
}

pub(crate) fn decode_item(cursor: &mut Cursor<'_>) -> Option<Item> {
    let (flags, deadline) = (cursor.u32()?, Deadline(cursor.u64()?));
    let cas = CasUnique(cursor.u64()?);
    let (key_len, value_len) = (usize::from(cursor.u8()?), cursor.u32()? as usize);
    if !(1..=KEY_LEN_MAX).contains(&key_len) {
        return None;
    }
    let (key, value) = (cursor.bytes(key_len)?, cursor.bytes(value_len)?);
    let data = Data::of(key, value);
    Some(Item { data, flags, deadline, cas, marks: Marks::NONE })
}

/// Hashes words into one.
#[inline]
#[expect(clippy::indexing_slicing, reason = "both arrays have N elements")]
pub(crate) fn mix<const N: usize>(words: [u64; N]) -> u64 {
    // Without LTO, `array::map` and `zip` stay calls, which cost more than the hash.
    let mut bytes = [[0; 8]; N];
    for index in 0..N {
        bytes[index] = words[index].to_le_bytes();
    }
    xxh3_64(bytes.as_flattened())
}

/// Bytes that [`Outcomes::encode`] did not write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("corrupt outcomes: {reason}")]
pub struct CorruptOutcomes {
    pub(crate) reason: &'static str,
}

/// The result of applying an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Applied {
    /// The batch's outcomes. A retry gets the outcomes of the first execution.
    Outcomes(Arc<Outcomes>),
    /// An earlier batch of the origin is missing, so no command was executed.
    Gap {
        /// The sequence number from which the origin must resend.
        next_seq: u64,
    },
    /// The batch was applied long ago and its outcomes are no longer known.
    Forgotten,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcomes() -> Outcomes {
        let item = |deadline| Item {
            data: Data::new(&mut Vec::new(), b"key", [b"val", b"ue"]),
            flags: 7,
            deadline,
            cas: CasUnique(4096),
            marks: Marks::NONE,
        };
        let (before, now) = (Deadline(9), UnixMillis(3));
        let marked = Item { marks: Marks::STALE.with(Marks::BASE64), ..item(Deadline(8)) };
        let outcomes = vec![
            Outcome::Stored(CasUnique(4097)),
            Outcome::NotStored,
            Outcome::Exists,
            Outcome::NotFound,
            Outcome::Deleted,
            Outcome::Touched { flags: 3, cas: CasUnique(4098) },
            Outcome::Value(item(Deadline::NEVER)),
            Outcome::Value(item(Deadline(5))),
            Outcome::Number { value: u64::MAX, cas: CasUnique(4099) },
            Outcome::NonNumeric,
            Outcome::TooLarge,
            Outcome::OutOfMemory,
            Outcome::Done,
            Outcome::Meta(MetaOutcome { item: marked, won: true, before, now }),
            Outcome::StoredLen { cas: CasUnique(4100), value_len: 5 },
            Outcome::Elsewhere,
        ];
        Outcomes::new(5, outcomes)
    }

    #[test]
    fn every_outcome_survives_the_round_trip() {
        let mut bytes = Vec::new();
        outcomes().encode(&mut bytes);
        assert_eq!(Outcomes::decode(&bytes), Ok(outcomes()));
        for cut in 0..bytes.len() {
            assert!(Outcomes::decode(&bytes[..cut]).is_err(), "cut at {cut}");
        }
        bytes.push(0);
        assert_eq!(Outcomes::decode(&bytes), Err(CorruptOutcomes { reason: "trailing bytes" }));
    }

    /// Changing any byte changes the digest or makes decoding fail.
    #[test]
    fn the_digest_covers_every_byte() {
        let mut bytes = Vec::new();
        outcomes().encode(&mut bytes);
        for at in 0..bytes.len() {
            bytes[at] ^= 1;
            if let Ok(changed) = Outcomes::decode(&bytes) {
                assert_ne!(changed.digest(), outcomes().digest(), "byte {at}");
            }
            bytes[at] ^= 1;
        }
    }
}
