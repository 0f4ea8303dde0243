//! Encodes requests and parses replies in each protocol.

use std::io::Write as _;

use serde::Serialize;

use crate::Operation;
use crate::items::Items;

/// The protocol of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Dialect {
    /// `get` and `set` of memcached's text protocol.
    Text,
    /// `mg` and `ms` of memcached's meta commands.
    Meta,
    /// memcached's binary protocol.
    Binary,
    /// Redis's protocol. A `SET` counts as stored once `WAIT` confirms one replica.
    Redis,
}

/// One whole reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answer<'a> {
    /// The value of the item that was asked for.
    Found(&'a [u8]),
    Missing,
    Stored,
    /// An error or an unexpected reply, with the bytes to report.
    Refused(&'a [u8]),
}

impl Dialect {
    /// Appends one request. `version` is that of the value to store.
    pub(crate) fn append_request(
        self,
        items: &Items,
        operation: Operation,
        (index, version): (usize, u32),
        out: &mut Vec<u8>,
    ) {
        let (key, len, ttl) = (Key(index), items.value_len(index), items.shape.ttl);
        // Writing to memory does not fail.
        let _ = match (self, operation) {
            (Self::Text, Operation::Get) => write!(out, "get {key}\r\n"),
            (Self::Text, Operation::Set) => write!(out, "set {key} {index} {ttl} {len}\r\n"),
            (Self::Meta, Operation::Get) => write!(out, "mg {key} f v\r\n"),
            (Self::Meta, Operation::Set) => write!(out, "ms {key} {len} F{index} T{ttl}\r\n"),
            (Self::Binary, Operation::Get) => {
                write_binary_header(out, 0, 0, 0);
                write!(out, "{key}")
            }
            (Self::Binary, Operation::Set) => {
                write_binary_header(out, 1, 8, len);
                out.extend_from_slice(&flags(index).to_be_bytes());
                out.extend_from_slice(&ttl.to_be_bytes());
                write!(out, "{key}")
            }
            (Self::Redis, Operation::Get) => write!(out, "*2\r\n$3\r\nGET\r\n$14\r\n{key}\r\n"),
            (Self::Text, Operation::Touch) => write!(out, "touch {key} {ttl}\r\n"),
            (Self::Meta, Operation::Touch) => write!(out, "mg {key} T{ttl}\r\n"),
            (Self::Binary, Operation::Touch) => {
                write_binary_header(out, 0x1c, 4, 0);
                out.extend_from_slice(&ttl.to_be_bytes());
                write!(out, "{key}")
            }
            (Self::Redis, Operation::Touch) => {
                write!(out, "*3\r\n$6\r\nEXPIRE\r\n$14\r\n{key}\r\n{}", Bulk(ttl))
            }
            (Self::Redis, Operation::Set) if ttl != 0 => {
                let seconds = Bulk(ttl);
                write!(out, "*4\r\n$5\r\nSETEX\r\n$14\r\n{key}\r\n{seconds}\r\n${len}\r\n")
            }
            (Self::Redis, Operation::Set) => {
                write!(out, "*3\r\n$3\r\nSET\r\n$14\r\n{key}\r\n${len}\r\n")
            }
        };
        if operation == Operation::Set {
            items.append_value(index, version, out);
        }
        match (self, operation) {
            (Self::Text | Self::Meta, Operation::Set) => out.extend_from_slice(b"\r\n"),
            (Self::Redis, Operation::Set | Operation::Touch) => {
                out.extend_from_slice(WAIT_FOR_ONE_REPLICA);
            }
            (Self::Text | Self::Meta | Self::Binary | Self::Redis, _) => {}
        }
    }

    /// The reply at the beginning of `bytes`, and its length; `None` if the reply is incomplete.
    pub(crate) fn reply<'a>(
        self,
        items: &Items,
        (operation, index): (Operation, usize),
        bytes: &'a [u8],
    ) -> Option<(Answer<'a>, usize)> {
        if self == Self::Binary {
            return binary_reply(operation, bytes);
        }
        let is_touch = operation == Operation::Touch;
        let (stored, missing) = match self {
            Self::Text => (if is_touch { "TOUCHED\r\n" } else { "STORED\r\n" }, "END\r\n"),
            Self::Meta => ("HD\r\n", "EN\r\n"),
            Self::Redis | Self::Binary => {
                (if is_touch { ":1\r\n:" } else { "+OK\r\n:" }, "$-1\r\n")
            }
        };
        match operation {
            Operation::Set | Operation::Touch
                if stored.as_bytes().starts_with(bytes) && bytes.len() < stored.len() =>
            {
                return None;
            }
            Operation::Set | Operation::Touch if bytes.starts_with(stored.as_bytes()) => {
                if self != Self::Redis {
                    return Some((Answer::Stored, stored.len()));
                }
                // `WAIT` replies with the number of replicas that have the value.
                let (count, whole) = (bytes.get(stored.len())?, stored.len() + 3);
                let answer =
                    if *count == b'0' { Answer::Refused(b"no replica") } else { Answer::Stored };
                return (whole <= bytes.len()).then_some((answer, whole));
            }
            Operation::Get if bytes.starts_with(missing.as_bytes()) => {
                return Some((Answer::Missing, missing.len()));
            }
            Operation::Get | Operation::Set | Operation::Touch => {}
        }
        let head_len = memchr::memchr(b'\n', bytes)? + 1;
        let head = bytes.get(..head_len)?;
        let len = items.value_len(index);
        let (wanted, tail) = match self {
            Self::Text => (format!("VALUE {} {index} {len}\r\n", Key(index)), "\r\nEND\r\n"),
            Self::Meta => (format!("VA {len} f{index}\r\n"), "\r\n"),
            Self::Redis | Self::Binary => (format!("${len}\r\n"), "\r\n"),
        };
        if operation != Operation::Get || head != wanted.as_bytes() {
            return Some((Answer::Refused(head), head_len));
        }
        let value = bytes.get(head_len..head_len + len)?;
        let end = head_len + len + tail.len();
        let is_whole = bytes.get(head_len + len..end)? == tail.as_bytes();
        Some((if is_whole { Answer::Found(value) } else { Answer::Refused(head) }, end))
    }
}

