//! The sender's own copy of the items, in which it finds outcomes that the leader does not send.

use std::sync::Arc;

use engine::Origin;
use futures_util::future::BoxFuture;

use crate::forward::message::Verdict;
use crate::peer::member::ReplicaId;

/// What a sender of batches asks its own replica. An agent has none.
pub trait OwnCopy: Send + Sync {
    /// The newest epoch of which a batch of `sender` was applied; `None` after a long silence.
    fn newest_epoch(&self, sender: ReplicaId) -> Option<u64>;

    /// Resolves [`Verdict::ReadLocally`] for batch `seq` of `origin`, once `index` is applied.
    /// Returns `seq` with the verdict.
    fn find(
        self: Arc<Self>,
        index: u64,
        origin: Origin,
        seq: u64,
    ) -> BoxFuture<'static, (u64, Verdict)>;
}
