//! Makes the first map of the clusters that an agent's list names.
//!
//! ```text
//!  Lookout of each cluster ──what it hears──▶ Sharing ──what may be used──▶ its Dispatcher
//! ```
//!
//! First each cluster gets the part that is its own in this agent's list, and may be used from then
//! on. An agent with another list finds other parts, and is refused before it looks for a key in the
//! wrong place. When all clusters have their parts and state version 7, they get the map.
//!
//! Until then, a cluster that has lost its memory comes back as a new one, without a part. It
//! gets the part again from an agent that has known the clusters since before. Another agent cannot
//! tell whether the new cluster belongs to the others, so it waits. All agents go on with the other
//! clusters.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use engine::{Command, Holder, JoinAs, KeyMap, MapCommand, Outcome, Part, STATE_VERSION_BASE};
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};
use transport::peer::member::peers_of;

use crate::dispatch::view::ClusterView;
use crate::link::{Dialer, Link};

/// The task that decides which clusters are used.
pub(super) struct Sharing {
    /// In the order of the operator's list.
    clusters: Vec<Arc<Link>>,
    dialer: Dialer,
    /// The number `whole` of the clusters' parts, once this agent knows that they belong together.
    whole: Option<u64>,
    /// Why the clusters cannot be used together, once that is known.
    mismatch: watch::Sender<Option<String>>,
    /// The last cluster that was logged as unusable, so that the warning is not repeated.
    told: u64,
}

impl Sharing {
    pub(super) fn new(
        clusters: Vec<Arc<Link>>,
        dialer: Dialer,
        mismatch: watch::Sender<Option<String>>,
    ) -> Self {
        Self { clusters, dialer, whole: None, mismatch, told: 0 }
    }

    /// Runs until a cluster has a map, and returns the map. `None`: the clusters do not belong
    /// together.
    pub(super) async fn run(mut self, news: &Notify) -> Option<Arc<KeyMap>> {
        if let [cluster] = &self.clusters[..] {
            return Some(self.use_alone(cluster, news).await);
        }
        // At most one part is assigned at a time, so that two agents with different lists conflict
        // at the first cluster.
        let mut holding = FuturesUnordered::<BoxFuture<'static, Result<(), String>>>::new();
        let mut looks_since = None;
        loop {
            let views: Vec<_> = self.clusters.iter().map(|it| it.heard.borrow().clone()).collect();
            if let Some(share) = views.iter().find_map(|view| view.share.as_ref()) {
                return Some(Arc::clone(&share.map));
            }
            let whole = whole_of(&views, self.whole);
            if let Ok(whole) = whole {
                self.whole = whole.or(self.whole);
                self.use_fitting(&views, whole);
            }
            if let Some(map) = self.whole.and_then(|whole| first_map(&views, whole)) {
                self.store_map(&views, &map).await;
            }
            // Neither a part nor a refusal can be taken back, so the views must be fresh. When
            // several clusters have been lost, all agents must know that before one of them gives
            // the first part.
            let step =
                whole.map(|whole| next_to_assign(&views, whole?).filter(|_| holding.is_empty()));
            let since = *looks_since.get_or_insert_with(Instant::now);
            let is_sure = views.iter().all(is_fresh) || PATIENCE <= since.elapsed();
            let looks = !is_sure && step != Ok(None);
            match step {
                Ok(None) => looks_since = None,
                Ok(Some((place, part))) if is_sure => {
                    holding.extend(
                        self.clusters.get(place).map(|it| self.assign_part(it, part).boxed()),
                    );
                }
                Err(why) if is_sure => {
                    self.mismatch.send_replace(Some(why));
                    return None;
                }
                _ => {}
            }
            let stale =
                self.clusters.iter().zip(&views).filter(|(_, view)| looks && !is_fresh(view));
            stale.for_each(|(cluster, _)| cluster.doubt());
            tokio::select! {
                () = news.notified() => {}
                Some(held) = holding.next() => if let Err(why) = held {
                    if self.whole == new_whole(&views) {
                        self.mismatch.send_replace(Some(why));
                        return None;
                    }
                    // The cluster had been lost, and clients have written to its new nodes since.
                    tracing::warn!("{why}");
                    holding.push(sleep(TRY_AGAIN_AFTER).map(Ok).boxed());
                },
                () = sleep(LOOK_AGAIN_AFTER), if looks => {}
            }
        }
    }

    /// Uses the clusters that hold their part of `whole`. While `whole` is unknown, any part counts
    /// that matches the cluster's position in the list.
    fn use_fitting(&mut self, views: &[ClusterView], whole: Option<u64>) {
        let begun = views.iter().any(|view| view.part.is_some());
        for ((number, cluster), view) in (0..).zip(&self.clusters).zip(views) {
            let wanted = whole.or(view.part.map(|part| part.whole));
            let fits = wanted.is_some_and(|whole| view.part == Some(part_of(views, whole, number)));
            cluster.use_if(fits, view);
            let waits = begun && !fits && (whole.is_none() || view.part.is_some());
            if waits && ![0, self.told].contains(&view.cluster) {
                self.told = view.cluster;
                tracing::warn!(
                    nodes = view.addresses(),
                    "new cluster without its part of the keys: requests for them fail until an agent \
                     that has known the other clusters for longer gives it the part; if there is no \
                     such agent, start all clusters empty"
                );
            }
        }
    }

