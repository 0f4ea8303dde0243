//! Replies in lines.
//!
//! Source: memcached 1.6.18, `proto_text.c`.

use bytes::BufMut;

/// How to answer a text request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct TextReply {
    /// Answer nothing at all, errors included.
    pub noreply: bool,
    /// Hits carry the cas unique (`gets`, `gats`).
    pub with_cas: bool,
}

impl TextReply {
    pub(super) fn hit_header(
        self,
        key: &[u8],
        flags: u32,
        cas: u64,
        value_len: usize,
        out: &mut impl BufMut,
    ) {
        out.put_slice(b"VALUE ");
        out.put_slice(key);
        out.put_slice(b" ");
        put_number(u64::from(flags), out);
        out.put_slice(b" ");
        put_number(value_len as u64, out);
        if self.with_cas {
            out.put_slice(b" ");
            put_number(cas, out);
        }
        out.put_slice(b"\r\n");
    }

    pub(super) fn line(self, line: &[u8], out: &mut impl BufMut) {
        if !self.noreply {
            out.put_slice(line);
        }
    }

    pub(super) fn words(self, first: &[u8], rest: &[u8], out: &mut impl BufMut) {
        if !self.noreply {
            out.put_slice(first);
            out.put_slice(rest);
            out.put_slice(b"\r\n");
        }
    }
}

pub(super) fn put_stat(key: &[u8], value: &[u8], out: &mut impl BufMut) {
    out.put_slice(b"STAT ");
    out.put_slice(key);
    if !value.is_empty() {
        out.put_slice(b" ");
        out.put_slice(value);
    }
    out.put_slice(b"\r\n");
}

pub(super) fn put_cachedump_item(
    key: &[u8],
    value_len: usize,
    deadline_s: u64,
    out: &mut impl BufMut,
) {
    out.put_slice(b"ITEM ");
    for byte in key {
        if matches!(byte, b' ' | b'\r' | b'\n' | 0) {
            out.put_slice(&[b'%', hex_digit(byte >> 4), hex_digit(byte & 0xf)]);
        } else {
            out.put_slice(&[*byte]);
        }
    }
    out.put_slice(b" [");
    put_number(value_len as u64, out);
    out.put_slice(b" b; ");
    put_number(deadline_s, out);
    out.put_slice(b" s]\r\n");
}

pub(super) fn put_number(number: u64, out: &mut impl BufMut) {
    out.put_slice(itoa::Buffer::new().format(number).as_bytes());
}

pub(super) fn hex_digit(nibble: u8) -> u8 {
    if nibble < 10 { b'0' + nibble } else { b'A' + nibble - 10 }
}
