//! Requests that have been proposed and not yet answered, in request order.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use engine::{
    Backend, Command, Direction, Item, MetaOutcome, Outcome, StepError, Unavailable, is_hash,
};
use protocol::{ProtocolError, ReplyTo, RespError, RespName};

use crate::budget::ValueCharge;
use crate::counters::Counters;
use crate::holds::{HoldChange, Holds};
use crate::output::{COPY_LEN_MAX, NO_ROOM, OUTPUT_LEN_MAX, Output};
use crate::state::ServerState;
use crate::watch::WatchedStore;

pub(crate) mod chain;
pub(crate) mod edit;
pub(crate) mod meta;

/// The proposals of one connection whose replies are still owed.
#[derive(Debug)]
pub(crate) struct Pending<P> {
    queue: VecDeque<(P, PendingReply)>,
    /// The requests behind `queue`.
    pub(crate) chain: Option<Box<chain::Chain<P>>>,
    /// Items that a `gat` has read so far, for keys whose proposals are no longer queued.
    touched: Vec<(Item, Option<ValueCharge>)>,
    /// Why the `gat` under way cannot be answered with items.
    touch_error: Option<Failure>,
    /// Bytes that `touched` holds outside of the buffer budget.
    touched_len: usize,
    /// The last error of the cluster, until the session takes it.
    failure: Option<Unavailable>,
    pub(crate) deletions: Deletions,
    /// The result of a [`PendingReply::Step`], until the session takes it.
    pub(crate) step: Option<Result<Outcome, Unavailable>>,
    /// The edits that have failed, until the session takes them with `failure`.
    pub(crate) failed_edits: Vec<(RespName, Unavailable)>,
    /// The locks that the outcomes so far have left to this connection.
    pub(crate) holds: Holds,
}

/// The reason why a request has no result.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Failure {
    pub(crate) text: &'static str,
    /// Whether the request may have changed an item.
    pub(crate) is_uncertain: bool,
}

impl From<Unavailable> for Failure {
    fn from(error: Unavailable) -> Self {
        Self { text: error.text(), is_uncertain: error == Unavailable::OutcomeUnknown }
    }
}

/// The outcomes of the deletes that the request at the front of the input has proposed.
#[derive(Debug, Default)]
pub(crate) struct Deletions {
    pub(crate) deleted_count: u32,
    /// An uncertain failure if there was one, or else the last failure.
    pub(crate) failure: Option<Failure>,
}

impl Deletions {
    pub(crate) fn fail(&mut self, failure: Failure) {
        self.failure = self.failure.filter(|known| known.is_uncertain).or(Some(failure));
    }
}

/// Decides how an outcome is answered.
#[derive(Debug)]
pub(crate) enum PendingReply {
    /// Send the outcome to the client.
    Tell { reply_to: ReplyTo, kind: Kind },
    /// Add the outcome to [`Deletions`]; the session replies when it has all of them.
    Deletion,
    /// Send the answers of an edit.
    Edit(edit::EditReply),
    /// Keep the outcome for the command at the front of the input, which takes several steps.
    Step,
    /// Show the command to clients that use `watch`, before it is answered.
    WatchedWrite(Box<WatchedWrite>, Box<Self>),
    /// Begin or end a hold, before the command is answered.
    Holding(HoldChange, Box<Self>),
    /// Send the outcome as the reply to a meta command.
    Meta(meta::PendingMetaReply),
    /// The new value was refused and the old item is deleted now: send the reason of the refusal.
    Refuse { reply_to: ReplyTo, error: ProtocolError },
    /// One key of a `gat`. The reply is held back up to the last key or `OUTPUT_LEN_MAX`, so that
    /// an error can replace it.
    Touch {
        reply_to: ReplyTo,
        /// The key in the binary protocol, where a miss may name it; otherwise empty.
        key: Box<[u8]>,
        last: bool,
    },
}

/// A store that is shown to clients that use `watch`.
#[derive(Debug)]
pub(crate) struct WatchedWrite {
    pub(crate) shared: Arc<ServerState>,
    pub(crate) store: WatchedStore,
}

impl PendingReply {
    /// The answer to a write of `key`.
    pub(crate) fn of(reply_to: ReplyTo, key: &[u8], kind: Kind) -> Self {
        match reply_to {
            ReplyTo::Meta(reply) => {
                Self::Meta(meta::PendingMetaReply::new(reply, key, meta::MetaKind::Change(kind)))
            }
            ReplyTo::Binary(_) | ReplyTo::Resp(_) | ReplyTo::Text(_) => {
                Self::Tell { reply_to, kind }
            }
        }
    }

    /// Wraps the reply, so that the outcome causes `change` first.
    pub(crate) fn holding(self, change: Option<HoldChange>) -> Self {
        match change {
            None => self,
            Some(change) => Self::Holding(change, Box::new(self)),
        }
    }

