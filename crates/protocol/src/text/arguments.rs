//! Parses the words behind a command's name.

use operation::KEY_LEN_MAX;

use crate::words::Words;
use crate::{ProtocolError, TextReply};

/// The words behind a command's name.
pub(super) struct Arguments<'a> {
    words: [&'a [u8]; COUNT_MAX],
    count: usize,
}

impl<'a> Arguments<'a> {
    pub(super) fn new(words: &Words<'a>) -> Self {
        let mut arguments = Self { words: [&[]; COUNT_MAX], count: 0 };
        for (slot, word) in arguments.words.iter_mut().zip(words.clone()) {
            *slot = word;
            arguments.count += 1;
        }
        arguments
    }

    /// The number of arguments, clamped to `COUNT_MAX`.
    pub(super) fn count(&self) -> usize {
        self.count
    }

    /// The argument at `index`, or an empty slice if it is missing; a real word is never empty.
    pub(super) fn get(&self, index: usize) -> &'a [u8] {
        self.words.get(index).copied().unwrap_or_default()
    }

    /// The first argument as a key; an error if it is too long.
    pub(super) fn key(&self) -> Result<&'a [u8], ProtocolError> {
        let key = self.get(0);
        if KEY_LEN_MAX < key.len() { Err(ProtocolError::BadFormat) } else { Ok(key) }
    }

    /// The form of the reply, which is silent if the last argument is `noreply`.
    pub(super) fn reply(&self) -> TextReply {
        let last = self.count.checked_sub(1).map(|last| self.get(last));
        TextReply { noreply: last == Some(b"noreply"), with_cas: false }
    }
}

/// One more than the arguments of `cas`, which takes the most, so that a surplus is detected.
const COUNT_MAX: usize = 7;
