//! An endpoint's newest knowledge of where the keys are.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use engine::{HolderId, KeyMap, Part, Unavailable};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::target::Target;
use crate::link::Link;

/// Shared by all connections of an endpoint.
pub(crate) struct Router {
    /// The routes until there is a map. They never change, so that one cluster pays for no lock.
    first: Arc<Routes>,
    has_map: AtomicBool,
    newest: watch::Sender<Arc<Routes>>,
    /// Wakes the task that chooses the routes.
    pub(crate) news: Arc<Notify>,
    pub(super) budget: Duration,
}

/// The cluster of each key, at one moment.
pub(crate) struct Routes {
    /// Without a map, each target holds one [`Part`].
    pub(crate) map: Option<Arc<KeyMap>>,
    /// In the order of the map's holders, or of the parts.
    pub(crate) targets: Vec<Arc<dyn Target>>,
    /// Those of the targets that are not this node's own cluster.
    pub(crate) links: Vec<Arc<Link>>,
    /// Whether no keys move, and each cluster is known to have the map.
    pub(super) is_calm: bool,
}

impl Routes {
    /// The place in `targets` of the cluster that holds `key`.
    pub(super) fn place_of(&self, key: &[u8]) -> Option<usize> {
        match (&self.map, self.targets.len()) {
            (_, 1) => Some(0),
            (Some(map), _) => self.place_of_holder(map.holder_of(key)),
            (None, count) => Some(Part::number_of(key, count.try_into().ok()?).into()),
        }
    }

    pub(super) fn target_of(&self, key: &[u8]) -> Option<&Arc<dyn Target>> {
        self.targets.get(self.place_of(key)?)
    }

    /// The cluster that the map calls `id`.
    pub(crate) fn holder(&self, id: HolderId) -> Option<&Arc<dyn Target>> {
        self.targets.get(self.place_of_holder(id)?)
    }

    fn place_of_holder(&self, id: HolderId) -> Option<usize> {
        self.map.as_ref()?.holders.iter().position(|holder| holder.id == id)
    }
}

impl Router {
    /// Routes to a node's own cluster, or through an agent's links.
    pub(crate) fn new(
        home: Option<Arc<dyn Target>>,
        links: Vec<Arc<Link>>,
        news: Arc<Notify>,
        budget: Duration,
    ) -> Arc<Self> {
        let targets =
            home.into_iter().chain(links.iter().map(|link| Arc::clone(link) as _)).collect();
        let first = Arc::new(Routes { map: None, targets, links, is_calm: true });
        let newest = watch::Sender::new(Arc::clone(&first));
        Arc::new(Self { first, has_map: AtomicBool::new(false), newest, news, budget })
    }

    pub(super) fn with_routes<R>(&self, look: impl FnOnce(&Arc<Routes>) -> R) -> R {
        if self.has_map.load(Ordering::Acquire) {
            look(&self.newest.borrow())
        } else {
            look(&self.first)
        }
    }

    pub(crate) fn routes(&self) -> Arc<Routes> {
        self.with_routes(Arc::clone)
    }

    /// The outage of the first cluster that has one.
    pub(crate) fn outage(&self) -> Option<Unavailable> {
        self.with_routes(|routes| routes.targets.iter().find_map(|target| target.outage()))
    }

    pub(super) fn set_routes(&self, routes: Routes) {
        self.newest.send_replace(Arc::new(routes));
        self.has_map.store(true, Ordering::Release);
    }

    /// Waits for other routes than `known`, but no longer than `limit`.
    pub(crate) async fn changed(&self, known: &Arc<Routes>, limit: Duration) {
        let mut newest = self.newest.subscribe();
        let _ = timeout(limit, newest.wait_for(|routes| !Arc::ptr_eq(routes, known))).await;
    }

    /// Asks all clusters for their maps until the routes are as `wanted`; `None` after `until`.
    pub(crate) async fn learn(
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