fn binary_reply(operation: Operation, bytes: &[u8]) -> Option<(Answer<'_>, usize)> {
    let (header, rest) = bytes.split_first_chunk::<BINARY_HEADER_LEN>()?;
    let [magic, _, k0, k1, extras_len, _, s0, s1, l0, l1, l2, l3, ..] = *header;
    let end = BINARY_HEADER_LEN + u32::from_be_bytes([l0, l1, l2, l3]) as usize;
    if magic != 0x81 {
        return Some((Answer::Refused(header), bytes.len()));
    }
    let body = rest.get(..end - BINARY_HEADER_LEN)?;
    let value_at = usize::from(extras_len) + usize::from(u16::from_be_bytes([k0, k1]));
    let answer = match (u16::from_be_bytes([s0, s1]), operation) {
        (0, Operation::Get) => Answer::Found(body.get(value_at..).unwrap_or_default()),
        (0, Operation::Set | Operation::Touch) => Answer::Stored,
        (1, Operation::Get) => Answer::Missing,
        _ => Answer::Refused(body),
    };
    Some((answer, end))
}

/// Appends the header of a request. `value_len` excludes key and extras.
fn write_binary_header(out: &mut Vec<u8>, opcode: u8, extras_len: u8, value_len: usize) {
    let body_len = u32::try_from(usize::from(KEY_LEN + extras_len) + value_len).unwrap_or(u32::MAX);
    out.extend_from_slice(&[0x80, opcode, 0, KEY_LEN, extras_len, 0, 0, 0]);
    out.extend_from_slice(&body_len.to_be_bytes());
    out.extend_from_slice(&[0; 12]);
}

