//! The entry to the parsers of all dialects, and their state between reads.

use operation::Database;

use crate::resp::RespParser;
use crate::step::{AuthState, Step};
use crate::{Limits, Parsed, ProtocolError, Refusal, RespVersion, binary, text};

/// Which of memcached's dialects a connection speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Protocol {
    /// 24-byte headers, magic 0x80.
    Binary,
    /// Lines of classic or meta commands.
    Text,
}

/// The parser of one connection.
///
/// The parser holds no bytes: the caller keeps all unconsumed input and passes it, from its first
/// byte, to [`parse`](Self::parse) whenever more has arrived. The parser remembers how far it has
/// scanned, so that a long request is not scanned repeatedly.
///
/// ```
/// use protocol::{Admin, Limits, Parser, Request};
///
/// let mut parser = Parser::new();
/// let input = b"delete k\r\nquit\r\n";
/// let parsed = parser.parse(input, &Limits::default()).unwrap().unwrap();
/// assert!(matches!(parsed.request, Request::Delete(delete) if delete.key == b"k"));
/// let rest = &input[parsed.consumed..];
/// assert_eq!(parser.parse(rest, &Limits::default()).unwrap().unwrap().request, Request::Admin(Admin::Quit));
/// ```
#[derive(Debug, Clone)]
pub struct Parser {
    protocol: Option<Protocol>,
    /// Set if the connection speaks the Redis protocol; `protocol` is unused then.
    resp: Option<RespParser>,
    auth: AuthState,
    /// Length below which the unconsumed input cannot hold a whole request.
    needed: usize,
    /// Bytes at the front that hold no line end; in the Redis protocol, only whole arguments.
    scanned: usize,
    /// Whether the input begins inside a line that was refused for its length.
    skips_line: bool,
}

impl Parser {
    /// A parser that detects the dialect by the first byte.
    pub fn new() -> Self {
        let auth = AuthState::Open;
        Self { protocol: None, resp: None, auth, needed: 1, scanned: 0, skips_line: false }
    }

    /// A binary parser that lets nothing through but SASL and VERSION (`-S`), until
    /// [`Parser::mark_authenticated`]; anything else is refused and closes the connection.
    pub fn with_sasl() -> Self {
        Self { auth: AuthState::SaslRequired, ..Self::with_protocol(Protocol::Binary) }
    }

    /// A text parser that lets nothing through but [`crate::Admin::Authenticate`] (`-Y`), until
    /// [`Parser::mark_authenticated`].
    pub fn with_text_auth() -> Self {
        Self { auth: AuthState::TextRequired, ..Self::with_protocol(Protocol::Text) }
    }

    /// A parser of the Redis protocol. With `needs_login`, it lets nothing through but `AUTH`,
    /// `HELLO` and `QUIT` until [`Parser::mark_authenticated`].
    pub fn with_resp(version: RespVersion, needs_login: bool) -> Self {
        let auth = if needs_login { AuthState::RespRequired } else { AuthState::Open };
        let mut parser = Self { resp: Some(RespParser::default()), auth, ..Self::new() };
        parser.set_resp_version(version);
        parser
    }

    /// The version of the Redis protocol; `None` for memcached's dialects.
    pub fn resp_version(&self) -> Option<RespVersion> {
        self.resp.map(|resp| resp.version)
    }

    /// Notes that a `HELLO` has succeeded.
    pub fn set_resp_version(&mut self, version: RespVersion) {
        self.resp.iter_mut().for_each(|resp| resp.version = version);
    }

    /// Notes that a `SELECT` has succeeded, which changes the longest key.
    pub fn set_database(&mut self, database: Database) {
        self.resp.iter_mut().for_each(|resp| resp.database = database);
    }

    /// Whether the client still has to authenticate.
    pub fn awaits_authentication(&self) -> bool {
        !matches!(self.auth, AuthState::Open | AuthState::SaslPassed)
    }

    /// Notes that the client has authenticated.
    pub fn mark_authenticated(&mut self) {
        self.auth = match self.auth {
            AuthState::SaslPassed | AuthState::SaslRequired => AuthState::SaslPassed,
            AuthState::Open | AuthState::RespRequired | AuthState::TextRequired => AuthState::Open,
        };
    }

    /// A parser for one dialect (`-B ascii`, `-B binary`).
    pub fn with_protocol(protocol: Protocol) -> Self {
        Self { protocol: Some(protocol), ..Self::new() }
    }

    /// The length that the unconsumed input must reach before `parse` can return more than
    /// `Ok(None)`. The length exceeds the scanned input by at most one item, one key and one
    /// header, so it may be used to size the buffer.
    pub fn needed(&self) -> usize {
        self.needed
    }

    /// Whether the next bytes belong to something that was refused: a line or a Redis command that
    /// is too long.
    pub fn is_inside_refusal(&self) -> bool {
        self.skips_line || self.resp.is_some_and(|resp| resp.is_in_aftermath())
    }

    /// Notes that the last refusal has been answered and its bytes are dropped. Until then, the
    /// same input gets the same refusal again.
    pub fn pass_refusal(&mut self) {
        self.resp.iter_mut().for_each(RespParser::pass_refusal);
    }

    /// Parses one request from the front of `input`, everything read and not yet consumed.
    ///
    /// - `Ok(Some(parsed))`: whole; drop [`Parsed::consumed`] bytes, then call again.
    /// - `Ok(None)`: a valid prefix; call again once more bytes have arrived behind it.
    ///
    /// # Errors
    ///
    /// The request cannot be served: delete what [`Refusal::delete`] names, answer, drop
    /// [`Refusal::consumed`] bytes (some may still have to arrive), then close, or call
    /// [`Parser::pass_refusal`] and parse again.
    pub fn parse<'a>(
        &mut self,
        input: &'a [u8],
        limits: &Limits,
    ) -> Result<Option<Parsed<'a>>, Refusal<'a>> {
        if input.len() < self.needed {
            return Ok(None);
        }
        let Some(first_byte) = input.first() else {
            return Ok(None);
        };
        let is_binary = *first_byte == binary::MAGIC_REQUEST;
        let detected = if is_binary { Protocol::Binary } else { Protocol::Text };
        let step = match (&mut self.resp, *self.protocol.get_or_insert(detected)) {
            (Some(resp), _) => resp.parse(input, self.scanned, limits, self.auth),
            (None, Protocol::Binary) => binary::parse(input, limits, self.auth),
            (None, _) if self.auth == AuthState::TextRequired => text::auth::parse(input),
            (None, _) if self.skips_line => text::skip_line(input),
            (None, Protocol::Text) => text::parse(input, self.scanned, limits),
        };
        (self.needed, self.scanned) = match step {
            Step::More { needed, scanned } => (needed, scanned),
            Step::Request(_) | Step::Refused(_) => (1, 0),
        };
        match step {
            Step::More { .. } => Ok(None),
            Step::Refused(refusal) => {
                self.skips_line = refusal.error == ProtocolError::GetLineTooLong
                    && input.get(refusal.consumed - 1) != Some(&b'\n');
                Err(refusal)
            }
            Step::Request(parsed) => Ok(Some(parsed)),
        }
    }
}

impl Default for Parser {
    fn default() -> Self {
        Self::new()
    }
}
