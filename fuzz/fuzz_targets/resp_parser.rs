//! Redis commands: any bytes, in any pieces, before and after a login.
#![no_main]

use protocol::{Parser, RespVersion};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    for needs_login in [false, true] {
        harness::stream::check_with(data, &|| Parser::with_resp(RespVersion::Two, needs_login));
    }
});
