//! The other clusters that share the keys, and the ways to them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};

use client::link::Dialer;
use client::route::router::{Reach, Router};
use engine::{Holder, HolderId, KeyMap, Share};
use parking_lot::Mutex;
use tokio::time::Instant;
use transport::peer::channels::Channels;

use crate::facts::NodeFacts;

/// The facts about shards that only this node knows.
#[derive(Default)]
pub(crate) struct Shards {
    /// The reason why this leader cannot give the next slice away.
    pub(super) obstacle: Mutex<Option<&'static str>>,
    /// The connections on which the clusters of the map are asked.
    channels: OnceLock<Channels>,
    router: OnceLock<Weak<Router>>,
    /// The last status of each other shard as JSON, with its time, so that a dead one stays in view.
    pub(crate) last_statuses: Mutex<BTreeMap<HolderId, (Instant, String)>>,
}

impl NodeFacts {
    pub(crate) fn set_move_obstacle(&self, obstacle: Option<&'static str>) {
        let before = std::mem::replace(&mut *self.shards.obstacle.lock(), obstacle);
        if let Some(obstacle) = obstacle.filter(|_| before != obstacle) {
            tracing::warn!("the move of keys waits, because {obstacle}");
        }
    }

    pub(crate) fn watch_routes(&self, router: &Arc<Router>) {
        let _ = self.shards.router.set(Arc::downgrade(router));
    }

    pub(crate) fn router(&self) -> Option<Arc<Router>> {
        self.shards.router.get()?.upgrade()
    }

    pub(super) fn reach(&self) -> Reach {
        self.router().map(|router| router.reach()).unwrap_or_default()
    }

    /// Whether this replica may hold keys that other clusters have taken over in a write-off.
    pub(crate) fn is_stale(&self) -> bool {
        let share = || self.members.replica.reader.share();
        self.may_be_written_off.load(Ordering::Acquire)
            || self.router().is_some_and(|router| router.has_left())
                && share().is_some_and(|share| share.map.share_ppm(share.id) != 0)
    }

    /// The connections on which this node asks clusters from outside.
    pub(crate) fn outside(&self) -> &Channels {
        self.shards
            .channels
            .get_or_init(|| Dialer::of_node(&self.members.replica.channels).channels())
    }

    /// The newest map that this node knows, which its own log may lack.
    pub(crate) fn newest_map(&self, own: &Share) -> Arc<KeyMap> {
        let known = self.router().and_then(|router| router.routes().map.clone());
        known.filter(|map| own.map.version < map.version).unwrap_or_else(|| Arc::clone(&own.map))
    }

    /// The addresses at which this node finds a cluster, which the map may not have yet.
    pub(crate) fn addresses_of(&self, holder: &Holder) -> Vec<String> {
        let routes = self.router().map(|router| router.routes());
        let target =
            routes.as_ref().filter(|it| it.map.is_some()).and_then(|it| it.holder(holder.id));
        let known = target.filter(|target| target.outage().is_none()).map(|target| target.peers());
        known
            .filter(|peers| !peers.is_empty() && !holder.is_at(peers))
            .unwrap_or_else(|| holder.peers.clone())
    }
}

/// The obstacle of a move that does not end unless the operator acts.
pub(crate) const RECEIVER_IS_FULL: &str = "the receiving shard is full: give it more memory, or \
                                           repeat the command with --allow-eviction";
