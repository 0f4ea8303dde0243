//! Parses HTTP replies, for the fuzz targets.

/// Reads the reply of a server that may be no node at all.
///
/// # Panics
///
/// If the parsed body is not a suffix of the input.
pub fn reply(bytes: &[u8]) {
    if let Ok(reply) = super::parse(bytes) {
        assert!(bytes.ends_with(&reply.body));
    }
}