    /// Wraps the reply, so that `watched` is shown to watchers first.
    pub(crate) fn watched(self, watched: Option<Box<WatchedWrite>>) -> Self {
        match watched {
            None => self,
            Some(watched) => Self::WatchedWrite(watched, Box::new(self)),
        }
    }
}

/// The counter that a write belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Cas,
    Decrement,
    Delete,
    Flush,
    Increment,
    Other,
    /// Redis's `PERSIST`, which is carried out as an `mg` that touches.
    Persist,
    Store,
    /// A `cas` that is carried out as a `replace` (`-C`).
    Swap,
    Touch,
}

impl Kind {
    pub(crate) fn of(command: &Command<'_>) -> Self {
        match command {
            Command::Arithmetic(arithmetic) => match arithmetic.direction {
                Direction::Decrement => Self::Decrement,
                Direction::Increment => Self::Increment,
            },
            Command::Delete(_) => Self::Delete,
            Command::FlushAll { .. } | Command::FlushDatabase(_) => Self::Flush,
            Command::Store(store) if store.cas.is_some() => Self::Cas,
            Command::Store(_) => Self::Store,
            Command::Touch { .. } => Self::Touch,
            Command::Configure(_)
            | Command::Edit { .. }
            | Command::Rename { .. }
            | Command::GetAndTouch { .. }
            | Command::AssignKeys(_)
            | Command::LimitMemory { .. }
            | Command::MetaGet(_)
            | Command::Read { .. }
            | Command::Chain(_)
            | Command::Map(_)
            | Command::Protect { .. }
            | Command::Reserve { .. }
            | Command::Tick => Self::Other,
        }
    }
}

impl<P> Default for Pending<P> {
    fn default() -> Self {
        Self {
            queue: VecDeque::new(),
            chain: None,
            touched: Vec::new(),
            touch_error: None,
            touched_len: 0,
            failure: None,
            deletions: Deletions::default(),
            step: None,
            failed_edits: Vec::new(),
            holds: Holds::default(),
        }
    }
}

