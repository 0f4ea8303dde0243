//! The client's side of the text protocol, as far as copying items needs it.
//!
//! Servers from version 1.6 on are asked with meta commands, which report TTLs, and from 1.6.10 on
//! can name any key. Older ones get `gets` and `delete`.

use std::time::Duration;

use operation::KEY_LEN_MAX;

use crate::base64;
use crate::words::Words;

/// The commands that a server knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// Only the classic commands.
    Classic,
    /// Also `mg` as in memcached 1.6.0 to 1.6.9, which have no base64 keys and another `ms`.
    EarlyMeta,
    /// The meta commands in their final form.
    Meta,
    /// Also `xg`, `xs` and `xd` of raftcached, which express every key and lifetime.
    Full,
}

/// The first line of the reply to [`Dialect::put_get`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Found {
    /// The client's opaque number.
    pub flags: u32,
    /// The time that the item has left.
    pub ttl: Ttl,
    /// The cas unique; 0 if the server has disabled them.
    pub cas: u64,
    /// The length of the value that follows the line, and is followed by [`Dialect::value_end`].
    pub value_len: Option<u64>,
}

/// The time that an item has left.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Ttl {
    /// The classic commands do not report it.
    #[default]
    Unknown,
    /// The item never expires.
    Endless,
    /// The time, in whole seconds.
    Left(Duration),
}

/// A line that is no reply to the request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unexpected reply \"{}\"", .0.escape_ascii())]
pub struct Unexpected(pub Vec<u8>);

impl Dialect {
    /// The request whose reply [`Dialect::of`] reads.
    pub const PROBE: &[u8] = b"mn\r\n";
    /// The request to which a server with meta commands replies `MN` if it is [`Dialect::Full`].
    pub const FULL_PROBE: &[u8] = b"xn\r\n";
    /// The request to which a server with meta commands replies `CLIENT_ERROR` if it is
    /// [`Dialect::EarlyMeta`]. The key is `raftcached`.
    pub const BASE64_PROBE: &[u8] = b"mg cmFmdGNhY2hlZA== u b\r\n";
    /// The longest reply line: a key of 250 bytes in percent encoding, and numbers.
    pub const LINE_LEN_MAX: u64 = 4096;
    /// memcached reads an exptime above these 30 days as a date.
    pub const RELATIVE_S_MAX: u64 = 30 * 86_400;
    /// memcached's own limit for `-I`.
    const VALUE_LEN_MAX: u64 = 1 << 30;

    /// The dialect of a server that replies `line` to [`Dialect::PROBE`].
    ///
    /// # Errors
    ///
    /// If the server is no memcached, or wants a password.
    pub fn of(line: &[u8]) -> Result<Self, Unexpected> {
        match line {
            b"MN" => Ok(Self::Meta),
            // `EN` is from 1.5.19 to 1.5.22, whose draft of the meta commands has another syntax.
            b"ERROR" | b"EN" => Ok(Self::Classic),
            _ => Err(Unexpected(line.into())),
        }
    }

    /// Whether a request can name `key`. Spaces and control bytes need base64, which is longer.
    pub fn can_name(self, key: &[u8]) -> bool {
        match self {
            Self::Classic | Self::EarlyMeta => is_plain(key),
            Self::Meta => is_plain(key) || key.len().div_ceil(3) * 4 <= KEY_LEN_MAX,
            Self::Full => true,
        }
    }

    /// Appends a request for an item whose key [`Dialect::can_name`]. The classic dialect always
    /// gets the value.
    pub fn put_get(self, key: &[u8], wants_value: bool, out: &mut Vec<u8>) {
        match self {
            Self::Classic => out.extend([b"gets ", key, b"\r\n"].concat()),
            Self::EarlyMeta | Self::Meta | Self::Full => {
                // With `u`, the read does not count as a use, and leaves the eviction order alone.
                self.put_meta(b'g', key, if wants_value { "v f t c u" } else { "t c u" }, out);
            }
        }
    }

