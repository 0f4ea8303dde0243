//! Secrets and certificates, in the forms in which people pass them.
//!
//! Input: the content of the file.
#![no_main]

use harness::allocations::{LIMIT, bounded};

libfuzzer_sys::fuzz_target!(|data: &[u8]| bounded(LIMIT, || {
    replication::fuzzing::pem(data);
}));
