//! The clusters agree on the map anew, because one of them was recovered or came back empty.
//!
//! That cluster may have forgotten a version that it made, and the version may still be on its way
//! to a receiver. So, as in the first phase of Paxos, all clusters promise to ignore older
//! generations. The newest map that any of them has then becomes the first of a new generation.
//!
//! A write-off is such a round without the lost clusters. It gives their keys to the others only if
//! none of these can have stale items for them, which an earlier round makes sure of.

use std::sync::Arc;

use client::route::router::Routes;
use client::route::target::Target;
use engine::{Holder, HolderId, KeyMap, MapCommand, STATE_VERSION_OF_RESERVES, Share};
use futures_util::future::join_all;
use tokio::time::Instant;

use super::keeper::MapKeeper;

impl MapKeeper {
    /// One attempt, without the `lost` clusters; `None` if it has to be repeated. Returns the new
    /// map, to which `write_off` is applied if that is safe.
    pub(super) async fn reconcile(
        &self,
        share: &Share,
        lost: &[HolderId],
        write_off: &(dyn Fn(&mut KeyMap) + Sync),
    ) -> Option<KeyMap> {
        let routes = self.router.routes();
        let known = routes.map.as_ref().filter(|map| self.has_place_in(map, share))?;
        let clusters = self.clusters(&routes, lost);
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
            self.clusters(routes, lost).iter().all(|cluster| cluster.share().is_some_and(agrees))
        };
        let until = Instant::now() + self.replica().timing.call();
        let (routes, newest) = self.router.learn(until, is_final).await?;
        let (clusters, mut map) = (self.clusters(&routes, lost), newest.successor());
        map.version.generation = generation;
        self.has_place_in(&map, share).then_some(())?;
        // Copies from a lost giver may be older than its last items.
        let is_clean = |share: Arc<Share>| {
            let has_copies = share.slice.is_some() && lost.contains(&newest.author());
            !share.is_fenced && share.map.version == newest.version && !has_copies
        };
        if clusters.iter().all(|cluster| cluster.share().is_some_and(is_clean)) {
            write_off(&mut map);
        }
        let resume = MapCommand::Resume { map: &map.encode() };
        if lost.is_empty() {
            self.home.confirms(resume).await.then_some(())?;
        } else {
            // A fenced cluster cannot end a round of its own while the lost ones are on the map.
            let resumed = join_all(clusters.iter().map(|cluster| cluster.confirms(resume))).await;
            resumed.contains(&true).then_some(())?;
            let until = Instant::now() + self.replica().timing.call();
            self.router.learn(until, |_, known| map.version <= known.version).await;
        }
        tracing::info!(generation, "all shards agree on the shard map again");
        if share.is_fenced && share.former.is_empty() {
            self.recall_former(&clusters).await;
        }
        Some(map)
    }

    /// A cluster that came back empty has forgotten the former clusters, too.
    async fn recall_former(&self, clusters: &[Arc<dyn Target>]) {
        let shares = clusters.iter().filter_map(|cluster| cluster.share());
        let known = shares.max_by_key(|it| it.former.len()).filter(|it| !it.former.is_empty());
        if let Some(known) =
            known.filter(|_| STATE_VERSION_OF_RESERVES <= self.home.state_version())
        {
            let holders = &mut Vec::new();
            Holder::encode_list(&known.former, holders);
            self.home.confirms(MapCommand::Remember { holders }).await;
        }
    }

    /// The clusters of the map that are not `lost`, and this one. All leaders ask in the same order,
    /// so that of two which chose the same generation, one gets no promise at all.
    fn clusters(&self, routes: &Routes, lost: &[HolderId]) -> Vec<Arc<dyn Target>> {
        let holders = routes.map.iter().flat_map(|map| &map.holders).zip(&routes.targets);
        let left = holders.filter(|(holder, _)| !lost.contains(&holder.id)).map(|it| it.1);
        left.chain(routes.lacks_home().then_some(&self.home)).cloned().collect()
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
