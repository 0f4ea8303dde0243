//! The clusters agree on the map anew, because one of them was recovered or came back empty.
//!
//! That cluster may have forgotten a version that it made, and the version may still be on its way
//! to a receiver. So, as in the first phase of Paxos, all clusters promise to ignore older
//! generations. The newest map that any of them has then becomes the first of a new generation.

use std::sync::Arc;

use engine::{KeyMap, MapCommand, Share};
use futures_util::future::join_all;
use tokio::time::Instant;

use super::keeper::MapKeeper;
use crate::route::router::Routes;
use crate::route::target::Target;

impl MapKeeper {
    /// One attempt; `None` if it has to be repeated.
    pub(super) async fn reconcile(&self, share: &Share) -> Option<()> {
        let routes = self.router.routes();
        let known = routes.map.as_ref().filter(|map| self.has_place_in(map, share))?;
        let clusters = self.clusters(&routes);
        clusters.iter().for_each(|cluster| cluster.refresh());
        // A promise stops moves and flushes, so none is asked for while a cluster is away.
        let adopt = MapCommand::Adopt { map: &known.encode() };
        let replies = join_all(clusters.iter().map(|cluster| cluster.execute(adopt))).await;
        replies.iter().all(Result::is_ok).then_some(())?;

        let promised = clusters.iter().filter_map(|it| Some(it.share()?.promised)).max()?;
        // By the time, it is also above generations that only an agent remembers.
        let generation = promised.saturating_add(1).max(self.replica().reader.now().0);
        for cluster in &clusters {
            cluster.confirms(MapCommand::Promise { generation }).await.then_some(())?;
        }
        // A newer map may name further clusters, which the next attempt asks.
        let is_final = |routes: &Routes, map: &KeyMap| {
            let agrees = |share: Arc<Share>| {
                share.promised == generation && share.map.version <= map.version
            };
            self.clusters(routes).iter().all(|cluster| cluster.share().is_some_and(agrees))
        };
        let until = Instant::now() + self.replica().timing.call();
        let mut map = self.router.learn(until, is_final).await?.1.successor();
        map.version.generation = generation;
        self.has_place_in(&map, share).then_some(())?;
        self.home.confirms(MapCommand::Resume { map: &map.encode() }).await.then_some(())?;
        tracing::info!(generation, "all clusters agree on the map of the keys again");
        Some(())
    }

    /// The clusters of the map, and this one. All leaders ask in the same order, so that of two
    /// which chose the same generation, one gets no promise at all.
    fn clusters(&self, routes: &Routes) -> Vec<Arc<dyn Target>> {
        let has_left = routes.links.len() == routes.targets.len();
        routes.targets.iter().chain(has_left.then_some(&self.home)).cloned().collect()
    }

    /// False for an empty cluster that was given an old map, while its namesake lives at other
    /// addresses.
    fn has_place_in(&self, map: &KeyMap, share: &Share) -> bool {
        let Some(holder) = map.holder(share.id).filter(|_| share.is_fenced) else { return true };
        let view = self.replica().view();
        view.members()
            .any(|(_, member)| member.succeeds != 0 || holder.peers.contains(&member.peer))
    }
}
