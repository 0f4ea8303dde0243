//! `SCAN`, `KEYS` and `DBSIZE`.

use super::command::{Command, KEYWORD_LEN_MAX, integer, keyword};
use super::{RespError, pattern};

/// A request that goes through the keys of the connection's database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Scan<'a> {
    /// The form of the reply.
    pub form: ScanForm,
    pattern: &'a [u8],
    /// Whether strings and hashes are wanted.
    types: [bool; 2],
}

/// The form of the reply to a [`Scan`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScanForm {
    /// The number of keys.
    Count,
    /// All keys.
    All,
    /// Some keys, and the cursor for the others.
    Part {
        /// 0, or a cursor of an earlier reply.
        cursor: u64,
        /// About how many items to look at.
        count: u64,
    },
}

impl<'a> Scan<'a> {
    pub(super) const COUNT: Self = Self { form: ScanForm::Count, pattern: b"*", types: [true; 2] };

    /// Whether the client asks for this item.
    pub fn selects(&self, key: &[u8], is_hash: bool) -> bool {
        let [strings, hashes] = self.types;
        (if is_hash { hashes } else { strings })
            && (self.pattern == b"*" || pattern::matches(self.pattern, key))
    }

    pub(super) fn of_keys(mut command: Command<'a>) -> Result<Self, RespError> {
        let [pattern] = command.exactly()?;
        Ok(Self { form: ScanForm::All, pattern: checked(pattern)?, ..Self::COUNT })
    }

    pub(super) fn of_scan(mut command: Command<'a>) -> Result<Self, RespError> {
        let [cursor] = command.take()?;
        let cursor = crate::client::number(cursor).ok_or(RespError::BadCursor)?;
        let (mut scan, mut count) = (Self::COUNT, 0);
        while let Some(option) = command.arguments.next() {
            let value = command.arguments.next().ok_or(RespError::Syntax)?;
            match keyword(option, &mut [0; KEYWORD_LEN_MAX]) {
                b"MATCH" => scan.pattern = checked(value)?,
                b"TYPE" => {
                    scan.types =
                        ["string", "hash"].map(|it| it.as_bytes().eq_ignore_ascii_case(value));
                }
                b"COUNT" => {
                    let positive = u64::try_from(integer(value)?).ok().filter(|it| *it != 0);
                    count = positive.ok_or(RespError::Syntax)?;
                }
                _ => return Err(RespError::Syntax),
            }
        }
        Ok(Self { form: ScanForm::Part { cursor, count }, ..scan })
    }
}

fn checked(pattern: &[u8]) -> Result<&[u8], RespError> {
    if pattern.len() <= PATTERN_LEN_MAX { Ok(pattern) } else { Err(RespError::PatternTooLong) }
}

/// Room for the longest key with an escape before each byte.
const PATTERN_LEN_MAX: usize = 512;
