//! Results of lookups, and their encoding for processes without a copy of the items.
//!
//! # Format
//!
//! Only nodes and agents exchange this format. Numbers are little-endian.
//!
//! ```text
//! a tag of one byte: 0 absent, 1 expired, 2 flushed, 4 held elsewhere, 3 an item, followed by:
//!   marks u8, fetched u8 (0 or 1), idle_s u64, and the rest as in `Value` of `Outcomes`
//! or, only for a key that was asked for with steps, the tag 5, followed by:
//!   value_len u64, then the steps and their answers, each as len u32, bytes
//! or, only for a key whose value may be omitted, the tag 6, followed by:
//!   value_len u64, then the same as after the tag 3, with an empty value
//! ```

use crate::codec::{Cursor, Put};
use crate::item::{Data, Marks};
use crate::outcome::{decode_item, encode_item};
use crate::{CasUnique, Item, Unavailable};

/// A key to fetch for a process that has no copy of the item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wanted {
    /// The key.
    pub key: Box<[u8]>,
    /// Whether reading the item is a use of it.
    pub is_use: bool,
    /// The steps of an edit that only reads, if their answers may come in the place of the item.
    pub steps: Option<Box<[u8]>>,
    /// When a [`Lookup::Head`] may come in the place of the item.
    pub omit: Omit,
}

/// When a reader does not need an item's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Omit {
    /// The reader needs the value.
    Never,
    /// The reader has the value with this cas unique.
    IfCurrent(CasUnique),
    /// The reader asks only about the item.
    Always,
}

impl Omit {
    /// Whether the value of `item` is not needed.
    pub fn covers(self, item: &Item) -> bool {
        self == Self::Always || self == Self::IfCurrent(item.cas_unique())
    }

    /// The number for a read request. A cas unique that equals one of the two others costs the value.
    pub fn to_wire(self) -> u64 {
        match self {
            Self::Never | Self::IfCurrent(CasUnique(u64::MAX)) => 0,
            Self::IfCurrent(cas) => cas.0,
            Self::Always => u64::MAX,
        }
    }

    /// The reverse of [`Omit::to_wire`].
    pub fn from_wire(number: u64) -> Self {
        match number {
            0 => Self::Never,
            u64::MAX => Self::Always,
            cas => Self::IfCurrent(CasUnique(cas)),
        }
    }
}

impl Wanted {
    /// The longest [`Wanted::steps`] in bytes, for an `HMGET` of some dozen fields.
    pub const STEPS_LEN_MAX: usize = 1024;
    /// An item up to this size is sent whole, and so is one whose answers are longer.
    pub const WHOLE_LEN_MAX: usize = 16 * 1024;

    /// Asks for the whole item.
    #[inline]
    pub fn item(key: &[u8], is_use: bool) -> Self {
        Self { key: key.into(), is_use, steps: None, omit: Omit::Never }
    }

    /// Asks for the item, but for its value only as far as `omit` says.
    pub fn head(key: &[u8], is_use: bool, omit: Omit) -> Self {
        Self { omit, ..Self::item(key, is_use) }
    }
}

/// The result of a lookup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lookup {
    /// The item, and how it has been used on the replica that was asked.
    Hit(Item, Usage),
    /// There is no item, for this reason.
    Miss(Missing),
    /// The replica cannot tell whether there is an item, for this reason.
    Unknown(Unavailable),
    /// There is an item, for which the replica has answered [`Wanted::steps`].
    Inspected(Box<Inspection>),
    /// There is an item, whose value the replica has left out for [`Wanted::omit`].
    Head(Box<Head>),
}

/// What is known of an item apart from its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Head {
    /// The item, whose value may be empty instead of the real one.
    pub item: Item,
    /// How the item has been used on the replica that was asked.
    pub usage: Usage,
    /// The length of the real value.
    pub value_len: usize,
}

impl Head {
    /// The head of a whole item, which keeps its value.
    #[inline]
    pub fn of(item: Item, usage: Usage) -> Self {
        Self { value_len: item.value().len(), item, usage }
    }
}

/// The answers for an item that would take long to fetch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inspection {
    /// The length of the item's value.
    pub value_len: usize,
    /// The steps, so that no other read of the key takes the answers for its own.
    pub steps: Vec<u8>,
    /// The result of [`inspect`](crate::inspect).
    pub answers: Vec<u8>,
}

/// The reason why a reader does not see an item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Missing {
    /// No item has this key.
    Absent,
    /// The item has expired, and has not been reclaimed yet.
    Expired,
    /// The item was flushed, and has not been reclaimed yet.
    Flushed,
}

/// An item's usage on one replica. Usage is not replicated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// Whether the item has been read since it was stored.
    pub fetched: bool,
    /// Whole seconds since the item was last read or stored.
    pub idle_s: u64,
}

