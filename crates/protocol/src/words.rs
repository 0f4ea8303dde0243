//! A text line in words.

use memchr::memchr;

/// The words of a line: runs of anything but spaces. Tabs and other controls do not separate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Words<'a> {
    rest: &'a [u8],
}

impl<'a> Words<'a> {
    pub(crate) fn new(line: &'a [u8]) -> Self {
        Self { rest: line }
    }

    pub(crate) fn rest_len(&self) -> usize {
        self.rest.len()
    }

    /// Takes the rest of the line as one word.
    pub(crate) fn take_rest(&mut self) -> Option<&'a [u8]> {
        let rest = std::mem::take(&mut self.rest);
        (!rest.is_empty()).then_some(rest)
    }
}

impl<'a> Iterator for Words<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        while let [b' ', rest @ ..] = self.rest {
            self.rest = rest;
        }
        // Below the length of a vector, `memchr` runs the same loop behind three calls.
        let end = if self.rest.len() < 16 {
            self.rest.iter().position(|byte| *byte == b' ')
        } else {
            memchr(b' ', self.rest)
        };
        let end = end.unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest;
        (!word.is_empty()).then_some(word)
    }
}

/// Strips a trailing CR. As in memcached, a line of CR alone is kept; such a line is refused either
/// way.
#[inline]
pub(crate) fn without_cr(line: &[u8]) -> &[u8] {
    match line {
        [line @ .., b'\r'] if !line.is_empty() => line,
        _ => line,
    }
}
