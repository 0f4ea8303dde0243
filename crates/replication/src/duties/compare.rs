//! Compares this node's copy with the other replicas, so that a diverged replica stops serving.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use transport::env::fatal::Fatal;

use crate::status::Reporter;

/// Ends this node when its items are not those of its cluster. Runs until raft stops.
pub(crate) async fn compare_copies(reporter: Arc<Reporter>) {
    loop {
        sleep(COMPARE_EVERY).await;
        if reporter.is_serving()
            && let Some(index) = reporter.differs(&reporter.ask_members().await)
        {
            let why = format!("its items differ from those of the others after log entry {index}");
            reporter.members.replica.fatal.raise(Fatal::Strayed(why));
        }
    }
}

/// Each comparison costs a call from every node to all other nodes.
const COMPARE_EVERY: Duration = Duration::from_secs(5);
