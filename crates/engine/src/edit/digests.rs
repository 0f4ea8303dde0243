//! Digests of field names, by which an edit passes most fields of a hash in a few instructions.
//!
//! A collision only makes the edit index more fields, and never changes its result.

use xxhash_rust::xxh3::xxh3_64;

/// Most names are short, and take one multiplication: xxh3 would double the time of a pass.
#[inline(always)]
pub(super) fn digest(name: &[u8]) -> u64 {
    let (first, last) = match (name.first_chunk(), name.last_chunk()) {
        _ if 16 < name.len() => return long_digest(name),
        (Some(first), Some(last)) => (u64::from_le_bytes(*first), u64::from_le_bytes(*last)),
        _ => (name.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)), 0),
    };
    let product = u128::from(first ^ MIXERS[0]).wrapping_mul(u128::from(last ^ MIXERS[1]));
    #[expect(clippy::cast_possible_truncation, reason = "the two halves are folded")]
    let folded = (product >> 64 ^ product) as u64;
    folded ^ name.len() as u64
}

#[inline(never)]
fn long_digest(name: &[u8]) -> u64 {
    xxh3_64(name)
}

/// One of 64 bits, for a filter that rules most digests out.
#[inline(always)]
pub(super) fn bit_of(digest: u64) -> u64 {
    1 << (digest >> 58)
}

/// The digests of the names so far, in a table with linear probing.
pub(super) struct Seen {
    /// A part of each digest, or 0.
    slots: Vec<u32>,
    /// Keeps the total time linear, even if the names were made to collide.
    probes_left: usize,
}

impl Seen {
    pub(super) fn new(count_max: usize) -> Self {
        let len = count_max.next_power_of_two();
        Self { slots: vec![0; len], probes_left: PROBES_PER_SLOT * len }
    }

    /// Adds `digest`. False if it may have been added before.
    #[inline(always)]
    #[expect(clippy::cast_possible_truncation, reason = "the slot and its tag are parts of it")]
    pub(super) fn is_new(&mut self, digest: u64) -> bool {
        let mask = self.slots.len().wrapping_sub(1);
        let tag = digest as u32 | 1 << 31;
        let mut place = (digest >> 32) as usize & mask;
        while let Some(slot) = self.slots.get_mut(place) {
            if *slot == 0 {
                *slot = tag;
                return true;
            }
            if *slot == tag || self.probes_left == 0 {
                break;
            }
            self.probes_left -= 1;
            place = (place + 1) & mask;
        }
        false
    }
}

/// The fractional digits of the square roots of 3 and 5.
const MIXERS: [u64; 2] = [0xbb67_ae85_84ca_a73b, 0x3c6e_f372_fe94_f82b];
/// The fullest table that distinct names can make needs about two.
const PROBES_PER_SLOT: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usual_names_do_not_pass_for_repetitions() {
        for prefix in ["", "f", "field:", "user:00000", "sessionAttr:item-"] {
            let digests = (0..100_000).map(|number| digest(format!("{prefix}{number}").as_bytes()));
            let mut seen = Seen::new(150_000);
            assert!(digests.clone().all(|digest| seen.is_new(digest)), "{prefix}");
            assert!(!digests.clone().any(|digest| seen.is_new(digest)), "{prefix}");
        }
    }

    #[test]
    fn colliding_digests_use_up_the_probes() {
        let mut seen = Seen::new(100_000);
        assert!((0..100_000).take_while(|digest| seen.is_new(*digest)).count() < 2000);
    }
}
