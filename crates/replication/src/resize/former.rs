//! Clusters that are not on the map any more must not answer for its keys.
//!
//! One that comes back empty would reply with false misses, so the leaders call its addresses and
//! give it the map. One that comes back after a write-off has stale items, so each node with a past
//! asks the other clusters before it serves.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::link::survey::Survey;
use engine::{Holder, JoinAs, MapCommand, Share};
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use transport::pb;

use super::begin::interrupted;
use super::keeper::MapKeeper;
use super::request::{Resize, ResizePlan};
use super::situation::Situation;
use crate::members::error::MemberError::{self, Refused};

impl MapKeeper {
    /// Calls the former clusters, for as long as this node leads. Giving one the map can take a
    /// whole budget, for example if it dies meanwhile, so the calls never wait for that.
    pub(super) async fn watch_former(&self) {
        let (report, mut leaders) = watch::channel(Vec::new());
        let calling = async {
            loop {
                let (begun, share) = (Instant::now(), self.home.share());
                let own = share.iter().filter(|it| it.map.holder(it.id).is_some());
                let calls: Vec<_> =
                    own.flat_map(|it| &it.former).map(|holder| self.call_former(holder)).collect();
                let pause = if calls.is_empty() { LOOK_EVERY } else { CALL_EVERY };
                report.send_replace(join_all(calls).await);
                sleep_until(begun + pause).await;
            }
        };
        let giving = async {
            while leaders.changed().await.is_ok() {
                let latest = leaders.borrow_and_update().clone();
                join_all(latest.into_iter().flatten().map(|leader| self.give_map(leader))).await;
            }
        };
        tokio::join!(calling, giving);
    }

    /// Returns the reply of the leader. The call itself makes an empty node wait for the map, and
    /// tells one with a past where to ask for it.
    async fn call_former(&self, holder: &Holder) -> Option<pb::StatusReply> {
        let channels = self.facts.outside();
        let request = pb::StatusRequest {
            expected_holder: holder.id,
            moved_to: self.home.peers(),
            ..Default::default()
        };
        let limit = channels.timing.call_back();
        let call = async |address: &String| {
            let ask = async || channels.status_at(address, None, request.clone(), limit).await.ok();
            let reply = ask().await.filter(|it| it.id == it.leader)?;
            // The address may have passed to another installation, which must get no map.
            if !reply.share.is_empty() || reply.member.as_ref()?.peer == *address {
                return Some(reply);
            }
            channels.confirms(address, limit).await.then_some(())?;
            ask().await.filter(|it| it.id == it.leader)
        };
        join_all(holder.peers.iter().map(call)).await.into_iter().flatten().next()
    }

    /// Gives the map to the cluster of `leader`, if that is empty or has old addresses.
    async fn give_map(&self, leader: pb::StatusReply) -> Option<()> {
        let channels = self.facts.outside();
        let map = self.facts.newest_map(&*self.home.share()?);
        let share = Share::decode(&leader.share);
        // A cluster that passes requests on may have missed that all others have new addresses.
        let is_behind = |known: &Share| {
            known.map.whole == map.whole
                && known.map.version < map.version
                && known.map.holders != map.holders
        };
        share.as_ref().map_or(leader.items == 0, is_behind).then_some(())?;
        let found = Survey::of(channels, &[leader.member?.peer]).await.ok()?;
        found.is_current().then_some(())?;
        if share.is_some() {
            return found
                .confirms(&self.dialer(), MapCommand::Adopt { map: &map.encode() })
                .await
                .ok()
                .map(drop);
        }
        // Its own id, because the former cluster may return as well.
        found
            .join(&self.dialer(), (found.cluster(), JoinAs::Newcomer), &map)
            .await
            .ok()?
            .then_some(())?;
        let nodes = found.peers().join(",");
        tracing::warn!(
            nodes,
            "an empty cluster has the addresses of a former shard, and now passes requests on"
        );
        Some(())
    }

