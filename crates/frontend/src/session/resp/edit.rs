//! Commands on hashes and counters, scripts and transactions: each is one edit of one item.
//!
//! An edit that returns values reserves buffer memory for its reply before it is proposed. When
//! memory is short, it first reads the item, so that only long replies wait.

use engine::{Backend, Command, Lookup, Missing, Omit, Step, Wanted, encode_step, inspect};
use protocol::{Edit, Request, RespError, RespName, RespReply, RespRequest, Shape};

use super::Progress;
use crate::budget::Reservation;
use crate::clock::wall_clock;
use crate::output::COPY_LEN_MAX;
use crate::pending::chain::ReadForm;
use crate::pending::edit::{EditReply, Shapes, values_len};
use crate::pending::{Kind, PendingReply};
use crate::session::logged::needed_len;
use crate::session::{Halt, Need, Session};
use crate::waits::RequestKind;

/// The commands since `MULTI`.
#[derive(Default)]
pub(crate) struct Transaction {
    /// Empty before the first command.
    key: Vec<u8>,
    program: Program,
    shapes: Vec<Shape>,
    is_aborted: bool,
}

/// The encoded steps of an edit.
#[derive(Default)]
struct Program {
    steps: Vec<u8>,
    writes: bool,
}

impl Transaction {
    pub(super) fn abort(&mut self) {
        *self = Self { is_aborted: true, ..Self::default() };
    }

    /// Bytes of memory held.
    pub(super) fn held(&self) -> usize {
        self.program.steps.capacity() + self.shapes.capacity()
    }
}

impl Program {
    /// Appends a command, and returns its key and the shape of its reply.
    fn add<'a>(
        &mut self,
        request: &Request<'a>,
        reply: RespReply,
        item_len_max: u64,
    ) -> Result<(&'a [u8], Shape), Halt> {
        let compiled = request.compile(reply, &mut |mut step| {
            if let Step::Expire { expiry, .. } | Step::Set { expiry: Some(expiry), .. } = &mut step
            {
                *expiry = expiry.remaining(wall_clock);
            }
            self.writes |= step.writes();
            encode_step(step, &mut self.steps);
        });
        encode_step(Step::End, &mut self.steps);
        let fits = self.steps.len() as u64 <= item_len_max;
        compiled.and_then(|it| fits.then_some(it).ok_or(RespError::TooLarge)).map_err(Halt::Refused)
    }
}

/// Whether `edit` may change its item; `None` if it is malformed.
pub(crate) fn writes(edit: Edit<'_>) -> Option<bool> {
    let (request, mut writes) = (Request::Resp(RespRequest::Edit(edit)), false);
    request.compile(RespReply::default(), &mut |step| writes |= step.writes()).ok()?;
    Some(writes)
}

/// Whether a read of one key counts as one, for eviction and statistics: `EXISTS` and `TTL` do not.
pub(crate) fn is_use(request: &RespRequest<'_>) -> bool {
    matches!(request, RespRequest::Edit(_))
}

/// The read that a command on one key needs, if it only reads.
pub(super) fn wanted_by(request: RespRequest<'_>) -> Option<Wanted> {
    let is_use = is_use(&request);
    let mut steps = Vec::new();
    let mut writes = false;
    let mut needs_item = false;
    let mut note = |step: Step<'_>| {
        writes |= step.writes();
        needs_item |= matches!(step, Step::Get | Step::Fields { values: true, .. });
        if !writes && steps.len() <= Wanted::STEPS_LEN_MAX {
            encode_step(step, &mut steps);
        }
    };
    let (key, _) = Request::Resp(request).compile(RespReply::default(), &mut note).ok()?;
    note(Step::End);
    let steps = (!needs_item && steps.len() <= Wanted::STEPS_LEN_MAX).then(|| steps.into());
    (!writes).then(|| Wanted { steps, ..Wanted::head(key, is_use, omit_of(&request)) })
}