/// The number of an item as its flags: one item's answer cannot pass for another's.
fn flags(index: usize) -> u32 {
    u32::try_from(index).unwrap_or(u32::MAX)
}

/// The key of an item, 14 bytes long.
struct Key(usize);

impl std::fmt::Display for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "load:{:09}", self.0)
    }
}

/// A number as a bulk string of Redis, without the final line break.
struct Bulk(u32);

impl std::fmt::Display for Bulk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "${}\r\n{}", self.0.checked_ilog10().unwrap_or(0) + 1, self.0)
    }
}

const KEY_LEN: u8 = 14;
const BINARY_HEADER_LEN: usize = 24;
const WAIT_FOR_ONE_REPLICA: &[u8] = b"\r\n*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$4\r\n2000\r\n";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::items::Shape;

    #[test]
    fn requests_and_replies_are_those_of_the_protocol() {
        use Operation::{Get, Set};
        let mut items = Items::new(Shape { count: 50, value_len: 12..=12, ttl: 60 }, Dialect::Text);
        let version = items.next_version(42);
        let value = [0, 0, 0, 0, 0, 0, 0, 42, 0, 0, 0, 1];
        let in_text = |parts: [&[u8]; 2]| [parts[0], &value, parts[1]].concat();
        type Case<'a> = (Dialect, Operation, Vec<u8>, Vec<u8>, Answer<'a>);
        let cases: &[Case<'_>] = &[
            (
                Dialect::Text,
                Set,
                in_text([b"set load:000000042 42 60 12\r\n", b"\r\n"]),
                b"STORED\r\n".to_vec(),
                Answer::Stored,
            ),
            (
                Dialect::Text,
                Get,
                b"get load:000000042\r\n".to_vec(),
                in_text([b"VALUE load:000000042 42 12\r\n", b"\r\nEND\r\n"]),
                Answer::Found(&value),
            ),
            (
                Dialect::Meta,
                Get,
                b"mg load:000000042 f v\r\n".to_vec(),
                in_text([b"VA 12 f42\r\n", b"\r\n"]),
                Answer::Found(&value),
            ),
            (
                Dialect::Meta,
                Set,
                in_text([b"ms load:000000042 12 F42 T60\r\n", b"\r\n"]),
                b"HD\r\n".to_vec(),
                Answer::Stored,
            ),
            (
                Dialect::Meta,
                Get,
                b"mg load:000000042 f v\r\n".to_vec(),
                b"EN\r\n".to_vec(),
                Answer::Missing,
            ),
            (
                Dialect::Redis,
                Set,
                in_text([
                    b"*4\r\n$5\r\nSETEX\r\n$14\r\nload:000000042\r\n$2\r\n60\r\n$12\r\n",
                    b"\r\n*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$4\r\n2000\r\n",
                ]),
                b"+OK\r\n:2\r\n".to_vec(),
                Answer::Stored,
            ),
            (
                Dialect::Text,
                Get,
                b"get load:000000042\r\n".to_vec(),
                b"SERVER_ERROR no quorum\r\n".to_vec(),
                Answer::Refused(b"SERVER_ERROR no quorum\r\n"),
            ),
        ];
        for (dialect, operation, request, reply, answer) in cases {
            let mut have = Vec::new();
            dialect.append_request(&items, *operation, (42, version), &mut have);
            assert_eq!(have.escape_ascii().to_string(), request.escape_ascii().to_string());
            let asked = (*operation, 42);
            assert_eq!(dialect.reply(&items, asked, reply), Some((*answer, reply.len())));
            for cut in 0..reply.len() {
                assert_eq!(dialect.reply(&items, asked, &reply[..cut]), None, "{dialect:?}, {cut}");
            }
        }
    }
}
