//! A node's life: it joins its cluster, catches up, serves, and ends when it must.

use std::time::Duration;

use canary::Canary;
use engine::STATE_VERSION_BASE;
use tokio::sync::watch;
use transport::env::fatal::Fatal;
use transport::peer::leader::Leader;

use crate::duties::raise::raise_if_due;
use crate::facts::NodeFacts;
use crate::members::join::Formation;
use crate::node::Node;
use crate::node::client::Parts;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum NodeState {
    Starting,
    Serving,
    Dead(Fatal),
}

/// Brings the replica into the cluster, reports when it serves, and notices when raft dies.
pub(super) async fn watch_life(node: Node, formation: Formation, state: watch::Sender<NodeState>) {
    let facts = node.facts();
    let members = &facts.members;
    let begun = async {
        let is_new = tokio::select! {
            biased;
            entered = members.enter_cluster(&formation) => entered?,
            never = Box::pin(members.keep_asking_for_vote(&formation.join)) => match never {},
        };
        if is_new && members.waiting.has_just_begun_alone() {
            node.storage.note_alone();
        }
        let caught_up = async {
            catch_up(&node).await;
            // After a long wait for its cluster, the node would turn its first clients away.
            members.replica.contact.confirm_quorum();
            Box::pin(node.map_keeper().confirm_place()).await;
        };
        // A silent member holds the calls up until their timeout, so they begin first.
        tokio::join!(caught_up, facts.ask_members());
        // Serving begins only with a vote, because only then may the next node be stopped.
        if !Canary::ServesWithoutVote.is_planted() {
            members.has_vote().await;
        }
        // The first clients of a new cluster get all commands. The roll call retries.
        if members.replica.reader.state_version() < STATE_VERSION_BASE {
            let answers = facts.ask_members().await;
            raise_if_due(facts, &node.client.parts.writer, &answers).await;
        }
        wait_for_map(facts).await;
        Ok::<(), Fatal>(())
    };
    let broken = async {
        tokio::select! {
            biased;
            failed = node.storage.failed() => Fatal::Disk(failed),
            fatal = members.replica.fatal.raised() => fatal,
            () = members.replica.log.overruled() => {
                Fatal::Strayed("the other nodes have lost entries that this node knows as committed".to_owned())
            }
            died = members.replica.died() => node.storage.reason(died).await,
        }
    };
    let mut broken = std::pin::pin!(broken);
    let begun = tokio::select! {
        biased;
        fatal = &mut broken => Err(fatal),
        begun = begun => begun,
    };
    match begun {
        Ok(()) => {
            facts.readiness.set_serving(true);
            let _ = state.send(NodeState::Serving);
            node.storage.forget_predecessors();
        }
        Err(fatal) => {
            let _ = state.send(NodeState::Dead(fatal));
            return;
        }
    }
    let fatal = broken.await;
    if fatal == Fatal::Removed {
        facts.readiness.set_serving(false);
        members.replica.retire();
    }
    let _ = state.send(NodeState::Dead(fatal));
}

/// Waits until a read barrier has passed; a leader also until the cluster has its limits.
async fn catch_up(node: &Node) {
    let Parts { barrier, facts, .. } = &*node.client.parts;
    let is_settled = async || {
        facts.members.replica.leader.current() != Leader::Me
            || facts.members.replica.reader.settings() == facts.agreed(&facts.ask_members().await)
    };
    while barrier.pass().await.is_err() || !is_settled().await {
        tokio::time::sleep(CATCH_UP_EVERY).await;
    }
}

/// Waits while `Readiness::awaits_map` holds.
async fn wait_for_map(facts: &NodeFacts) {
    let members = &facts.members;
    while facts.readiness.awaits_map() {
        if members.waiting.replaces_holder(members.identity().cluster()) {
            members.waiting.explain(
                "for the shard map: other shards or agents miss a shard at this peer \
                 address, and send the map when a node runs at each of that shard's addresses"
                    .to_owned(),
            );
        } else if facts.options.waits_for_map {
            let why = "for the shard map (--wait-for-map): raftcached grow adds this cluster";
            members.waiting.explain(why.to_owned());
        }
        tokio::time::sleep(CATCH_UP_EVERY).await;
    }
    members.waiting.explain(String::new());
}

const CATCH_UP_EVERY: Duration = Duration::from_millis(5);