    /// Uses the only cluster, whichever part it holds. Clients get the same reply for a key outside
    /// that part as from a node.
    async fn use_alone(&self, cluster: &Link, news: &Notify) -> Arc<KeyMap> {
        loop {
            let view = cluster.heard.borrow().clone();
            if let Some(share) = &view.share {
                return Arc::clone(&share.map);
            }
            cluster.use_if(true, &view);
            if let Err(why) = whole_of(&[view], None) {
                self.mismatch.send_replace(Some(why));
            }
            news.notified().await;
        }
    }

    /// Gives each cluster its first map. A cluster that fails now gets it from the others.
    async fn store_map(&self, views: &[ClusterView], map: &KeyMap) {
        let map = &map.encode();
        let join = async |(link, view): (&Arc<Link>, &ClusterView)| {
            let join =
                Command::Map(MapCommand::Join { id: view.cluster, role: JoinAs::Founder, map });
            let _ = self.dialer.propose_once(view.cluster, view.leader(), &join).await;
            link.doubt();
        };
        let joins: Vec<_> = self.clusters.iter().zip(views).map(join).collect();
        join_all(joins).await;
        sleep(LOOK_AGAIN_AFTER).await;
    }

    /// Assigns `part`, and no other keys, to the cluster. Fails if the cluster has items.
    fn assign_part(
        &self,
        cluster: &Arc<Link>,
        part: Part,
    ) -> impl Future<Output = Result<(), String>> + Send + use<> {
        let (view, link) = (cluster.heard.borrow().clone(), Arc::clone(cluster));
        let dialer = self.dialer.clone();
        async move {
            let outcome =
                dialer.propose_once(view.cluster, view.leader(), &Command::AssignKeys(part)).await;
            if outcome == Ok(Outcome::NotStored) {
                return Err(has_items(&view));
            }
            // The next look at the nodes shows whether the command took effect. If not, it is sent
            // again.
            link.doubt();
            sleep(LOOK_AGAIN_AFTER).await;
            Ok(())
        }
    }
}

/// The number `whole` that the parts of these clusters have, or are to get; `None` while this agent
/// cannot know whether the clusters belong together.
///
/// # Errors
///
/// The reason why the clusters cannot be used as listed.
fn whole_of(views: &[ClusterView], known: Option<u64>) -> Result<Option<u64>, String> {
    let holds = |whole| {
        let parts = (0..).map(|number| Some(part_of(views, whole, number)));
        views.iter().zip(parts).any(|(view, part)| view.part == part)
    };
    if known.is_some_and(holds) {
        // This list is right, whatever has become of the other clusters.
        return Ok(known);
    }
    let mut ids = BTreeSet::new();
    if let Some(again) = views.iter().find(|view| view.cluster != 0 && !ids.insert(view.cluster)) {
        return Err(format!(
            "the cluster at {} is named twice: separate the addresses of one cluster by commas",
            again.addresses()
        ));
    }
    let mut whole = None;
    for (number, view) in (0..).zip(views) {
        let Some(part) = view.part else { continue };
        let (nth, count) = (part.number + 1, part.count);
        if part != part_of(views, part.whole, number) || count == 1 {
            return Err(format!(
                "the cluster at {} holds the keys of cluster {nth} of {count}: every agent needs \
                 all {count} clusters, in the same order",
                view.addresses()
            ));
        }
        if *whole.get_or_insert(part.whole) != part.whole {
            return Err(format!(
                "the cluster at {} shares the keys with other clusters than these",
                view.addresses()
            ));
        }
    }
    let new = new_whole(views);
    if whole.is_none() || whole == new || views.iter().all(|view| view.part.is_some()) {
        return Ok(whole.or(new));
    }
    // A cluster that was lost comes back empty.
    match views.iter().find(|view| view.part.is_none() && view.stats.items != 0) {
        Some(other) => Err(format!(
            "the cluster at {} has items, and the others share the keys with one that is not here: \
             every agent needs the same clusters",
            other.addresses()
        )),
        None => Ok(None),
    }
}

/// The map of clusters that all hold their parts of `whole`, unless a state is too old.
fn first_map(views: &[ClusterView], whole: u64) -> Option<KeyMap> {
    let holder = |(number, view): (u16, &ClusterView)| {
        let is_ready = view.part == Some(part_of(views, whole, number))
            && STATE_VERSION_BASE <= view.state_version;
        let peers = peers_of(view.members.values());
        is_ready.then_some(Holder { id: view.cluster, peers, leaves: false })
    };
    let holders: Vec<_> = (0..).zip(views).map(holder).collect::<Option<_>>()?;
    (holders.len() <= KeyMap::HOLDERS_MAX).then(|| KeyMap::new(whole, holders))
}

