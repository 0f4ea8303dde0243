//! Carries out an operator's request: writes the plan of a move into the map.

use client::link::survey::Survey;
use engine::{Holder, HolderId, JoinAs, KeyMap, MapCommand};
use tokio::time::Instant;

use super::keeper::MapKeeper;
use super::preconditions::holder;
use super::request::{Resize, ResizeAction, ResizePlan};
use super::situation::Situation;
use crate::members::error::MemberError::{self, Refused, Undecided};

impl MapKeeper {
    pub(crate) async fn resize(&self, request: &Resize) -> Result<ResizePlan, MemberError> {
        self.carry_out(self.survey_for(request).await?, request).await
    }

    async fn carry_out(
        &self,
        situation: Situation,
        request: &Resize,
    ) -> Result<ResizePlan, MemberError> {
        let party = match request.action {
            ResizeAction::Grow | ResizeAction::Shrink => {
                Some(situation.party(request).map_err(Refused)?)
            }
            ResizeAction::Rebalance | ResizeAction::Cancel => None,
            ResizeAction::WriteOff => return Box::pin(self.write_off(&situation, request)).await,
            ResizeAction::Locate => return Box::pin(self.locate(&situation, request)).await,
            ResizeAction::Forget => return Box::pin(self.forget(&situation, request)).await,
        };
        let (map, mut planned) = (&situation.map, situation.plan(request, party).map_err(Refused)?);
        let shown = situation.describe(&planned);
        if request.dry_run || planned == *map {
            return Ok(shown);
        }
        if map.is_moving() {
            let cancels = request.action == ResizeAction::Cancel;
            let command = if cancels { MapCommand::Cancel } else { MapCommand::Limit };
            if let Err(error) = self.at_author(map, command(request.limits)).await {
                // The map may get another author whenever a range has moved. The request is
                // therefore planned again at most once per range.
                let has_advanced = |newer: &Situation| newer.map.author() != map.author();
                return Box::pin(self.plan_again(request, error, has_advanced)).await;
            }
            if cancels {
                tracing::info!("the move of keys between shards is cancelled");
            }
        } else {
            if let Err(error) = Box::pin(self.hand_out_map(&situation)).await {
                // The leaders also give the map to an empty cluster, if it has the addresses of a
                // former one. The request is therefore planned again at most once per cluster.
                let has_advanced =
                    |newer: &Situation| newer.unmapped().count() < situation.unmapped().count();
                return Box::pin(self.plan_again(request, error, has_advanced)).await;
            }
            let listed = Box::pin(self.list_clusters(&situation, request, party)).await?;
            planned.version = listed.successor().version;
            self.at_author(&listed, MapCommand::Amend { map: &planned.encode() }).await?;
            tracing::info!(bytes = shown.bytes, "a move of keys between shards begins");
        }
        Ok(shown)
    }

    /// Starts over if the clusters have advanced since the request was planned. Otherwise `error`
    /// has another cause, and is returned.
    async fn plan_again(
        &self,
        request: &Resize,
        error: MemberError,
        has_advanced: impl FnOnce(&Situation) -> bool,
    ) -> Result<ResizePlan, MemberError> {
        let newer = self.survey_for(request).await.ok().filter(has_advanced).ok_or(error)?;
        self.carry_out(newer, request).await
    }

    /// Gives the map to each cluster that has none.
    async fn hand_out_map(&self, situation: &Situation) -> Result<(), MemberError> {
        let map = &situation.map;
        for (id, cluster) in situation.unmapped() {
            let role = if map.holder(*id).is_some() { JoinAs::Founder } else { JoinAs::Newcomer };
            let has_joined = cluster.join(&self.dialer(), (*id, role), map).await;
            // A founder refuses only if it has got the map from a node meanwhile.
            if !has_joined.map_err(|_| interrupted())? && role == JoinAs::Newcomer {
                return Err(interrupted());
            }
        }
        Ok(())
    }

    /// Puts a new cluster on the map, without keys. Returns that map once all nodes and agents
    /// reach the new cluster.
    async fn list_clusters(
        &self,
        situation: &Situation,
        request: &Resize,
        party: Option<HolderId>,
    ) -> Result<KeyMap, MemberError> {
        let Situation { map, clusters, .. } = situation;
        let new =
            party.filter(|_| request.action == ResizeAction::Grow).and_then(|id| clusters.get(&id));
        let mut listed = map.clone();
        if let Some(new) = new.filter(|new| map.holder(new.holder_id()).is_none()) {
            listed = map.successor();
            listed.holders.push(holder(new));
            self.at_author(map, MapCommand::Amend { map: &listed.encode() }).await?;
        }
        if situation.needs_all_nodes(request) {
            self.wait_for_map_on_all_nodes(&listed).await?;
        }
        let Some(new) = new else { return Ok(listed) };
        if let Err(why) = self.check_reach(&listed, new).await {
            let mut without = listed.successor();
            without.holders.retain(|holder| holder.id != new.holder_id());
            self.at_author(&listed, MapCommand::Amend { map: &without.encode() }).await?;
            return Err(Refused(why));
        }
        self.pass_on(&listed, new).await.ok_or_else(interrupted)?;
        Ok(listed)
    }

    /// Gives a new cluster what the others know beside the map: a delayed `flush_all` that is
    /// pending, and the former clusters. Later flushes reach it because it is on `map`.
    async fn pass_on(&self, map: &KeyMap, new: &Survey) -> Option<()> {
        let author =
            Survey::of(self.facts.outside(), &map.holder(map.author())?.peers).await.ok()?;
        let (after_ms, mut holders) = (author.leader.flush_in_ms, Vec::new());
        let former = author.share.map(|share| share.former).unwrap_or_default();
        Holder::encode_list(&former, &mut holders);
        let remembers =
            former != new.share.as_ref().map(|it| it.former.clone()).unwrap_or_default();
        let commands = [
            (after_ms != 0).then_some(MapCommand::Flush { version: map.version, after_ms }),
            remembers.then_some(MapCommand::Remember { holders: &holders }),
        ];
        for command in commands.into_iter().flatten() {
            new.confirms(&self.dialer(), command).await.ok()?.then_some(())?;
        }
        Some(())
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
}

pub(super) fn interrupted() -> MemberError {
    Undecided("a failure or another change has interrupted the command: repeat it".to_owned())
}
