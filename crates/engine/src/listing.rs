//! Items without their values, as dumps and `watch evictions` show them.
//!
//! # Format
//!
//! Only nodes and agents exchange pages. Numbers are little-endian.
//!
//! ```text
//! at u64, skipped u64, map (len u32, bytes; empty: none), count u32, then for each item:
//! key (len u32, bytes), is_base64 u8, flags u32, value_len u64, deadline u64 (0: none), cas u64,
//! fetched u8, idle_s u64
//! ```

use std::sync::Arc;

use futures_util::stream::BoxStream;

use crate::codec::{Cursor, Put};
use crate::key_map::lane_of;
use crate::{CasUnique, Item, KeyMap, LANES, Marks, Unavailable, UnixMillis, Usage, map_hash};

/// Pages that are made as they are asked for. An error is the last element.
pub type Listing = BoxStream<'static, Result<Page, Unavailable>>;

/// The items of a [`Listing`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Each item of these lanes that exists from the start of the listing to its end. An item
    /// appears twice if it moves to another cluster meanwhile, or if the listing goes on at another
    /// replica.
    Items(Lanes),
    /// The items that are evicted from now on. The listing has no end.
    Evictions,
}

/// A range of lanes. A key has the same lane in every process, so a listing of all items can be
/// continued anywhere.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lanes {
    /// The first lane.
    pub start: u32,
    /// The lane behind the last one.
    pub end: u32,
}

impl Lanes {
    /// The lanes of all keys.
    pub const ALL: Self = Self { start: 0, end: LANES };
    /// The lanes of one stripe. A replica lists fewer lanes no faster.
    pub const STEP: u32 = 16;

    /// Whether `key` is in one of these lanes.
    pub fn has(self, key: &[u8]) -> bool {
        self == Self::ALL || (self.start..self.end).contains(&lane_of(map_hash(key)))
    }
}

/// Some items of one cluster. The first page of each replica is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Page {
    /// The cluster time to which the deadlines refer.
    pub at: UnixMillis,
    /// The evictions that were dropped before this page, because the reader was too slow.
    pub skipped: u64,
    /// The cluster's map of the keys after the items were collected.
    pub map: Option<Arc<KeyMap>>,
    /// The items, in no particular order.
    pub items: Vec<Listed>,
}

/// An item without its value.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those of an `Item`")]
pub struct Listed {
    pub key: Box<[u8]>,
    pub is_base64: bool,
    pub flags: u32,
    pub value_len: u64,
    pub deadline: Option<UnixMillis>,
    pub cas: CasUnique,
    pub usage: Usage,
}

impl Listed {
    /// Describes `item`.
    pub fn new(item: &Item, usage: Usage) -> Self {
        Self {
            key: item.key().into(),
            is_base64: item.marks().has(Marks::BASE64),
            flags: item.flags(),
            value_len: item.value().len() as u64,
            deadline: item.deadline(),
            cas: item.cas_unique(),
            usage,
        }
    }

    fn encode(&self, output: &mut Vec<u8>) {
        output.put_sized(&self.key);
        output.push(self.is_base64.into());
        output.put_u32(self.flags);
        for word in [self.value_len, self.deadline.unwrap_or_default().0, self.cas.0] {
            output.put_u64(word);
        }
        output.push(self.usage.fetched.into());
        output.put_u64(self.usage.idle_s);
    }

    fn decode(cursor: &mut Cursor<'_>) -> Option<Self> {
        Some(Self {
            key: cursor.sized()?.into(),
            is_base64: cursor.bool()?,
            flags: cursor.u32()?,
            value_len: cursor.u64()?,
            deadline: Some(UnixMillis(cursor.u64()?)).filter(|deadline| deadline.0 != 0),
            cas: CasUnique(cursor.u64()?),
            usage: Usage { fetched: cursor.bool()?, idle_s: cursor.u64()? },
        })
    }
}

impl Page {
    /// A page is full with this many items. The last stripe may add more.
    pub const ITEMS_MAX: usize = 512;

    /// The bytes that [`Page::decode`] reads.
    pub fn encode(&self) -> Vec<u8> {
        let mut output = Vec::new();
        output.put_u64(self.at.0);
        output.put_u64(self.skipped);
        output.put_sized(&self.map.as_ref().map(|map| map.encode()).unwrap_or_default());
        output.put_len(self.items.len());
        self.items.iter().for_each(|item| item.encode(&mut output));
        output
    }

    /// `None` if the bytes are not a page.
    pub fn decode(input: &[u8]) -> Option<Self> {
        let cursor = &mut Cursor(input);
        let (at, skipped) = (UnixMillis(cursor.u64()?), cursor.u64()?);
        let map = match cursor.sized()? {
            [] => None,
            map => Some(Arc::new(KeyMap::decode(map)?)),
        };
        let items = cursor.list(Listed::decode)?;
        cursor.is_empty().then_some(Self { at, skipped, map, items })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::holder;

    #[test]
    fn a_page_survives_the_wire() {
        let item = Listed {
            key: b"a key"[..].into(),
            is_base64: true,
            flags: 3,
            value_len: 4,
            deadline: Some(UnixMillis(5)),
            cas: CasUnique(6),
            usage: Usage { fetched: true, idle_s: 7 },
        };
        let items = vec![Listed { deadline: None, ..item.clone() }, item];
        let map = Some(Arc::new(KeyMap::new(1, vec![holder(8)])));
        for page in [Page { at: UnixMillis(1), skipped: 2, map, items }, Page::default()] {
            let bytes = page.encode();
            assert!((0..bytes.len()).all(|len| Page::decode(&bytes[..len]).is_none()));
            assert_eq!(Page::decode(&bytes), Some(page));
        }
    }
}
