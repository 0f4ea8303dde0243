//! The forms in which commands answer.

use clap::ValueEnum;

/// The format of a command's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// A summary and tables
    Text,
    /// One machine-readable JSON object
    Json,
}
