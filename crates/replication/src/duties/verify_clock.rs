//! Sets a follower's cluster time back after its monotonic clock has jumped ahead.
//!
//! To such a node all messages look late, so it refuses leadership. If it were elected, it would
//! expire items early. Only a round trip can tell a jump from messages that really are late.

use std::sync::Arc;

use client::read::barrier::Barrier;
use consensus::raft::replica::Replica;
use tokio::time::sleep;

/// Runs until the task is dropped.
pub(crate) async fn verify_clock(replica: Arc<Replica>, barrier: Arc<Barrier>) {
    loop {
        replica.clock.late_message.notified().await;
        let ask = async { barrier.pass().await.ok().filter(|_| !replica.view().leads()) };
        if let Some(ahead) = replica.clock.verify(replica.timing.late() / 2, ask).await {
            tracing::warn!(?ahead, "this node's clock was ahead: adopting the leader's time");
        }
        sleep(replica.timing.heartbeat).await;
    }
}
