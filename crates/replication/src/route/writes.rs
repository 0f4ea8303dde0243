//! The writes of one connection, which keep their order although some are sent a second time.
//!
//! While keys move, a connection has one write for each key under way. An endpoint that has not
//! heard of the move yet may have several. If a later one of them was executed, an earlier one is
//! not sent again and fails, because it would overwrite the later one.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use engine::{Command, Full, MapVersion, Outcome, Unavailable, command_at, map_hash};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::time::{Duration, Instant};

use super::router::{Router, Routes};
use super::target::Target;
use crate::env::lanes::Lane;
use crate::write::proposal::{Proposal, Returned};
use crate::write::queue::{Backlog, Source, len_of};

/// The way into the clusters' logs for one connection. A clone is for another connection.
pub(crate) struct Writes(Arc<Connection>);

struct Connection {
    router: Arc<Router>,
    pending: Mutex<Pending>,
}

#[derive(Default)]
struct Pending {
    /// Oldest first.
    writes: VecDeque<Write>,
    last_number: u64,
    /// The version of the map by which the last write was sent.
    version: Option<MapVersion>,
    /// Whether a write waits for those of the same key, because one of them may be sent again.
    is_careful: bool,
    backlog: Backlog,
    /// The cluster and the lane that had no room for the last command.
    blocked: Option<(Arc<dyn Target>, Option<Lane>)>,
}

struct Write {
    number: u64,
    len: usize,
    /// The hash of the key; `None` for a command about all keys.
    key: Option<u64>,
    first_try: Option<Proposal>,
}

impl Write {
    fn conflicts(&self, key: Option<u64>) -> bool {
        self.key.zip(key).is_none_or(|(own, other)| own == other)
    }
}

/// A command on its way to the cluster that holds its key; resolves within the operation budget.
pub struct RoutedProposal {
    stage: Stage,
    /// The connection, and the number of this write there.
    place: Option<(Arc<Connection>, u64)>,
}

enum Stage {
    FirstTry(Proposal),
    Steps(BoxFuture<'static, Result<Outcome, Unavailable>>),
}

impl Writes {
    pub(crate) fn new(router: Arc<Router>) -> Self {
        Self(Arc::new(Connection { router, pending: Mutex::default() }))
    }

    pub(crate) fn router(&self) -> &Arc<Router> {
        &self.0.router
    }

    /// As [`engine::Backend::propose`].
    pub(crate) fn propose(
        &self,
        command: &Command<'_>,
        spent: Duration,
    ) -> Result<RoutedProposal, Full> {
        let (since, len) = (budget_start(spent), len_of(command));
        self.0.router.with_routes(|routes| {
            let (mut pending, key) = (self.0.pending.lock(), key_of(command));
            let version = routes.map.as_ref().map(|map| map.version);
            let is_new_map = std::mem::replace(&mut pending.version, version) != version;
            pending.is_careful |=
                is_new_map || !routes.is_calm || version.is_some() && key.is_none();
            if pending.is_careful && pending.writes.iter().any(|write| write.conflicts(key)) {
                return Err(Full);
            }
            let (first_try, stage) =
                if let (Command::FlushAll { after_ms }, Some(_)) = (command, version) {
                    let flush = Arc::clone(&self.0.router)
                        .flush(*after_ms, since.unwrap_or_else(Instant::now));
                    (None, Stage::Steps(flush.boxed()))
                } else {
                    let source = Source { since, backlog: Some(pending.backlog) };
                    let proposal = routes.propose(command, source, &mut pending)?;
                    pending.backlog.lane = proposal.lane.or(pending.backlog.lane);
                    (Some(proposal.clone()), Stage::FirstTry(proposal))
                };
            pending.last_number += 1;
            let number = pending.last_number;
            pending.backlog.len += len;
            pending.writes.push_back(Write { number, len, key, first_try });
            Ok(RoutedProposal { stage, place: Some((Arc::clone(&self.0), number)) })
        })
    }

    /// As [`Writes::propose`], for a command that concerns `target` alone.
    pub(crate) fn propose_to(
        &self,
        target: &Arc<dyn Target>,
        command: &Command<'_>,
        spent: Duration,
    ) -> Result<RoutedProposal, Full> {
        let mut pending = self.0.pending.lock();
        let source = Source { since: budget_start(spent), backlog: Some(pending.backlog) };
        pending.offer(target, command, source).map(RoutedProposal::direct)
    }

