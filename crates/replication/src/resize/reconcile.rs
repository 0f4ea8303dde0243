//! The clusters agree on the map anew, because one of them was recovered or came back empty.
//!
//! That cluster may have forgotten a version that it made, and the version may still be on its way
//! to a receiver. So, as in the first phase of Paxos, all clusters promise to ignore older
//! generations. The newest map that any of them has then becomes the first of a new generation.
//!
//! A write-off is such a round without the lost clusters. It gives their keys to the others only if
//! none of these can have stale items for them, which an earlier round makes sure of.
//!
//! Stale items are copies from the lost source, and items that a recovered cluster gave away. Cas
//! uniques jump ahead, because the lost cluster's are unknown.

use std::sync::Arc;

use client::route::router::Routes;
use client::route::target::Target;
use engine::{Holder, HolderId, KeyMap, MapCommand, STATE_VERSION_BASE, Share};
use futures_util::future::join_all;
use tokio::time::Instant;
use transport::peer::member::Member;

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

        let generation = next_generation(&shares(&clusters), self.replica().reader.now().0)?;
        for cluster in &clusters {
            cluster.confirms(MapCommand::Promise { generation }).await.then_some(())?;
        }
        let is_final = |routes: &Routes, map: &KeyMap| {
            is_final(&shares(&self.clusters(routes, lost)), generation, map)
        };
        let until = Instant::now() + self.replica().timing.call();
        let (routes, newest) = self.router.learn(until, is_final).await?;
        let (clusters, mut map) = (self.clusters(&routes, lost), newest.successor());
        map.version.generation = generation;
        self.has_place_in(&map, share).then_some(())?;
        if may_write_off(&shares(&clusters), &newest, lost) {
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
        if let Some(known) = known.filter(|_| STATE_VERSION_BASE <= self.home.state_version()) {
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

    fn has_place_in(&self, map: &KeyMap, share: &Share) -> bool {
        has_place(map, share, self.replica().view().members().map(|(_, member)| member))
    }
}

/// A cluster's share, if that is known.
type Known = Option<Arc<Share>>;

fn shares(clusters: &[Arc<dyn Target>]) -> Vec<Known> {
    clusters.iter().map(|cluster| cluster.share()).collect()
}

/// A generation above all promises. By the time, it is also above those that only an agent
/// remembers.
fn next_generation(shares: &[Known], now_ms: u64) -> Option<u64> {
    let promised = shares.iter().flatten().map(|share| share.promised).max()?;
    Some(promised.saturating_add(1).max(now_ms))
}

/// Whether all clusters have promised `generation`, and none has a newer map than `map`. A newer
/// map may name further clusters, which the next attempt asks.
fn is_final(shares: &[Known], generation: u64, map: &KeyMap) -> bool {
    let agrees = |share: &Share| share.promised == generation && share.map.version <= map.version;
    shares.iter().all(|share| share.as_deref().is_some_and(agrees))
}

/// Whether no cluster that is left can have stale items for the keys of the `lost` ones.
fn may_write_off(shares: &[Known], newest: &KeyMap, lost: &[HolderId]) -> bool {
    let is_clean = |share: &Share| {
        // Copies from a lost giver may be older than its last items.
        let has_copies = share.slice.is_some() && lost.contains(&newest.author());
        !share.is_fenced && share.map.version == newest.version && !has_copies
    };
    shares.iter().all(|share| share.as_deref().is_some_and(is_clean))
}

/// False for an empty cluster that was given an old map, while its namesake lives at other
/// addresses.
fn has_place<'a>(
    map: &KeyMap,
    share: &Share,
    mut members: impl Iterator<Item = &'a Member>,
) -> bool {
    let Some(holder) = map.holder(share.id).filter(|_| share.is_fenced) else { return true };
    members.any(|member| member.succeeds != 0 || holder.peers.contains(&member.peer))
}

#[cfg(test)]
mod tests {
    use engine::Slice;

    use super::*;

    type Change = fn(&mut Share);

    /// A map of the shards 1 to 4, of which the first is the author.
    fn map() -> KeyMap {
        let holder = |id| Holder { id, peers: vec![format!("s{id}:1")], leaves: false };
        KeyMap::new(1, (1..=4).map(holder).collect()).successor()
    }

    /// The share of a shard that has promised generation 7, after `change`.
    fn share(id: HolderId, change: Change) -> Share {
        // Only `engine` constructs shares, so this one is decoded from zeros and a map.
        let mut share = Share::decode(&[vec![0; 30], map().encode()].concat()).unwrap();
        (share.id, share.promised) = (id, 7);
        change(&mut share);
        share
    }

    /// The shares of the shards 2 and 3. Without a `change`, that of shard 3 is unknown.
    fn known(change: Option<Change>) -> [Known; 2] {
        [Some(share(2, |_| ()).into()), change.map(|change| share(3, change).into())]
    }

    #[test]
    fn a_generation_is_above_all_promises_and_not_before_the_time() {
        let cases: &[(Option<Change>, u64, u64)] = &[
            (None, 0, 8),
            (Some(|it| it.promised = 20), 20, 21),
            (Some(|it| it.promised = 20), 500, 500),
            (Some(|it| it.promised = u64::MAX), 0, u64::MAX),
        ];
        for (change, now_ms, want) in cases {
            assert_eq!(next_generation(&known(*change), *now_ms), Some(*want));
        }
        assert_eq!(next_generation(&[None], 500), None);
    }

    #[test]
    fn a_round_needs_every_promise_and_a_write_off_clean_shards() {
        // Whether the map is final, and whether the author, or else shard 4, may be written off.
        let cases: &[(&str, Option<Change>, [bool; 3])] = &[
            ("agreed", Some(|_| ()), [true, true, true]),
            ("unknown", None, [false, false, false]),
            ("no promise yet", Some(|it| it.promised = 6), [false, true, true]),
            ("outbid", Some(|it| it.promised = 8), [false, true, true]),
            ("newer map", Some(|it| it.map = map().successor().into()), [false, false, false]),
            (
                "older map",
                Some(|it| Arc::make_mut(&mut it.map).version.step -= 1),
                [true, false, false],
            ),
            ("fenced", Some(|it| it.is_fenced = true), [true, false, false]),
            (
                "copies",
                Some(|it| it.slice = Some(Slice { attempt: 1, end: 1 })),
                [true, false, true],
            ),
        ];
        for (case, change, want) in cases {
            let (shares, map) = (known(*change), map());
            let [author, other] = [1, 4].map(|lost| may_write_off(&shares, &map, &[lost]));
            assert_eq!([is_final(&shares, 7, &map), author, other], *want, "{case}");
        }
    }

    #[test]
    fn an_empty_cluster_takes_a_place_only_at_its_addresses() {
        let fenced: Change = |it| it.is_fenced = true;
        let cases = [
            ("moved with its items", share(2, |_| ()), "new:1", 0, true),
            ("empty at its address", share(2, fenced), "s2:1", 0, true),
            ("empty at another address", share(2, fenced), "s3:1", 0, false),
            ("recovered elsewhere", share(2, fenced), "new:1", 9, true),
            ("off the map", share(5, fenced), "new:1", 0, true),
        ];
        for (case, share, peer, succeeds, want) in cases {
            let members = [
                Member::default(),
                Member { peer: peer.to_owned(), succeeds, ..Member::default() },
            ];
            assert_eq!(has_place(&map(), &share, members.iter()), want, "{case}");
        }
    }
}
