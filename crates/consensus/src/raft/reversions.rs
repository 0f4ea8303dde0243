//! Keeps acknowledgements from openraft that a follower sent before it lost the end of its log.
//!
//! A heartbeat discovers the loss, and an older reply may still arrive on another connection.
//! openraft would count the lost entries towards a quorum again.

use std::sync::Arc;

use openraft::raft::{StreamAppendError, StreamAppendResult};
use transport::peer::member::ReplicaId;

use crate::raft::peers::Peers;
use crate::raft::types::TypeConfig;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the follower has lost log entries since this call began")]
pub(super) struct Reverted;

/// Notes the answer to a heartbeat, which names an entry that `follower` has acknowledged.
pub(super) fn note_reversion(
    peers: &Peers,
    follower: ReplicaId,
    answer: &StreamAppendResult<TypeConfig>,
) {
    if let Err(StreamAppendError::Conflict(_)) = answer {
        peers.edit(follower, |record| record.reversions += 1);
    }
}

/// The check for each reply to a call to `follower` that begins now.
pub(super) fn fence(
    peers: &Arc<Peers>,
    follower: ReplicaId,
) -> impl Fn() -> Result<(), Reverted> + use<> {
    let peers = Arc::clone(peers);
    let count = move || peers.edit(follower, |record| record.reversions);
    let before = count();
    move || if count() == before { Ok(()) } else { Err(Reverted) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::{LeaderId, LogId};

    #[test]
    fn only_calls_from_before_a_reversion_are_fenced_off() {
        let peers = Arc::default();
        let (before, other) = (fence(&peers, 2), fence(&peers, 3));
        note_reversion(&peers, 3, &Ok(None));
        let lost = LogId::new(LeaderId { term: 1, node_id: 1 }, 9);
        note_reversion(&peers, 2, &Err(StreamAppendError::Conflict(lost)));
        assert_eq!([before(), other(), fence(&peers, 2)()], [Err(Reverted), Ok(()), Ok(())]);
    }
}
