//! Keeps acknowledgements from openraft that a follower sent before it lost the end of its log.
//!
//! A heartbeat discovers the loss, and an older reply may still arrive on another connection.
//! openraft would count the lost entries towards a quorum again.

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::raft::{StreamAppendError, StreamAppendResult};
use parking_lot::Mutex;
use transport::peer::member::ReplicaId;

use crate::raft::types::TypeConfig;

/// How often the log of each follower has reverted.
#[derive(Debug, Clone, Default)]
pub(crate) struct Reversions(Arc<Mutex<BTreeMap<ReplicaId, u64>>>);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the follower has lost log entries since this call began")]
pub(super) struct Reverted;

impl Reversions {
    /// Notes the answer to a heartbeat, which names an entry that `follower` has acknowledged.
    pub(super) fn note(&self, follower: ReplicaId, answer: &StreamAppendResult<TypeConfig>) {
        if let Err(StreamAppendError::Conflict(_)) = answer {
            *self.0.lock().entry(follower).or_default() += 1;
        }
    }

    /// The check for each reply to a call to `follower` that begins now.
    pub(super) fn fence(&self, follower: ReplicaId) -> impl Fn() -> Result<(), Reverted> + use<> {
        let counts = Arc::clone(&self.0);
        let count = move || counts.lock().get(&follower).copied();
        let before = count();
        move || if count() == before { Ok(()) } else { Err(Reverted) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::{LeaderId, LogId};

    #[test]
    fn only_calls_from_before_a_reversion_are_fenced_off() {
        let reversions = Reversions::default();
        let (before, other) = (reversions.fence(2), reversions.fence(3));
        reversions.note(3, &Ok(None));
        let lost = LogId::new(LeaderId { term: 1, node_id: 1 }, 9);
        reversions.note(2, &Err(StreamAppendError::Conflict(lost)));
        assert_eq!([before(), other(), reversions.fence(2)()], [Err(Reverted), Ok(()), Ok(())]);
    }
}
