//! `flush_all` for the clusters of a map.
//!
//! The map stands still meanwhile. Otherwise a slice could move from a cluster that is not flushed
//! yet to one that is, and keep its items; or the other way, and lose items that were stored in
//! between.
//!
//! The author's leader decides for all clusters whether the flush would be a mass logout.
//!
//! Each cluster is flushed once, because a retry would delete newer items. `grow` passes a delayed
//! flush on to the new shard.

use std::sync::Arc;

use engine::{CasUnique, Command, Flush, KeyMap, MapCommand, MapVersion, Outcome, Unavailable};
use futures_util::future::join_all;
use tokio::time::Instant;

use super::router::{Router, Routes};
use super::target::Target;

impl Router {
    /// Flushes all clusters, within the budget that began at `since`.
    pub(super) async fn flush(
        self: Arc<Self>,
        what: Flush,
        since: Instant,
    ) -> Result<Outcome, Unavailable> {
        // No cluster is flushed unless all of them know the command.
        let command = what.at(MapVersion::default());
        for target in &self.routes().targets {
            while !target.takes(&command)? {
                target.ready(None, command.version()).await?;
            }
        }
        let (routes, map) = match self.pause(what, since).await.ok_or(Unavailable::Timeout)? {
            Ok(paused) => paused,
            Err(refusal) => return Ok(refusal),
        };
        let author = routes.holder(map.author()).ok_or(Unavailable::Timeout)?;
        let others = routes.targets.iter().filter(|target| !Arc::ptr_eq(target, author));
        let flush = |target| flush_one(target, &map, what, since);
        let others: Vec<_> = others.map(flush).collect();
        let are_flushed = !join_all(others).await.contains(&false);
        // The author comes last, because its flush ends the pause.
        if are_flushed && Instant::now() < self.last_try(since) && flush(author).await {
            return Ok(Outcome::Done);
        }
        Err(Unavailable::OutcomeUnknown)
    }

    /// Stops all changes of the map, and returns the map, or else the final outcome of the flush.
    async fn pause(
        &self,
        what: Flush,
        since: Instant,
    ) -> Option<Result<(Arc<Routes>, Arc<KeyMap>), Outcome>> {
        let for_ms = u64::try_from(self.budget.as_millis()).ok()?;
        let (pause, until) = (Command::Map(MapCommand::Pause { for_ms }), self.last_try(since));
        loop {
            // Flushes that cannot end would keep the map still, although it may have to change first.
            let are_all_up =
                |routes: &Routes, _: &KeyMap| routes.targets.iter().all(|it| it.outage().is_none());
            let (routes, map) = self.learn(until, are_all_up).await?;
            let author = routes.holder(map.author())?;
            // A pause does not name the database, so the leader judges the plain command.
            let verdict = author.enqueue(&what.plain(), Some(since)).await.await.ok()?;
            if verdict.refuses_flush() || verdict == Outcome::Done && routes.targets.len() == 1 {
                return Some(Err(verdict));
            }
            let outcome = author.enqueue(&pause, Some(since)).await.await.ok()?;
            if let Some(version) = paused_version(&outcome) {
                return self.learn(until, |_, map| map.version == version).await.map(Ok);
            }
            if outcome.refuses_flush() {
                return Some(Err(outcome));
            }
            author.refresh();
            self.await_retry(&[], since).await;
        }
    }
}

/// The version of the map that a pause has stopped, which travels as the outcome of a counter.
fn paused_version(outcome: &Outcome) -> Option<MapVersion> {
    let Outcome::Number { value: step, cas: CasUnique(generation) } = *outcome else { return None };
    Some(MapVersion { generation, step })
}

async fn flush_one(target: &Arc<dyn Target>, map: &KeyMap, what: Flush, since: Instant) -> bool {
    let adopt = Command::Map(MapCommand::Adopt { map: &map.encode() });
    drop(target.enqueue(&adopt, Some(since)).await);
    target.enqueue(&what.at(map.version), Some(since)).await.await == Ok(Outcome::Done)
}
