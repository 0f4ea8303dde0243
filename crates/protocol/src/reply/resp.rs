//! Replies in the Redis protocol.
//!
//! A reply that means "no result" must not look like a miss to any client library. The prefixes of
//! errors are chosen for that: see [`crate::RespError`].

use bytes::BufMut;
use operation::Answer;

use super::text::put_number;
use crate::{ProtocolError, RespError};

/// The version of the Redis protocol, which `HELLO` changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RespVersion {
    /// RESP2, in which each connection begins.
    #[default]
    Two,
    /// RESP3, which has its own types for null, maps and text.
    Three,
}

/// How to answer a Redis command.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct RespReply {
    /// The version of the connection.
    pub version: RespVersion,
    /// Whether a store is answered with 1 or 0 (`SETNX`) instead of `OK` or null.
    pub is_counted: bool,
}

/// How the answers of a command's steps become its reply, unless a step has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// The first answer.
    First,
    /// The first answer, with this number in place of null.
    FirstOr(i8),
    /// The first answer, with 0 in place of a negative number.
    NotNegative,
    /// The first answer, which is milliseconds or negative, in seconds.
    Seconds,
    /// The last answer as a number, or -1 if the first answer is 0.
    Last,
    /// The sum of the numbers, in which a stored string counts 1.
    Sum,
    /// `OK`.
    Ok,
    /// `OK`, or null if the last answer is.
    OkOrNull,
    /// The number 1.
    One,
    /// All answers.
    Array,
    /// All answers, as names and values.
    Map,
    /// The third answer from the end, and the last.
    CountAndTtl,
    /// The first answer, as a status line.
    Status,
}

impl RespReply {
    /// The version that clients are told, by which they choose commands. A later one would make
    /// them send options that need a finished upgrade.
    pub const REDIS_VERSION: &str = "6.2.0";

    /// Appends the reply of one command of an edit.
    pub fn answers(self, shape: Shape, answers: &[Answer<'_>], out: &mut impl BufMut) {
        let number = |answer: &Answer<'_>| match answer {
            Answer::Number(number) => *number,
            Answer::Done => 1,
            Answer::Bytes(_) | Answer::End | Answer::Failed(_) | Answer::Null => 0,
        };
        match (shape, answers) {
            (_, [.., failed @ Answer::Failed(_)]) => self.answer(*failed, out),
            (Shape::Seconds, [Answer::Number(ms @ 0..)]) => {
                self.integer(ms.saturating_add(500) / 1000, out);
            }
            (Shape::Status, [Answer::Bytes(word)]) => self.status(word, out),
            (Shape::FirstOr(number), [Answer::Null]) => self.integer(number.into(), out),
            (Shape::NotNegative, [Answer::Number(..0)]) => self.integer(0, out),
            (
                Shape::First
                | Shape::FirstOr(_)
                | Shape::NotNegative
                | Shape::Seconds
                | Shape::Status,
                _,
            ) => {
                self.answer(answers.first().copied().unwrap_or(Answer::Null), out);
            }
            (Shape::Last, [Answer::Number(0), ..]) => self.integer(-1, out),
            (Shape::Last, _) => self.integer(answers.last().map_or(0, number), out),
            (Shape::Sum, _) => self.integer(answers.iter().map(number).sum(), out),
            (Shape::OkOrNull, [.., Answer::Null]) => self.null(out),
            (Shape::Ok | Shape::OkOrNull, _) => self.ok(out),
            (Shape::One, _) => self.integer(1, out),
            (Shape::CountAndTtl, [.., count, _, ttl]) => {
                self.answers(Shape::Array, &[*count, *ttl], out);
            }
            (Shape::Array | Shape::CountAndTtl | Shape::Map, _) => {
                let is_map = (shape, self.version) == (Shape::Map, RespVersion::Three);
                let (kind, width) = if is_map { (b'%', 2) } else { (b'*', 1) };
                header(kind, answers.len() / width, out);
                answers.iter().for_each(|answer| self.answer(*answer, out));
            }
        }
    }

    fn answer(self, answer: Answer<'_>, out: &mut impl BufMut) {
        match answer {
            Answer::End | Answer::Null => self.null(out),
            Answer::Done => self.ok(out),
            Answer::Number(number) => self.integer(number, out),
            Answer::Bytes(bytes) => self.bulk(bytes, out),
            Answer::Failed(error) => self.refuse(RespError::Failed(error), out),
        }
    }

    /// Appends an error.
    pub fn refuse(self, error: RespError, out: &mut impl BufMut) {
        self.error(ProtocolError::Resp(error), out);
    }