    /// As [`engine::Backend::ready`].
    pub(crate) async fn ready(&self) -> Result<(), Unavailable> {
        let Some((target, lane)) = self.0.pending.lock().blocked.take() else { return Ok(()) };
        target.ready(lane).await
    }
}

fn budget_start(spent: Duration) -> Option<Instant> {
    if spent.is_zero() { None } else { Instant::now().checked_sub(spent) }
}

impl Pending {
    fn offer(
        &mut self,
        target: &Arc<dyn Target>,
        command: &Command<'_>,
        source: Source,
    ) -> Result<Proposal, Full> {
        let proposal = target.propose(command, source);
        self.blocked = proposal.is_err().then(|| (Arc::clone(target), Lane::of(len_of(command))));
        proposal
    }
}

impl Clone for Writes {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.0.router))
    }
}

impl Routes {
    /// A command that concerns no item goes to all clusters.
    fn propose(
        &self,
        command: &Command<'_>,
        source: Source,
        pending: &mut Pending,
    ) -> Result<Proposal, Full> {
        if !command.key().is_empty() {
            return pending.offer(self.target_of(command.key()).ok_or(Full)?, command, source);
        }
        let (first, others) = self.targets.split_first().ok_or(Full)?;
        let proposal = pending.offer(first, command, source)?;
        // The command is under way in one cluster: if another one cannot take it, the client is
        // told that the outcome is unknown.
        let others = others.iter().map(|other| {
            other
                .propose(command, Source { backlog: None, ..source })
                .unwrap_or_else(|Full| Proposal::refused(Unavailable::Timeout))
        });
        Ok(proposal.with(others.collect()))
    }
}

impl Connection {
    /// Sends a command that got `Elsewhere` until a cluster executes it.
    async fn retry(
        self: Arc<Self>,
        number: u64,
        (Returned { body, born }, position): (Returned, usize),
    ) -> Result<Outcome, Unavailable> {
        let command = command_at(&body, position).ok_or(Unavailable::Elsewhere)?;
        let later = join_all(self.hold_back(number, key_of(&command))).await;
        if later.iter().any(|outcome| *outcome != Ok(Outcome::Elsewhere)) {
            return Err(Unavailable::Elsewhere);
        }
        if let Command::FlushAll { after_ms } = command {
            return Arc::clone(&self.router).flush(after_ms, born).await;
        }
        // Without a pause at first, because the write before this one may have waited for the same
        // map.
        let mut may_try = Instant::now() < self.router.last_try(born);
        while may_try && let Some(target) = self.router.routes().target_of(command.key()) {
            let outcome = target.enqueue(&command, Some(born)).await.await?;
            if outcome != Outcome::Elsewhere {
                return Ok(outcome);
            }
            may_try = self.router.await_retry(command.key(), born).await;
        }
        Err(Unavailable::Elsewhere)
    }

    /// Makes new writes for `key` wait, and returns those that were sent behind the write `number`.
    fn hold_back(&self, number: u64, key: Option<u64>) -> Vec<Proposal> {
        let mut pending = self.pending.lock();
        pending.is_careful = true;
        let later = pending.writes.iter().filter(|it| number < it.number && it.conflicts(key));
        later.filter_map(|write| write.first_try.clone()).collect()
    }
}

fn key_of(command: &Command<'_>) -> Option<u64> {
    Some(command.key()).filter(|key| !key.is_empty()).map(map_hash)
}

impl RoutedProposal {
    /// An already failed proposal, for a command that was not queued.
    pub fn refused(why: Unavailable) -> Self {
        Self::direct(Proposal::refused(why))
    }

    /// A command that takes several log entries, and keeps no order with other commands.
    pub(crate) fn in_steps(steps: BoxFuture<'static, Result<Outcome, Unavailable>>) -> Self {
        Self { stage: Stage::Steps(steps), place: None }
    }

    /// A proposal that is never sent to another cluster.
    fn direct(proposal: Proposal) -> Self {
        Self { stage: Stage::FirstTry(proposal), place: None }
    }
}

impl Future for RoutedProposal {
    type Output = Result<Outcome, Unavailable>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { stage, place } = &mut *self;
        let proposal = match stage {
            Stage::FirstTry(proposal) => proposal,
            Stage::Steps(steps) => return steps.poll_unpin(cx),
        };
        match (ready!(proposal.poll_outcome(cx))?, place) {
            ((Outcome::Elsewhere, Some(returned)), Some((connection, number))) => {
                *stage = Stage::Steps(Arc::clone(connection).retry(*number, returned).boxed());
                self.poll(cx)
            }
            ((outcome, _), _) => Poll::Ready(Ok(outcome)),
        }
    }
}

