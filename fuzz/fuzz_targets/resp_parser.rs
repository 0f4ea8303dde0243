//! Redis commands: any bytes, in any pieces, before and after a login.
#![no_main]

use engine::UnixMillis;
use protocol::{Limits, Parser, Request, RespName, RespReply, RespRequest, RespVersion};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    for needs_login in [false, true] {
        harness::stream::check_with(data, &|| Parser::with_resp(RespVersion::Two, needs_login));
    }
    // The arguments of edits and the patterns of scans are read after the parser.
    let mut parser = Parser::with_resp(RespVersion::Two, false);
    RespName::of_command(data);
    if let Ok(Some(parsed)) = parser.parse(data, &Limits::default()) {
        if let Request::Resp(RespRequest::Scan(scan)) = parsed.request {
            scan.selects(data.split_at(data.len().min(250)).0, false);
        }
        let mut steps = Vec::new();
        let mut give = |step| engine::encode_step(step, &mut steps);
        if parsed.request.compile(RespReply::default(), &mut give).is_ok() {
            assert!(engine::inspect(None, &steps, UnixMillis(0), 1 << 30).is_some());
        }
    }
    // Any bytes as steps.
    engine::inspect(None, data, UnixMillis(0), 1 << 20);
});
