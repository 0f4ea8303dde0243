//! Replies in the Redis protocol.
//!
//! A reply that means "no result" must not look like a miss to any client library. The prefixes of
//! errors are chosen for that: see [`crate::RespError`].

use bytes::BufMut;

use super::text::put_number;
use crate::{ProtocolError, RespError};

/// The version of the Redis protocol, which `HELLO` changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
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

impl RespReply {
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

    /// Answers `PING`.
    pub fn pong(self, out: &mut impl BufMut) {
        out.put_slice(b"+PONG\r\n");
    }

    /// Answers `HELLO` on the connection `id`.
    pub fn hello(self, id: i64, out: &mut impl BufMut) {
        let (begin, version) = match self.version {
            RespVersion::Two => (b"*14\r\n".as_slice(), 2),
            RespVersion::Three => (b"%7\r\n".as_slice(), 3),
        };
        out.put_slice(begin);
        for word in ["server", "raftcached", "version", REDIS_VERSION, "proto"] {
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

    /// Answers `INFO` with the fields by which clients decide that a server is ready for writes.
    pub fn info(self, out: &mut impl BufMut) {
        let (kind, format) = match self.version {
            RespVersion::Two => (b'$', ""),
            RespVersion::Three => (b'=', "txt:"),
        };
        let parts = [
            format,
            "# Server\r\nredis_version:",
            REDIS_VERSION,
            "\r\nserver_name:raftcached\r\nredis_mode:standalone\r\n\r\n",
            "# Persistence\r\nloading:0\r\n\r\n# Replication\r\nrole:master\r\n",
        ];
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
                self.failure("WRONGPASS", "invalid user or password, or there are no users", out);
            }
            ProtocolError::FlushNotAllowed => self.failure("NOPERM", "-F forbids flushing", out),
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

/// The version that clients are told. Clients choose commands by it: 6.2 has `GETEX`, and does not
/// have the options of `EXPIRE`.
const REDIS_VERSION: &str = "6.2.0";