impl Drop for RoutedProposal {
    fn drop(&mut self) {
        let Some((connection, number)) = &self.place else { return };
        let mut pending = connection.pending.lock();
        if let Some(place) = pending.writes.iter().position(|write| write.number == *number) {
            pending.backlog.len -= pending.writes.remove(place).map_or(0, |write| write.len);
        }
        if pending.writes.is_empty() {
            pending.is_careful = false;
            pending.backlog.lane = None;
            pending.writes.shrink_to(KEPT_WRITES);
        }
    }
}

/// An idle connection keeps room for this many writes.
const KEPT_WRITES: usize = 16;

#[cfg(test)]
mod tests {
    use engine::{Delete, Listing, Origin, Outcomes, Part, Scope, Share, Wanted};

    use super::*;
    use crate::link::fetcher::Fetched;
    use crate::time::timing::Timing;
    use crate::write::batcher::Batcher;
    use crate::write::proposal::Answer;
    use crate::write::queue::UnderWay;

    /// A cluster that answers each command at once, with the next of these tags of outcomes.
    struct Scripted(Mutex<VecDeque<u8>>);

    const DELETED: u8 = 4;
    const ELSEWHERE: u8 = 14;

    impl Target for Scripted {
        fn propose(&self, command: &Command<'_>, _: Source) -> Result<Proposal, Full> {
            let batcher = Arc::<Batcher>::default();
            let proposal = batcher.propose(command, 0);
            let batch = batcher.take(UnderWay::default()).unwrap();
            let tag = self.0.lock().pop_front().expect("one command too many");
            let outcomes = Outcomes::decode(&[&[0; 8][..], &[1, 0, 0, 0, tag]].concat()).unwrap();
            let body = batch.builder.finish(Origin::default(), 1, 0).into();
            let returned = Some(Box::new(Returned { body, born: batch.born }));
            batch.cell.complete(Ok(Answer { outcomes: Arc::new(outcomes), returned }));
            proposal
        }

        fn ready(&self, _: Option<Lane>) -> BoxFuture<'_, Result<(), Unavailable>> {
            unreachable!()
        }

        fn fetch(&self, _: Vec<Wanted>) -> BoxFuture<'_, Result<Fetched, Unavailable>> {
            unreachable!()
        }

        fn list(self: Arc<Self>, _: Scope) -> Listing {
            unreachable!()
        }

        fn outage(&self) -> Option<Unavailable> {
            None
        }

        fn part(&self) -> Option<Part> {
            None
        }

        fn share(&self) -> Option<Arc<Share>> {
            None
        }

        fn peers(&self) -> Vec<String> {
            Vec::new()
        }
    }

    fn connection(script: &[u8]) -> impl Fn(&[u8]) -> Result<RoutedProposal, Full> {
        let home = Arc::new(Scripted(Mutex::new(script.iter().copied().collect())));
        let writes = Writes::new(Router::new(
            Some(home),
            Vec::new(),
            Arc::default(),
            Timing::default().budget,
        ));
        move |key| {
            writes.propose(&Command::Delete(Delete { key, ..Delete::default() }), Duration::ZERO)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_that_was_overtaken_is_not_sent_again() {
        let delete = connection(&[ELSEWHERE, DELETED]);
        let (first, second) = (delete(b"k").unwrap(), delete(b"k").unwrap());
        assert_eq!(
            (first.await, second.await),
            (Err(Unavailable::Elsewhere), Ok(Outcome::Deleted))
        );
    }

    #[tokio::test(start_paused = true)]
    async fn only_writes_of_the_same_key_wait_for_one_that_is_sent_again() {
        let delete = connection(&[ELSEWHERE, ELSEWHERE, DELETED, DELETED, DELETED]);
        let mut first = delete(b"k").unwrap();
        assert!((&mut first).now_or_never().is_none());
        assert!(delete(b"k").is_err() && delete(b"other").is_ok());
        assert_eq!(first.await, Ok(Outcome::Deleted));
        assert!(delete(b"k").is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_key_that_no_cluster_serves_fails_within_the_budget() {
        let (delete, begun) = (connection(&[ELSEWHERE; 100]), Instant::now());
        assert_eq!(delete(b"k").unwrap().await, Err(Unavailable::Elsewhere));
        assert!(begun.elapsed() < Timing::default().budget);
    }
}
