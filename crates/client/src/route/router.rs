//! An endpoint's newest knowledge of where the keys are.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use engine::{EngineStats, Holder, HolderId, KeyMap, MapVersion, Unavailable};
use futures_util::future::join_all;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::target::Target;
use crate::link::Link;

/// Shared by all connections of an endpoint.
pub struct Router {
    /// The routes until there is a map. They never change, so that one cluster pays for no lock.
    first: Arc<Routes>,
    has_map: AtomicBool,
    has_left: AtomicBool,
    newest: watch::Sender<Arc<Routes>>,
    /// Wakes the task that chooses the routes.
    pub news: Arc<Notify>,
    pub(super) budget: Duration,
}

/// The cluster of each key, at one moment.
pub struct Routes {
    /// The newest map that a cluster has stored.
    pub map: Option<Arc<KeyMap>>,
    /// The map by which keys are sent: `map`, or else equal shares in the order of an agent's list.
    pub(super) places: Arc<KeyMap>,
    /// In the order of the holders of `places`.
    pub targets: Vec<Arc<dyn Target>>,
    /// Those of the targets that are not this node's own cluster.
    pub links: Vec<Arc<Link>>,
    /// Whether no keys move, and each cluster is known to have the map.
    pub(super) is_calm: bool,
}

/// Clusters of the map, each as its peer addresses with commas.
#[derive(Debug, Default)]
pub struct Reach {
    /// Those whose leader replies.
    pub reached: Vec<String>,
    /// Those whose leader has not replied for an operation budget.
    pub unreached: Vec<String>,
}

impl Routes {
    /// The place in `targets` of the cluster that holds `key`.
    pub(super) fn place_of(&self, key: &[u8]) -> Option<usize> {
        if self.targets.len() == 1 {
            Some(0)
        } else {
            self.place_of_holder(self.places.holder_of(key))
        }
    }

    /// Whether this endpoint's own cluster is not on the map, or it is an agent.
    pub fn lacks_home(&self) -> bool {
        self.links.len() == self.targets.len()
    }

    pub(super) fn version(&self) -> Option<MapVersion> {
        self.map.as_ref().map(|map| map.version)
    }

    pub(super) fn target_of(&self, key: &[u8]) -> Option<&Arc<dyn Target>> {
        self.targets.get(self.place_of(key)?)
    }

    /// The cluster that the map calls `id`.
    pub fn holder(&self, id: HolderId) -> Option<&Arc<dyn Target>> {
        self.targets.get(self.place_of_holder(id)?)
    }

    fn place_of_holder(&self, id: HolderId) -> Option<usize> {
        self.places.holders.iter().position(|holder| holder.id == id)
    }
}

impl Router {
    /// Routes to a node's own cluster, or through an agent's links.
    pub fn new(
        home: Option<Arc<dyn Target>>,
        links: Vec<Arc<Link>>,
        news: Arc<Notify>,
        budget: Duration,
    ) -> Arc<Self> {
        let targets: Vec<_> =
            home.into_iter().chain(links.iter().map(|link| Arc::clone(link) as _)).collect();
        let holders =
            (0..).zip(&targets).map(|(id, _)| Holder { id, peers: Vec::new(), leaves: false });
        let places = Arc::new(KeyMap::new(0, holders.collect()));
        let first = Arc::new(Routes { map: None, places, targets, links, is_calm: true });
        let (newest, has_map, has_left) =
            (watch::Sender::new(Arc::clone(&first)), false.into(), false.into());
        Arc::new(Self { first, has_map, has_left, newest, news, budget })
    }

    pub(super) fn with_routes<R>(&self, look: impl FnOnce(&Arc<Routes>) -> R) -> R {
        if self.has_map.load(Ordering::Acquire) {
            look(&self.newest.borrow())
        } else {
            look(&self.first)
        }
    }

    /// The current routes.
    pub fn routes(&self) -> Arc<Routes> {
        self.with_routes(Arc::clone)
    }

