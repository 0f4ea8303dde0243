//! Hands openraft's answer to the proposer of a batch.

use openraft::OptionalSend;
use openraft::impls::ProgressResponder;
use openraft::raft::responder::Responder;
use tokio::sync::oneshot;

use crate::raft::types::TypeConfig;
use crate::time::stamps::Stamp;

/// Releases a batch's pending stamp, and sends the result to the proposer.
pub(crate) struct StampedResponder<T: OptionalSend> {
    stamp: Stamp,
    responder: ProgressResponder<TypeConfig, T>,
}

impl<T: OptionalSend + 'static> StampedResponder<T> {
    /// Returns the responder for a batch with this stamp, and the receiver of the result.
    pub(crate) fn new(stamp: Stamp) -> (Self, oneshot::Receiver<T>) {
        let (responder, result) = ProgressResponder::complete_only();
        (Self { stamp, responder }, result)
    }
}

impl<T: OptionalSend + 'static> Responder<TypeConfig, T> for StampedResponder<T> {
    fn on_complete(self, result: T) {
        drop(self.stamp);
        self.responder.on_complete(result);
    }
}
