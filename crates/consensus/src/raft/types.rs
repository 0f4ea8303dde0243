//! The types with which this crate instantiates openraft.

use std::fmt;

use bytes::Bytes;
use engine::{Applied, UnixMillis};
use openraft::type_config::alias;
use transport::peer::member::{Member, ReplicaId};

use crate::raft::storage::snapshot_file::ReceivedFile;

/// One batch of commands, as an entry of the log.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct BatchEntry {
    /// Cluster time at which the leader proposed the batch.
    pub(crate) stamped_at: UnixMillis,
    /// Byte table: crate `engine`, module `batch`.
    pub(crate) body: Bytes,
}

impl fmt::Debug for BatchEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "batch of {} bytes at {}", self.body.len(), self.stamped_at.0)
    }
}

impl fmt::Display for BatchEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The result of applying an entry.
#[derive(Debug, Clone)]
pub(crate) enum EntryResult {
    /// The engine's answer to a batch.
    Applied(Applied),
    /// A blank or a membership entry.
    Nothing,
}

/// openraft's type parameters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TypeConfig;

impl openraft::RaftTypeConfig for TypeConfig {
    type D = BatchEntry;
    type R = EntryResult;
    type NodeId = ReplicaId;
    type Node = Member;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<ReplicaId, Member>;
    type Payload = openraft::EntryPayload<BatchEntry, Membership>;
    type Entry = openraft::impls::Entry<Self::LeaderId, Self::Payload>;
    type AsyncRuntime = crate::raft::runtime::Runtime;
    type Responder<T>
        = crate::raft::responder::StampedResponder<T>
    where
        T: openraft::OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: openraft::OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

// These two appear in public signatures. Aliases through `TypeConfig` would make it public, too.
pub(crate) type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, ReplicaId>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<LeaderId, Membership>;

pub(crate) type LogId = alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = alias::VoteOf<TypeConfig>;
pub(crate) type Entry = alias::EntryOf<TypeConfig>;
pub(crate) type Membership = openraft::Membership<ReplicaId, Member>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub(crate) type Snapshot = alias::SnapshotOf<TypeConfig, SnapshotData>;
pub(crate) type AppendRequest = openraft::raft::AppendEntriesRequest<TypeConfig>;
/// A follower's answer to one append.
pub(crate) type AppendAnswer = openraft::raft::AppendResult<TypeConfig>;
pub(crate) type Metrics = openraft::RaftMetrics<TypeConfig>;

/// The state that a snapshot carries, on its way out or in.
pub(crate) enum SnapshotData {
    /// The snapshot is in this replica's data directory, and is read at the next start.
    Saved,
    /// A frozen view of this replica's state.
    Frozen(Box<engine::Frozen>),
    /// A verified state from a peer.
    Restored(Box<engine::Restored>, Option<Box<ReceivedFile>>),
}

/// Bytes of `entry` in the log, for limits.
pub(crate) fn entry_len(entry: &Entry) -> usize {
    match &entry.payload {
        openraft::EntryPayload::Normal(proposal) => ENTRY_OVERHEAD + proposal.body.len(),
        openraft::EntryPayload::Blank | openraft::EntryPayload::Membership(_) => ENTRY_OVERHEAD,
    }
}

/// Bytes of an entry beside its body.
const ENTRY_OVERHEAD: usize = 128;

/// An index as the Raft paper, the engine and `status` count it, from 1; openraft counts from 0.
pub(crate) fn log_index(log_id: &LogId) -> engine::LogIndex {
    engine::LogIndex(log_id.index + 1)
}
