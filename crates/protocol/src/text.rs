//! The classic text protocol: lines, and a data block behind some of them.
//!
//! The rules are memcached 1.6.18's, including where it is lenient: leading spaces, a bare line
//! feed, numbers as `strtol` reads them, and tokens too many where it does not count them.
//! Deliberately different:
//!
//! - A NUL byte is a byte like any other (as in 1.6.45); it does not end the line, so that a key
//!   is never mistaken for its own beginning.
//! - A `<bytes>` beyond 32 bits is refused; it does not wrap to another length.
//! - `gat` and `gats` lines may be as long as `get` lines.

mod admin;
mod arguments;
pub(crate) mod auth;
mod meta;
mod number;

use memchr::memchr;

use operation::{
    Arithmetic, CasUnique, Delete, Direction, Expiry, KEY_LEN_MAX, Store, StoreMode, item_len,
};

use self::arguments::Arguments;
use self::meta::Width;
use self::number::{parse_i32, parse_i64, parse_u32, parse_u64};
use crate::step::Step;
use crate::words::{Words, without_cr};
use crate::{
    Admin, Compat, GET_LINE_LEN_MAX, Keys, LINE_LEN_MAX, Limits, ProtocolError, ReplyTo, Request,
    TextReply,
};

/// Parses one request. The first `scanned` bytes of `input` are known to hold no line end.
pub(crate) fn parse<'a>(input: &'a [u8], scanned: usize, limits: &Limits) -> Step<'a> {
    let fresh = input.get(scanned..).unwrap_or_default();
    let Some(line_end) = memchr(b'\n', fresh).map(|at| scanned + at) else {
        let fits = input.len() <= LINE_LEN_MAX
            || (input.len() <= GET_LINE_LEN_MAX && starts_like_get(input));
        return if fits {
            Step::More { needed: input.len() + 1, scanned: input.len() }
        } else {
            too_long(input, input.len())
        };
    };
    if GET_LINE_LEN_MAX < line_end {
        return too_long(input, line_end + 1);
    }
    let (line, block) = input.split_at(line_end);
    let block = block.get(1..).unwrap_or_default();
    CommandLine { line: without_cr(line), consumed: line_end + 1, block, limits }.parse()
}

/// Refuses a line of which `len` bytes have arrived.
fn too_long(input: &[u8], len: usize) -> Step<'static> {
    if starts_like_get(input) {
        Step::refused(ProtocolError::GetLineTooLong, ReplyTo::Text(REPLY), len)
    } else {
        Step::fatal(ProtocolError::LineTooLong, ReplyTo::Text(REPLY), len)
    }
}

/// Drops more of a line that has got its error already.
pub(crate) fn skip_line(input: &[u8]) -> Step<'static> {
    let len = memchr(b'\n', input).map_or(input.len(), |end| end + 1);
    Step::refused(ProtocolError::GetLineTooLong, ReplyTo::Text(NOREPLY), len)
}

/// Whether `input` begins like a line with many keys, which may exceed `LINE_LEN_MAX`.
fn starts_like_get(input: &[u8]) -> bool {
    let spaces = input.iter().take_while(|byte| **byte == b' ').count();
    let command = input.get(spaces..).unwrap_or_default();
    let prefixes: [&[u8]; 5] = [b"get ", b"gets ", b"gat ", b"gats ", b"ended "];
    spaces <= LEADING_SPACES_MAX && prefixes.iter().any(|prefix| command.starts_with(prefix))
}

/// One command line, and the input after it.
struct CommandLine<'a, 'l> {
    line: &'a [u8],
    /// Bytes of the line with its end.
    consumed: usize,
    /// Bytes that have arrived after the line.
    block: &'a [u8],
    limits: &'l Limits,
}

