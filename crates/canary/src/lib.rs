//! Bugs on purpose: the simulation must find each of them, or it would not find a real one.
//!
//! They are there only in a build with `RAFTCACHED_CANARIES=1` in its environment, which sets
//! `cfg(canary)`; in every other build [`Canary::is_planted`] is a constant `false`, and nothing
//! is left of them. In such a build one canary at a time is planted, for one thread.
//!
//! # Source
//!
//! TigerBeetle's and openraft's canaries; each names the promise that it breaks.

/// A bug of a kind that distributed systems have had.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Canary {
    /// A set is answered when it is sent, not when a majority has it.
    AckBeforeQuorum,
    /// An entry counts as durable when it is written, not when it is synced.
    AckBeforeFsync,
    /// A vote is given and not written down.
    VoteNotPersisted,
    /// A follower answers reads from what it has.
    LocalRead,
    /// A replica takes a deadline from its own clock when it applies the entry.
    TtlByLocalClock,
    /// Each replica evicts what it thinks best.
    LocalEviction,
    /// CAS uniques come from a counter in memory.
    CasFromCounter,
    /// A batch that comes again is executed again.
    BlindRetry,
    /// A snapshot has no table of what was executed.
    SnapshotWithoutOrigins,
    /// A snapshot has no deadlines.
    SnapshotWithoutDeadlines,
    /// A node answers before it has caught up.
    ServeBeforeReplay,
    /// Records of the log are not checked.
    BadChecksumAccepted,
    /// The name of a new segment is not made durable.
    NoDirectorySync,
    /// A node that has lost its memory comes back under its old id.
    ReplicaIdReused,
    /// A leader answers reads under its lease while it gives leadership away.
    LeaseKeptInTransfer,
    /// A replica that joins leaves an older one of its name among the members.
    OlderLearnerStays,
    /// Reads are judged by the clock alone, whatever is about to be applied.
    PendingStampIgnored,
    /// An operator's change of the members ignores another one that came first.
    StaleChange,
    /// While the voters change, one of the two majorities is enough for a lease.
    OneMajority,
    /// After a snapshot, flushed items are there again until the next entry.
    FlushForgotten,
    /// A node whose `--join` names only others begins a cluster when none of them answers.
    UnlistedForms,
    /// A node does not notice that its cluster goes on elsewhere, without it.
    SuccessorIgnored,
    /// A reply to another node has a copy of each item that a client was told.
    RepliesUnbounded,
    /// Members call a removed node back, whatever its operator wants of it.
    RemovedCalledBack,
    /// A node answers agents from what it has.
    LocalReadForAgent,
    /// A leader takes batches that their sender has given up.
    LateBatchAccepted,
    /// A leader without a quorum keeps the votes of those whom it reaches.
    LeaderNeverSilent,
    /// A candidate waits for a vote no longer than for an election.
    VoteNotWaitedFor,
    /// A heartbeat is answered when all entries before it are durable.
    HeartbeatBehindDisk,
    /// After a transfer that came to nothing, the leader has its lease back before the others' have ended.
    LeaseBackTooSoon,
    /// The date of an exptime is compared with cluster time.
    DatesByClusterTime,
    /// The leader's own memory limit becomes that of the cluster.
    LimitOfLeader,
    /// A node goes on with an older image of its data directory, and numbers its batches as it did then.
    OldImageTrusted,
    /// A node with a copy of another one's data directory votes, although that one runs.
    CopyTrusted,
    /// A stopping node without a disk asks only once to give its vote back, and keeps it if another node stops
    /// at that moment.
    LeaverGivesUp,
    /// A node answers clients, and so passes for started, before it has its vote.
    ServesWithoutVote,
    /// A node that begins a new cluster with what it holds gives up its old replica before the new one has
    /// all of that.
    RenewedTooSoon,
    /// A giver executes commands for the keys of a closed slice.
    ClosedSliceWritten,
    /// A receiver keeps the copies of an earlier attempt, so that a deleted item comes back.
    EarlierCopiesKept,
    /// A receiver stores the copies of an attempt that is over.
    LateCopyAccepted,
    /// A moved item gets a new cas unique.
    CopyGetsNewCas,
    /// A slice is given away although some of its copies were not confirmed.
    GivenBeforeCopied,
    /// A giver still answers reads with the items that it has given away.
    GivenSliceServed,
    /// Slices move while a `flush_all` goes from cluster to cluster.
    SliceSlipsPastFlush,
    /// A recovered cluster serves the keys of its own map without asking the other clusters.
    RecoveredMapTrusted,
}

impl Canary {
    /// The bugs that only a move of keys between clusters can show.
    pub const OF_MOVES: [Self; 8] = [
        Self::ClosedSliceWritten,
        Self::EarlierCopiesKept,
        Self::LateCopyAccepted,
        Self::CopyGetsNewCas,
        Self::GivenBeforeCopied,
        Self::GivenSliceServed,
        Self::SliceSlipsPastFlush,
        Self::RecoveredMapTrusted,
    ];

    /// All other bugs.
    pub const OF_ONE_CLUSTER: [Self; 37] = [
        Self::AckBeforeQuorum,
        Self::AckBeforeFsync,
        Self::VoteNotPersisted,
        Self::LocalRead,
        Self::TtlByLocalClock,
        Self::LocalEviction,
        Self::CasFromCounter,
        Self::BlindRetry,
        Self::SnapshotWithoutOrigins,
        Self::SnapshotWithoutDeadlines,
        Self::ServeBeforeReplay,
        Self::BadChecksumAccepted,
        Self::NoDirectorySync,
        Self::ReplicaIdReused,
        Self::LeaseKeptInTransfer,
        Self::OlderLearnerStays,
        Self::PendingStampIgnored,
        Self::StaleChange,
        Self::OneMajority,
        Self::FlushForgotten,
        Self::UnlistedForms,
        Self::SuccessorIgnored,
        Self::RepliesUnbounded,
        Self::RemovedCalledBack,
        Self::LocalReadForAgent,
        Self::LateBatchAccepted,
        Self::LeaderNeverSilent,
        Self::VoteNotWaitedFor,
        Self::HeartbeatBehindDisk,
        Self::LeaseBackTooSoon,
        Self::DatesByClusterTime,
        Self::LimitOfLeader,
        Self::OldImageTrusted,
        Self::CopyTrusted,
        Self::LeaverGivesUp,
        Self::ServesWithoutVote,
        Self::RenewedTooSoon,
    ];

    /// Whether the calling thread has this bug.
    #[cfg(canary)]
    pub fn is_planted(self) -> bool {
        PLANTED.get() == Some(self)
    }

    /// Whether the calling thread has this bug: never, in this build.
    #[cfg(not(canary))]
    #[inline(always)]
    pub const fn is_planted(self) -> bool {
        false
    }
}

/// Whether this build can have bugs planted at all.
pub const POSSIBLE: bool = cfg!(canary);

/// Gives the calling thread one bug, or none.
#[cfg(canary)]
pub fn plant(canary: Option<Canary>) {
    PLANTED.set(canary);
    COUNTED.set(0);
}

/// Counts its calls on the calling thread: what differs between replicas.
pub fn count() -> u64 {
    COUNTED.set(COUNTED.get() + 1);
    COUNTED.get()
}

/// Does nothing in this build.
#[cfg(not(canary))]
pub fn plant(_canary: Option<Canary>) {}

thread_local! {
    static COUNTED: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

#[cfg(canary)]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Canary>> = const { std::cell::Cell::new(None) };
}
