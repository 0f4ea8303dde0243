//! The replies of a memcached or a Redis to `import`, `backup` and `--move-from`.
//!
//! Input: a selector byte, then the replies.
#![no_main]

use harness::allocations::{LIMIT, bounded};

libfuzzer_sys::fuzz_target!(|data: &[u8]| bounded(LIMIT, || {
    if let Some((kind, replies)) = data.split_first() {
        endpoint::fuzzing::source_replies(*kind, replies);
    }
}));
