//! Random requests that contend for few keys. `below(n)` draws a number in `0..n`.

use crate::history::{Input, Ttl};

/// A request about a counter.
pub fn count(below: &mut dyn FnMut(u64) -> u64) -> Input {
    match below(10) {
        0 => Input::Add { value: "1".to_owned(), ttl: Ttl::Never },
        1 => Input::Decr { by: 1 },
        2..5 => Input::Get,
        _ => Input::Incr { by: 1 },
    }
}

/// A request about a text that grows.
pub fn write_text(below: &mut dyn FnMut(u64) -> u64, value: String) -> Input {
    match below(10) {
        0 => Input::Set { value, ttl: Ttl::Never },
        1..6 => Input::Append { value: format!("{value};") },
        6 => Input::Prepend { value: format!("{value};") },
        _ => Input::Get,
    }
}

/// A request about a plain item. `token` is the last cas unique that the client saw for the key.
pub fn use_key(
    below: &mut dyn FnMut(u64) -> u64,
    value: String,
    ttl: Ttl,
    token: Option<u64>,
) -> Input {
    match below(20) {
        0..5 => Input::Get,
        5..9 => Input::Gets,
        9..13 => Input::Set { value, ttl },
        13 => Input::Add { value, ttl },
        14 => Input::Replace { value, ttl },
        15 => Input::Delete,
        16 => Input::Touch { ttl },
        17 => Input::Gat { ttl },
        _ => token.map_or(Input::Gets, |token| Input::Cas { value, ttl, token }),
    }
}
