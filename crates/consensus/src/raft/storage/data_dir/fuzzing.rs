//! The identity file, for the fuzz targets.

use super::Identity;

/// Parses an identity, and returns whether it is valid. `vouch` appends a correct checksum first.
///
/// # Panics
///
/// If a valid identity does not survive a round trip.
pub fn identity(text: &[u8], vouch: bool) -> bool {
    let mut text = text.to_vec();
    if vouch {
        let checksum = crc32fast::hash(&text);
        text.extend_from_slice(format!("checksum {checksum:08x}\n").as_bytes());
    }
    match Identity::parse(&text) {
        Ok(identity) => {
            assert_eq!(Identity::parse(identity.to_text().as_bytes()).as_ref(), Ok(&identity));
            assert!(identity.dir_name().starts_with("replica-"));
            true
        }
        Err(why) => {
            assert!(!why.is_empty());
            false
        }
    }
}
