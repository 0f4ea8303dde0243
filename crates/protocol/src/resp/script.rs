//! Recognizes the Lua scripts with which session stores release a lock.
//!
//! There is no interpreter. Each of these scripts deletes its one key if the value equals its one
//! argument, and returns the number of deleted keys.

use sha1_smol::Sha1;

/// Whether `script` is the text of an unlock script.
pub(super) fn is_unlock(script: &[u8]) -> bool {
    if SCRIPT_LEN_MAX < script.len() {
        return false;
    }
    let mut digest = [0; 40];
    let nibbles = Sha1::from(script).digest().bytes().map(|byte| [byte >> 4, byte & 15]);
    for (digit, nibble) in digest.iter_mut().zip(nibbles.as_flattened()) {
        *digit = nibble + if *nibble < 10 { b'0' } else { b'a' - 10 };
    }
    is_digest_of_unlock(&digest)
}

/// Whether `digest` is the SHA-1 of an unlock script, in hexadecimal.
pub(super) fn is_digest_of_unlock(digest: &[u8]) -> bool {
    UNLOCK_DIGESTS.iter().any(|known| known.eq_ignore_ascii_case(digest))
}

const UNLOCK_DIGESTS: [&[u8]; 2] = [
    // The session handler of phpredis.
    b"b70c2384248f88e6b75b9f89241a180f856ad852",
    // `LuaScripts::releaseLock` of Laravel.
    b"647c65a442733a1aa440f99908d249d13b4d6c4a",
];
/// No unlock script is longer, so longer scripts cost no hashing.
const SCRIPT_LEN_MAX: usize = 256;
