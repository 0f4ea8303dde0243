//! Inline commands: a line of words, as health checks and people send it.
//!
//! A word may stand in single or double quotes. Redis also reads escapes there, which cannot be
//! borrowed from the input, so they are refused.

use super::RespError;

/// The number of words in `line`.
pub(super) fn count_words(mut line: &[u8]) -> Result<usize, RespError> {
    let mut count = 0;
    while let Some((word, rest)) = split_word(line)? {
        // A web page can make a browser send HTTP to this port, with commands in the body.
        let is_http = word.eq_ignore_ascii_case(b"POST") || word.eq_ignore_ascii_case(b"Host:");
        if count == 0 && is_http {
            return Err(RespError::BadFrame);
        }
        (line, count) = (rest, count + 1);
    }
    Ok(count)
}

/// A word, and the rest of its line.
type Split<'a> = (&'a [u8], &'a [u8]);

/// `None` if only blanks are left.
#[cold]
pub(super) fn split_word(line: &[u8]) -> Result<Option<Split<'_>>, RespError> {
    let line = line.trim_ascii_start();
    let Some((quote @ (b'"' | b'\''), quoted)) = line.split_first() else {
        let len = line.iter().position(u8::is_ascii_whitespace).unwrap_or(line.len());
        return Ok((len != 0).then(|| line.split_at(len)));
    };
    let (word, rest) = quoted.split_at(memchr::memchr(*quote, quoted).unwrap_or(quoted.len()));
    if *quote == b'"' && word.contains(&b'\\') || word.ends_with(b"\\") {
        return Err(RespError::InlineEscape);
    }
    match rest.split_first() {
        Some((_, rest)) if rest.first().is_none_or(u8::is_ascii_whitespace) => {
            Ok(Some((word, rest)))
        }
        Some(_) | None => Err(RespError::BadFrame),
    }
}
