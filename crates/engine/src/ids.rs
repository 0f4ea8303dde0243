//! Newtypes for the numbers that must not be mixed up.

/// Index of a raft entry; the first one is 1, and 0 means "nothing applied yet".
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogIndex(pub u64);

/// The sender of batches: a replica or agent, and one run of it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Origin {
    /// Id of the replica or agent.
    pub node: u64,
    /// The epoch differs for every start of the replica or agent. Sequence numbers begin at 1 in
    /// each epoch.
    pub epoch: u64,
}

/// Low bits of a log position that number the commands within one entry.
pub(crate) const POSITION_BITS: u32 = 12;

/// The place of a command in the log: `(log index << 12) | place in the batch`.
///
/// A command's position is never 0, never reused, and the same on every replica.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition(pub(crate) u64);

impl LogPosition {
    /// The position of the command at `place` of the entry at `index`.
    pub fn new(index: LogIndex, place: u64) -> Self {
        Self((index.0 << POSITION_BITS) | place)
    }
}

/// Highest index whose positions still fit 64 bits.
pub(crate) const LOG_INDEX_MAX: u64 = u64::MAX >> POSITION_BITS;
