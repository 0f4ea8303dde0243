//! Memory that is reserved for keys with a prefix: the option `--reserve`.
//!
//! ```text
//! count u32, then for each reserve, by prefix: bytes u64, prefix_len u32, prefix
//! ```

use std::collections::BTreeMap;

use crate::KEY_LEN_MAX;
use crate::codec::{Cursor, Put};

/// Prefixes with their reserved bytes. A key belongs to the longest prefix that it starts with.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reserves(Vec<(Vec<u8>, u64)>);

/// The use of one reserve; equal on every replica at the same applied index.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReserveStats {
    /// The prefix of the keys.
    pub prefix: Vec<u8>,
    /// The bytes in force, which are fewer than configured if all reserves exceed the memory limit.
    pub reserved: u64,
    /// Accounted bytes of the items.
    pub bytes: u64,
    /// Items held.
    pub items: u64,
    /// Items evicted since the prefix was reserved.
    pub evictions: u64,
}

impl Reserves {
    /// The maximum number of prefixes. Each write compares its key with all of them.
    pub const COUNT_MAX: usize = 8;

    /// `None` if there are too many prefixes, or one is empty or longer than a key.
    pub fn new(by_prefix: BTreeMap<Vec<u8>, u64>) -> Option<Self> {
        let are_keys = by_prefix.keys().all(|prefix| (1..=KEY_LEN_MAX).contains(&prefix.len()));
        (are_keys && by_prefix.len() <= Self::COUNT_MAX)
            .then(|| Self(by_prefix.into_iter().collect()))
    }

    /// The prefixes in ascending order, with their bytes.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], u64)> {
        self.0.iter().map(|(prefix, bytes)| (prefix.as_slice(), *bytes))
    }

    /// The bytes for [`Command::Reserve`](crate::Command::Reserve); never empty.
    pub fn encode(&self) -> Vec<u8> {
        let mut output = Vec::new();
        output.put_len(self.0.len());
        for (prefix, bytes) in self.iter() {
            output.put_u64(bytes);
            output.put_sized(prefix);
        }
        output
    }

    /// The inverse of [`Reserves::encode`]; `None` for any other bytes.
    pub fn decode(encoded: &[u8]) -> Option<Self> {
        let by_prefix = Cursor(encoded).list(|cursor| {
            let bytes = cursor.u64()?;
            Some((cursor.sized()?.to_vec(), bytes))
        })?;
        Self::new(by_prefix).filter(|reserves| reserves.encode() == encoded)
    }

    /// The number of the key's reserve, from 1; 0 if the key has none.
    #[inline]
    pub(crate) fn group_of(&self, key: &[u8]) -> u8 {
        // A prefix sorts after its own prefixes, so the last match is the longest.
        let found = self.0.iter().rposition(|(prefix, _)| key.starts_with(prefix));
        found.and_then(|index| u8::try_from(index + 1).ok()).unwrap_or(0)
    }

    /// The bytes in force for a group. Reserves that together exceed `limit` shrink in proportion.
    pub(crate) fn bytes_of(&self, group: u8, limit: u64) -> u64 {
        let Some((_, bytes)) = self.0.get(usize::from(group).wrapping_sub(1)) else { return 0 };
        let sum: u128 = self.iter().map(|(_, bytes)| u128::from(bytes)).sum();
        if sum <= limit.into() {
            return *bytes;
        }
        u64::try_from(u128::from(*bytes) * u128::from(limit) / sum).unwrap_or(limit)
    }
}