    /// Appends a delete of an item whose key [`Dialect::can_name`].
    pub fn put_delete(self, key: &[u8], out: &mut Vec<u8>) {
        if is_plain(key) {
            out.extend([b"delete ", key, b"\r\n"].concat());
        } else {
            self.put_meta(b'd', key, "", out);
        }
    }

    /// Appends raftcached's request `ended`.
    pub fn put_ended(keys: &[&[u8]], out: &mut Vec<u8>) {
        out.extend_from_slice(b"ended");
        for key in keys {
            out.push(b' ');
            base64::encode(key, out);
        }
        out.extend_from_slice(b"\r\n");
    }

    /// Appends the line of the meta command `letter`, with the key in base64 if it needs that.
    pub fn put_meta(self, letter: u8, key: &[u8], arguments: &str, out: &mut Vec<u8>) {
        out.extend([if self == Self::Full { b'x' } else { b'm' }, letter, b' ']);
        if is_plain(key) {
            out.extend_from_slice(key);
        } else {
            base64::encode(key, out);
        }
        if !arguments.is_empty() {
            out.extend([b" ", arguments.as_bytes()].concat());
        }
        out.extend_from_slice(if is_plain(key) { b"\r\n" } else { b" b\r\n" });
    }

    /// The exptime for the flag `T` of an item that has `left` seconds, on a server whose clock
    /// shows `time`. `None` if that is a date after January 2038, which memcached cannot express.
    pub fn exptime(self, left: u64, time: u64) -> Option<i64> {
        match left {
            // An exptime of 0 would never expire.
            0 => Some(-1),
            _ if self == Self::Full || left <= Self::RELATIVE_S_MAX => {
                Some(i64::try_from(left).unwrap_or(i64::MAX))
            }
            _ => i32::try_from(time.saturating_add(left)).ok().map(i64::from),
        }
    }

    /// Reads the first line of the reply to a get, without its end; `None` is a miss.
    ///
    /// # Errors
    ///
    /// If the server reports an error, or the line is malformed.
    pub fn parse_get(self, line: &[u8]) -> Result<Option<Found>, Unexpected> {
        let mut words = Words::new(line);
        let found = match (self == Self::Classic, words.next().unwrap_or_default()) {
            (true, b"END") | (false, b"EN") => return Ok(None),
            (true, b"VALUE") => classic_item(words),
            // `OK` is from memcached before 1.6.10, or with `-o meta_response_old`.
            (false, b"HD" | b"OK") => meta_item(None, words),
            (false, b"VA") => {
                words.next().and_then(number).and_then(|len| meta_item(Some(len), words))
            }
            _ => None,
        };
        let found = found.filter(|found| found.value_len <= Some(Self::VALUE_LEN_MAX));
        found.map(Some).ok_or_else(|| Unexpected(line.into()))
    }

    /// The bytes that end the reply after a value.
    pub fn value_end(self) -> &'static [u8] {
        match self {
            Self::Classic => b"\r\nEND\r\n",
            Self::EarlyMeta | Self::Meta | Self::Full => b"\r\n",
        }
    }
}

/// Checks the reply to a delete: the item is gone, whether it was there or not.
///
/// # Errors
///
/// If the server reports an error.
pub fn parse_delete(line: &[u8]) -> Result<(), Unexpected> {
    let is_gone = matches!(line, b"DELETED" | b"HD" | b"OK" | b"NOT_FOUND" | b"NF");
    if is_gone { Ok(()) } else { Err(Unexpected(line.into())) }
}

/// Reads a decimal number.
pub fn number(word: &[u8]) -> Option<u64> {
    str::from_utf8(word).ok()?.parse().ok()
}

fn is_plain(key: &[u8]) -> bool {
    key.iter().all(|byte| b' ' < *byte && *byte != 0x7f)
}

