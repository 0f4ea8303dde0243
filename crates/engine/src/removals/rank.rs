//! Judges how likely an item is a session, for the counts and for the time that its record is kept.
//!
//! A wrong guess evicts nothing, so the guess is wider than the table of the session reserve.

use crate::eviction::Segment;
use crate::reserves::session_keys;

/// The claim of a record to its place, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rank {
    /// A lock, or an item that was read at most once.
    Other = 1,
    /// An item that was rewritten, touched or read twice, like a session without a prefix.
    Active = 2,
    /// A session that was read at most once, like those of bots.
    NewSession = 3,
    ActiveSession = 4,
}

impl Rank {
    #[inline(always)]
    pub(crate) fn of(key: &[u8], value_len: usize, is_session: bool, segment: Segment) -> Self {
        let is_session = is_session || segment == Segment::Lapsed;
        match (is_session, !matches!(segment, Segment::Probation | Segment::Used)) {
            (true, true) => Self::ActiveSession,
            (true, false) => Self::NewSession,
            (false, true) if !is_lock(key, value_len) => Self::Active,
            (false, _) => Self::Other,
        }
    }
}

/// Whether an item looks like a session, and not like a session's lock or companion.
#[inline]
pub fn is_session(key: &[u8], value_len: usize, is_reserved: bool) -> bool {
    is_of_sessions(key, is_reserved) && !is_lock(key, value_len)
}

/// Whether a key looks like that of a session, or of a session's lock or companion.
#[inline]
pub fn is_part_of_session(key: &[u8], is_reserved: bool) -> bool {
    is_reserved || mentions::<SESS>(key) || session_keys::is_session(key)
}

/// Whether a key looks like that of a session, or of a lock with the prefix of its session.
#[inline]
pub(crate) fn is_of_sessions(key: &[u8], is_reserved: bool) -> bool {
    is_part_of_session(key, is_reserved) && !session_keys::is_companion(key)
}

#[inline]
pub(crate) fn is_lock(key: &[u8], value_len: usize) -> bool {
    value_len <= TOKEN_LEN_MAX && mentions::<LOCK>(key)
}

/// Whether `key` contains the four lower-case letters of `WORD`, in any case.
#[inline]
fn mentions<const WORD: u32>(key: &[u8]) -> bool {
    let Some(last) = key.last_chunk() else {
        let mut padded = [0; BLOCK_LEN];
        padded.get_mut(..key.len()).into_iter().for_each(|front| front.copy_from_slice(key));
        return block_mentions::<WORD>(&padded);
    };
    let mut rest = key;
    while let Some(block) = rest.first_chunk() {
        if block_mentions::<WORD>(block) {
            return true;
        }
        rest = rest.split_at(STARTS).1;
    }
    block_mentions::<WORD>(last)
}

/// Has no branches, so that the compiler tries all starts at once.
#[inline(always)]
#[expect(clippy::indexing_slicing, reason = "a block has four bytes for each start")]
fn block_mentions<const WORD: u32>(block: &[u8; BLOCK_LEN]) -> bool {
    // A compiler that sees the loads overlap shuffles their bytes, at five times the cost.
    let (mut is_found, one) = (false, usize::from(std::hint::black_box(true)));
    for start in 0..STARTS {
        let has = |at: usize| block[start + at * one] | CASE_BIT == WORD.to_le_bytes()[at];
        is_found |= has(0) & has(1) & has(2) & has(3);
    }
    is_found
}

const SESS: u32 = u32::from_le_bytes(*b"sess");
const LOCK: u32 = u32::from_le_bytes(*b"lock");
const STARTS: usize = 16;
const BLOCK_LEN: usize = STARTS + 3;
const CASE_BIT: u8 = 0x20;
/// The longest value of a lock, in bytes.
const TOKEN_LEN_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_found_at_each_place_of_a_key() {
        for (before, after) in (0..60).flat_map(|it| (0..40).map(move |after| (it, after))) {
            let key = |word| format!("{}{word}{}", "x".repeat(before), "y".repeat(after));
            assert!(mentions::<SESS>(key("SeSs").as_bytes()), "{before} {after}");
            assert!(!mentions::<SESS>(key("ses").as_bytes()), "{before} {after}");
        }
    }
}
