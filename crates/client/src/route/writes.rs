//! The writes of one connection, which keep their order although some are sent a second time.
//!
//! While keys move, a connection's unanswered writes of one key are in one `Run`, so that they are
//! all executed or all returned. An endpoint that has not heard of the move yet may have several
//! runs. If a later write was executed, an earlier one is not sent again and fails, because it would
//! overwrite the later one.
//!
//! A logged read orders the commands of all keys, so it counts here as a write of all of them. It and
//! the commands behind it form a chain, which goes to one cluster.

mod allowance;

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use engine::{
    ChainId, Command, Full, MapVersion, Outcome, STATE_VERSION_OF_READS, Unavailable, command_at,
    map_hash,
};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::time::{Duration, Instant, sleep};
use transport::env::lanes::Lane;
use transport::env::random;

use self::allowance::Allowance;
use super::router::{Router, Routes};
use super::target::Target;
use crate::write::proposal::{Proposal, Returned, Run};
use crate::write::queue::{Backlog, Source, len_of};

/// The way into the clusters' logs for one connection. A clone is for another connection.
pub struct Writes(Arc<Connection>);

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
    /// The `writes` that rewrite their item.
    rewrite_count: usize,
    /// The chain and the number of the last logged read, until that is finished.
    chain: Option<(ChainId, u64)>,
    /// Set from a reply with a write rate until no reply has had one for a while.
    allowance: Option<Allowance>,
    /// The cluster that had no room for the last command, and that command's lane and version.
    blocked: Option<(Arc<dyn Target>, Option<Lane>, u8)>,
}

struct Write {
    number: u64,
    len: usize,
    rewrites: bool,
    /// The hash of the key; `None` for a command about all keys, and for a logged read.
    key: Option<u64>,
    /// `None` for a flush that takes several steps.
    last_try: Option<Proposal>,
    /// The version of the map by which `last_try` was sent.
    version: Option<MapVersion>,
}

impl Write {
    fn conflicts(&self, key: Option<u64>) -> bool {
        self.key.zip(key).is_none_or(|(own, other)| own == other)
    }

    fn is_skipped(&self) -> bool {
        let result = self.last_try.as_ref().and_then(Proposal::peek);
        matches!(result, Some(Ok((Outcome::Skipped { .. }, _))))
    }

    /// The batch of the last try, and the write's position there, if it got `Elsewhere`.
    fn returned(&self) -> Option<(Returned, usize)> {
        let (outcome, batch) = self.last_try.as_ref()?.peek()?.ok()?;
        batch.filter(|_| outcome == Outcome::Elsewhere)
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
    /// The writes of one connection.
    pub fn new(router: Arc<Router>) -> Self {
        Self(Arc::new(Connection { router, pending: Mutex::default() }))
    }

    /// The router that these writes go through.
    #[inline]
    pub fn router(&self) -> &Arc<Router> {
        &self.0.router
    }

    /// As [`engine::Backend::logs_reads`].
    pub fn logs_reads(&self) -> bool {
        self.0.router.with_routes(|routes| routes.logs_reads())
    }

    /// As [`engine::Backend::propose`].
    pub fn propose(&self, command: &Command<'_>, since: Instant) -> Result<RoutedProposal, Full> {
        let len = len_of(command);
        let rewrites = command.cost().rewrites;
        self.0.router.with_routes(|routes| {
            let (mut pending, key) = (self.0.pending.lock(), key_of(command));
            pending.allowance.take_if(|allowance| allowance.has_lapsed(since));
            let (count, backlog_len) = (pending.writes.len(), pending.backlog.len);
            let is_paced =
                pending.allowance.as_mut().is_some_and(|it| it.is_used_up(count, backlog_len));
            if is_paced || rewrites && REWRITES_MAX <= pending.rewrite_count {
                return Err(Full);
            }
            let version = routes.version();
            let is_new_map = std::mem::replace(&mut pending.version, version) != version;
            pending.is_careful |= is_new_map && !pending.writes.is_empty()
                || !routes.is_calm
                || version.is_some() && key.is_none();
            let is_read = matches!(command, Command::Read { .. });
            let (key, chain) = (key.filter(|_| !is_read), pending.chain_for(is_read, routes)?);
            let run =
                if pending.is_careful { pending.run_for(pending.writes.len(), key)? } else { None };
            let (last_try, stage) = if let (Some(flush), Some(_)) = (command.flush(), version) {
                let flush = Arc::clone(&self.0.router).flush(flush, since);
                (None, Stage::Steps(flush.boxed()))
            } else {
                let (since, backlog) = (Some(since), Some(pending.backlog));
                let source = Source { since, backlog, run, chain, is_remote: false };
                let proposal = routes.propose(command, source, &mut pending)?;
                pending.backlog.lane = proposal.lane.or(pending.backlog.lane);
                (Some(proposal.clone()), Stage::FirstTry(proposal))
            };
            pending.last_number += 1;
            let number = pending.last_number;
            if is_read {
                pending.chain = chain.map(|chain| (chain, number));
            }
            pending.backlog.len += len;
            pending.rewrite_count += usize::from(rewrites);
            pending.writes.push_back(Write { number, len, rewrites, key, last_try, version });
            Ok(RoutedProposal { stage, place: Some((Arc::clone(&self.0), number)) })
        })
    }

    /// As [`Writes::propose`], for a command that concerns `target` alone.
    pub fn propose_to(
        &self,
        target: &Arc<dyn Target>,
        command: &Command<'_>,
        since: Instant,
    ) -> Result<RoutedProposal, Full> {
        let mut pending = self.0.pending.lock();
        let source =
            Source { since: Some(since), backlog: Some(pending.backlog), ..Source::default() };
        pending.offer(target, command, source).map(RoutedProposal::direct)
    }

    /// As [`engine::Backend::ready`].
    pub async fn ready(&self) -> Result<(), Unavailable> {
        let Some((target, lane, version)) = self.0.pending.lock().blocked.take() else {
            return Ok(());
        };
        target.ready(lane, version).await
    }
}

impl Pending {
    /// The chain of the next command, which waits if an earlier one may go to another cluster.
    #[inline]
    fn chain_for(&self, is_read: bool, routes: &Routes) -> Result<Option<ChainId>, Full> {
        match self.chain {
            None if !is_read => Ok(None),
            _ if self.is_careful || !routes.logs_reads() => Err(Full),
            None => ChainId::new(random::id()).map(Some).ok_or(Full),
            Some((chain, _)) => Ok(Some(chain)),
        }
    }

