//! The part of the Redis protocol (RESP) that session stores use.
//!
//! `frame` finds the end of a request, and `command` gives the request its meaning. A command that
//! memcached has too becomes the same [`Request`]; the others are a [`RespRequest`]. `edit` and
//! `script` turn commands into steps that the engine runs atomically.
//!
//! # Source
//!
//! The Redis serialization protocol specification, and the command reference of Redis 7.0. For
//! `DELEX`, Redis 8.4; for `DELIFEQ`, Valkey 9.

mod command;
mod edit;
mod error;
mod frame;
mod inline;
mod pattern;
mod scan;
mod script;

use operation::{Database, KEY_LEN_MAX, Store, item_len};

pub use self::edit::Edit;
pub use self::error::{RespError, RespName};
pub use self::frame::{Arguments, ArgumentsLeft};
use self::frame::{Frame, Header};
pub use self::scan::{Scan, ScanForm};
pub use self::script::Extension;
use crate::step::{AuthState, Step};
use crate::{
    Limits, ProtocolError, RESP_REQUEST_EXTRA_LEN, ReplyTo, Request, RespReply, RespVersion,
};

/// A Redis command that memcached does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RespRequest<'a> {
    /// `DEL` and `UNLINK` of several keys.
    DeleteAll(Arguments<'a>),
    /// `DELIFEQ` and `DELEX IFEQ`.
    DeleteIfEqual {
        /// The item's key.
        key: &'a [u8],
        /// The value that the item must have.
        value: &'a [u8],
    },
    /// `DISCARD`.
    Discard,
    /// `ECHO`, `PING` with a message, and `SCRIPT LOAD` with the digest.
    Echo(&'a [u8]),
    /// A command on a hash or a counter, a script, or an option that memcached lacks.
    Edit(Edit<'a>),
    /// `EXEC`.
    Exec,
    /// `FLUSHDB`.
    FlushDatabase,
    /// `EXISTS`.
    Exists(Arguments<'a>),
    /// A script that adds to the TTL of a lock.
    Extend(Extension<'a>),
    /// `MGET`.
    GetAll(Arguments<'a>),
    /// `HELLO`.
    Hello {
        /// The version of this reply and of all later ones, unless the login fails.
        version: RespVersion,
        /// User and password.
        login: Option<(&'a [u8], &'a [u8])>,
    },
    /// `INFO`, with the names of sections.
    Info(Arguments<'a>),
    /// `MULTI`.
    Multi,
    /// `PERSIST`, with the item's key.
    Persist(&'a [u8]),
    /// `PING` without a message.
    Ping,
    /// `RENAME`.
    Rename {
        /// The item's key.
        key: &'a [u8],
        /// Its new key.
        to: &'a [u8],
    },
    /// `SCAN`, `KEYS` and `DBSIZE`.
    Scan(Scan<'a>),
    /// `SCRIPT EXISTS`, with digests for [`RespRequest::knows_script`].
    ScriptsExist(Arguments<'a>),
    /// `SELECT`.
    Select(Database),
    /// `TTL` and `PTTL`.
    Ttl {
        /// The item's key.
        key: &'a [u8],
        /// The unit of the reply: 1 or 1000.
        unit_ms: u64,
    },
    /// `UNWATCH`.
    Unwatch,
}

impl RespRequest<'_> {
    /// Whether the script with this digest can be run.
    pub fn knows_script(digest: &[u8]) -> bool {
        script::find(digest, true).is_ok()
    }
}

/// The state of a Redis connection between two calls of the parser.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RespParser {
    pub(crate) version: RespVersion,
    pub(crate) database: Database,
    /// The arguments that follow the scanned part of a partial request.
    missing_count: usize,
    /// The arguments of a request over a limit that have yet to be dropped.
    skipped_count: usize,
    /// Replaces `skipped_count` when the last refusal has been answered. A request may be parsed
    /// several times before that, and must get the same refusal each time.
    skipped_next: usize,
}

impl RespParser {
    /// Parses the front of `input`, whose first `scanned` bytes are whole arguments.
    pub(crate) fn parse<'a>(
        &mut self,
        input: &'a [u8],
        scanned: usize,
        limits: &Limits,
        auth: AuthState,
    ) -> Step<'a> {
        self.skipped_next = self.skipped_count;
        if self.skipped_count != 0 {
            return self.skip_argument(input);
        }
        let is_open = auth == AuthState::Open;
        let item_len_max = usize::try_from(limits.item_len_max).unwrap_or(usize::MAX);
        let (argument_len_max, len_max) = if is_open {
            (item_len_max, item_len_max.saturating_add(RESP_REQUEST_EXTRA_LEN))
        } else {
            (LOGIN_LEN_MAX, LOGIN_LEN_MAX)
        };
        let stored_len = |key: &[u8]| key.len() + KEY_LEN_MAX - self.database.key_len_max();
        match frame::scan(input, (scanned, self.missing_count), argument_len_max, len_max) {
            Frame::Whole(arguments, len) => match self.request(arguments, is_open) {
                // The engine would refuse the item too, but would delete the old one.
                Ok((Request::Store(Store { key, value, .. }), _))
                    if limits.item_len_max < item_len(stored_len(key), 0, value.len() as u64) =>
                {
                    self.refuse(RespError::TooLarge, len)
                }
                Ok((request, is_counted)) => {
                    let reply = RespReply { version: self.version, is_counted };
                    Step::request(request, ReplyTo::Resp(reply), len)
                }
                Err(error) => self.refuse(error, len),
            },
            Frame::Partial { needed, scanned, missing_count } => {
                self.missing_count = missing_count;
                Step::More { needed, scanned }
            }
            Frame::Refused { error, consumed, rest_count } => {
                self.skipped_next = rest_count;
                let is_hidden = !is_open
                    && matches!(
                        error,
                        RespError::TooLarge | RespError::TooManyArguments | RespError::InlineEscape
                    );
                self.refuse(if is_hidden { RespError::AuthRequired } else { error }, consumed)
            }
        }
    }

    /// Goes on behind the request that was refused last.
    pub(crate) fn pass_refusal(&mut self) {
        self.skipped_count = self.skipped_next;
    }

    /// Whether an earlier refusal decides what happens to the next bytes.
    pub(crate) fn is_in_aftermath(&self) -> bool {
        self.skipped_count != 0
    }

    #[inline]
    fn request<'a>(&self, mut arguments: Arguments<'a>, is_open: bool) -> command::Parsed<'a> {
        let word = arguments.next().unwrap_or_default();
        let mut buffer = [0; command::KEYWORD_LEN_MAX];
        let name = command::keyword(word, &mut buffer);
        if !is_open && !matches!(name, b"AUTH" | b"HELLO" | b"QUIT") {
            return Err(RespError::AuthRequired);
        }
        let command = command::Command { word, arguments, database: self.database };
        command::parse(name, command, self.version)
    }

    fn skip_argument(&mut self, input: &[u8]) -> Step<'static> {
        match frame::header(input, b'$') {
            Header::Partial => Step::More { needed: input.len() + 1, scanned: 0 },
            Header::Invalid => self.refuse(RespError::BadFrame, 1),
            Header::Whole { number, len } => {
                self.skipped_next -= 1;
                self.refuse(RespError::Ignored, number.saturating_add(len + 2))
            }
        }
    }

    fn refuse(&self, error: RespError, consumed: usize) -> Step<'static> {
        let reply_to = ReplyTo::Resp(RespReply { version: self.version, is_counted: false });
        let refuse = if error.closes() { Step::fatal } else { Step::refused };
        refuse(ProtocolError::Resp(error), reply_to, consumed)
    }
}

/// The longest request of a client that has not logged in, in bytes.
const LOGIN_LEN_MAX: usize = 16 * 1024;

#[cfg(test)]
mod tests;
