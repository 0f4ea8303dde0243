//! The client's side of the memcached text protocol, with classic and meta commands. It shares no
//! code with the server's parser.
//!
//! A large value is short in the history: `v1*20000` is padded to 20,000 bytes on the wire.

use engine::Unavailable;
use oracle::{Input, Output, Ttl};

use super::redis;

/// One request. Only `get` and `gets` have several keys, and `flush_all` has [`EVERY_KEY`].
#[derive(Debug, Clone)]
pub(super) struct Request {
    pub(super) keys: Vec<String>,
    pub(super) input: Input,
    /// Set for a meta command, whose reply must repeat this number.
    pub(super) opaque: Option<u64>,
}

/// The result of a request, as the client sees it.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// One output for each key.
    Answered(Vec<Output>),
    /// The request may or may not have taken effect.
    Unknown,
    /// The request has not taken effect and never will, for this reason.
    NotDone(String),
}

/// Why bytes are not a reply.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NoReply {
    Incomplete,
    /// The bytes are malformed, or answer another request.
    Mismatch,
}

impl Request {
    pub(super) fn new(key: String, input: Input) -> Self {
        Self { keys: vec![key], input, opaque: None }
    }

    /// A `flush_all`, which is a `set` of every key that expires at once.
    pub(super) fn flush() -> Self {
        Self::new(EVERY_KEY.to_owned(), Input::Set { value: String::new(), ttl: Ttl::Past })
    }

    pub(super) fn is_flush(&self) -> bool {
        self.keys == [EVERY_KEY]
    }

    /// Appends the request. A TTL that is not whole seconds is sent as an absolute exptime, for an
    /// endpoint whose clock shows `wall_ms`.
    pub(super) fn encode(&self, wall_ms: u64, bytes: &mut Vec<u8>) {
        if let Some(key) = redis::key_of(self) {
            return bytes.extend_from_slice(redis::encode(key, &self.input).as_bytes());
        }
        if self.is_flush() {
            return bytes.extend_from_slice(b"flush_all\r\n");
        }
        let Parts { classic, meta, flags, ttl, value, number } = Parts::of(&self.input);
        let exptime = ttl.map(|ttl| match ttl {
            Ttl::Never => 0,
            Ttl::Past => -1,
            Ttl::Millis(ms) if ms.is_multiple_of(1000) => (ms / 1000).cast_signed(),
            Ttl::Millis(ms) => ((wall_ms + ms) / 1000).cast_signed(),
        });
        let (keys, len) = (self.keys.join(" "), word("", value.map(padded_len)));
        let line = if let Some(opaque) = self.opaque {
            let number = word(if value.is_some() { "C" } else { "D" }, number);
            format!("{meta} {keys}{len}{flags}{}{number} O{opaque}\r\n", word("T", exptime))
        } else if value.is_some() {
            format!("{classic} {keys} 0 {}{len}{}\r\n", exptime.unwrap_or(0), word("", number))
        } else if classic == "gat" {
            format!("gat{} {keys}\r\n", word("", exptime))
        } else {
            format!("{classic} {keys}{}{}\r\n", word("", exptime), word("", number))
        };
        bytes.extend_from_slice(line.as_bytes());
        if let Some(value) = value {
            let end = bytes.len() + padded_len(value);
            bytes.extend_from_slice(value.as_bytes());
            bytes.resize(end, PADDING);
            bytes.extend_from_slice(b"\r\n");
        }
    }

