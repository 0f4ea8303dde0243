//! Errors of changes of the members or the leader.

/// Why the members or the leader did not change as an operator asked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MemberError {
    /// There is no leader; nothing was done.
    #[error("there is no leader at the moment, try again")]
    NoLeader,
    /// The change is unsafe, impossible, or not possible now; nothing was done. The text gives the
    /// reason.
    #[error("{0}")]
    Refused(String),
    /// The change may or may not happen: look at the members. The text says what is known.
    #[error("{0}")]
    Undecided(String),
    /// There is no member of that name; nothing was done.
    #[error("{0}")]
    Unknown(String),
}
