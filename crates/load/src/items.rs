//! The items that a server must hold. Values follow from an item's number and version, so only
//! versions are kept.

use std::ops::RangeInclusive;

use crate::dialect::Dialect;
use crate::random::Random;

/// How many items there are, and how large.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shape {
    /// Number of keys.
    pub count: usize,
    /// Bytes of a value: each item has a size of its own, [`Shape::VALUE_LEN_MIN`] at least.
    pub value_len: RangeInclusive<usize>,
    /// Seconds after which an item expires; 0: never.
    pub ttl: u32,
}

impl Shape {
    /// The shortest value in bytes: every value begins with the item's number and version.
    pub const VALUE_LEN_MIN: usize = STAMP_LEN;
}

/// The expected state of a server's items.
#[derive(Debug)]
pub struct Items {
    pub(crate) shape: Shape,
    pub(crate) dialect: Dialect,
    versions: Vec<Versions>,
    /// Random bytes from which the values are cut.
    noise: Vec<u8>,
}

/// Versions of one item, counted from 1; 0 means that there is no version.
#[derive(Debug, Clone, Copy, Default)]
struct Versions {
    sent: u32,
    acknowledged: u32,
}

impl Items {
    /// Items that have not been stored yet.
    pub fn new(shape: Shape, dialect: Dialect) -> Self {
        let mut random = Random(0);
        let noise_len = shape.value_len.end() + NOISE_STEPS;
        // Any byte may be in a value, CR and LF too: a server that scans for them is found out.
        let noise = (0..noise_len).map(|_| random.below(256).to_le_bytes()[0]).collect();
        let versions = vec![Versions::default(); shape.count];
        Self { shape, dialect, versions, noise }
    }

    /// The number and the sizes of the items.
    pub fn shape(&self) -> &Shape {
        &self.shape
    }

    /// Number of keys.
    pub fn count(&self) -> usize {
        self.shape.count
    }

    /// The next version of an item, which is about to be sent.
    pub(crate) fn next_version(&mut self, index: usize) -> u32 {
        let Some(versions) = self.versions.get_mut(index) else { return 0 };
        versions.sent += 1;
        versions.sent
    }

    /// Records that the server has acknowledged `version`.
    pub(crate) fn acknowledge(&mut self, index: usize, version: u32) {
        if let Some(versions) = self.versions.get_mut(index) {
            versions.acknowledged = versions.acknowledged.max(version);
        }
    }

    /// The oldest version that a get may find from now on; 0 allows a miss.
    pub(crate) fn acknowledged(&self, index: usize) -> u32 {
        self.versions.get(index).map_or(0, |versions| versions.acknowledged)
    }

    pub(crate) fn append_value(&self, index: usize, version: u32, out: &mut Vec<u8>) {
        out.extend_from_slice(&stamp(index, version));
        out.extend_from_slice(self.rest(index));
    }

    /// The version in `value`; `None` if `value` was never sent for this item.
    pub(crate) fn version(&self, index: usize, value: &[u8]) -> Option<u32> {
        let (stamped, rest) = value.split_first_chunk::<STAMP_LEN>()?;
        let [.., v0, v1, v2, v3] = *stamped;
        let version = u32::from_be_bytes([v0, v1, v2, v3]);
        let sent = self.versions.get(index)?.sent;
        let is_right =
            *stamped == stamp(index, version) && rest == self.rest(index) && version <= sent;
        is_right.then_some(version)
    }

    /// Bytes of the item's value.
    pub(crate) fn value_len(&self, index: usize) -> usize {
        let (least, most) = (*self.shape.value_len.start(), *self.shape.value_len.end());
        least + Random(index as u64).below(most - least + 1)
    }

    fn rest(&self, index: usize) -> &[u8] {
        let len = self.value_len(index) - STAMP_LEN;
        self.noise
            .get(index * 7919 % NOISE_STEPS..)
            .and_then(|noise| noise.get(..len))
            .unwrap_or_default()
    }
}

fn stamp(index: usize, version: u32) -> [u8; STAMP_LEN] {
    let [i0, i1, i2, i3, i4, i5, i6, i7] = (index as u64).to_be_bytes();
    let [v0, v1, v2, v3] = version.to_be_bytes();
    [i0, i1, i2, i3, i4, i5, i6, i7, v0, v1, v2, v3]
}

const STAMP_LEN: usize = 12;
/// The number of offsets into `noise`: a large prime, so that the values of neighbouring items
/// cannot be compressed together.
const NOISE_STEPS: usize = 1_048_573;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_one_version_of_one_item() {
        let shape = Shape { count: 9, value_len: 12..=200, ttl: 0 };
        let mut items = Items::new(shape, Dialect::Text);
        let version = items.next_version(3);
        let mut value = Vec::new();
        items.append_value(3, version, &mut value);
        assert_eq!((items.version(3, &value), items.version(4, &value)), (Some(1), None));
        let mut newer = Vec::new();
        items.append_value(3, 2, &mut newer);
        assert_eq!(items.version(3, &newer), None, "nobody has sent it");
        assert_eq!(items.version(3, value.split_last().unwrap().1), None);
        *value.last_mut().unwrap() ^= 1;
        assert_eq!(items.version(3, &value), None);
    }
}
