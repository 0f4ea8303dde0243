//! The status, for operators and for the log.

use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use crate::duties::roll_call::OnAnswers;
use crate::node::Node;
use crate::status::{ClusterStatus, Reporter, StatusLog, no_status};

impl Node {
    /// The cluster as this node sees it; asks the peers, for half a second or four heartbeats at
    /// most.
    pub fn status(&self) -> BoxFuture<'_, ClusterStatus> {
        let facts = Arc::clone(self.facts());
        let status = self.on_raft_thread(async move { Reporter(&facts).gather().await });
        status.map(|status| status.unwrap_or_else(no_status)).boxed()
    }

    /// As [`Node::status`], with the nodes of all clusters that share the keys, and the agents.
    pub fn status_of_all(&self) -> BoxFuture<'_, ClusterStatus> {
        let facts = Arc::clone(self.facts());
        let status = self.on_raft_thread(async move { Reporter(&facts).gather_all().await });
        status.map(|status| status.unwrap_or_else(no_status)).boxed()
    }

    pub(super) fn status_log(&self) -> OnAnswers {
        let (facts, log) = (Arc::clone(self.facts()), StatusLog::default());
        Box::new(move |answers| log.write(Reporter(&facts), answers))
    }
}
