//! What a process needs to know to serve clients while its node has no vote.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::sleep;

use crate::node::Node;

impl Node {
    /// Resolves if the cluster has had no vote for this node. The node then waits for one, and joins
    /// by itself.
    pub async fn turned_away(&self) {
        self.members.standby.begun().await;
    }

    /// Whether this node waits for a free vote.
    pub fn stands_by(&self) -> bool {
        self.members.standby.is_waiting()
    }

    /// The peer addresses at which this node has last known the other members.
    pub fn peers(&self) -> Vec<String> {
        let mut peers = self.members.standby.known();
        peers.extend(self.members.replica.other_voters().into_iter().map(|it| it.member.peer));
        peers.into_iter().collect()
    }

    /// Resolves once this former standby is a voter too many, and the others can do without it. It
    /// counts as stopping from then on.
    pub fn displaced(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let replica = &self.members.replica;
            let surplus = || Some(replica.peers.get(replica.view().leader()?).said?.surplus);
            let is_surplus = || surplus() == Some(self.members.identity().id);
            while !is_surplus() || self.ask_to_stop().await.is_err() {
                sleep(LOOK_EVERY).await;
            }
        })
    }
}

/// The leader's status arrives once a second.
const LOOK_EVERY: Duration = Duration::from_millis(500);
