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
//! ```

use crate::codec::{Cursor, Put};
use crate::item::Marks;
use crate::outcome::{decode_item, encode_item};
use crate::{Item, Unavailable};

/// A key to fetch for a process that has no copy of the item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wanted {
    /// The key.
    pub key: Box<[u8]>,
    /// Whether reading the item is a use of it.
    pub is_use: bool,
    /// The steps of an edit that only reads, if their answers may come in the place of the item.
    pub steps: Option<Box<[u8]>>,
}

impl Wanted {
    /// The longest [`Wanted::steps`] in bytes, for an `HMGET` of some dozen fields.
    pub const STEPS_LEN_MAX: usize = 1024;
    /// An item up to this size is sent whole, and so is one whose answers are longer.
    pub const WHOLE_LEN_MAX: usize = 16 * 1024;

    /// Asks for the whole item.
    #[inline]
    pub fn item(key: &[u8], is_use: bool) -> Self {
        Self { key: key.into(), is_use, steps: None }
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
        Lookup::Hit(item, Usage { fetched, idle_s }) => {
            output.extend_from_slice(&[3, item.marks.to_byte(), u8::from(*fetched)]);
            output.put_u64(*idle_s);
            encode_item(item, output);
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
            3 => {
                let (marks, fetched) = (Marks::from_byte(cursor.u8()?)?, cursor.u8()? == 1);
                let usage = Usage { fetched, idle_s: cursor.u64()? };
                Lookup::Hit(Item { marks, ..decode_item(&mut cursor)? }, usage)
            }
            5 => Lookup::Inspected(Box::new(Inspection {
                value_len: cursor.u64()?.try_into().ok()?,
                steps: cursor.sized()?.to_vec(),
                answers: cursor.sized()?.to_vec(),
            })),
            _ => return None,
        });
    }
    Some(lookups)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CasUnique;
    use crate::item::{Data, Deadline};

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
        assert_eq!(decode_lookups(&[6]), None);
        for len in 3..bytes.len() - 2 {
            assert_eq!(decode_lookups(&bytes[..len]), None, "cut to {len} bytes");
        }
    }
}