    /// Takes the reply to this request from the front of `bytes`. Whether an output fits the
    /// command is left to the oracle.
    pub(super) fn decode(&self, bytes: &mut &[u8]) -> Result<Reply, NoReply> {
        if redis::key_of(self).is_some() {
            return redis::decode(&self.input, bytes);
        }
        let mut hits = Vec::new();
        let mut line = take_line(bytes)?;
        while let Some(hit) = line.strip_prefix("VALUE ") {
            let mut words = hit.split(' ');
            let (key, len, cas) = (words.next(), words.nth(1), words.next());
            hits.push((key, take_value(bytes, len)?, cas));
            line = take_line(bytes)?;
        }
        if let Some(why) = line.strip_prefix("SERVER_ERROR ") {
            let is_unknown = why == Unavailable::OutcomeUnknown.text();
            return Ok(if is_unknown { Reply::Unknown } else { Reply::NotDone(why.to_owned()) });
        }
        let mut hits = hits.into_iter().peekable();
        let mut outputs = Vec::new();
        let mut found = Vec::new();
        for key in &self.keys {
            outputs.push(match line {
                _ if line.starts_with("CLIENT_ERROR cannot increment") => Output::NotANumber,
                _ if self.opaque.is_some() => self.decode_meta(line, bytes)?,
                "END" => match hits.next_if(|(of, ..)| *of == Some(key)) {
                    Some((_, value, cas)) => {
                        found.push(key);
                        hit(value, cas)?
                    }
                    // One hit for a key that is named twice does not say which lookup missed.
                    None if found.contains(&key) => Output::Unknown,
                    None => Output::Miss,
                },
                "OK" if self.is_flush() => Output::Stored,
                "STORED" if !self.is_flush() => Output::Stored,
                "NOT_STORED" => Output::NotStored,
                "EXISTS" => Output::Exists,
                "NOT_FOUND" => Output::NotFound,
                "DELETED" => Output::Deleted,
                "TOUCHED" => Output::Touched,
                _ => Output::Number(parse(line)?),
            });
        }
        if hits.next().is_some() { Err(NoReply::Mismatch) } else { Ok(Reply::Answered(outputs)) }
    }

    fn decode_meta(&self, line: &str, bytes: &mut &[u8]) -> Result<Output, NoReply> {
        let flag = |name| line.split(' ').skip(1).find_map(|word| word.strip_prefix(name));
        if flag('O').map(parse).transpose()? != self.opaque {
            return Err(NoReply::Mismatch);
        }
        let mut words = line.split(' ');
        Ok(match (words.next().unwrap_or_default(), &self.input) {
            ("VA", Input::Incr { .. } | Input::Decr { .. }) => {
                Output::Number(parse(text(take_value(bytes, words.next())?)?)?)
            }
            ("VA", _) => hit(take_value(bytes, words.next())?, flag('c'))?,
            ("HD", Input::Touch { .. }) => Output::Touched,
            ("HD", Input::Delete) => Output::Deleted,
            ("HD", _) => Output::Stored,
            ("EN", Input::Touch { .. }) | ("NF", _) => Output::NotFound,
            ("EN", _) => Output::Miss,
            ("NS", _) => Output::NotStored,
            ("EX", _) => Output::Exists,
            _ => return Err(NoReply::Mismatch),
        })
    }
}

/// The words of a request in both dialects.
struct Parts<'a> {
    classic: &'static str,
    meta: &'static str,
    flags: &'static str,
    ttl: Option<Ttl>,
    value: Option<&'a str>,
    /// A cas unique or a delta.
    number: Option<u64>,
}

impl<'a> Parts<'a> {
    fn of(input: &'a Input) -> Self {
        let (classic, meta, flags, ttl, value, number) = match input {
            Input::Get => ("get", "mg", " v", None, None, None),
            Input::Gets => ("gets", "mg", " v c", None, None, None),
            Input::Gat { ttl } => ("gat", "mg", " v", Some(*ttl), None, None),
            Input::Touch { ttl } => ("touch", "mg", "", Some(*ttl), None, None),
            Input::Set { value, ttl } => ("set", "ms", "", Some(*ttl), Some(value), None),
            Input::Add { value, ttl } => ("add", "ms", " ME", Some(*ttl), Some(value), None),
            Input::Replace { value, ttl } => {
                ("replace", "ms", " MR", Some(*ttl), Some(value), None)
            }
            Input::Append { value } => ("append", "ms", " MA", None, Some(value), None),
            Input::Prepend { value } => ("prepend", "ms", " MP", None, Some(value), None),
            Input::Cas { value, ttl, token } => {
                ("cas", "ms", "", Some(*ttl), Some(value), Some(*token))
            }
            Input::Delete => ("delete", "md", "", None, None, None),
            Input::Incr { by } => ("incr", "ma", " v", None, None, Some(*by)),
            Input::Decr { by } => ("decr", "ma", " v MD", None, None, Some(*by)),
            Input::Edit(_) => unreachable!("only Redis clients draw edits"),
        };
        Self { classic, meta, flags, ttl, value: value.map(String::as_str), number }
    }
}

