//! The order in which a node stops, for the program and the simulator alike.
//!
//! SIGKILL may follow SIGTERM at any moment, so the most important step comes first:
//!
//! | Step | If SIGKILL comes before it has ended |
//! |---|---|
//! | 1. A successor gets a copy. | The items may be lost. |
//! | 2. Leadership moves. | All clients wait for an election. |
//! | 3. This node's clients are closed. | Their requests in flight fail. |
//! | 4. The vote is given up. | The quorum may be lost. |
//! | 5. Agents learn the new voters. | An agent that knows only old addresses loses the cluster. |
//!
//! Clients go before the vote, because a node that has left cannot serve them. A node with a data
//! directory skips steps 1, 4 and 5.

use std::time::Duration;

use canary::Canary;
use engine::{Backend as _, Unavailable};
use replication::{MemberError, Node};
use tokio::time::timeout;

/// Stops `node`. Calls `on_progress` whenever a copy for which it waits has advanced.
pub async fn stop_node(
    node: &Node,
    on_progress: impl Fn() + Send + Sync + 'static,
    close_clients: impl Future<Output = ()>,
) {
    node.hand_over(on_progress).await;
    if Canary::AgentsBeforeVote.is_planted() {
        await_agents(node, node.successors_arrived_at()).await;
    }
    move_leader_away(node, MOVE_LIMIT).await;
    close_clients.await;
    let arrived_at = node.successors_arrived_at();
    give_up_vote(node).await;
    await_agents(node, arrived_at).await;
    halt(node).await;
}

/// Ends the replica of a process that goes on as a standby, and so keeps its clients and agents.
pub(crate) async fn stop_replica(node: &Node) {
    move_leader_away(node, MOVE_LIMIT).await;
    give_up_vote(node).await;
    halt(node).await;
}

async fn give_up_vote(node: &Node) {
    // The first transfer may have failed, and no client waits for this one.
    let view = node.view();
    if view.leads && 1 < view.voters.len() {
        move_leader_away(node, STEP_LIMIT).await;
    }
    node.leave().await;
}

async fn await_agents(node: &Node, arrived_at: Option<tokio::time::Instant>) {
    if let Some(time) = arrived_at {
        node.await_agents(time).await;
    }
}

async fn move_leader_away(node: &Node, limit: Duration) {
    match timeout(limit, node.give_up_leadership()).await {
        Ok(Ok(())) => tracing::info!("this node is not the leader any more"),
        // A single node has no other node to transfer leadership to, and still ends in order.
        Ok(Err(MemberError::Refused(why))) => {
            tracing::info!(target: "details", "leadership not transferred: {why}");
        }
        Ok(Err(_)) if node.client().outage() == Some(Unavailable::NoQuorum) => {
            tracing::info!("leadership not transferred: no majority is left");
        }
        Ok(Err(error)) => tracing::warn!(%error, "cannot transfer leadership"),
        Err(_) => tracing::warn!("leadership not transferred within {} s", limit.as_secs()),
    }
}

async fn halt(node: &Node) {
    if timeout(STEP_LIMIT, node.halt()).await.is_err() {
        tracing::warn!("replication did not stop within {} s", STEP_LIMIT.as_secs());
    }
}

/// The longest that a transfer holds up the later steps.
const MOVE_LIMIT: Duration = Duration::from_secs(1);
/// Orchestrators wait for ten seconds or more before they kill a process.
const STEP_LIMIT: Duration = Duration::from_secs(8);
