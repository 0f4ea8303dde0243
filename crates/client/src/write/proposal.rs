//! The future outcome of one command of a batch.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use engine::{Outcome, SharedOutcomes, Unavailable};
use futures_util::future::join_all;
use tokio::time::Instant;
use transport::env::lanes::Lane;
use transport::env::shared_result::Cell;

/// The result that all commands of a batch wait for.
pub(crate) type BatchCell = Cell<Result<Answer, Unavailable>>;

/// The outcomes of a batch.
#[derive(Debug, Clone)]
pub struct Answer {
    pub(crate) outcomes: SharedOutcomes,
    /// The batch itself, if an outcome is `Elsewhere`, so that no command needs a copy in case its
    /// key moves.
    pub(crate) returned: Option<Box<Returned>>,
    /// The sizes of the large items that the commands have rewritten, by position.
    pub(crate) item_bytes: Option<Arc<Vec<u64>>>,
    /// If the reply named a limit: the bytes per second that each connection may write according to
    /// the newest reply, or 0 for any. A slowed pipeline gets to this answer seconds later.
    pub(crate) write_rate: Option<Arc<AtomicU32>>,
}

/// A batch with commands that are to be sent to another cluster.
#[derive(Debug, Clone)]
pub(crate) struct Returned {
    pub(crate) body: Bytes,
    pub(crate) born: Instant,
}

/// A command on its way; resolves to its outcome within the operation budget.
#[derive(Debug, Clone)]
pub struct Proposal {
    cell: Arc<BatchCell>,
    pub(crate) position: usize,
    place: Option<usize>,
    /// The lane, if the command waits for an upload.
    pub(crate) lane: Option<Lane>,
    pub(crate) run: Run,
    /// As in [`Answer`], once the outcome has been polled.
    pub(crate) write_rate: u32,
}

/// Commands of one batch without a command about the map between them. The cluster either serves a
/// key for all of them or for none. The default is a run that no command can join.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Run {
    /// The address of the batcher.
    pub(crate) batcher: usize,
    pub(crate) number: u64,
}

impl Proposal {
    pub(crate) fn new(cell: Arc<BatchCell>, position: usize, lane: Option<Lane>) -> Self {
        Self { cell, position, place: None, lane, run: Run::default(), write_rate: 0 }
    }

    /// Returns an already failed proposal, for a command that was not queued.
    pub fn refused(why: Unavailable) -> Self {
        let cell = Cell::new();
        cell.complete(Err(why));
        Self::new(cell, 0, None)
    }

    /// Joins the proposals of one command to several clusters. The result is an outcome if all
    /// agree, a refusal if all refuse, and otherwise unknown. The caller must be a task.
    pub(crate) fn with(self, others: Vec<Self>) -> Self {
        if others.is_empty() {
            return self;
        }
        let (cell, position, count) = (Cell::new(), self.position, others.len() + 1);
        let joint = Arc::clone(&cell);
        tokio::spawn(async move {
            let first = Arc::clone(&self.cell);
            let all = join_all([self].into_iter().chain(others)).await;
            let is_same = all.iter().all(|outcome| Some(outcome) == all.first());
            let failures: Vec<_> = all.into_iter().filter_map(Result::err).collect();
            let none_did = !failures.contains(&Unavailable::OutcomeUnknown);
            joint.complete(match failures.first() {
                None if is_same => first.wait().await,
                Some(first) if none_did && failures.len() == count => Err(*first),
                _ => Err(Unavailable::OutcomeUnknown),
            });
        });
        Self::new(cell, position, None)
    }

    /// The outcome; with the batch and the command's position in it, if the batch was returned.
    pub(crate) fn poll_outcome(&mut self, cx: &Context<'_>) -> Poll<Result<Polled, Unavailable>> {
        let answer = ready!(self.cell.poll(cx, &mut self.place))?;
        self.write_rate = answer.write_rate.as_ref().map_or(0, |rate| rate.load(Ordering::Relaxed));
        Poll::Ready(self.pick(answer))
    }

    /// As [`Proposal::poll_outcome`], without a waker.
    pub(crate) fn peek(&self) -> Option<Result<Polled, Unavailable>> {
        self.cell.peek().map(|answer| self.pick(answer?))
    }

    /// The size of the item that the command has rewritten, or 0 for a small one; `None` without
    /// an outcome.
    pub(crate) fn item_bytes(&self) -> Option<u64> {
        let sizes = self.cell.peek()?.ok()?.item_bytes;
        Some(sizes.and_then(|sizes| sizes.get(self.position).copied()).unwrap_or(0))
    }

    fn pick(&self, Answer { outcomes, returned, .. }: Answer) -> Result<Polled, Unavailable> {
        // Only a bug of another version could leave an outcome out. The write may have happened.
        let outcome = outcomes.as_slice().get(self.position).ok_or(Unavailable::OutcomeUnknown)?;
        Ok((outcome.clone(), returned.map(|batch| (*batch, self.position))))
    }
}

type Polled = (Outcome, Option<(Returned, usize)>);

impl Future for Proposal {
    type Output = Result<Outcome, Unavailable>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.poll_outcome(cx).map_ok(|(outcome, _)| outcome)
    }
}
