//! A node's standing work on the map of the keys.
//!
//! Each leader has the author record its shard's addresses in the map, and tells the other shards
//! meanwhile, so the map follows any shard that can reach the others. Any node may become the sole
//! survivor, so no key moves until every node knows all shards.

use std::sync::Arc;
use std::time::Duration;

use client::link::Dialer;
use client::route::directory::Directory;
use client::route::router::{Router, Routes};
use client::route::target::Target;
use client::write::queue::Source;
use consensus::raft::replica::Replica;
use engine::{Command, MapCommand, Share};
use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use transport::env::fatal::Fatal;
use transport::env::world::Offload;
use transport::peer::leader::Leader;

use super::mover::Mover;
use crate::facts::NodeFacts;

/// A node, with the ways to its own cluster and to the others.
pub(crate) struct MapKeeper {
    pub(crate) home: Arc<dyn Target>,
    pub(crate) router: Arc<Router>,
    pub(crate) facts: Arc<NodeFacts>,
}

impl MapKeeper {
    /// Runs until the task is dropped. A node without a map has no thread and no timer for it.
    pub(crate) async fn run(self, offload: Offload) {
        let news = Arc::clone(&self.router.news);
        self.replica().reader.on_share(Box::new(move || news.notify_one()));
        let map = loop {
            match self.home.share() {
                Some(share) => break Arc::clone(&share.map),
                None => self.router.news.notified().await,
            }
        };
        // Requests and items for other clusters must not delay heartbeats.
        let worker = match offload.worker("clusters") {
            Ok(worker) => worker,
            Err(error) => {
                let why = format!("cannot start the thread for other shards: {error}");
                return self.replica().fatal.raise(Fatal::Raft(why));
            }
        };
        let runtime = worker.as_ref().map_or_else(Handle::current, |it| it.handle().clone());
        let (router, home) = (Arc::clone(&self.router), Some(Arc::clone(&self.home)));
        let mut tasks = JoinSet::new();
        tasks.spawn_on(Directory::new(router, self.dialer(), home, map).run().boxed(), &runtime);
        tasks.spawn_on(self.work_while_leading().boxed(), &runtime);
        while tasks.join_next().await.is_some() {}
    }

    pub(super) fn replica(&self) -> &Replica {
        &self.facts.members.replica
    }

    pub(super) fn dialer(&self) -> Dialer {
        Dialer::of_node(&self.replica().channels)
    }

    async fn work_while_leading(self) {
        loop {
            let mut leader = self.replica().leader.fresh();
            let leads = leader.current() == Leader::Me;
            tokio::select! {
                () = leader.changed() => self.facts.set_move_obstacle(None),
                () = self.advance_map(), if leads => {}
                () = self.spread_map(), if leads => {}
                () = self.watch_former().boxed(), if leads => {}
            }
        }
    }

    /// Takes each step that is this cluster's turn.
    async fn advance_map(&self) {
        // A new leader may not have applied the entry in which its predecessor closed a slice.
        let _ = self.home.enqueue(&Command::Tick, None).await.await;
        let (mut mover, mut settled_at) = (Mover::new(), Instant::now());
        loop {
            let routes = self.router.routes();
            let Some(share) = self.home.share() else { return };
            if share.is_settled() {
                settled_at = Instant::now();
            }
            // The cluster that asked for the promise may have died.
            if share.is_fenced || 2 * self.replica().timing.budget < settled_at.elapsed() {
                self.reconcile(&share, &[], &|_| ()).await;
            } else if self.update_holders(&share, &routes).await {
                continue;
            } else if share.is_author()
                && let Some(receiver) = share.map.receiver().and_then(|id| routes.holder(id))
            {
                mover.step(self, &share, receiver).await;
                continue;
            }
            self.router.changed(&routes, LOOK_EVERY).await;
        }
    }

    /// Has the author write this cluster's new addresses into the map. As the author, also takes a
    /// cluster off the map that has left. True if this cluster's map was changed.
    async fn update_holders(&self, share: &Share, routes: &Routes) -> bool {
        let known = self.facts.newest_map(share);
        let (mut map, peers) = (known.successor(), self.home.peers());
        if known.author() == share.id && known.receiver().is_none() {
            map.holders.retain(|holder| !holder.leaves);
        }
        // Nodes without a disk leave when they stop. Their addresses stay, because they come back
        // there.
        if let Some(own) = map.holders.iter_mut().find(|it| it.id == share.id && it.peers != peers)
            && (peers.iter().any(|peer| !own.peers.contains(peer)) || MEMBERS_MIN <= peers.len())
            && self.check_no_namesake(own, &peers).await.is_ok()
        {
            let has_moved = !own.is_at(&peers);
            own.peers = peers;
            if has_moved {
                // An author that was recovered changes no map until it has reached this cluster.
                let others = known.holders.iter().filter(|holder| holder.id != share.id);
                self.tell_addresses(own, others.flat_map(|it| it.peers.clone()).collect()).await;
            }
        }
        let author = routes.holder(known.author()).filter(|_| map.holders != known.holders);
        let Some(author) = author else { return false };
        let is_done = author.confirms(MapCommand::Amend { map: &map.encode() }).await;
        author.refresh();
        is_done && known.author() == share.id
    }

    /// Sends the newest map to each cluster that seems to lack it. All leaders do that, so that a
    /// slice which was given away reaches its receiver although the giver has died.
    async fn spread_map(&self) {
        loop {
            let routes = self.router.routes();
            if let Some(map) = &routes.map {
                let others = routes.links.iter().map(|link| &**link as &dyn Target);
                for target in others.chain([&*self.home]) {
                    let Some(share) = target.share() else { continue };
                    let is_behind = share.map.version < map.version;
                    if is_behind {
                        let _ = target.propose(
                            &Command::Map(MapCommand::Adopt { map: &map.encode() }),
                            Source::default(),
                        );
                    }
                    if is_behind || map.receiver().is_some() || !share.is_settled() {
                        target.refresh();
                    }
                }
            }
            sleep(LOOK_EVERY).await;
        }
    }
}

const LOOK_EVERY: Duration = Duration::from_millis(200);
/// The fewest members of a cluster that tolerates a failure.
pub(super) const MEMBERS_MIN: usize = 3;
