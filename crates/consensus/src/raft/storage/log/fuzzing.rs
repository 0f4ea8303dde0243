//! Records of the log on disk, for the fuzz targets. Each function returns whether its record is
//! valid.
//!
//! # Panics
//!
//! If a valid record does not survive a round trip.

use bytes::Bytes;

use super::record;

/// Decodes an entry.
pub fn entry(index: u64, bytes: &[u8]) -> bool {
    let Ok(entry) = record::decode_entry(index, Bytes::copy_from_slice(bytes)) else {
        return false;
    };
    let (mut head, body) = record::encode_entry(&entry);
    head.extend_from_slice(&body);
    assert_eq!(record::decode_entry(index, head.into()).ok(), Some(entry));
    true
}

/// Decodes a vote.
pub fn vote(bytes: &[u8]) -> bool {
    let Ok(vote) = record::decode_vote(Bytes::copy_from_slice(bytes)) else { return false };
    assert_eq!(record::encode_vote(&vote), bytes);
    true
}

/// Decodes the committed log id.
pub fn log_id(bytes: &[u8]) -> bool {
    let Ok(log_id) = record::decode_log_id(Bytes::copy_from_slice(bytes)) else { return false };
    assert_eq!(record::encode_log_id(&log_id), bytes);
    true
}

/// Decodes the value of a purge point.
pub fn leader(bytes: &[u8]) -> bool {
    let Ok(leader) = record::decode_leader(Bytes::copy_from_slice(bytes)) else { return false };
    assert_eq!(record::encode_leader(&leader), bytes);
    true
}
