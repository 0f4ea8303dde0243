//! Text requests: any bytes, in any pieces. The same bytes are also read as a server's reply.
#![no_main]

use protocol::client::Dialect;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    harness::stream::check(data, protocol::Protocol::Text);
    for dialect in [Dialect::Classic, Dialect::Meta] {
        if let Ok(Some(found)) = dialect.parse_get(data) {
            assert!(found.value_len <= Some(1 << 30));
        }
    }
});
