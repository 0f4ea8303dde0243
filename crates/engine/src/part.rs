//! Keys that several clusters have shared out among themselves.

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The keys that one of several clusters holds.
///
/// Agents give parts to empty clusters. A [`KeyMap`](crate::KeyMap) takes their place when keys
/// move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Part {
    /// An id that is equal for all clusters that share the keys, and for no other cluster.
    pub whole: u64,
    /// The number of this part, from 0.
    pub number: u16,
    /// The total number of parts.
    pub count: u16,
}

impl Part {
    /// Whether the key belongs to this part.
    pub fn holds(&self, key: &[u8]) -> bool {
        Self::number_of(key, self.count) == self.number
    }

    /// The part that a key belongs to, from 0.
    pub fn number_of(key: &[u8], count: u16) -> u16 {
        let number = (u128::from(map_hash(key)) * u128::from(count)) >> u64::BITS;
        u16::try_from(number).unwrap_or(u16::MAX)
    }

    /// The number `whole` for these clusters in this order.
    pub fn whole_of(clusters: impl IntoIterator<Item = u64>) -> u64 {
        xxh3_64(&clusters.into_iter().flat_map(u64::to_le_bytes).collect::<Vec<_>>())
    }

    pub(crate) fn words(&self) -> [u64; 2] {
        [self.whole, u64::from(self.number) << 16 | u64::from(self.count)]
    }
}

/// The hash by which clusters share the keys; the same in all processes and releases.
pub fn map_hash(key: &[u8]) -> u64 {
    xxh3_64_with_seed(key, SEED)
}

/// An arbitrary seed that must never change, because it decides which cluster holds a key.
const SEED: u64 = 0x5d1c_93f0_4b7e_a826;

#[cfg(test)]
mod tests {
    use super::*;

    /// Another number for any of these keys would make items disappear.
    #[test]
    fn a_key_keeps_its_part_for_ever() {
        let parts = |count| {
            ["a", "session:1", "session:2", "3F2A9C.n1", "user 7", ""]
                .map(|key| Part::number_of(key.as_bytes(), count))
        };
        assert_eq!(parts(1), [0; 6]);
        assert_eq!(parts(2), [1, 1, 0, 1, 1, 0]);
        assert_eq!(parts(5), [4, 3, 1, 2, 4, 0]);
        assert_eq!(parts(u16::MAX), [57054, 39623, 18388, 34753, 65042, 6040]);
    }

    #[test]
    fn parts_are_of_one_size() {
        let mut sizes = [0; 3];
        for key in 0..30_000 {
            sizes[usize::from(Part::number_of(format!("key {key}").as_bytes(), 3))] += 1;
        }
        assert!(sizes.iter().all(|size| (9_700..10_300).contains(size)), "{sizes:?}");
    }
}
