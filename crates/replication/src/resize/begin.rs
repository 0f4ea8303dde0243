//! Begins a move: asks all clusters how they are, and writes the plan into the map.

use std::collections::BTreeMap;
use std::time::Duration;

use engine::{JoinAs, KeyMap, MapCommand, Share};
use tokio::time::{Instant, sleep};

use super::keeper::MapKeeper;
use super::plan::{Resize, ResizePlan, Situation};
use super::preconditions::{check_one_cluster, first_map, holder};
use crate::link::survey::Survey;
use crate::members::error::MemberError::{self, Refused, Undecided};
use crate::peer::channels::Channels;
use crate::peer::leader::Leader;

impl MapKeeper {
    pub(crate) async fn resize(&self, request: &Resize) -> Result<ResizePlan, MemberError> {
        let channels = self.dialer().channels();
        let situation = self.survey_clusters(&channels, request).await?;
        let Situation { map, clusters, party, own } = &situation;
        let mut planned = situation.plan(request).map_err(Refused)?;
        let shown = situation.describe(&planned);
        if request.dry_run || planned == *map {
            return Ok(shown);
        }
        if map.receiver().is_some() {
            self.at_author(map, MapCommand::Limit(request.limits)).await?;
            return Ok(shown);
        }
        // This cluster first, because the others follow it.
        let unmapped =
            clusters.get_key_value(own).into_iter().chain(clusters.iter().filter(|it| it.0 != own));
        for (id, cluster) in unmapped.filter(|(_, cluster)| cluster.share.is_none()) {
            let role = if map.holder(*id).is_some() { JoinAs::Founder } else { JoinAs::Newcomer };
            let has_joined = cluster.join(&self.dialer(), (*id, role), map).await;
            // A founder refuses only if it has got the map from a node meanwhile.
            if !has_joined.map_err(|_| interrupted())? && role == JoinAs::Newcomer {
                return Err(interrupted());
            }
        }
        let mut listed = map.clone();
        if let Some(new) = clusters.get(party).filter(|_| map.holder(*party).is_none()) {
            listed = map.successor();
            listed.holders.push(holder(new));
            self.at_author(map, MapCommand::Amend { map: &listed.encode() }).await?;
        }
        if situation.needs_all_nodes(request) {
            self.wait_for_map_on_all_nodes(&channels, &listed).await?;
        }
        planned.version = listed.successor().version;
        self.at_author(&listed, MapCommand::Amend { map: &planned.encode() }).await?;
        tracing::info!(bytes = shown.bytes, "a move of keys between clusters begins");
        Ok(shown)
    }

    async fn survey_clusters(
        &self,
        channels: &Channels,
        request: &Resize,
    ) -> Result<Situation, MemberError> {
        let own = Survey::of(channels, &self.home.peers()).await.map_err(|why| {
            match self.replica().leader.current() {
                Leader::Nobody => MemberError::NoLeader,
                Leader::Me | Leader::Peer(_) => {
                    Refused(format!("in the cluster of this node, {why}"))
                }
            }
        })?;
        let mut named = Vec::new();
        for addresses in &request.others {
            named.push(Survey::of(channels, addresses).await.map_err(Refused)?);
        }
        let party = Survey::of(channels, &request.cluster).await.map(|cluster| {
            let id = cluster.holder_id();
            named.push(cluster);
            id
        });
        let mut map = match &own.share {
            Some(share) => (*share.map).clone(),
            None => first_map(&own, &named).map_err(Refused)?,
        };
        // A cluster without keys can leave although it is gone.
        let mut gone = map.holders.iter().filter(|it| !request.grows && map.share_ppm(it.id) == 0);
        let gone = gone.find(|holder| request.cluster.iter().any(|it| holder.peers.contains(it)));
        let party = party.or_else(|why| gone.map(|holder| holder.id).ok_or(why));
        let hint = "--cluster takes the addresses that are in that cluster's --join";
        let party = party.map_err(|why| Refused(format!("{why}; {hint}")))?;
        named.iter().try_for_each(check_one_cluster).map_err(Refused)?;
        if named.iter().map(Survey::holder_id).any(|id| id != party && map.holder(id).is_none()) {
            return Err(Refused("clusters join one at a time: name one new cluster".to_owned()));
        }
        let own_id = own.holder_id();
        let mut clusters: BTreeMap<_, _> =
            named.into_iter().chain([own]).map(|it| (it.holder_id(), it)).collect();
        while let Some(next) =
            map.holders.iter().find(|it| it.id != party && !clusters.contains_key(&it.id))
        {
            let cluster = Survey::of(channels, &next.peers).await.map_err(Refused)?;
            if cluster.holder_id() != next.id {
                let peers = next.peers.join(",");
                return Err(Refused(format!(
                    "the cluster at {peers} has lost its keys: see raftcached status"
                )));
            }
            clusters.insert(next.id, cluster);
        }
        for share in clusters.values().filter_map(|cluster| cluster.share.as_ref()) {
            if share.map.whole == map.whole && map.version < share.map.version {
                map = (*share.map).clone();
            }
        }
        if map.holders.iter().any(|it| it.id != party && !clusters.contains_key(&it.id)) {
            return Err(interrupted());
        }
        Ok(Situation { map, clusters, own: own_id, party })
    }

    /// Has the author of `map` execute a command that makes a newer map, and gives that to this
    /// cluster.
    async fn at_author(&self, map: &KeyMap, command: MapCommand<'_>) -> Result<(), MemberError> {
        let until = || Instant::now() + self.replica().timing.budget;
        let done = async {
            let (routes, _) =
                self.router.learn(until(), |_, known| map.version <= known.version).await?;
            let author = routes.holder(map.author())?;
            author.confirms(MapCommand::Adopt { map: &map.encode() }).await;
            author.confirms(command).await.then_some(())?;
            let (_, newer) =
                self.router.learn(until(), |_, known| map.version < known.version).await?;
            self.home.confirms(MapCommand::Adopt { map: &newer.encode() }).await.then_some(())
        };
        done.await.ok_or_else(interrupted)
    }

    /// Waits until every node has `map`. Any node may be the survivor that its cluster is recovered
    /// from, and must know then which other clusters to ask.
    async fn wait_for_map_on_all_nodes(
        &self,
        channels: &Channels,
        map: &KeyMap,
    ) -> Result<(), MemberError> {
        let until = Instant::now() + 2 * self.replica().timing.budget;
        let is_supported = |cluster: Survey| {
            let mut shares = cluster.nodes().map(|node| Share::decode(&node.share));
            cluster.check_whole().is_ok()
                && shares.all(|share| share.is_some_and(|it| map.version <= it.map.version))
        };
        for holder in &map.holders {
            while !Survey::of(channels, &holder.peers).await.is_ok_and(is_supported) {
                if until < Instant::now() {
                    return Err(interrupted());
                }
                sleep(ASK_EVERY).await;
            }
        }
        Ok(())
    }
}

fn interrupted() -> MemberError {
    Undecided("a failure or another change has interrupted the command: repeat it".to_owned())
}

const ASK_EVERY: Duration = Duration::from_millis(20);
