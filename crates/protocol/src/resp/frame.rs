//! The framing of a request: an array of bulk strings, or a line for `inline`.
//!
//! ```text
//!   *2\r\n   $3\r\nGET\r\n   $1\r\nk\r\n
//! ```
//!
//! A general RESP decoder returns a tree once a whole value has arrived. A server with a buffer
//! budget needs more: the length that is still missing, and a refusal from the header alone.

use super::{RespError, inline};
use crate::RESP_ARGUMENTS_MAX;

/// The remaining arguments of a whole request, as an iterator over its bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Arguments<'a> {
    rest: &'a [u8],
    count: usize,
}

impl<'a> Iterator for Arguments<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        if self.count == 0 {
            return None;
        }
        // The rest of an inline command never begins with `$`.
        let Header::Whole { number, len } = header(self.rest, b'$') else {
            return self.next_inline();
        };
        let (argument, rest) = self.rest.get(len..)?.split_at_checked(number)?;
        (self.rest, self.count) = (rest.get(2..)?, self.count - 1);
        Some(argument)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

impl ExactSizeIterator for Arguments<'_> {}

/// A place among the arguments of a request, which outlives a borrow of its bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ArgumentsLeft {
    len: usize,
    count: usize,
}

impl<'a> Arguments<'a> {
    /// Only [`operation::Database::ABSENT_KEY`].
    pub(super) const ABSENT_KEY: Self = Self { rest: b"$8\r\n\0absent\0\r\n", count: 1 };

    /// The place of the next argument.
    pub fn left(&self) -> ArgumentsLeft {
        ArgumentsLeft { len: self.rest.len(), count: self.count }
    }

    /// The arguments of `request` from a place on, without a scan of the earlier ones.
    pub fn resume(request: &'a [u8], ArgumentsLeft { len, count }: ArgumentsLeft) -> Self {
        Self { rest: request.split_at(request.len().saturating_sub(len)).1, count }
    }

    #[cold]
    fn next_inline(&mut self) -> Option<&'a [u8]> {
        let (word, rest) = inline::split_word(self.rest).ok()??;
        (self.rest, self.count) = (rest, self.count - 1);
        Some(word)
    }
}

/// The first two words of the request at the front of `input`, as far as they have arrived.
pub(super) fn first_words(input: &[u8]) -> impl Iterator<Item = &[u8]> {
    let (rest, count) = match header(input, b'*') {
        Header::Whole { number, len } => (input.split_at(len).1, number),
        Header::Partial | Header::Invalid => {
            (input.split(|byte| *byte == b'\n').next().unwrap_or_default(), 2)
        }
    };
    Arguments { rest, count }.take(count.min(2))
}

/// The request at the front of the input.
pub(super) enum Frame<'a> {
    /// At least one argument, and the length of the request in bytes.
    Whole(Arguments<'a>, usize),
    /// The first `scanned` bytes are valid, and `missing_count` arguments follow them.
    Partial { needed: usize, scanned: usize, missing_count: usize },
    /// The request goes on with `rest_count` arguments behind its first `consumed` bytes.
    Refused { error: RespError, consumed: usize, rest_count: usize },
}