fn omit_of(request: &RespRequest<'_>) -> Omit {
    let is_about_item = matches!(request, RespRequest::Exists(_) | RespRequest::Ttl { .. });
    if is_about_item { Omit::Always } else { Omit::Never }
}

impl<B: Backend> Session<B> {
    /// Executes an edit, or an `EXISTS` or `TTL` of one key.
    pub(super) fn edit(
        &mut self,
        request: RespRequest<'_>,
        reply: RespReply,
        bytes: &[u8],
    ) -> Result<(), Halt> {
        let is_use = is_use(&request);
        let (key, program, answer) = self.compile(request, reply)?;
        if program.writes {
            return self.propose_edit(key, &program.steps, answer, bytes.len());
        }
        self.awaited = RequestKind::Get;
        let at = self.read_at(bytes.len())?;
        let run = |item| inspect(item, &program.steps, at, self.limits.item_len_max);
        let lookup = self.look(key, at, is_use);
        let (value_len, answers) = match &lookup {
            Some(Lookup::Hit(item, _)) => (Ok(item.value().len()), run(Some(item))),
            Some(Lookup::Head(head)) if omit_of(&request).covers(&head.item) => {
                (Ok(head.value_len), run(Some(&head.item)))
            }
            Some(Lookup::Miss(why)) => (Err(*why), run(None)),
            Some(Lookup::Inspected(it)) if it.steps == program.steps => {
                (Ok(it.value_len), Some(it.answers.clone()))
            }
            Some(Lookup::Unknown(error)) => return Err(Halt::Unavailable(*error)),
            Some(Lookup::Head(_) | Lookup::Inspected(_)) | None => return Err(Need::Barrier.into()),
        };
        self.may_keep(answers.as_deref().map_or(0, values_len))?;
        self.send_answers(key, is_use, value_len, answers, &answer).map_err(Halt::Refused)
    }

    /// Appends the reply to a command that only reads, and has `found` a value of this length.
    pub(crate) fn send_answers(
        &mut self,
        key: &[u8],
        is_use: bool,
        found: Result<usize, Missing>,
        answers: Option<Vec<u8>>,
        answer: &EditReply,
    ) -> Result<(), RespError> {
        let item_len = found.map_or(0, |value_len| key.len() + value_len);
        self.logging.limits.note_needed(needed_len(item_len, answers.as_deref()));
        if is_use {
            self.count_read(key, found);
        }
        answer.write(&answers.ok_or(RespError::TooLarge)?, self.output.bytes());
        Ok(())
    }