    /// The outage of the first cluster that has one.
    #[inline]
    pub fn outage(&self) -> Option<Unavailable> {
        self.with_routes(|routes| routes.targets.iter().find_map(|target| target.outage()))
    }

    /// Asks the other clusters for their figures, and returns those that they have reported last.
    pub async fn stats_of_links(&self) -> Vec<EngineStats> {
        let links = self.routes().links.clone();
        join_all(links.iter().map(|link| link.refresh_view())).await;
        links.iter().map(|link| link.heard.borrow().stats).collect()
    }

    /// Whether a write that a link has given up may still take effect.
    #[inline]
    pub(crate) fn is_unsettled(&self) -> bool {
        self.with_routes(|routes| routes.links.iter().any(|link| link.batcher.is_unsettled()))
    }

    /// Whether the newest map lacks this node's cluster, which its own log may not say yet.
    #[inline]
    pub fn has_left(&self) -> bool {
        self.has_left.load(Ordering::Acquire)
    }

    /// Has the link to a cluster of the map call these addresses too, until the map has them.
    pub fn look_for(&self, id: HolderId, addresses: &[String]) {
        for link in &self.routes().links {
            let mut sought = link.sought.lock();
            if sought.holder.as_ref().is_some_and(|holder| holder.id == id) {
                sought.hinted = addresses.to_vec();
                link.doubt();
            }
        }
    }

    /// Which of the map's other clusters this endpoint reaches.
    pub fn reach(&self) -> Reach {
        let mut reach = Reach::default();
        for link in &self.routes().links {
            let Some(peers) = link.sought.lock().holder.as_ref().map(|it| it.peers.join(","))
            else {
                continue;
            };
            match link.health.borrow().outage() {
                None => reach.reached.push(peers),
                Some((_, since)) if self.budget <= since.elapsed() => reach.unreached.push(peers),
                Some(_) => {}
            }
        }
        reach
    }

    pub(super) fn set_routes(&self, routes: Routes) {
        self.has_left.store(routes.lacks_home(), Ordering::Release);
        self.newest.send_replace(Arc::new(routes));
        self.has_map.store(true, Ordering::Release);
    }

    /// Waits for other routes than `known`, but no longer than `limit`.
    pub async fn changed(&self, known: &Arc<Routes>, limit: Duration) {
        let mut newest = self.newest.subscribe();
        let _ = timeout(limit, newest.wait_for(|routes| !Arc::ptr_eq(routes, known))).await;
    }

    /// Asks all clusters for their maps until the routes are as `wanted`; `None` after `until`.
    pub async fn learn(
        &self,
        until: Instant,
        wanted: impl Fn(&Routes, &KeyMap) -> bool,
    ) -> Option<(Arc<Routes>, Arc<KeyMap>)> {
        while Instant::now() < until {
            let routes = self.routes();
            if let Some(map) = routes.map.clone().filter(|map| wanted(&routes, map)) {
                return Some((routes, map));
            }
            routes.targets.iter().for_each(|target| target.refresh());
            sleep(RETRY_AFTER).await;
        }
        None
    }

    /// Waits until a request for `key` that got `Elsewhere` is worth another try. False if it has
    /// to fail.
    pub(super) async fn await_retry(&self, key: &[u8], since: Instant) -> bool {
        let routes = self.routes();
        let Some(target) = routes.target_of(key) else { return false };
        target.refresh();
        // Without a map, a cluster with a part does not know where the other parts are.
        if routes.map.is_none() && routes.targets.len() == 1 && target.part().is_some() {
            return false;
        }
        self.changed(&routes, RETRY_AFTER.max(since.elapsed() / 8)).await;
        Instant::now() < self.last_try(since)
    }

    /// A later try would seldom be answered within the budget, and its outcome would then be
    /// unknown.
    pub(super) fn last_try(&self, since: Instant) -> Instant {
        since + self.budget * 3 / 4
    }
}

/// A slice is closed for a few times as long.
const RETRY_AFTER: Duration = Duration::from_millis(5);