    /// The run that a write of `key` has to join, if it comes behind the first `count` writes.
    fn run_for(&self, count: usize, key: Option<u64>) -> Result<Option<Run>, Full> {
        let Some(before) = self.writes.range(..count).rfind(|it| it.conflicts(key)) else {
            return Ok(None);
        };
        let both = key.and(before.key);
        match both.and(before.last_try.as_ref()).map(|it| (it.run, it.peek())) {
            Some((run, None)) => Ok(Some(run)),
            Some((_, Some(Ok((outcome, _))))) if outcome != Outcome::Elsewhere => Ok(None),
            Some((_, Some(_))) | None => Err(Full),
        }
    }

    /// Sends all returned writes again that no later write of their key may have overtaken, so that
    /// a pipeline does not take a round trip for each write.
    fn resend(&mut self, router: &Router) {
        let (routes, now) = (router.routes(), Instant::now());
        let returned: Vec<_> = self.writes.iter().map(Write::returned).collect();
        let is_open = |(write, returned): (&Write, &Option<_>)| {
            (returned.is_none() && !write.is_skipped()).then_some(write.key)
        };
        let open: Vec<_> = self.writes.iter().zip(&returned).map(is_open).collect();
        for (place, returned) in returned.iter().enumerate() {
            let Some((Returned { body, born }, position)) = returned else { continue };
            let Some(command) = command_at(body, *position) else { continue };
            let key = key_of(&command);
            let is_last = open.iter().skip(place).flatten().all(|it| it.is_some() && *it != key);
            if key.is_some()
                && is_last
                && now < router.last_try(*born)
                && let Ok(run) = self.run_for(place, key)
                && let Some(target) = routes.target_of(command.key())
                && let source = (Source { since: Some(*born), run, ..Source::default() })
                && let Ok(proposal) = target.propose(&command, source)
                && let Some(write) = self.writes.get_mut(place)
            {
                (write.last_try, write.version) = (Some(proposal), routes.version());
            }
        }
    }

    fn offer(
        &mut self,
        target: &Arc<dyn Target>,
        command: &Command<'_>,
        source: Source,
    ) -> Result<Proposal, Full> {
        let proposal = target.propose(command, source);
        let blocked = || (Arc::clone(target), Lane::of(len_of(command)), command.version());
        self.blocked = proposal.is_err().then(blocked);
        proposal
    }
}

impl Clone for Writes {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.0.router))
    }
}

