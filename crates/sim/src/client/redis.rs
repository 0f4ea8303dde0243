//! The requests of a Redis client on hashes and counters, and the client's side of RESP2.

use oracle::{Edit, Input, Output, Verb};

use super::codec::{NoReply, Reply, Request, parse, take_line, take_value, text};
use crate::rng::Draw;

/// Draws a request for the key that the random number `key` selects.
pub(super) fn request(draw: &mut Draw, key: u64) -> Request {
    let key = name(key);
    let is_hash = key.starts_with(HASH);
    let field = if is_hash { draw.pick(&["a", "b", "c"]) } else { None };
    let (field, number) = (field.unwrap_or_default().to_owned(), draw.between(0, 40));
    let edit = |verb| Input::Edit(Edit { verb, field, number: number.cast_signed() - 20 });
    let input = match draw.between(0, 11) {
        0 => Input::Delete,
        1..5 => Input::Get,
        _ if !is_hash => edit(Verb::IncrBy),
        5..8 => edit(Verb::HSet),
        8..10 => edit(Verb::HDel),
        _ => edit(Verb::HIncrBy),
    };
    Request::new(key, input)
}

/// The keys of all Redis clients.
pub(super) fn keys() -> impl Iterator<Item = String> {
    (0..KEY_COUNT).map(name)
}

fn name(number: u64) -> String {
    let number = number % KEY_COUNT;
    format!("{}{number}", if number < 5 { HASH } else { COUNTER })
}

/// The key, if the request is one of a Redis client.
pub(super) fn key_of(request: &Request) -> Option<&str> {
    let [key] = &request.keys[..] else { return None };
    (key.starts_with(HASH) || key.starts_with(COUNTER)).then_some(key)
}

/// An inline command.
#[expect(clippy::wildcard_enum_match_arm, reason = "`request` draws only these")]
pub(super) fn encode(key: &str, input: &Input) -> String {
    match input {
        Input::Edit(Edit { verb: Verb::IncrBy, number, .. }) => {
            format!("INCRBY {key} {number}\r\n")
        }
        Input::Edit(Edit { verb: Verb::HDel, field, .. }) => format!("HDEL {key} {field}\r\n"),
        Input::Edit(Edit { verb, field, number }) => format!("{verb:?} {key} {field} {number}\r\n"),
        Input::Delete => format!("DEL {key}\r\n"),
        _ if key.starts_with(HASH) => format!("HGETALL {key}\r\n"),
        _ => format!("GET {key}\r\n"),
    }
}

/// Takes the reply to `input` from the front of `bytes`.
pub(super) fn decode(input: &Input, bytes: &mut &[u8]) -> Result<Reply, NoReply> {
    let hit = |value: String| Output::Value { value, cas: None };
    let output = match take_line(bytes)?.split_at_checked(1).ok_or(NoReply::Mismatch)? {
        ("-", error) if error.starts_with("UNCERTAIN ") => return Ok(Reply::Unknown),
        ("-", error) => {
            let why = error.strip_prefix("CLUSTERDOWN ").ok_or(NoReply::Mismatch)?;
            return Ok(Reply::NotDone(why.to_owned()));
        }
        (":", "0") if *input == Input::Delete => Output::NotFound,
        (":", "1") if *input == Input::Delete => Output::Deleted,
        (":", number) => Output::Signed(parse(number)?),
        ("$", "-1") | ("*", "0") => Output::Miss,
        ("$", len) => hit(text(take_value(bytes, Some(len))?)?.to_owned()),
        ("*", count) => {
            let mut bulk = || {
                let len = take_line(bytes)?.strip_prefix('$');
                text(take_value(bytes, len)?)
            };
            let pairs = (0..parse::<usize>(count)? / 2).map(|_| Ok([bulk()?, bulk()?].join("=")));
            hash(pairs.collect::<Result<_, _>>()?)
        }
        _ => return Err(NoReply::Mismatch),
    };
    Ok(Reply::Answered(vec![output]))
}

/// A hash as memcached clients read it, at the end of a run; `None` for another value.
pub(super) fn stored_hash(value: &[u8]) -> Option<Output> {
    let (mut rest, mut parts) = (value.strip_prefix(b"RCH1")?, Vec::new());
    while let Some((len, behind)) = rest.split_first_chunk() {
        let (part, behind) = behind.split_at_checked(u32::from_le_bytes(*len) as usize)?;
        parts.push(text(part).ok()?);
        rest = behind;
    }
    Some(hash(parts.chunks(2).map(|pair| pair.join("=")).collect()))
}

fn hash(mut pairs: Vec<String>) -> Output {
    pairs.sort_unstable();
    Output::Value { value: pairs.join(","), cas: None }
}

const HASH: &str = "hash";
const COUNTER: &str = "signed";
const KEY_COUNT: u64 = 8;