fn word(prefix: &str, number: Option<impl std::fmt::Display>) -> String {
    number.map(|number| format!(" {prefix}{number}")).unwrap_or_default()
}

fn padded_len(value: &str) -> usize {
    value.split_once('*').and_then(|(_, len)| len.parse().ok()).unwrap_or(value.len())
}

/// Checks and removes the padding of a value.
fn hit(bytes: &[u8], cas: Option<&str>) -> Result<Output, NoReply> {
    if let Some(hash) = redis::stored_hash(bytes) {
        return Ok(hash);
    }
    let len = bytes.iter().position(|byte| *byte == PADDING).unwrap_or(bytes.len());
    let (value, padding) = bytes.split_at(len);
    let damage = padding.iter().fold(0, |damage, byte| damage | (byte ^ PADDING));
    let value = text(value)?.to_owned();
    if damage != 0 || padded_len(&value) != bytes.len() {
        return Err(NoReply::Mismatch);
    }
    Ok(Output::Value { value, cas: cas.map(parse).transpose()? })
}

pub(super) fn take_line<'a>(bytes: &mut &'a [u8]) -> Result<&'a str, NoReply> {
    let len = bytes.iter().position(|byte| *byte == b'\r').ok_or(NoReply::Incomplete)?;
    text(take(bytes, len)?)
}

pub(super) fn take_value<'a>(bytes: &mut &'a [u8], len: Option<&str>) -> Result<&'a [u8], NoReply> {
    take(bytes, parse(len.unwrap_or_default())?)
}

/// Takes `len` bytes and the line end behind them.
fn take<'a>(bytes: &mut &'a [u8], len: usize) -> Result<&'a [u8], NoReply> {
    let taken = bytes.split_off(..len + 2).ok_or(NoReply::Incomplete)?;
    taken.strip_suffix(b"\r\n").ok_or(NoReply::Mismatch)
}

pub(super) fn text(bytes: &[u8]) -> Result<&str, NoReply> {
    str::from_utf8(bytes).map_err(|_| NoReply::Mismatch)
}

pub(super) fn parse<T: std::str::FromStr>(number: &str) -> Result<T, NoReply> {
    number.parse().map_err(|_| NoReply::Mismatch)
}

/// The pseudo key of a `flush_all`.
pub(super) const EVERY_KEY: &str = "*";
const PADDING: u8 = b'x';

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_to_other_requests_are_refused() {
        let get = Request { keys: vec!["a".into(), "b".into()], input: Input::Get, opaque: None };
        let meta = Request { opaque: Some(7), ..Request::new("a".into(), Input::Get) };
        for (request, reply) in [
            (&get, "VALUE c 0 1\r\n1\r\nEND\r\n"),
            (&get, "VALUE b 0 1\r\n1\r\nVALUE a 0 1\r\n1\r\nEND\r\n"),
            (&get, "VALUE a 0 5\r\nv*6xx\r\nEND\r\n"),
            (&get, "VALUE a 0 6\r\nv*6xyx\r\nEND\r\n"),
            (&meta, "EN O8\r\n"),
            (&meta, "END\r\n"),
        ] {
            assert_eq!(request.decode(&mut reply.as_bytes()), Err(NoReply::Mismatch), "{reply}");
        }
        let reply = b"VALUE b 0 6\r\nv*6xxx\r\nEND\r\n";
        for len in 0..reply.len() {
            assert_eq!(get.decode(&mut &reply[..len]), Err(NoReply::Incomplete));
        }
        let outputs = vec![Output::Miss, Output::Value { value: "v*6".into(), cas: None }];
        assert_eq!(get.decode(&mut &reply[..]), Ok(Reply::Answered(outputs)));
    }
}
