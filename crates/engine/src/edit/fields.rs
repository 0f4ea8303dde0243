//! A hash, as the value of one item.
//!
//! # Format
//!
//! ```text
//! flags  HASH_FLAGS
//! value  "RCH1", then for each of at least one field: name and value, each as len u32, bytes
//! ```
//!
//! Any other item is a string. The type is not stored elsewhere, so whatever copies flags and value
//! copies a hash: snapshots, moves, backups, and agents of earlier releases.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::codec::{Cursor, Put};

/// The flags of a hash.
pub const HASH_FLAGS: u32 = 0xff48_5348;

/// Whether an item with these flags and this value is a hash.
#[inline]
pub fn is_hash(flags: u32, value: &[u8]) -> bool {
    flags == HASH_FLAGS && for_each_field(value, &mut |_, _| ()).is_some()
}

/// The value of a hash with these names and values, of which there must be some.
pub fn hash_value<'a>(fields: impl IntoIterator<Item = (&'a [u8], &'a [u8])>) -> Vec<u8> {
    let mut encoded = MAGIC.to_vec();
    for (name, value) in fields {
        encoded.put_sized(name);
        encoded.put_sized(value);
    }
    encoded
}

/// The fields of a hash that is being edited.
#[derive(Default)]
pub(super) struct Fields<'a> {
    /// The fields by their numbers, which count up as they are added.
    by_age: BTreeMap<usize, (&'a [u8], Cow<'a, [u8]>)>,
    numbers: BTreeMap<&'a [u8], usize>,
}

impl<'a> Fields<'a> {
    /// `None` for a string.
    pub(super) fn decode(flags: u32, value: &'a [u8]) -> Option<Self> {
        let mut fields = (flags == HASH_FLAGS).then(Self::default)?;
        for_each_field(value, &mut |name, value| fields.put(name, value.into()))?;
        Some(fields)
    }

    pub(super) fn len(&self) -> usize {
        self.numbers.len()
    }

    /// Names and values, oldest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.by_age.values().map(|(name, value)| (*name, &**value))
    }

    pub(super) fn get(&self, name: &[u8]) -> Option<&[u8]> {
        Some(&self.by_age.get(self.numbers.get(name)?)?.1)
    }

    pub(super) fn put(&mut self, name: &'a [u8], value: Cow<'a, [u8]>) {
        let next = self.by_age.last_key_value().map_or(0, |(last, _)| last + 1);
        self.by_age.insert(*self.numbers.entry(name).or_insert(next), (name, value));
    }

    pub(super) fn remove(&mut self, name: &[u8]) {
        if let Some(number) = self.numbers.remove(name) {
            self.by_age.remove(&number);
        }
    }
}

/// `None` if `value` is not that of a hash.
fn for_each_field<'a>(value: &'a [u8], take: &mut dyn FnMut(&'a [u8], &'a [u8])) -> Option<()> {
    let mut rest = Cursor(value.strip_prefix(MAGIC)?);
    loop {
        take(rest.sized()?, rest.sized()?);
        if rest.is_empty() {
            return Some(());
        }
    }
}

const MAGIC: &[u8] = b"RCH1";