impl<P> Pending<P>
where
    P: Future<Output = Result<Outcome, Unavailable>> + Unpin,
{
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty() && self.chain.is_none()
    }

    pub(crate) fn len(&self) -> usize {
        self.queue.len() + self.chain.as_ref().map_or(0, |chain| chain.len())
    }

    /// The chain, if all requests before it are answered.
    pub(crate) fn chain_at_front(&mut self) -> Option<&mut chain::Chain<P>> {
        self.chain.as_deref_mut().filter(|_| self.queue.is_empty())
    }

    /// True while no further write may be proposed.
    pub(crate) fn is_full(&self) -> bool {
        PENDING_COUNT_MAX <= self.len()
    }

    pub(crate) fn take_failure(&mut self) -> Option<Unavailable> {
        self.failure.take()
    }

    /// The error with which the `gat` in progress will be answered.
    pub(crate) fn touch_error(&self) -> Option<Failure> {
        self.touch_error
    }

    /// Appends a write. It joins the chain if there is one, because that holds the later requests.
    #[inline]
    pub(crate) fn push(&mut self, proposal: P, answer: PendingReply) {
        match &mut self.chain {
            None => self.queue.push_back((proposal, answer)),
            Some(chain) => chain.push(proposal, chain::LinkReply::Write(answer)),
        }
    }

    /// Keeps the error of `result` for [`Pending::take_failure`], and names its cause.
    #[inline]
    pub(crate) fn note(
        &mut self,
        result: Result<Outcome, Unavailable>,
        backend: &impl Backend,
    ) -> Result<Outcome, Unavailable> {
        result.map_err(|error| *self.failure.insert(cause_of(error, backend)))
    }

    /// Answers the requests whose outcomes have arrived, in order. If there is none, returns
    /// `false`, and the task is woken by the next outcome.
    ///
    /// Replies are appended even to a full output, because an outcome can hold an item, whose
    /// memory only the output counts.
    pub(crate) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        backend: &impl Backend,
        output: &mut Output,
        counters: &Counters,
    ) -> bool {
        let mut answered = false;
        while let Some((proposal, _)) = self.queue.front_mut() {
            let Poll::Ready(result) = Pin::new(proposal).poll(cx) else { break };
            let Some((_, answer)) = self.queue.pop_front() else { break };
            let result = self.note(result, backend);
            self.answer(answer, result, output, counters);
            answered = true;
        }
        if self.queue.is_empty() && KEEP_COUNT_MAX < self.queue.capacity() {
            self.queue = VecDeque::new();
        }
        answered
    }

    /// The rest of the `gat` under way will not be proposed: answers it with an error.
    pub(crate) fn abandon_touch(
        &mut self,
        reply_to: ReplyTo,
        error: Failure,
        output: &mut Output,
        counters: &Counters,
    ) {
        (self.touched, self.touched_len, self.touch_error) = (Vec::new(), 0, None);
        unavailable(error, reply_to, output, counters);
    }

    /// Answers a request that has an outcome.
    pub(crate) fn answer(
        &mut self,
        answer: PendingReply,
        result: Result<Outcome, Unavailable>,
        output: &mut Output,
        counters: &Counters,
    ) {
        let result = match result {
            Ok(Outcome::Elsewhere) => Err(Unavailable::Elsewhere),
            // A request of its chain has timed out, so it cannot be repeated.
            Ok(Outcome::Skipped { .. }) => Err(Unavailable::Timeout),
            result => result,
        };
        match (answer, result) {
            (PendingReply::WatchedWrite(watched, answer), result) => {
                if let Ok(outcome) = &result {
                    watched.shared.watchers.stored(&watched.store, outcome);
                }
                self.answer(*answer, result, output, counters);
            }
            (PendingReply::Holding(change, answer), result) => {
                self.holds.note(change, &result);
                self.answer(*answer, result, output, counters);
            }
            (PendingReply::Tell { reply_to, kind: Kind::Flush }, Ok(outcome))
                if outcome.refuses_flush() =>
            {
                reply_to.error(ProtocolError::FlushRefused, output.bytes());
            }
            (PendingReply::Tell { reply_to, kind }, Ok(outcome)) => {
                let outcome = match (kind, outcome) {
                    // A `cas` that became a `replace` (`-C`) has not found its item.
                    (Kind::Swap, Outcome::NotStored) => Outcome::NotFound,
                    (Kind::Persist, Outcome::Meta(found)) => persisted(&found),
                    (_, outcome) => outcome,
                };
                count(kind, &outcome, counters);
                write_reply(reply_to, outcome, output);
            }
            (PendingReply::Step, result) => self.step = Some(result),
            (PendingReply::Edit(answer), Ok(outcome)) => answer.send(outcome, output, counters),
            (PendingReply::Edit(answer), Err(error)) => {
                self.failed_edits.push((answer.name, error));
                unavailable(error.into(), ReplyTo::Resp(answer.reply), output, counters);
            }
            (PendingReply::Deletion, Ok(outcome)) => {
                count(Kind::Delete, &outcome, counters);
                self.deletions.deleted_count += u32::from(outcome == Outcome::Deleted);
            }
            (PendingReply::Deletion, Err(error)) => self.deletions.fail(error.into()),
            (PendingReply::Refuse { reply_to, error }, Ok(_)) => {
                counters.store_too_large.add(1);
                reply_to.error(error, output.bytes());
            }
            (PendingReply::Meta(answer), Ok(outcome)) => {
                answer.write_reply(outcome, output, counters)
            }
            (PendingReply::Meta(answer), Err(error)) => {
                unavailable(error.into(), ReplyTo::Meta(answer.reply), output, counters);
            }
            (
                PendingReply::Tell { reply_to, .. } | PendingReply::Refuse { reply_to, .. },
                Err(error),
            ) => {
                unavailable(error.into(), reply_to, output, counters);
            }
            (PendingReply::Touch { reply_to, key, last }, result) => {
                self.touched(result, reply_to, &key, output, counters);
                if last {
                    self.end_touch(reply_to, output, counters);
                } else if OUTPUT_LEN_MAX < self.touched_len && self.touch_error.is_none() {
                    self.send_touched(reply_to, output);
                }
            }
        }
    }

    fn touched(
        &mut self,
        result: Result<Outcome, Unavailable>,
        reply_to: ReplyTo,
        key: &[u8],
        output: &mut Output,
        counters: &Counters,
    ) {
        counters.cmd_get.add(1);
        counters.cmd_touch.add(1);
        counters.cmd_touching_get.add(1);
        match result {
            Ok(Outcome::Value(item)) if is_wrong_type(&item, reply_to) => {
                reply_to.error(WRONG_TYPE, output.bytes());
            }
            Ok(Outcome::Value(item)) => {
                counters.get_hits.add(1);
                counters.touch_hits.add(1);
                if output.may_keep(item.value().len()) {
                    let is_large = COPY_LEN_MAX <= item.value().len();
                    let keep = is_large.then(|| output.account.keep(&item));
                    let value_len = if is_large { 0 } else { item.value().len() };
                    self.touched_len += TOUCHED_OVERHEAD + item.key().len() + value_len;
                    self.touched.push((item, keep));
                } else {
                    self.touch_error = Some(Failure { text: NO_ROOM, is_uncertain: true });
                }
            }
            Ok(_) => {
                counters.get_misses.add(1);
                counters.touch_misses.add(1);
                reply_to.miss(key, output.bytes());
            }
            Err(error) => self.touch_error = Some(error.into()),
        }
    }

    fn end_touch(&mut self, reply_to: ReplyTo, output: &mut Output, counters: &Counters) {
        if let Some(error) = self.touch_error {
            return self.abandon_touch(reply_to, error, output, counters);
        }
        self.send_touched(reply_to, output);
        reply_to.end(output.bytes());
    }

    fn send_touched(&mut self, reply_to: ReplyTo, output: &mut Output) {
        self.touched_len = 0;
        for (item, _keep) in std::mem::take(&mut self.touched) {
            let hit = item.clone();
            output.hit(reply_to, hit.key(), item);
        }
    }
}

