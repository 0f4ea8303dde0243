//! The large hashes whose names are known to be distinct, because an edit has stored them.
//!
//! The next edit then skips the search for a repeated name, a third of its time. This is no
//! replicated state: a replica that does not know a hash gets the same result.

use std::collections::BTreeSet;

use super::Version;
use crate::HASH_FLAGS;

/// The keys of such hashes.
#[derive(Default)]
pub(crate) struct DistinctHashes(BTreeSet<Box<[u8]>>);

impl DistinctHashes {
    /// Whether no name repeats in the item under `key`, if that is a hash.
    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.0.contains(key)
    }

    /// Notes that an edit has just stored a hash of `field_count` fields.
    pub(crate) fn add(&mut self, key: &[u8], field_count: usize) {
        if FIELD_COUNT_MIN <= field_count {
            if KEYS_MAX <= self.0.len() {
                self.0.clear();
            }
            self.0.insert(key.into());
        }
    }

    /// Must be called for each version that is stored.
    #[inline]
    pub(super) fn forget(&mut self, version: &Version) {
        if version.flags == HASH_FLAGS {
            self.0.remove(version.data.key());
        }
    }
}

/// A smaller hash is searched in a microsecond.
const FIELD_COUNT_MIN: usize = 100;
/// Limits the keys to about 300 KB.
const KEYS_MAX: usize = 1024;