/// `KEY FLAGS LENGTH CAS`.
fn classic_item(words: Words<'_>) -> Option<Found> {
    let mut numbers = words.skip(1).map(number);
    let (flags, value_len) = (numbers.next()??.try_into().ok()?, Some(numbers.next()??));
    Some(Found { flags, ttl: Ttl::Unknown, cas: numbers.next().unwrap_or(Some(0))?, value_len })
}

fn meta_item(value_len: Option<u64>, flags: Words<'_>) -> Option<Found> {
    let mut found = Found { value_len, ..Found::default() };
    for word in flags {
        match word.split_first()? {
            (b'f', rest) => found.flags = number(rest)?.try_into().ok()?,
            (b't', b"-1") => found.ttl = Ttl::Endless,
            (b't', rest) => found.ttl = Ttl::Left(Duration::from_secs(number(rest)?)),
            (b'c', rest) => found.cas = number(rest)?,
            _ => {}
        }
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_of_both_dialects() {
        let found = Found { flags: 7, ttl: Ttl::Endless, cas: 9, value_len: Some(5) };
        let minute = Ttl::Left(Duration::from_secs(60));
        for (dialect, line, want) in [
            (Dialect::Meta, "VA 5 f7 t-1 c9", Some(found)),
            (
                Dialect::Meta,
                "HD f7 t60 c9 W",
                Some(Found { ttl: minute, value_len: None, ..found }),
            ),
            (Dialect::EarlyMeta, "OK f7 t-1 c9", Some(Found { value_len: None, ..found })),
            (Dialect::Meta, "EN", None),
            (Dialect::Classic, "VALUE k 7 5 9", Some(Found { ttl: Ttl::Unknown, ..found })),
            (Dialect::Classic, "END", None),
        ] {
            assert_eq!(dialect.parse_get(line.as_bytes()), Ok(want), "{line}");
        }
        for line in ["", "VA", "VA x", "VA 9999999999", "VALUE k 7", "VALUE k 7 -5", "CLIENT_ERROR"]
        {
            for dialect in [Dialect::Classic, Dialect::Meta] {
                assert!(dialect.parse_get(line.as_bytes()).is_err(), "{line}");
            }
        }
    }

    #[test]
    fn exptimes() {
        let time = 1_800_000_000;
        for (left, meta, full) in [
            (0, Some(-1), -1),
            (2_592_000, Some(2_592_000), 2_592_000),
            (2_592_001, Some(1_802_592_001), 2_592_001),
            (1 << 31, None, 1 << 31),
            (u64::MAX, None, i64::MAX),
        ] {
            let have = [Dialect::Meta, Dialect::Full].map(|dialect| dialect.exptime(left, time));
            assert_eq!(have, [meta, Some(full)], "{left} s");
        }
    }

    #[test]
    fn only_the_full_dialect_names_the_longest_key() {
        for (dialect, len, want) in
            [(Dialect::Full, 250, true), (Dialect::Full, 251, false), (Dialect::Meta, 187, false)]
        {
            let mut out = Vec::new();
            dialect.put_get(&vec![b' '; len], true, &mut out);
            let parsed = crate::Parser::new().parse(&out, &crate::Limits::default());
            assert_eq!(parsed.is_ok(), want, "{dialect:?}, {len} bytes");
        }
    }

    #[test]
    fn no_key_can_forge_a_request() {
        let mut out = Vec::new();
        for key in ["s\u{e9}", "a key"] {
            Dialect::Meta.put_get(key.as_bytes(), false, &mut out);
            Dialect::Meta.put_delete(key.as_bytes(), &mut out);
        }
        let want = "mg s\u{e9} t c u\r\ndelete s\u{e9}\r\nmg YSBrZXk= t c u b\r\nmd YSBrZXk= b\r\n";
        assert_eq!(str::from_utf8(&out), Ok(want));
        let named = [186, 187].map(|len| Dialect::Meta.can_name(&vec![b' '; len]));
        assert_eq!((named, Dialect::Classic.can_name(b"a key")), ([true, false], false));
    }
}
