//! Follows the newest map of the keys, and keeps a link to each of its clusters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::{Holder, HolderId, JoinAs, KeyMap, Share};
use futures_util::future::BoxFuture;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::router::{Router, Routes};
use super::target::Target;
use crate::link::survey::{Survey, first_reply};
use crate::link::{Dialer, Link};

/// The task that sets an endpoint's routes, from its first map on.
pub struct Directory {
    router: Arc<Router>,
    dialer: Dialer,
    /// A node's own cluster, which needs no link.
    home: Option<Arc<dyn Target>>,
    map: Arc<KeyMap>,
    links: BTreeMap<HolderId, Arc<Link>>,
    /// Links that get no new requests, each with the time at which its last request is over.
    spare: Vec<(Arc<Link>, Instant)>,
    /// The newest map that the addresses in an agent's `--cluster` have reported during an outage.
    fallback: watch::Sender<Arc<KeyMap>>,
}

impl Directory {
    /// Starts from `map`. `home` is the cluster of this node; an agent has none.
    pub fn new(
        router: Arc<Router>,
        dialer: Dialer,
        home: Option<Arc<dyn Target>>,
        map: Arc<KeyMap>,
    ) -> Self {
        let until = Instant::now() + SPARE_BUDGETS * router.budget;
        let spare = router.routes().links.iter().map(|link| (Arc::clone(link), until)).collect();
        let fallback = watch::Sender::new(Arc::clone(&map));
        Self { router, dialer, home, map, links: BTreeMap::new(), spare, fallback }
    }

    /// Runs until the task is dropped.
    pub fn run(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let unmapped = Notify::new();
            let restoring =
                restore_lost_clusters(Arc::clone(&self.router), self.dialer.clone(), &unmapped);
            let given = self.spare.iter().flat_map(|(link, _)| link.sought.lock().given.clone());
            let asking = ask_given(
                Arc::clone(&self.router),
                self.dialer.clone(),
                given.collect(),
                self.fallback.clone(),
            );
            let following = async {
                loop {
                    self.learn_map();
                    self.keep_links();
                    self.publish();
                    if self.links.values().any(|link| link.sought.lock().is_unmapped) {
                        unmapped.notify_one();
                    }
                    let is_quiet =
                        timeout(self.router.budget, self.router.news.notified()).await.is_err();
                    // A silent cluster may have been written off, or be at new addresses.
                    if is_quiet && self.router.outage().is_some() {
                        self.links.values().for_each(|link| link.refresh());
                    }
                }
            };
            tokio::join!(following, restoring, asking);
        })
    }

    fn learn_map(&mut self) {
        let shares = self.links.values().map(|link| link.share());
        let shares = shares.chain(self.home.as_ref().map(|home| home.share())).flatten();
        let fallback = Arc::clone(&self.fallback.borrow());
        for map in shares.map(|share| Arc::clone(&share.map)).chain([fallback]) {
            take_newer(&mut self.map, map);
        }
    }

    fn keep_links(&mut self) {
        let until = Instant::now() + SPARE_BUDGETS * self.router.budget;
        let gone = self.links.extract_if(.., |id, _| self.map.holder(*id).is_none());
        self.spare.extend(gone.map(|(_, link)| (link, until)));
        let home = self.home.as_ref().and_then(|home| home.share()).map(|share| share.id);
        for holder in self.map.holders.iter().filter(|holder| Some(holder.id) != home) {
            let link = self.links.entry(holder.id).or_insert_with(|| {
                // A second link would not wait for the writes that the first one has given up.
                let mut same =
                    self.spare.extract_if(.., |(it, _)| it.heard.borrow().holder_id() == holder.id);
                let open =
                    || Link::open(&self.dialer, &[], Some(holder.clone()), &self.router.news);
                same.next().map_or_else(open, |(link, _)| link)
            });
            let mut sought = link.sought.lock();
            sought.hinted.retain(|address| !holder.peers.contains(address));
            sought.holder = Some(holder.clone());
            drop(sought);
            link.use_if(true, &link.heard.borrow());
        }
        self.pass_on_given(until);
        let unused = self.spare.extract_if(.., |(_, until)| *until <= Instant::now());
        unused.for_each(|(link, _)| link.close());
        for (link, _) in &self.spare {
            let is_mapped = link.share().is_some_and(|share| share.map.whole == self.map.whole);
            link.use_if(is_mapped, &link.heard.borrow());
        }
    }

    /// Gives a link that has not found its cluster the addresses at which a spare link has found it.
    /// They may be the only way there, so a spare link that still looks is kept until `until`.
    fn pass_on_given(&mut self, until: Instant) {
        let is_mapped = |it: &String| self.map.holders.iter().any(|of| of.peers.contains(it));
        for (id, link) in self.links.iter().filter(|(_, it)| it.heard.borrow().cluster == 0) {
            for (spare, kept_until) in &mut self.spare {
                let given = spare.sought.lock().given.clone();
                let found = spare.heard.borrow().holder_id();
                if given.iter().all(is_mapped) {
                    continue;
                }
                if found == 0 {
                    *kept_until = until;
                } else if found == *id && link.sought.lock().given.is_empty() {
                    link.sought.lock().given = given;
                    link.doubt();
                }
            }
        }
    }

    fn publish(&self) {
        let links = self.map.holders.iter().map(|holder| self.links.get(&holder.id).cloned());
        let target = |link: Option<Arc<Link>>| link.map(|link| link as _).or(self.home.clone());
        let targets: Vec<Arc<dyn Target>> = links.clone().filter_map(target).collect();
        let has_map = |target: &Arc<dyn Target>| {
            target.share().is_some_and(|it| it.is_settled() && it.map.version == self.map.version)
        };
        let is_calm = self.map.receiver().is_none() && targets.iter().all(has_map);
        let (known, map) = (self.router.routes(), Some(Arc::clone(&self.map)));
        if (&known.map, known.is_calm) != (&map, is_calm) {
            self.router.set_routes(Routes {
                map,
                places: Arc::clone(&self.map),
                targets,
                links: links.flatten().collect(),
                is_calm,
            });
        }
    }
}

