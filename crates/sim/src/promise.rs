//! The promises about service and the verdict.

/// A promise that a run puts to the test after its faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    /// An endpoint that is ready serves reads and writes.
    Readiness,
    /// As many voters as `status` tolerates may stop.
    Tolerance,
    /// The drains that are allowed keep the quorum, however they overlap.
    Drain,
    /// A leader that begins a transfer has chosen a voter that takes over.
    Transfer,
    /// Service resumes soon after a quorum can talk, and the term then stays.
    Recovery,
    /// A group that has enough machines gets all its voters without an operator.
    AllVoters,
    /// A healthy cluster says OK.
    AllClear,
    /// Pages with a held lock exclude each other, and the lock of a killed page passes on.
    Locks,
}