/// The number `whole` for clusters that begin to share the keys; `None`: one of them is not known.
fn new_whole(views: &[ClusterView]) -> Option<u64> {
    let is_known = views.iter().all(|view| view.cluster != 0);
    is_known.then(|| Part::whole_of(views.iter().map(|view| view.cluster)))
}

/// The part of the cluster that has this place in the list.
fn part_of(views: &[ClusterView], whole: u64, number: u16) -> Part {
    Part { whole, number, count: u16::try_from(views.len()).unwrap_or(u16::MAX) }
}

fn has_items(view: &ClusterView) -> String {
    format!(
        "the cluster at {} has items: clusters can begin to share the keys only while all of them \
         are empty; raftcached grow adds a cluster to one that has items",
        view.addresses()
    )
}

/// The first cluster without a part, in an order that is the same for every list, and its part.
/// Clusters with items come first: one that refuses its part then leaves all others as they are.
fn next_to_assign(views: &[ClusterView], whole: u64) -> Option<(usize, Part)> {
    let free =
        views.iter().enumerate().filter(|(_, view)| view.cluster != 0 && view.part.is_none());
    let (place, _) = free.min_by_key(|(_, view)| (view.stats.items == 0, view.cluster))?;
    Some((place, part_of(views, whole, u16::try_from(place).ok()?)))
}

/// Whether a cluster was heard so lately that it cannot have come back as another one since.
fn is_fresh(view: &ClusterView) -> bool {
    view.heard_at.is_none_or(|at| at.elapsed() < FRESH_FOR)
}

/// Nodes need a moment before they report a new part.
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(50);
/// About the time that nodes take to form a cluster.
const FRESH_FOR: Duration = Duration::from_millis(500);
/// The longest wait for a fresh view of a silent cluster.
const PATIENCE: Duration = Duration::from_secs(5);
/// The pause after a new cluster has refused its part because it has items.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    fn view(cluster: u64, part: Option<(u64, u16, u16)>) -> ClusterView {
        let part = part.map(|(whole, number, count)| Part { whole, number, count });
        ClusterView { cluster, part, ..ClusterView::default() }
    }

    #[test]
    fn another_list_is_refused() {
        let new = Part::whole_of([5, 6]);
        let [first, second] = [view(5, Some((new, 0, 2))), view(6, Some((new, 1, 2)))];
        let unknown = view(0, None);
        let good = [
            [first.clone(), second.clone()],
            [first.clone(), view(6, None)],
            [view(5, None), second.clone()],
            [view(5, None), view(6, None)],
        ];
        for views in good {
            assert_eq!(whole_of(&views, None), Ok(Some(new)), "{views:?}");
        }
        let bad: [&[ClusterView]; 7] = [
            &[view(5, None), view(6, None), view(5, None)],
            &[second.clone(), first.clone()],
            &[second.clone(), unknown.clone()],
            std::slice::from_ref(&first),
            &[first.clone(), second.clone(), view(7, None)],
            &[
                first.clone(),
                ClusterView {
                    stats: engine::EngineStats { items: 1, ..Default::default() },
                    ..view(7, None)
                },
            ],
            &[first.clone(), view(7, Some((new + 1, 1, 2)))],
        ];
        for views in bad {
            assert!(whole_of(views, None).is_err(), "{views:?}");
        }
        assert_eq!(whole_of(&[unknown.clone(), view(6, None)], None), Ok(None));
        assert_eq!(whole_of(&[first, unknown], None), Ok(None));
    }

    #[test]
    fn a_cluster_with_items_is_asked_before_an_empty_one_is_changed() {
        let stats = engine::EngineStats { items: 1, ..Default::default() };
        for (full, empty) in [(5, 6), (6, 5)] {
            let views = [view(empty, None), ClusterView { stats, ..view(full, None) }];
            assert_eq!(next_to_assign(&views, 1).map(|(place, _)| place), Some(1));
        }
    }

    /// An agent that starts while one cluster comes back empty must not exit, because the keys of
    /// the other cluster would be unavailable too.
    #[test]
    fn a_lost_cluster_gets_its_part_from_an_agent_that_knows_the_list() {
        let old = Part::whole_of([5, 6]);
        let [first, lost] = [view(5, Some((old, 0, 2))), view(7, None)];
        let views = [first.clone(), lost.clone()];
        // The second cluster may also be one that does not belong to the first.
        assert_eq!(whole_of(&views, None), Ok(None));
        assert_eq!(whole_of(&views, Some(old)), Ok(Some(old)));
        let part = Part { whole: old, number: 1, count: 2 };
        assert_eq!(next_to_assign(&views, old), Some((1, part)));

        // The first cluster holds its part, whichever part the new cluster has.
        for part in [(old + 1, 1, 2), (old + 1, 0, 3)] {
            let views = [first.clone(), view(7, Some(part))];
            assert_eq!(whole_of(&views, Some(old)), Ok(Some(old)));
        }
        // When all clusters are lost, old and new agents begin alike.
        let views = [view(8, None), lost];
        let new = Part::whole_of([8, 7]);
        assert_eq!(whole_of(&views, Some(old)), Ok(Some(new)));
        assert_eq!(whole_of(&views, None), Ok(Some(new)));
    }
}
