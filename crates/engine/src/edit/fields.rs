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
//!
//! A memcached client can store a value that repeats a name. The field then has the place of its
//! first occurrence and the value of its last, and the next write stores it once.

use std::borrow::Cow;
use std::collections::BTreeMap;

use operation::Step;
use smallvec::SmallVec;

use super::digests::{Seen, bit_of, digest};
use crate::codec::{Cursor, Put};

/// The flags of a hash.
pub const HASH_FLAGS: u32 = 0xff48_5348;

/// Whether an item with these flags and this value is a hash.
#[inline]
pub fn is_hash(flags: u32, value: &[u8]) -> bool {
    flags == HASH_FLAGS && Run::of_hash(value).is_some_and(Run::is_whole)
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

/// The parts of a value, to be stored one after the other.
pub(crate) type Parts<'a> = SmallVec<Cow<'a, [u8]>, 5>;

/// The fields of a hash that is being edited. Only those that the edit names are indexed, so that
/// the others cost one pass and one copy.
#[derive(Default)]
pub(super) struct Fields<'a> {
    /// The pieces by their numbers, which count up as they are added.
    by_age: BTreeMap<usize, Piece<'a>>,
    /// The numbers of the pieces that are one field.
    numbers: BTreeMap<&'a [u8], usize>,
    /// The fields in runs.
    unnamed_count: usize,
}

enum Piece<'a> {
    Field {
        name: &'a [u8],
        value: Cow<'a, [u8]>,
    },
    /// At least one field, of which the edit names none.
    Unnamed(Run<'a>),
}

/// Fields as they are stored. Iteration ends before a malformed one.
#[derive(Clone, Copy)]
struct Run<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    /// The fields for an edit that takes no other steps than `steps`; `None` for a string.
    pub(super) fn decode(
        flags: u32,
        value: &'a [u8],
        is_distinct: bool,
        steps: impl Iterator<Item = Step<'a>>,
    ) -> Option<Self> {
        let stored = Run::of_hash(value).filter(|_| flags == HASH_FLAGS)?;
        let mut named = SmallVec::<u64, 8>::new();
        let mut sees_all = false;
        for step in steps {
            named.extend(step.field().map(digest));
            sees_all |= matches!(step, Step::Fields { .. } | Step::FieldCount)
                || step.writes() && step.field().is_some();
        }
        named.sort_unstable();
        let mut seen = (sees_all && !is_distinct).then(|| Seen::new(value.len() / FIELD_LEN_MIN));
        // Names whose digests collide are indexed without need, which changes no result.
        let filter = named.iter().fold(0, |filter, digest| filter | bit_of(*digest));
        let is_named =
            |digest| filter & bit_of(digest) != 0 && named.binary_search(&digest).is_ok();
        let mut fields = Self::default();
        let mut rest = stored;
        while !rest.0.is_empty() {
            let (unnamed, count) = match &mut seen {
                Some(seen) => rest.split_while(|digest| !is_named(digest) && seen.is_new(digest)),
                None => rest.split_while(|digest| !is_named(digest)),
            };
            if count != 0 {
                fields.by_age.insert(fields.next_number(), Piece::Unnamed(unnamed));
                fields.unnamed_count += count;
            }
            if !rest.0.is_empty() {
                let (name, value) = rest.next()?;
                if !is_named(digest(name)) {
                    return Self::index_all(stored);
                }
                fields.put(name, value.into());
            }
        }
        Some(fields)
    }

    /// The slow way, for a hash in which a name may repeat.
    fn index_all(mut stored: Run<'a>) -> Option<Self> {
        let mut fields = Self::default();
        for (name, value) in &mut stored {
            fields.put(name, value.into());
        }
        stored.0.is_empty().then_some(fields)
    }

    pub(super) fn len(&self) -> usize {
        self.numbers.len() + self.unnamed_count
    }

    /// Passes each name with its value, oldest first.
    pub(super) fn for_each(&self, mut take: impl FnMut(&[u8], &[u8])) {
        for piece in self.by_age.values() {
            match piece {
                Piece::Field { name, value } => take(name, value),
                Piece::Unnamed(run) => run.for_each(|(name, value)| take(name, value)),
            }
        }
    }

    /// The bytes to store, in parts, so that runs are not copied here.
    pub(super) fn encode(&self) -> Parts<'_> {
        let mut parts = Parts::new();
        let mut named = MAGIC.to_vec();
        for piece in self.by_age.values() {
            match piece {
                Piece::Field { name, value } => {
                    named.put_sized(name);
                    named.put_sized(value);
                }
                Piece::Unnamed(run) => {
                    parts.extend([Cow::Owned(std::mem::take(&mut named)), run.0.into()])
                }
            }
        }
        parts.push(named.into());
        parts
    }

    pub(super) fn get(&self, name: &[u8]) -> Option<&[u8]> {
        match self.by_age.get(self.numbers.get(name)?)? {
            Piece::Field { value, .. } => Some(value),
            Piece::Unnamed(_) => None,
        }
    }

    pub(super) fn put(&mut self, name: &'a [u8], value: Cow<'a, [u8]>) {
        let next = self.next_number();
        self.by_age.insert(*self.numbers.entry(name).or_insert(next), Piece::Field { name, value });
    }

    pub(super) fn remove(&mut self, name: &[u8]) {
        if let Some(number) = self.numbers.remove(name) {
            self.by_age.remove(&number);
        }
    }

    fn next_number(&self) -> usize {
        self.by_age.last_key_value().map_or(0, |(last, _)| last + 1)
    }
}

impl<'a> Run<'a> {
    /// The fields in `value`; `None` if it does not begin as a hash does.
    fn of_hash(value: &'a [u8]) -> Option<Self> {
        value.strip_prefix(MAGIC).filter(|fields| !fields.is_empty()).map(Self)
    }

    /// Splits off the first fields, for as long as `passes` is true of the digest of their name.
    /// Returns them with their number. Inlined, the loop would lose its registers.
    #[inline(never)]
    fn split_while(&mut self, mut passes: impl FnMut(u64) -> bool) -> (Self, usize) {
        let mut ahead = *self;
        let mut rest_len = self.0.len();
        let mut count = 0;
        while let Some((name, _)) = ahead.next()
            && passes(digest(name))
        {
            rest_len = ahead.0.len();
            count += 1;
        }
        let (front, rest) = self.0.split_at(self.0.len() - rest_len);
        self.0 = rest;
        (Self(front), count)
    }

    fn is_whole(mut self) -> bool {
        while self.next().is_some() {}
        self.0.is_empty()
    }
}

impl<'a> Iterator for Run<'a> {
    type Item = (&'a [u8], &'a [u8]);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let mut rest = Cursor(self.0);
        let field = (rest.sized()?, rest.sized()?);
        self.0 = rest.0;
        Some(field)
    }
}

/// The two lengths.
const FIELD_LEN_MIN: usize = 8;
const MAGIC: &[u8] = b"RCH1";
