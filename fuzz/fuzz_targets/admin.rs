//! The admin port, both sides: an operator's requests, and a reply to `status` and `member`.
//!
//! Input: a selector byte, then the body, the query, or the reply. Parsing HTTP is left to hyper.
#![no_main]

use harness::allocations::{LIMIT, bounded};
use raftcached::fuzzing::{admin_request, http_reply};

libfuzzer_sys::fuzz_target!(|data: &[u8]| bounded(LIMIT, || {
    let Some((kind, rest)) = data.split_first() else { return };
    match kind % 6 {
        5 => http_reply(rest),
        kind => admin_request(kind, rest),
    }
}));