impl Routes {
    fn logs_reads(&self) -> bool {
        matches!(&self.targets[..], [only] if STATE_VERSION_OF_READS <= only.state_version())
    }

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
        &self,
        number: u64,
        (Returned { body, born }, position): (Returned, usize),
    ) -> Result<Outcome, Unavailable> {
        let command = command_at(&body, position).ok_or(Unavailable::Elsewhere)?;
        loop {
            // An earlier write may have sent this one again.
            let (version, mut tries) = self.hold_back(number, key_of(&command));
            let outcome = tries.pop_front().ok_or(Unavailable::Elsewhere)?.await?;
            if outcome != Outcome::Elsewhere {
                return Ok(outcome);
            }
            let was_not_run = |it| matches!(it, Ok(Outcome::Elsewhere | Outcome::Skipped { .. }));
            if !join_all(tries).await.into_iter().all(was_not_run) {
                return Err(Unavailable::Elsewhere);
            }
            if let Some(flush) = command.flush() {
                return Arc::clone(&self.router).flush(flush, born).await;
            }
            let may_try = if version == self.router.routes().version() {
                self.router.await_retry(command.key(), born).await
            } else {
                Instant::now() < self.router.last_try(born)
            };
            if !may_try {
                return Err(Unavailable::Elsewhere);
            }
            let mut pending = self.pending.lock();
            // The next round pauses if this write cannot be sent now.
            let own = pending.writes.iter_mut().filter(|it| it.number == number);
            own.for_each(|write| write.version = self.router.routes().version());
            pending.resend(&self.router);
        }
    }

    /// Makes new writes for `key` wait. Returns the version by which the write `number` was sent, and
    /// its last try, followed by those of the later writes of `key`.
    fn hold_back(&self, number: u64, key: Option<u64>) -> (Option<MapVersion>, VecDeque<Proposal>) {
        let mut pending = self.pending.lock();
        pending.is_careful = true;
        let mut writes =
            pending.writes.iter().filter(|it| number <= it.number && it.conflicts(key));
        let tries = writes.clone().filter_map(|write| write.last_try.clone()).collect();
        (writes.next().and_then(|own| own.version), tries)
    }

    /// The delay of the reply to the write `number`, at `rate` bytes per second.
    fn delay(&self, number: u64, rate: u32) -> Duration {
        let mut pending = self.pending.lock();
        let len = pending.writes.iter().find(|it| it.number == number).map_or(0, |it| it.len);
        let now = Instant::now();
        pending.allowance.get_or_insert(Allowance::new(now)).spend(len, rate, now)
    }

    /// Forgets a write whose outcome is final.
    fn finish(&self, number: u64) {
        let mut pending = self.pending.lock();
        if let Some(place) = pending.writes.iter().position(|write| write.number == number)
            && let Some(write) = pending.writes.remove(place)
        {
            pending.backlog.len -= write.len;
            pending.rewrite_count -= usize::from(write.rewrites);
            if write.rewrites
                && let Some(item_bytes) = write.last_try.and_then(|it| it.item_bytes())
            {
                pending.backlog.note_rewritten(item_bytes);
            }
        }
        pending.chain.take_if(|(_, last_read)| *last_read == number);
        if pending.writes.is_empty() {
            pending.is_careful = false;
            pending.backlog.lane = None;
            pending.writes.shrink_to(KEPT_WRITES);
        }
    }
}

fn key_of(command: &Command<'_>) -> Option<u64> {
    Some(command.key()).filter(|key| !key.is_empty()).map(map_hash)
}

impl RoutedProposal {
    /// An already answered proposal, for a command that was not queued.
    pub fn answered(answer: Result<Outcome, Unavailable>) -> Self {
        Self::in_steps(std::future::ready(answer).boxed())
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
                let (connection, number) = (Arc::clone(connection), *number);
                *stage = Stage::Steps(Box::pin(async move {
                    let outcome = connection.retry(number, returned).await;
                    // No other write may send this one again, now that it may have failed.
                    connection.finish(number);
                    outcome
                }));
                self.poll(cx)
            }
            ((outcome, _), Some((connection, number))) if proposal.write_rate != 0 => {
                let delay = connection.delay(*number, proposal.write_rate);
                if delay.is_zero() {
                    return Poll::Ready(Ok(outcome));
                }
                *stage = Stage::Steps(sleep(delay).map(|()| Ok(outcome)).boxed());
                self.poll(cx)
            }
            ((outcome, _), _) => Poll::Ready(Ok(outcome)),
        }
    }
}

impl Drop for RoutedProposal {
    fn drop(&mut self) {
        self.place.iter().for_each(|(connection, number)| connection.finish(*number));
    }
}

/// The unanswered commands of one connection that rewrite an item, whose size is only estimated.
/// If each item has 1 MiB instead, other clients wait for about 100 ms.
const REWRITES_MAX: usize = 64;
/// An idle connection keeps room for this many writes.
const KEPT_WRITES: usize = 16;

#[cfg(test)]
mod tests;
