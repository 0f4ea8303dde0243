//! A connection's bytes, in pieces, through the parser.

use protocol::{
    Admin, Compat, LINE_LEN_MAX, Limits, Parser, Protocol, ProtocolError, Request, RespRequest,
};

use crate::allocations::{LIMIT, bounded};
use crate::input::Input;

/// Checks invariants 1, 3 and 5 of crate `protocol`: a stream parses the same at once, byte by byte
/// and in pieces. Input: the number of pieces, a length byte for each, and the stream.
pub fn check(data: &[u8], protocol: Protocol) {
    check_with(data, &|| Parser::with_protocol(protocol));
}

/// Like [`check`], with a parser that may require authentication. No request that needs
/// authentication may pass before the client has sent the password `p`.
pub fn check_with(data: &[u8], parser: &dyn Fn() -> Parser) {
    let mut input = Input(data);
    let count = input.below(8);
    let pieces: Vec<_> = input.bytes(count).iter().map(|len| usize::from(*len) + 1).collect();
    // A longer line is invariant 3's one exception.
    let stream = input.bytes(LINE_LEN_MAX);
    let whole = events(stream, &[stream.len().max(1)], parser());
    assert_eq!(events(stream, &[1], parser()), whole, "byte by byte");
    if !pieces.is_empty() {
        assert_eq!(events(stream, &pieces, parser()), whole, "in pieces of {pieces:?}");
    }
}

/// The requests and refusals parsed from `stream`, which arrives in lengths cycling through
/// `pieces`.
fn events(stream: &[u8], pieces: &[usize], mut parser: Parser) -> Vec<String> {
    let mut events = Vec::new();
    let mut is_in = !parser.awaits_authentication();
    let (mut front, mut arrived) = (0, 0);
    for piece in pieces.iter().cycle() {
        arrived = (arrived + piece).min(stream.len());
        while let Some(input) = stream.get(front..arrived) {
            // Invariant 6: the parser does not allocate.
            match bounded(0, || parser.parse(input, &LIMITS)) {
                Ok(None) => {
                    assert!(input.len() < parser.needed(), "waits for what it has");
                    assert!(parser.needed() <= LIMIT, "asks for {}", parser.needed());
                    break;
                }
                Ok(Some(parsed)) => {
                    assert!(0 < parsed.consumed && parsed.consumed <= input.len());
                    events.push(format!("{parsed:?}"));
                    front += parsed.consumed;
                    let says = who(&parsed.request);
                    assert!(is_in || says.is_some(), "let through: {parsed:?}");
                    if says == Some(true) {
                        parser.mark_authenticated();
                        is_in = true;
                    }
                }
                Err(refusal) if refusal.close => {
                    // `consumed` is not compared, because the connection closes anyway.
                    events.push(format!("{:?} {:?}", refusal.error, refusal.reply_to));
                    return events;
                }
                Err(refusal) => {
                    assert!(0 < refusal.consumed);
                    assert_ne!(refusal.error, ProtocolError::NotMemcached);
                    events.push(format!("{refusal:?}"));
                    parser.pass_refusal();
                    front = front.saturating_add(refusal.consumed);
                }
            }
        }
        if arrived == stream.len() {
            break;
        }
    }
    // The unparsed rest is compared too.
    events.push(format!("{:?}", stream.get(front..)));
    events
}

/// Whether `request` has the right password; `None` if it is not allowed before authentication.
fn who(request: &Request<'_>) -> Option<bool> {
    match request {
        Request::Admin(Admin::Authenticate { password, .. }) => Some(*password == b"p"),
        Request::Admin(Admin::SaslAuth { data, .. } | Admin::SaslStep { data, .. }) => {
            Some(data.ends_with(b"\0p"))
        }
        Request::Resp(RespRequest::Hello { login, .. }) => {
            Some(login.is_some_and(|(_, password)| password == b"p"))
        }
        Request::Admin(Admin::Quit | Admin::SaslList | Admin::Version) => Some(false),
        _ => None,
    }
}

/// The item limit is so small that some values do not fit.
const LIMITS: Limits = Limits { item_len_max: 95, compat: Compat::V1_6_18 };