/// Whether a Redis client asks for a string and finds a hash. memcached clients get its bytes, by
/// which backups copy it.
#[inline]
pub(crate) fn is_wrong_type(item: &Item, reply_to: ReplyTo) -> bool {
    is_hash(item.flags(), item.value()) && matches!(reply_to, ReplyTo::Resp(_))
}

pub(crate) const WRONG_TYPE: ProtocolError =
    ProtocolError::Resp(RespError::Failed(StepError::WrongType));

/// Replaces a timeout by its cause, if the backend knows one.
pub(crate) fn cause_of(error: Unavailable, backend: &impl Backend) -> Unavailable {
    if error == Unavailable::Timeout { backend.outage().unwrap_or(error) } else { error }
}

/// Replies with the reason why a request has no result.
pub(crate) fn unavailable(
    error: Failure,
    reply_to: ReplyTo,
    output: &mut Output,
    counters: &Counters,
) {
    counters.unavailable.add(1);
    if error.is_uncertain {
        reply_to.uncertain(error.text, output.bytes());
    } else {
        reply_to.server_error(error.text, output.bytes());
    }
}

/// `PERSIST` replies for an item that had no deadline as it does for a missing one.
fn persisted(found: &MetaOutcome) -> Outcome {
    let touched = Outcome::Touched { flags: found.item.flags(), cas: found.item.cas_unique() };
    found.deadline_before().map_or(Outcome::NotFound, |_| touched)
}

fn write_reply(reply_to: ReplyTo, outcome: Outcome, output: &mut Output) {
    match outcome {
        Outcome::Stored(cas) => reply_to.stored(output.cas(cas), output.bytes()),
        Outcome::NotStored => reply_to.not_stored(output.bytes()),
        Outcome::Exists => reply_to.exists(output.bytes()),
        Outcome::NotFound => reply_to.not_found(output.bytes()),
        Outcome::Deleted => reply_to.deleted(output.bytes()),
        Outcome::Touched { flags, cas } => {
            reply_to.touched(flags, output.cas(cas), output.bytes());
        }
        Outcome::Number { value, cas } => {
            reply_to.number(value, output.cas(cas), output.bytes());
        }
        Outcome::NonNumeric => reply_to.non_numeric(output.bytes()),
        Outcome::TooLarge => reply_to.error(ProtocolError::TooLarge, output.bytes()),
        Outcome::OutOfMemory => reply_to.out_of_memory(output.bytes()),
        Outcome::Done => reply_to.done(output.bytes()),
        Outcome::Elsewhere
        | Outcome::Skipped { .. }
        | Outcome::Value(_)
        | Outcome::Meta(_)
        | Outcome::StoredLen { .. } => {
            reply_to.uncertain("unexpected outcome", output.bytes());
        }
    }
}

pub(crate) fn count(kind: Kind, outcome: &Outcome, counters: &Counters) {
    let missed = matches!(outcome, Outcome::NotFound);
    let either = |hits: &crate::counter::Counter, misses: &crate::counter::Counter| {
        if missed { misses.add(1) } else { hits.add(1) }
    };
    match kind {
        Kind::Cas if *outcome == Outcome::Exists => counters.cas_badval.add(1),
        Kind::Cas | Kind::Swap => either(&counters.cas_hits, &counters.cas_misses),
        Kind::Decrement => either(&counters.decr_hits, &counters.decr_misses),
        Kind::Delete => either(&counters.delete_hits, &counters.delete_misses),
        Kind::Increment => either(&counters.incr_hits, &counters.incr_misses),
        Kind::Persist | Kind::Touch => either(&counters.touch_hits, &counters.touch_misses),
        Kind::Flush | Kind::Other | Kind::Store => {}
    }
    if *outcome == Outcome::TooLarge {
        counters.store_too_large.add(1);
    } else if *outcome == Outcome::OutOfMemory {
        counters.store_no_memory.add(1);
    }
}

/// Writes of one connection that may be under way at the same time.
pub(crate) const PENDING_COUNT_MAX: usize = 1024;
/// About the bytes that a held item takes beside its key and value.
const TOUCHED_OVERHEAD: usize = 128;
/// An empty queue with a larger capacity frees its memory.
const KEEP_COUNT_MAX: usize = 16;
