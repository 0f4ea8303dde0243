//! Canaries are deliberate bugs. A simulation that misses a canary would miss a real bug, too.
//!
//! Canaries exist only in a build with `RAFTCACHED_CANARIES=1` in its environment, which sets
//! `cfg(canary)`. Such a build plants one canary at a time, for one thread. In every other build
//! [`Canary::is_planted`] is a constant `false`, so the compiler removes the bugs.
//!
//! # Source
//!
//! TigerBeetle's and openraft's canaries; each names the promise that it breaks.

/// A bug of a kind that distributed systems have had.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Canary {
    /// A `set` is acknowledged when it is sent, before a quorum has it.
    AckBeforeQuorum,
    /// An entry counts as durable when it is written, not when it is synced.
    AckBeforeFsync,
    /// A vote is granted without being persisted.
    VoteNotPersisted,
    /// A follower answers reads from its own replica without a barrier.
    LocalRead,
    /// A replica takes a deadline from its own clock when it applies the entry.
    TtlByLocalClock,
    /// Replicas evict different items.
    LocalEviction,
    /// CAS uniques come from a counter in memory.
    CasFromCounter,
    /// A retried batch is executed again.
    BlindRetry,
    /// A snapshot lacks the table of executed batches.
    SnapshotWithoutOrigins,
    /// A snapshot has no deadlines.
    SnapshotWithoutDeadlines,
    /// A node answers before it has caught up.
    ServeBeforeReplay,
    /// The checksums of log payloads are ignored.
    BadChecksumAccepted,
    /// The name of a new segment is not made durable.
    NoDirectorySync,
    /// A node that has lost its memory comes back under its old id.
    ReplicaIdReused,
    /// A leader answers reads under its lease during a leadership transfer.
    LeaseKeptInTransfer,
    /// A joining replica leaves an older replica of the same name among the members.
    OlderLearnerStays,
    /// Reads judge expiry by the clock alone, and ignore the stamps of entries not yet applied.
    PendingStampIgnored,
    /// An operator's membership change ignores a concurrent change that came first.
    StaleChange,
    /// While the voters change, one of the two majorities is enough for a lease.
    OneMajority,
    /// After a snapshot is installed, flushed items reappear until the next entry.
    FlushForgotten,
    /// A node whose `--join` names only others begins a cluster when none of them answers.
    UnlistedForms,
    /// A node does not notice that its cluster goes on elsewhere, without it.
    SuccessorIgnored,
    /// A reply to another node has a copy of every item in its outcomes, without a size limit.
    RepliesUnbounded,
    /// Members invite a removed node to rejoin, against the operator's intent.
    RemovedCalledBack,
    /// A node answers the reads of agents without a lease or a barrier.
    LocalReadForAgent,
    /// A leader accepts batches that have timed out at their origin.
    LateBatchAccepted,
    /// A leader without a quorum keeps the nodes that it reaches from voting for another node.
    LeaderNeverSilent,
    /// A candidate waits for a vote no longer than the election timeout.
    VoteNotWaitedFor,
    /// A pre-vote begins the next term while a slow disk still syncs a vote of this one.
    VoteOvertaken,
    /// A heartbeat is answered only when all entries before it are durable.
    HeartbeatBehindDisk,
    /// After a failed transfer, the leader regains its lease before the leases of other nodes have
    /// ended.
    LeaseBackTooSoon,
    /// The date of an exptime is compared with cluster time.
    DatesByClusterTime,
    /// The leader's own memory limit becomes that of the cluster.
    LimitOfLeader,
    /// A node runs on an older image of its data directory, and reuses batch numbers.
    OldImageTrusted,
    /// A node with a copy of another node's data directory votes while the original is running.
    CopyTrusted,
    /// A stopping node without a disk asks only once to be demoted, and stays a voter if another
    /// node stops at that moment.
    LeaverGivesUp,
    /// A node serves clients, and so appears to be ready, before it is a voter.
    ServesWithoutVote,
    /// A node that begins a new cluster with its items discards the old replica before the new
    /// replica has all items.
    RenewedTooSoon,
    /// A leader answers reads from its own state, although a follower may have applied more.
    FollowerAheadIgnored,
    /// A slow leader keeps its leadership.
    SlowLeaderStays,
    /// A leader steps down for a node that could not carry more.
    BusyLeaderLeaves,
    /// A leader does not compare its clock with those of its followers.
    OwnClockTrusted,
    /// Each connect waits for the name server.
    AddressesForgotten,
    /// The verdict ignores that new connections fail.
    OpenConnectionsTrusted,
    /// A drain counts on a voter that is stopping.
    StopsUnannounced,
    /// The last copies stop waiting for a successor that is still copying.
    LastCopiesGiveUp,
    /// A stopping voter waits for agents before it gives up its vote.
    AgentsBeforeVote,
    /// An agent follows an unrelated cluster at an address that DNS no longer lists.
    StrangerFollowed,
    /// A member invites a node of another installation at such an address.
    StrangerInvited,
    /// New nodes form a cluster before their old one can call them.
    FoundersHurry,
    /// A leader with a slow disk hands over to a voter with an equally slow one.
    AnyDiskSucceeds,
    /// Bulk writers outrun a replica that catches up.
    BulkWritersUnpaced,
    /// Agents drop connections that are still opening, and nodes sign for callers that have left.
    HandshakesWasted,
    /// A node looks up a logged read when its outcome arrives, after the writes behind it.
    ReadOvertaken,
    /// The close of a connection deletes its lock, even if another client has it by then.
    ReleasedWithoutToken,
    /// A lock is released while the writes of its closed connection are in flight.
    ReleasedBeforeSave,
    /// An endpoint that closes a connection, as at a drain, releases the lock of its page.
    ReleasedAtDrain,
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
    pub const OF_ONE_CLUSTER: [Self; 57] = [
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
        Self::VoteOvertaken,
        Self::HeartbeatBehindDisk,
        Self::LeaseBackTooSoon,
        Self::DatesByClusterTime,
        Self::LimitOfLeader,
        Self::OldImageTrusted,
        Self::CopyTrusted,
        Self::LeaverGivesUp,
        Self::ServesWithoutVote,
        Self::RenewedTooSoon,
        Self::FollowerAheadIgnored,
        Self::SlowLeaderStays,
        Self::BusyLeaderLeaves,
        Self::OwnClockTrusted,
        Self::AddressesForgotten,
        Self::OpenConnectionsTrusted,
        Self::StopsUnannounced,
        Self::LastCopiesGiveUp,
        Self::AgentsBeforeVote,
        Self::StrangerFollowed,
        Self::StrangerInvited,
        Self::FoundersHurry,
        Self::AnyDiskSucceeds,
        Self::BulkWritersUnpaced,
        Self::HandshakesWasted,
        Self::ReadOvertaken,
        Self::ReleasedWithoutToken,
        Self::ReleasedBeforeSave,
        Self::ReleasedAtDrain,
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

/// Counts the calls on this thread, which gives a planted bug a number that differs between
/// replicas.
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