    /// Appends a number.
    pub fn integer(self, number: i64, out: &mut impl BufMut) {
        out.put_slice(b":");
        out.put_slice(itoa::Buffer::new().format(number).as_bytes());
        out.put_slice(b"\r\n");
    }

    /// Begins an array; the caller appends `count` hits or misses.
    pub fn array(self, count: usize, out: &mut impl BufMut) {
        header(b'*', count, out);
    }

    /// Appends a string of any bytes.
    pub fn bulk(self, bytes: &[u8], out: &mut impl BufMut) {
        header(b'$', bytes.len(), out);
        out.put_slice(bytes);
        out.put_slice(b"\r\n");
    }

    /// Appends a status line, such as `PONG`.
    pub fn status(self, word: &[u8], out: &mut impl BufMut) {
        [b"+", word, b"\r\n"].iter().for_each(|part| out.put_slice(part));
    }

    /// Answers `HELLO` on the connection `id`.
    pub fn hello(self, id: i64, out: &mut impl BufMut) {
        let (begin, version) = match self.version {
            RespVersion::Two => (b"*14\r\n".as_slice(), 2),
            RespVersion::Three => (b"%7\r\n".as_slice(), 3),
        };
        out.put_slice(begin);
        for word in ["server", "raftcached", "version", Self::REDIS_VERSION, "proto"] {
            self.bulk(word.as_bytes(), out);
        }
        self.integer(version, out);
        self.bulk(b"id", out);
        self.integer(id, out);
        for word in ["mode", "standalone", "role", "master", "modules"] {
            self.bulk(word.as_bytes(), out);
        }
        self.array(0, out);
    }

    /// Appends text for people, as `INFO` replies it.
    pub fn text(self, text: &str, out: &mut impl BufMut) {
        let (kind, format) = match self.version {
            RespVersion::Two => (b'$', ""),
            RespVersion::Three => (b'=', "txt:"),
        };
        let parts = [format, text];
        header(kind, parts.iter().map(|part| part.len()).sum(), out);
        parts.iter().for_each(|part| out.put_slice(part.as_bytes()));
        out.put_slice(b"\r\n");
    }

    pub(super) fn ok(self, out: &mut impl BufMut) {
        out.put_slice(b"+OK\r\n");
    }

    pub(super) fn null(self, out: &mut impl BufMut) {
        match self.version {
            RespVersion::Two => out.put_slice(b"$-1\r\n"),
            RespVersion::Three => out.put_slice(b"_\r\n"),
        }
    }

    pub(super) fn stored(self, is_stored: bool, out: &mut impl BufMut) {
        match (self.is_counted, is_stored) {
            (true, _) => self.integer(is_stored.into(), out),
            (false, true) => self.ok(out),
            (false, false) => self.null(out),
        }
    }

    #[inline]
    pub(super) fn hit_header(self, value_len: usize, out: &mut impl BufMut) {
        header(b'$', value_len, out);
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the others are mistakes in memcached's syntax"
    )]
    pub(super) fn error(self, error: ProtocolError, out: &mut impl BufMut) {
        match error {
            ProtocolError::Resp(RespError::Ignored) => {}
            ProtocolError::Resp(error) => {
                let (before, behind) = error.text().split_once("{}").unwrap_or((error.text(), ""));
                let parts = [b"-", before.as_bytes(), error.name(), behind.as_bytes(), b"\r\n"];
                parts.iter().for_each(|part| out.put_slice(part));
            }
            ProtocolError::AuthFailed => {
                self.failure("WRONGPASS", "invalid user or password", out);
            }
            ProtocolError::FlushNotAllowed => self.failure("NOPERM", "-F forbids flushing", out),
            ProtocolError::FlushRefused => {
                let why = "flushing is not allowed, to protect sessions: run raftcached delete --all \
                           with --keep-sessions, or with --end-sessions to log everybody out; its \
                           option -n selects one database";
                self.failure("NOPERM", why, out);
            }
            ProtocolError::TooLarge => self.error(ProtocolError::Resp(RespError::TooLarge), out),
            _ => self.failure("UNSUPPORTED", error.text(), out),
        }
    }

    pub(super) fn failure(self, prefix: &str, text: &str, out: &mut impl BufMut) {
        ["-", prefix, " ", text, "\r\n"].iter().for_each(|part| out.put_slice(part.as_bytes()));
    }
}

#[inline]
fn header(kind: u8, number: usize, out: &mut impl BufMut) {
    out.put_slice(&[kind]);
    put_number(number as u64, out);
    out.put_slice(b"\r\n");
}
