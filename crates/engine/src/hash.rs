//! The hash of a key, by which a replica finds the item.

use std::sync::OnceLock;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_secret};

use crate::key_map::{LANES, lane_of};
use crate::map_hash;

/// The low bits are the key's lane, which decides the stripe. The other bits are secret, and decide
/// the place in the stripe, on which neither snapshots nor digests depend.
pub(crate) fn hash(key: &[u8]) -> u64 {
    let secret = match SECRET.get() {
        Some(secret) => xxh3_64_with_secret(key, secret),
        None => xxh3_64(key),
    };
    secret & !u64::from(LANES - 1) | u64::from(lane_of(map_hash(key)))
}

/// Sets the secret that makes hash collisions unpredictable. Without a secret, a client could store
/// thousands of colliding keys, and each of its writes would search them all. The secret applies to
/// the whole process and must be set before the first item is stored; only the first call counts.
pub fn set_hash_secret(secret: HashSecret) {
    let _ = SECRET.set(secret);
}

/// The random bytes for [`set_hash_secret`].
pub type HashSecret = [u8; 192];

static SECRET: OnceLock<HashSecret> = OnceLock::new();

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// These keys begin with xxh3's default secret, which cancels their next 8 bytes out of the
    /// hash.
    #[test]
    fn keys_that_were_made_to_collide_do_not() {
        let hashes = |hash: &dyn Fn(&[u8]) -> u64| {
            let keys = (0..1000).map(|number| {
                let number = format!("{number:08}0123456789abcdef");
                [&b"\xb8\xfel9#\xa4K\xbe"[..], number.as_bytes()].concat()
            });
            keys.map(|key| hash(&key)).collect::<BTreeSet<_>>().len()
        };
        assert_eq!(hashes(&xxh3_64), 1, "the keys are not what they should be");
        let secret: HashSecret =
            std::array::from_fn(|at| u8::try_from(at).unwrap().wrapping_mul(89));
        assert_eq!(hashes(&|key| xxh3_64_with_secret(key, &secret)), 1000);
    }
}
