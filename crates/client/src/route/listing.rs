//! Lists the items of all clusters, also while keys move.
//!
//! A key is missed only if it moves into a cluster whose listing has begun. So the clusters that
//! give keys come first, and each listing must begin with a map that is as new as all maps before
//! it. If another move begins meanwhile, everything is listed again.
//!
//! Pages of up to 512 items come at the client's pace.

use std::collections::VecDeque;
use std::sync::Arc;

use engine::{KeyMap, Lanes, Listing, MapVersion, Page, Scope, Unavailable};
use futures_util::{StreamExt, stream};
use tokio::time::{Duration, Instant, sleep};

use super::router::Router;
use super::target::Target;

/// A listing of [`Scope::Items`] on its way through the clusters.
struct Walk {
    router: Arc<Router>,
    lanes: Lanes,
    /// The map by which the clusters were ordered.
    map: Option<Arc<KeyMap>>,
    /// The newest version of the map that any page has had.
    version: MapVersion,
    left: VecDeque<Arc<dyn Target>>,
    /// The listing of the first of `left`, once its first page has come.
    current: Option<Listing>,
    repeat_count: u32,
}

impl Router {
    /// As [`engine::Backend::list`].
    pub fn list(self: &Arc<Self>, scope: Scope) -> Listing {
        match scope {
            Scope::Items(lanes) => {
                let next = async |mut walk: Walk| Ok(walk.next().await?.map(|page| (page, walk)));
                stream::try_unfold(Walk::new(Arc::clone(self), lanes, 0), next).boxed()
            }
            Scope::Evictions => {
                stream::select_all(self.routes().targets.iter().cloned().map(evictions)).boxed()
            }
        }
    }
}

impl Walk {
    fn new(router: Arc<Router>, lanes: Lanes, repeat_count: u32) -> Self {
        let routes = router.routes();
        let map = routes.map.clone();
        let mut places: Vec<_> = (0..).zip(routes.targets.iter().cloned()).collect();
        if let Some(map) = &map {
            let receives =
                |place: usize| map.holders.get(place).is_some_and(|it| map.moves_keys_to(it.id));
            places.sort_by_key(|(place, _)| receives(*place));
        }
        let left = places.into_iter().map(|(_, target)| target).collect();
        let version = map.as_ref().map(|map| map.version).unwrap_or_default();
        Self { router, lanes, map, version, left, current: None, repeat_count }
    }

    async fn next(&mut self) -> Result<Option<Page>, Unavailable> {
        while let Some(target) = self.left.front().cloned() {
            let page = match &mut self.current {
                Some(listing) => listing.next().await,
                None => Some(Ok(self.open(target).await?)),
            };
            match page {
                None => {
                    self.current = None;
                    self.left.pop_front();
                }
                Some(Err(error)) => {
                    self.count_repeat(error)?;
                    self.current = None;
                }
                Some(Ok(page)) => match self.other_move(&page) {
                    None => {
                        self.version = page.map.as_ref().map_or(self.version, |map| map.version);
                        return Ok(Some(page));
                    }
                    Some(version) => self.start_over(version).await?,
                },
            }
        }
        Ok(None)
    }

    /// Begins the listing of `target` once the cluster knows of all moves so far.
    async fn open(&mut self, target: Arc<dyn Target>) -> Result<Page, Unavailable> {
        let until = self.router.last_try(Instant::now());
        while Instant::now() < until {
            let mut listing = Arc::clone(&target).list(Scope::Items(self.lanes));
            let first = listing.next().await.ok_or(Unavailable::Timeout)??;
            if self.map.is_none() || first.map.as_ref().is_some_and(|it| self.version <= it.version)
            {
                self.current = Some(listing);
                return Ok(first);
            }
            sleep(RETRY_AFTER).await;
        }
        Err(Unavailable::Elsewhere)
    }

    /// The version of the page's map, if the order of the clusters does not allow for its move.
    fn other_move(&self, page: &Page) -> Option<MapVersion> {
        let map = page.map.as_ref()?;
        let is_known = self.map.as_ref().is_some_and(|known| {
            (known.whole, known.version) == (map.whole, map.version) || known.has_goal_of(map)
        });
        (!is_known).then_some(map.version)
    }

    async fn start_over(&mut self, version: MapVersion) -> Result<(), Unavailable> {
        self.count_repeat(Unavailable::Elsewhere)?;
        let until = self.router.last_try(Instant::now());
        let learned = self.router.learn(until, |_, map| version <= map.version).await;
        learned.ok_or(Unavailable::Elsewhere)?;
        *self = Self::new(Arc::clone(&self.router), self.lanes, self.repeat_count);
        Ok(())
    }

    fn count_repeat(&mut self, error: Unavailable) -> Result<(), Unavailable> {
        self.repeat_count += 1;
        if self.repeat_count <= REPEATS_MAX { Ok(()) } else { Err(error) }
    }
}

/// The evictions of one cluster. The listing goes on after an outage, whose evictions are lost.
fn evictions(target: Arc<dyn Target>) -> Listing {
    let attempts = stream::repeat_with(move || Arc::clone(&target).list(Scope::Evictions));
    let is_shown = async |page: Result<Page, Unavailable>| {
        if page.is_err() {
            sleep(RETRY_AFTER).await;
            return None;
        }
        Some(page)
    };
    attempts.flatten().filter_map(is_shown).boxed()
}

/// How often a listing repeats a cluster or starts over, before it fails.
const REPEATS_MAX: u32 = 4;
const RETRY_AFTER: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests;