impl<'a> CommandLine<'a, '_> {
    fn parse(&self) -> Step<'a> {
        let mut words = Words::new(self.line);
        let name = words.next().unwrap_or_default();
        // The most frequent commands come first.
        match name {
            b"get" | b"bget" => return self.get(words, false),
            b"gets" => return self.get(words, true),
            [b'm', letter] => return self.meta(*letter, words, Width::Memcached),
            [b'x', letter @ (b'd' | b'g' | b'n' | b's')] => {
                return self.meta(*letter, words, Width::Full);
            }
            _ => {}
        }
        let arguments = Arguments::new(&words);
        let reply = arguments.reply();
        match (name, arguments.count()) {
            (b"set", 4 | 5) => self.store(StoreMode::Set, false, &arguments),
            (b"add", 4 | 5) => self.store(StoreMode::Add, false, &arguments),
            (b"announce", 1) => self.answer(admin::announce(&arguments), REPLY),
            (b"append", 4 | 5) => self.store(StoreMode::Append, false, &arguments),
            (b"backup_done", 0) => self.done(Request::Admin(Admin::BackupDone), REPLY),
            (b"cache_memlimit", 1 | 2) => self.answer(admin::cache_memlimit(&arguments), reply),
            (b"cas", 5 | 6) => self.store(StoreMode::Set, true, &arguments),
            (b"cas", 4) if self.limits.compat == Compat::V1_6_45 => {
                self.store_without_cas(&arguments)
            }
            (b"decr", 2 | 3) => self.answer(arithmetic(Direction::Decrement, &arguments), reply),
            (b"delete", 1..=3) => self.delete(&arguments),
            (b"ended", _) => self.answer(admin::ended(words), REPLY),
            (b"flush_all", 0..=2) => self.answer(flush_all(&arguments), reply),
            (b"gat", _) => self.get_and_touch(words, false),
            (b"gats", _) => self.get_and_touch(words, true),
            (b"incr", 2 | 3) => self.answer(arithmetic(Direction::Increment, &arguments), reply),
            (b"lru", 2..) => self.answer(admin::lru(&arguments), reply),
            (b"lru_crawler", _) => self.answer(admin::lru_crawler(&arguments), REPLY),
            (b"prepend", 4 | 5) => self.store(StoreMode::Prepend, false, &arguments),
            // `noreply`, because the answer to a text `quit` is the end of the connection.
            (b"quit", _) => self.done(Request::Admin(Admin::Quit), NOREPLY),
            (b"refresh_certs", _) => self.done(Request::RefreshCerts, reply),
            (b"replace", 4 | 5) => self.store(StoreMode::Replace, false, &arguments),
            (b"shutdown", _) => self.done(admin::shutdown(&arguments), REPLY),
            (b"slabs", _) => self.slabs(&arguments),
            (b"stats", _) => self.answer(admin::stats(&arguments), REPLY),
            (b"touch", 2 | 3) => self.answer(touch(&arguments), reply),
            (b"verbosity", 1 | 2) => self.answer(admin::verbosity(&arguments), reply),
            (b"version", _) => self.done(Request::Admin(Admin::Version), REPLY),
            (b"watch", _) => self.done(Request::Watch { topics: admin::watched(words) }, REPLY),
            (b"" | b"\r", _) if self.limits.compat == Compat::V1_6_45 => {
                self.refused(ProtocolError::BadFormat, REPLY)
            }
            _ => self.unknown(name),
        }
    }

    fn get(&self, words: Words<'a>, with_cas: bool) -> Step<'a> {
        let keys = Keys::words(words);
        // Check all keys first, because an error cannot follow a reply that has begun.
        let mut longest = None;
        for key in keys.clone() {
            longest = longest.max(Some(key.len()));
        }
        match longest {
            None => self.refused(ProtocolError::UnknownCommand, REPLY),
            Some(KEY_TOO_LONG..) => self.refused(ProtocolError::BadFormat, REPLY),
            Some(_) => self.done(Request::Get { keys }, TextReply { noreply: false, with_cas }),
        }
    }

    fn get_and_touch(&self, mut words: Words<'a>, with_cas: bool) -> Step<'a> {
        let Some(exptime) = words.next() else {
            return self.refused(ProtocolError::UnknownCommand, REPLY);
        };
        let expiry = match expiry(exptime) {
            Ok(expiry) => expiry,
            Err(error) => return self.refused(error, REPLY),
        };
        let keys = Keys::words(words);
        if keys.clone().any(|key| KEY_LEN_MAX < key.len()) {
            return self.refused(ProtocolError::BadFormat, REPLY);
        }
        self.done(Request::GetAndTouch { expiry, keys }, TextReply { noreply: false, with_cas })
    }

    fn store(&self, mode: StoreMode, with_cas: bool, arguments: &Arguments<'a>) -> Step<'a> {
        let reply = arguments.reply();
        let words = (
            arguments.key(),
            parse_u32(arguments.get(1)),
            parse_i32(arguments.get(2)),
            parse_i64(arguments.get(3)).and_then(|len| usize::try_from(len).ok()),
            if with_cas { parse_u64(arguments.get(4)).map(Some) } else { Some(None) },
        );
        // Drop only the line, because the length in a bad line cannot be trusted; the block is then
        // parsed as commands. 1.6.18 does so for each of these errors.
        let (Ok(key), Some(flags), Some(exptime), Some(value_len @ ..=VALUE_LEN_MAX), Some(cas)) =
            words
        else {
            return self.refused(ProtocolError::BadFormat, reply);
        };
        let consumed = self.consumed.saturating_add(value_len).saturating_add(2);
        if self.limits.item_len_max < item_len(key.len(), flags, value_len as u64) {
            let delete = (mode == StoreMode::Set && !with_cas).then_some(key);
            return Step::too_large(ReplyTo::Text(reply), consumed, delete, false);
        }
        let (expiry, cas) = (Expiry::from_exptime(exptime.into()), cas.map(CasUnique));
        let store = Store { mode, key, flags, expiry, cas, ..Store::default() };
        self.with_block(value_len, ReplyTo::Text(reply), store)
    }

    /// Refuses a `cas` that lacks its cas unique, and drops the block if the length is valid.
    fn store_without_cas(&self, arguments: &Arguments<'a>) -> Step<'a> {
        let value_len = parse_i64(arguments.get(3)).and_then(|len| usize::try_from(len).ok());
        let block_len = match value_len {
            Some(value_len @ ..=VALUE_LEN_MAX) => value_len + 2,
            _ => 0,
        };
        let consumed = self.consumed.saturating_add(block_len);
        Step::refused(ProtocolError::BadFormat, ReplyTo::Text(REPLY), consumed)
    }

    /// The request with the value that follows the line.
    fn with_block(&self, value_len: usize, reply_to: ReplyTo, store: Store<'a>) -> Step<'a> {
        let consumed = self.consumed.saturating_add(value_len).saturating_add(2);
        // Wait for the whole block, because an error consumes as many bytes as a success.
        let Some((value, [cr, lf, ..])) = self.block.split_at_checked(value_len) else {
            return Step::More { needed: consumed, scanned: 0 };
        };
        if [*cr, *lf] != *b"\r\n" {
            return Step::refused(ProtocolError::BadDataChunk, reply_to, consumed);
        }
        Step::request(Request::Store(Store { value, ..store }), reply_to, consumed)
    }

    fn delete(&self, arguments: &Arguments<'a>) -> Step<'a> {
        let reply = arguments.reply();
        // memcached accepts its obsolete hold time after the key only if the time is 0.
        let hold_is_zero = arguments.get(1) == b"0";
        let reply = match (arguments.count(), hold_is_zero, reply.noreply) {
            // The only word is the key, even if it is "noreply".
            (1, _, _) => REPLY,
            (2, true, _) | (2, _, true) | (3, true, true) => reply,
            _ => return self.refused(ProtocolError::BadDelete, reply),
        };
        let delete = arguments.key().map(|key| Delete { key, ..Delete::default() });
        self.answer(delete.map(Request::Delete), reply)
    }

    /// The connection of a browser is closed, because a web page may use it; other clients get an
    /// error.
    fn unknown(&self, name: &[u8]) -> Step<'a> {
        let ours = match name {
            [] | [_] => true,
            [b'a' | b'c' | b'd' | b'g' | b'i' | b's' | b't', ..] | [b'm', _] => true,
            b"flush_all" | b"prepend" | b"replace" | b"verbosity" => true,
            [_, ..] => false,
        };
        // memcached looks at the last of the tokens it counts.
        let last = Words::new(self.line).take(TOKENS_MAX).last().unwrap_or_default();
        if !ours && last.starts_with(b"HTTP/") {
            return Step::hang_up(self.consumed);
        }
        self.refused(ProtocolError::UnknownCommand, REPLY)
    }

    fn answer(&self, request: RequestResult<'a>, reply: TextReply) -> Step<'a> {
        match request {
            Ok(request) => self.done(request, reply),
            Err(error) => self.refused(error, reply),
        }
    }

    fn done(&self, request: Request<'a>, reply: TextReply) -> Step<'a> {
        Step::request(request, ReplyTo::Text(reply), self.consumed)
    }

    fn refused(&self, error: ProtocolError, reply: TextReply) -> Step<'a> {
        Step::refused(error, ReplyTo::Text(reply), self.consumed)
    }
}

/// A request, or the error in its arguments.
type RequestResult<'a> = Result<Request<'a>, ProtocolError>;

fn arithmetic<'a>(direction: Direction, arguments: &Arguments<'a>) -> RequestResult<'a> {
    let key = arguments.key()?;
    let delta = parse_u64(arguments.get(1)).ok_or(ProtocolError::BadDelta)?;
    Ok(Request::Arithmetic(Arithmetic { direction, key, delta, ..Arithmetic::default() }))
}

fn touch<'a>(arguments: &Arguments<'a>) -> RequestResult<'a> {
    Ok(Request::Touch { key: arguments.key()?, expiry: expiry(arguments.get(1))? })
}

fn flush_all<'a>(arguments: &Arguments<'a>) -> RequestResult<'a> {
    let expiry = match (arguments.count(), arguments.reply().noreply) {
        (0, _) | (1, true) => Expiry::Never,
        _ => expiry(arguments.get(0))?,
    };
    Ok(Request::FlushAll { expiry })
}

fn expiry(exptime: &[u8]) -> Result<Expiry, ProtocolError> {
    let exptime = parse_i32(exptime).ok_or(ProtocolError::BadExptime)?;
    Ok(Expiry::from_exptime(exptime.into()))
}

const REPLY: TextReply = TextReply { noreply: false, with_cas: false };
const NOREPLY: TextReply = TextReply { noreply: true, with_cas: false };

const KEY_TOO_LONG: usize = KEY_LEN_MAX + 1;
/// The largest length that still fits memcached's int with the block's CRLF.
const VALUE_LEN_MAX: usize = i32::MAX as usize - 2;
const LEADING_SPACES_MAX: usize = 100;
/// Tokens of a line that memcached counts.
const TOKENS_MAX: usize = 23;

#[cfg(test)]
mod tests;