    pub(super) async fn forget(
        &self,
        situation: &Situation,
        request: &Resize,
    ) -> Result<ResizePlan, MemberError> {
        let addresses = &request.clusters.concat();
        if let Some(holder) = situation.map.holders.iter().find(|it| it.is_at(addresses)) {
            let peers = holder.peers.join(",");
            return Err(Refused(format!(
                "the shard at {peers} has not left: see raftcached shrink"
            )));
        }
        situation.check_replies(&[]).map_err(Refused)?;
        let mut steps = Vec::new();
        for cluster in situation.clusters.values().filter(|it| it.is_current()) {
            let former = cluster.share.iter().flat_map(|share| share.former.iter().cloned());
            let (gone, kept): (Vec<_>, Vec<_>) = former.partition(|it| it.is_at(addresses));
            steps.extend(
                gone.iter().map(|it| format!("{}: free for other uses", it.peers.join(","))),
            );
            let holders = &mut Vec::new();
            Holder::encode_list(&kept, holders);
            if !gone.is_empty()
                && !request.dry_run
                && cluster.confirms(&self.dialer(), MapCommand::Remember { holders }).await
                    != Ok(true)
            {
                return Err(interrupted());
            }
        }
        steps.sort_unstable();
        steps.dedup();
        steps.extend(steps.is_empty().then(|| "no former shard has these addresses".to_owned()));
        Ok(ResizePlan { steps, ..ResizePlan::default() })
    }

    /// Waits while the other clusters say that this one's keys are elsewhere. If none replies,
    /// they may be slow, or have new addresses from which they call this one. That wait is limited
    /// to half a budget, so that their outage does not become this one's.
    pub(crate) async fn confirm_place(&self) {
        let waiting = &self.facts.members.waiting;
        let listens_until = Instant::now() + self.facts.outside().timing.budget / 2;
        while self.facts.may_be_written_off.load(Ordering::Acquire)
            && let Some(share) = self.home.share()
            && let Err(why) = self.check_place(&share, listens_until).await
        {
            waiting.explain(why);
            sleep(CALL_EVERY).await;
        }
        waiting.explain(String::new());
        self.facts.may_be_written_off.store(false, Ordering::Release);
    }

    /// The error continues the word "waiting".
    async fn check_place(&self, share: &Share, listens_until: Instant) -> Result<(), String> {
        if share.map.holder(share.id).is_none() {
            return Ok(());
        }
        let channels = self.facts.outside();
        let others =
            share.map.holders.iter().filter(|it| it.id != share.id).flat_map(|it| &it.peers);
        let told = self.facts.calling_shard.lock().clone();
        let others: BTreeSet<_> = others.chain(&told).collect();
        let ask = |peer| channels.status_at(peer, None, Default::default(), channels.timing.call());
        let replies =
            join_all(others.into_iter().map(|peer| ask(peer))).await.into_iter().flatten();
        let maps = replies.filter_map(|reply| Some(Share::decode(&reply.share)?.map));
        let maps: Vec<_> = maps.filter(|it| it.whole == share.map.whole).collect();
        if maps.is_empty() && 1 < share.map.holders.len() && Instant::now() < listens_until {
            return Err("for another shard to confirm the shard map".to_owned());
        }
        let known = Some(self.facts.newest_map(share)).filter(|it| it.whole == share.map.whole);
        let maps = maps.into_iter().chain(known);
        let Some(newest) = maps.max_by_key(|map| map.version) else { return Ok(()) };
        let Some(holder) = newest.holder(share.id) else {
            self.home.confirms(MapCommand::Adopt { map: &newest.encode() }).await;
            return Err("for its shard to drop its items: it is not on the map any more".to_owned());
        };
        self.check_no_namesake(holder, &self.home.peers())
            .await
            .map_err(|why| format!("for an operator: {why}"))
    }

    /// Checks that no other cluster has taken the place of `holder`, whose nodes are at `peers` now.
    pub(super) async fn check_no_namesake(
        &self,
        holder: &Holder,
        peers: &[String],
    ) -> Result<(), String> {
        if holder.is_at(peers) {
            return Ok(());
        }
        match Survey::of(self.facts.outside(), &holder.peers).await {
            Ok(other) if other.holder_id() == holder.id && other.peers() != peers => Err(format!(
                "the shard at {} has replaced the one at {}, whose items are stale: start that \
                 one's nodes with empty data directories",
                holder.peers.join(","),
                peers.join(",")
            )),
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

/// Shorter than the time for which a new node listens before it serves.
const CALL_EVERY: Duration = Duration::from_millis(100);
/// No cluster is stopped and started again so soon after it has left.
const LOOK_EVERY: Duration = Duration::from_millis(200);
