//! The sender's own copy of the items, which answers reads, and has outcomes that the leader does
//! not send.

use std::sync::Arc;

use engine::{Origin, Unavailable, UnixMillis};
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use crate::env::shared_result::Cell;
use crate::forward::message::{Proof, Verdict};
use crate::peer::member::ReplicaId;

/// The result that readers behind a barrier wait for: the time at which they judge expiry.
pub type ReadCell = Cell<Result<UnixMillis, Unavailable>>;

/// A node's own replica, as its dispatcher uses it. An agent has none.
pub trait OwnCopy: Send + Sync {
    /// The newest epoch of which a batch of `sender` was applied; `None` after a long silence.
    fn newest_epoch(&self, sender: ReplicaId) -> Option<u64>;

    /// Resolves [`Verdict::ReadLocally`] for batch `seq` of `origin`, once `index` is applied.
    fn find(self: Arc<Self>, index: u64, origin: Origin, seq: u64) -> BoxFuture<'static, Verdict>;

    /// Completes `cell`, whose readers wait since `born`, once the index of `proof` is applied.
    fn admit_readers(&self, proof: Proof, born: Instant, cell: Arc<ReadCell>);

    /// Fails the readers that began to wait before `before`. Returns whether other readers remain.
    fn expire_readers(&self, before: Instant) -> bool;
}