/// Appends the bytes that [`decode_lookups`] reads.
pub fn encode_lookup(lookup: &Lookup, output: &mut Vec<u8>) {
    match lookup {
        Lookup::Unknown(_) => output.push(4),
        Lookup::Miss(Missing::Absent) => output.push(0),
        Lookup::Miss(Missing::Expired) => output.push(1),
        Lookup::Miss(Missing::Flushed) => output.push(2),
        Lookup::Hit(item, usage) => {
            output.push(3);
            encode_hit(item, *usage, output);
        }
        Lookup::Head(head) => {
            output.push(6);
            output.put_u64(head.value_len as u64);
            let item = Item { data: Data::of(head.item.key(), &[]), ..head.item };
            encode_hit(&item, head.usage, output);
        }
        Lookup::Inspected(inspection) => {
            output.push(5);
            output.put_u64(inspection.value_len as u64);
            output.put_sized(&inspection.steps);
            output.put_sized(&inspection.answers);
        }
    }
}

/// Reads the results of lookups up to the end of `input`; `None` if the bytes are anything else.
pub fn decode_lookups(input: &[u8]) -> Option<Vec<Lookup>> {
    let (mut cursor, mut lookups) = (Cursor(input), Vec::new());
    while !cursor.is_empty() {
        lookups.push(match cursor.u8()? {
            0 => Lookup::Miss(Missing::Absent),
            1 => Lookup::Miss(Missing::Expired),
            2 => Lookup::Miss(Missing::Flushed),
            4 => Lookup::Unknown(Unavailable::Elsewhere),
            3 => decode_hit(&mut cursor).map(|(item, usage)| Lookup::Hit(item, usage))?,
            5 => Lookup::Inspected(Box::new(Inspection {
                value_len: cursor.u64()?.try_into().ok()?,
                steps: cursor.sized()?.to_vec(),
                answers: cursor.sized()?.to_vec(),
            })),
            6 => {
                let value_len = cursor.u64()?.try_into().ok()?;
                let (item, usage) = decode_hit(&mut cursor)?;
                Lookup::Head(Box::new(Head { item, usage, value_len }))
            }
            _ => return None,
        });
    }
    Some(lookups)
}

fn encode_hit(item: &Item, usage: Usage, output: &mut Vec<u8>) {
    output.extend_from_slice(&[item.marks.to_byte(), u8::from(usage.fetched)]);
    output.put_u64(usage.idle_s);
    encode_item(item, output);
}

fn decode_hit(cursor: &mut Cursor<'_>) -> Option<(Item, Usage)> {
    let (marks, fetched) = (Marks::from_byte(cursor.u8()?)?, cursor.u8()? == 1);
    let usage = Usage { fetched, idle_s: cursor.u64()? };
    Some((Item { marks, ..decode_item(cursor)? }, usage))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::item::Deadline;

    #[test]
    fn lookups_survive_the_wire() {
        let data = Data::new(&mut Vec::new(), b"key", [b"value", &[]]);
        let (cas, marks) = (CasUnique(7), Marks::STALE);
        let item = Item { data, flags: 5, deadline: Deadline(9), cas, marks };
        let lookups = vec![
            Lookup::Miss(Missing::Absent),
            Lookup::Unknown(Unavailable::Elsewhere),
            Lookup::Hit(item, Usage { fetched: true, idle_s: 3 }),
            Lookup::Miss(Missing::Flushed),
            Lookup::Miss(Missing::Expired),
        ];
        let mut bytes = Vec::new();
        lookups.iter().for_each(|lookup| encode_lookup(lookup, &mut bytes));
        assert_eq!(decode_lookups(&bytes), Some(lookups));
        assert_eq!(decode_lookups(&[]), Some(Vec::new()));
        assert_eq!(decode_lookups(&[7]), None);
        for len in 3..bytes.len() - 2 {
            assert_eq!(decode_lookups(&bytes[..len]), None, "cut to {len} bytes");
        }
    }

    #[test]
    fn a_head_travels_without_its_value() {
        let item = |value| {
            let (data, deadline) = (Data::of(b"key", value), Deadline(9));
            Item { data, flags: 5, deadline, cas: CasUnique(7), marks: Marks::STALE }
        };
        let (usage, mut bytes) = (Usage { fetched: true, idle_s: 3 }, Vec::new());
        encode_lookup(&Lookup::Head(Box::new(Head::of(item(b"value"), usage))), &mut bytes);
        let head = Head { item: item(b""), usage, value_len: 5 };
        assert_eq!(decode_lookups(&bytes), Some(vec![Lookup::Head(Box::new(head))]));
    }
}