/// Finds the end of the request at the front of `input`. `resume` is `scanned` and `missing_count`
/// of the last [`Frame::Partial`], or begins with 0.
#[inline]
pub(super) fn scan(
    input: &[u8],
    resume: (usize, usize),
    argument_len_max: usize,
    len_max: usize,
) -> Frame<'_> {
    let refused = |error, consumed, rest_count| Frame::Refused { error, consumed, rest_count };
    let (count, first) = match (header(input, b'*'), input) {
        (Header::Whole { number: 0, len }, _) => return refused(RespError::Ignored, len, 0),
        (Header::Whole { number, len }, _) if RESP_ARGUMENTS_MAX < number => {
            return refused(RespError::TooManyArguments, len, number);
        }
        (Header::Whole { number, len }, _) => (number, len),
        (Header::Partial, _) => {
            return Frame::Partial { needed: input.len() + 1, scanned: 0, missing_count: 0 };
        }
        // `redis-cli --pipe` sends an empty line.
        (Header::Invalid, [b'\r' | b'\n', ..]) => return refused(RespError::Ignored, 1, 0),
        (Header::Invalid, [b'A'..=b'Z' | b'a'..=b'z' | b' ' | b'\t', ..]) => {
            return scan_inline(input, resume.0, len_max.min(INLINE_LEN_MAX));
        }
        (Header::Invalid, _) => return refused(RespError::BadFrame, 1, 0),
    };
    let (mut scanned, mut missing_count) = if resume.0 == 0 { (first, count) } else { resume };
    while missing_count != 0 {
        let (number, end) = match header(input.get(scanned..).unwrap_or_default(), b'$') {
            Header::Whole { number, len } => (number, number.saturating_add(scanned + len + 2)),
            Header::Partial => {
                return Frame::Partial { needed: input.len() + 1, scanned, missing_count };
            }
            Header::Invalid => return refused(RespError::BadFrame, 1, 0),
        };
        if argument_len_max < number || len_max < end {
            return refused(RespError::TooLarge, end, missing_count - 1);
        }
        match input.get(end - 2..end) {
            Some(b"\r\n") => (scanned, missing_count) = (end, missing_count - 1),
            Some(_) => return refused(RespError::BadFrame, 1, 0),
            None => return Frame::Partial { needed: end, scanned, missing_count },
        }
    }
    Frame::Whole(Arguments { rest: input.get(first..scanned).unwrap_or_default(), count }, scanned)
}

/// Finds the end of an inline command, whose first `scanned` bytes have no line end.
#[cold]
fn scan_inline(input: &[u8], scanned: usize, len_max: usize) -> Frame<'_> {
    let refused = |error, consumed| Frame::Refused { error, consumed, rest_count: 0 };
    let unscanned = input.get(scanned..input.len().min(len_max)).unwrap_or_default();
    let Some(end) = memchr::memchr(b'\n', unscanned) else {
        if len_max <= input.len() {
            return refused(RespError::BadFrame, 1);
        }
        return Frame::Partial { needed: input.len() + 1, scanned: input.len(), missing_count: 0 };
    };
    let line = input.split_at(scanned + end + 1).0;
    match inline::count_words(line) {
        Ok(0) => refused(RespError::Ignored, line.len()),
        Ok(count) => Frame::Whole(Arguments { rest: line, count }, line.len()),
        Err(error) => refused(error, line.len()),
    }
}

/// The line that announces an array or a bulk string.
pub(super) enum Header {
    /// The announced count or length, and the length of the line in bytes.
    Whole {
        number: usize,
        len: usize,
    },
    Partial,
    Invalid,
}

/// Reads a line of `kind` and a number from the front of `input`.
#[inline]
pub(super) fn header(input: &[u8], kind: u8) -> Header {
    // Most numbers are short, and each is read twice, so these cases go without a loop.
    let digit = |byte: u8| usize::from(byte - b'0');
    match *input {
        [first, ones @ b'0'..=b'9', b'\r', b'\n', ..] if first == kind => {
            Header::Whole { number: digit(ones), len: 4 }
        }
        [first, tens @ b'0'..=b'9', ones @ b'0'..=b'9', b'\r', b'\n', ..] if first == kind => {
            Header::Whole { number: 10 * digit(tens) + digit(ones), len: 5 }
        }
        _ => any_header(input, kind),
    }
}

#[inline(never)]
fn any_header(input: &[u8], kind: u8) -> Header {
    let mut rest = match input {
        [] => return Header::Partial,
        [first, rest @ ..] if *first == kind => rest,
        _ => return Header::Invalid,
    };
    let (mut number, mut digit_count) = (0, 0);
    while let [digit @ b'0'..=b'9', behind @ ..] = rest
        && digit_count < DIGITS_MAX
    {
        number = number * 10 + u64::from(digit - b'0');
        (rest, digit_count) = (behind, digit_count + 1);
    }
    match (rest, usize::try_from(number)) {
        ([b'\r', b'\n', ..], Ok(number)) if digit_count != 0 => {
            Header::Whole { number, len: digit_count + 3 }
        }
        ([] | [b'\r'], _) => Header::Partial,
        _ => Header::Invalid,
    }
}

/// As in Redis.
const INLINE_LEN_MAX: usize = 64 * 1024;
/// Enough for the largest `-I`, 1 GiB.
const DIGITS_MAX: usize = 10;
