//! The refusal of an invalid option, and the checks that many options share.

use std::fmt;
use std::path::{Path, PathBuf};

/// An invalid option, with its name and the reason.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct OptionError(pub(super) String);

pub(super) fn refuse<T>(
    option: &str,
    value: impl fmt::Display,
    why: &str,
) -> Result<T, OptionError> {
    Err(OptionError(format!("{option} {value}: {why}")))
}

/// Refuses an empty path, which clap catches on the command line but not in a file.
pub(super) fn file_of(option: &str, file: &Path) -> Result<PathBuf, OptionError> {
    if file.as_os_str().is_empty() {
        return Err(OptionError(format!("{option} is empty: give the path of a file")));
    }
    Ok(file.to_owned())
}

pub(super) fn count(
    option: &str,
    given: Option<u32>,
    default: usize,
    max: u32,
) -> Result<usize, OptionError> {
    match given {
        None => Ok(default),
        Some(0) => refuse(option, 0, "must be at least 1"),
        Some(count) if max < count => refuse(option, count, &format!("must be at most {max}")),
        Some(count) => usize::try_from(count).map_err(|_| OptionError(format!("{option} {count}"))),
    }
}