fn take_newer(known: &mut Arc<KeyMap>, map: Arc<KeyMap>) {
    if map.whole == known.whole && known.version < map.version {
        *known = map;
    }
}

/// Asks the `given` addresses for their map during an outage. They may belong to a cluster that has
/// left, and be the only known way to clusters that have new addresses.
async fn ask_given(
    router: Arc<Router>,
    dialer: Dialer,
    given: Vec<String>,
    newest: watch::Sender<Arc<KeyMap>>,
) {
    while !given.is_empty() {
        sleep(router.budget).await;
        let routes = router.routes();
        let is_mapped = |it: &&String| routes.places.holders.iter().any(|of| of.peers.contains(it));
        let unmapped: Vec<_> = given.iter().filter(|it| !is_mapped(it)).cloned().collect();
        if unmapped.is_empty() || router.outage().is_none() {
            continue;
        }
        let (channels, limit) = (dialer.channels(), dialer.timing.call());
        let reply = first_reply(&channels, &unmapped, Default::default(), limit).await;
        if let Some(share) = reply.and_then(|reply| Share::decode(&reply.share)) {
            newest.send_modify(|known| take_newer(known, share.map));
            router.news.notify_one();
        }
    }
}

/// Gives the map to each cluster that has all the addresses of a holder, and no map. `unmapped` is
/// notified when a node without a map has replied.
async fn restore_lost_clusters(router: Arc<Router>, dialer: Dialer, unmapped: &Notify) {
    loop {
        unmapped.notified().await;
        let routes = router.routes();
        for link in &routes.links {
            let unmapped = {
                let mut sought = link.sought.lock();
                std::mem::take(&mut sought.is_unmapped).then(|| sought.holder.clone()).flatten()
            };
            if let Some((holder, map)) = unmapped.zip(routes.map.as_ref()) {
                restore(link, &dialer, &holder, map).await;
            }
        }
        sleep(RESTORE_EVERY).await;
    }
}

async fn restore(link: &Link, dialer: &Dialer, holder: &Holder, map: &KeyMap) {
    let Ok(found) = Survey::of(&link.channels, &holder.peers).await else { return };
    // Behind an address that is silent, the old cluster may still serve its keys.
    if found.share.is_some() || !found.is_current() || found.check_whole().is_err() {
        return;
    }
    let role = if found.holder_id() == holder.id { JoinAs::Founder } else { JoinAs::Replacement };
    if found.join(dialer, (holder.id, role), map).await == Ok(true) && role == JoinAs::Replacement {
        let nodes = holder.peers.join(",");
        tracing::warn!(nodes, "a cluster has come back without its items, and gets its keys again");
    }
    link.refresh();
}

const RESTORE_EVERY: Duration = Duration::from_millis(500);
/// A link is closed this many operation budgets after it got its last request.
const SPARE_BUDGETS: u32 = 3;
