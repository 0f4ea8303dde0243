//! The errors of the log.

use std::io;
use std::sync::Arc;

/// An error of the log. `Display` names the file and the offset where they are known.
///
/// [`Error::Closed`], [`Error::Order`] and [`Error::TooLarge`] refuse one append and change
/// nothing. All others mean that this log cannot be trusted or written any more.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The log was closed before this append.
    #[error("the log is closed")]
    Closed,
    /// Required bytes are damaged or inconsistent.
    #[error("{file}, offset {offset}: {what}")]
    Corrupt {
        /// The file name of the segment.
        file: String,
        /// The offset in the segment, in bytes.
        offset: u64,
        /// The defect at this place.
        what: &'static str,
    },
    /// A log cannot be created, because the directory already has a log.
    #[error("{file} already exists: this directory already has a log")]
    Exists {
        /// The file name of an existing segment.
        file: String,
    },
    /// The segment belongs to another replica.
    #[error("{file}, offset 16: this log belongs to replica {found:#x}, not to {owner:#x}")]
    Foreign {
        /// The file name of the segment.
        file: String,
        /// The replica id in the segment's header.
        found: u64,
        /// The expected replica id.
        owner: u64,
    },
    /// Another process has locked the directory.
    #[error("{dir} is in use by another process{}", pid.map_or(String::new(), |pid| format!(" (pid {pid})")))]
    InUse {
        /// The directory.
        dir: String,
        /// The process id in the lock file, if readable.
        pid: Option<u32>,
    },
    /// A system call failed.
    #[error("cannot {action} {file}: {source}")]
    Io {
        /// The operation that failed: a verb.
        action: &'static str,
        /// The file on which the operation failed.
        file: String,
        /// The error of the operating system.
        source: Arc<io::Error>,
    },
    /// A segment is missing.
    #[error("{file} is missing: {why}")]
    Missing {
        /// The file name of the missing segment.
        file: String,
        /// The evidence that the segment existed.
        why: &'static str,
    },
    /// The directory has no log.
    #[error("the directory has no log")]
    NoLog,
    /// The appended records do not continue the log.
    #[error("index {index} {what}")]
    Order {
        /// The index that does not fit.
        index: u64,
        /// The reason why the index does not fit.
        what: &'static str,
    },
    /// A file of the directory is a symbolic link.
    #[error("{file} is a symbolic link, which is not allowed here")]
    Symlink {
        /// The link.
        file: String,
    },
    /// A record or value is longer than the format allows.
    #[error("the record has {len} bytes, more than the maximum of {len_max}")]
    TooLarge {
        /// The length of the record or value in bytes.
        len: usize,
        /// The limit in bytes.
        len_max: usize,
    },
    /// The segment was written by a newer version.
    #[error("{file}, offset 4: format version {found} is newer than the supported version {known}")]
    Version {
        /// The file name of the segment.
        file: String,
        /// The format version of the segment.
        found: u16,
        /// The newest format version that this program reads.
        known: u16,
    },
}

impl Error {
    pub(crate) fn io(action: &'static str, file: &str, source: io::Error) -> Self {
        Self::Io { action, file: file.to_owned(), source: Arc::new(source) }
    }

    /// Whether the disk or the quota is full. No data is lost, and the operation can be retried.
    pub(crate) fn is_storage_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_storage_full(source))
    }
}

/// Whether `error` says that the disk or the user's quota is full.
pub fn is_storage_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