    /// The key of a command that only reads, and the way from its item to the reply.
    pub(crate) fn compile_read<'a>(
        &self,
        request: RespRequest<'a>,
        reply: RespReply,
    ) -> Option<(&'a [u8], ReadForm)> {
        let (key, program, answer) = self.compile(request, reply).ok()?;
        Some((key, ReadForm::Steps(program.steps, answer)))
    }

    fn compile<'a>(
        &self,
        request: RespRequest<'a>,
        reply: RespReply,
    ) -> Result<(&'a [u8], Program, EditReply), Halt> {
        let name =
            if let RespRequest::Edit(edit) = request { edit.name() } else { RespName::of(b"read") };
        let mut program = Program::default();
        let (key, shape) = program.add(&Request::Resp(request), reply, self.limits.item_len_max)?;
        Ok((key, program, EditReply { reply, name, shapes: Shapes::One(shape), reserved: None }))
    }

    /// Queues a command behind `MULTI`, or ends the transaction.
    pub(crate) fn transact(
        &mut self,
        request: &Request<'_>,
        reply: RespReply,
        bytes: &[u8],
    ) -> Result<(), Need> {
        self.in_order()?;
        let Some(mut transaction) = self.transaction.take() else { return Ok(()) };
        let is_end = matches!(request, Request::Resp(RespRequest::Exec | RespRequest::Discard));
        let done = if *request == Request::Resp(RespRequest::Exec) {
            self.commit(&transaction, reply, bytes.len())
        } else if is_end {
            reply.status(b"OK", self.output.bytes());
            Ok(())
        } else {
            self.queue(&mut transaction, request, reply)
        };
        if !is_end || matches!(done, Err(Halt::Need(_))) {
            self.transaction = Some(transaction);
        }
        self.end_command(done, reply, bytes)
    }

    fn queue(
        &mut self,
        transaction: &mut Transaction,
        request: &Request<'_>,
        reply: RespReply,
    ) -> Result<(), Halt> {
        if *request == Request::Resp(RespRequest::Multi) {
            reply.refuse(RespError::NestedMulti, self.output.bytes());
            return Ok(());
        }
        let (key, shape) = transaction.program.add(request, reply, self.limits.item_len_max)?;
        if transaction.key.is_empty() {
            transaction.key = key.to_vec();
        } else if transaction.key != key {
            return Err(Halt::Refused(RespError::SeveralKeys));
        }
        let held = transaction.held();
        if crate::budget::ALWAYS_LEN < held && !self.output.account.has_room(0) {
            return Err(Halt::Refused(RespError::NoMemory));
        }
        transaction.shapes.push(shape);
        reply.status(b"QUEUED", self.output.bytes());
        Ok(())
    }

    fn commit(
        &mut self,
        transaction: &Transaction,
        reply: RespReply,
        len: usize,
    ) -> Result<(), Halt> {
        let Transaction { key, program, shapes, is_aborted } = transaction;
        if *is_aborted {
            reply.refuse(RespError::TransactionAborted, self.output.bytes());
        } else if shapes.is_empty() {
            reply.array(0, self.output.bytes());
        } else {
            let name = RespName::of(b"exec");
            let answer =
                EditReply { reply, name, shapes: Shapes::All(shapes.clone()), reserved: None };
            self.propose_edit(key, &program.steps, answer, len)?;
        }
        Ok(())
    }

    /// Proposes the edit for the request of `len` bytes at the front of the input.
    fn propose_edit(
        &mut self,
        key: &[u8],
        steps: &[u8],
        mut answer: EditReply,
        len: usize,
    ) -> Result<(), Halt> {
        let command = Command::Edit { key, steps };
        self.awaited = RequestKind::Set;
        let since = self.check_age();
        let returns_values = command.cost().return_count != 0;
        // Values are copied into the reply, so only one such edit is in flight.
        if since.is_err() || returns_values {
            self.in_order()?;
        }
        let since = since.map_err(Halt::Failed)?;
        let values_len =
            if returns_values { self.expected_values_len(key, steps, len)? } else { 0 };
        answer.reserved = self.reserve(answer.len_max(values_len))?;
        self.propose_at_age(&command, since, || PendingReply::Edit(answer))?;
        self.count_write(Kind::Store, key);
        Ok(())
    }

    /// The memory to reserve for the values that an edit returns: their limit while memory is
    /// plentiful. Otherwise the item is read first, so that a small one need not wait.
    fn expected_values_len(&mut self, key: &[u8], steps: &[u8], len: usize) -> Result<usize, Halt> {
        let item_len_max = self.limits.item_len_max;
        let limit = usize::try_from(item_len_max.saturating_mul(2)).unwrap_or(usize::MAX);
        if let Progress::Measured(values_len) = self.progress {
            return Ok(values_len);
        }
        // An item that was fetched must be taken, or a later read would find it.
        if matches!(self.progress, Progress::None) && self.output.account.can_spare(limit) {
            return Ok(limit);
        }
        self.progress = Progress::Measuring(key.into());
        let at = self.read_at(len)?;
        let item = self.find(key, at, false)?.ok().map(|(item, _)| item);
        let answers = inspect(item.as_ref(), steps, at, item_len_max);
        let values_len = answers.as_deref().map_or(0, values_len);
        self.progress = Progress::Measured(values_len);
        Ok(values_len)
    }

    fn reserve(&self, reply_len: usize) -> Result<Option<Reservation>, Need> {
        self.may_keep(reply_len)?;
        Ok((COPY_LEN_MAX <= reply_len).then(|| self.output.account.reserve(reply_len)))
    }
}
