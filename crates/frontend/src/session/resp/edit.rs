//! Commands on hashes and counters, scripts and transactions: each is one edit of one item.

use engine::{Backend, Command, Step, encode_step, inspect};
use protocol::{Edit, Request, RespError, RespName, RespReply, RespRequest, Shape};

use crate::clock::wall_clock;
use crate::pending::PendingReply;
use crate::pending::edit::{EditReply, Shapes};
use crate::prefixes::PrefixEvent;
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

/// The key of `edit`, if it only reads.
pub(super) fn key_to_read(edit: Edit<'_>) -> Option<&[u8]> {
    let (request, mut writes) = (Request::Resp(RespRequest::Edit(edit)), false);
    let (key, _) = request.compile(RespReply::default(), &mut |it| writes |= it.writes()).ok()?;
    (!writes).then_some(key)
}

impl<B: Backend> Session<B> {
    pub(super) fn edit(
        &mut self,
        edit: Edit<'_>,
        reply: RespReply,
        bytes: &[u8],
    ) -> Result<(), Halt> {
        let (request, mut program) = (Request::Resp(RespRequest::Edit(edit)), Program::default());
        let (key, shape) = program.add(&request, reply, self.limits.item_len_max)?;
        let answer = EditReply { reply, name: edit.name(), shapes: Shapes::One(shape) };
        if program.writes {
            return self.propose_edit(key, &program.steps, || answer);
        }
        self.awaited = RequestKind::Get;
        let at = self.read_at(bytes.len())?;
        let found = self.find(key, at, true)?.map(|(item, _)| item);
        let value_len = found.as_ref().map(|item| item.value().len()).map_err(|why| *why);
        self.may_keep(value_len.unwrap_or(0))?;
        self.count_read(key, value_len);
        let answers = inspect(found.as_ref().ok(), &program.steps, at, self.limits.item_len_max);
        answer.write(&answers.ok_or(Halt::Refused(RespError::TooLarge))?, self.output.bytes());
        Ok(())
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
            self.commit(&transaction, reply)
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

    fn commit(&mut self, transaction: &Transaction, reply: RespReply) -> Result<(), Halt> {
        let Transaction { key, program, shapes, is_aborted } = transaction;
        if *is_aborted {
            reply.refuse(RespError::TransactionAborted, self.output.bytes());
        } else if shapes.is_empty() {
            reply.array(0, self.output.bytes());
        } else {
            let name = RespName::of(b"exec");
            let answer = || EditReply { reply, name, shapes: Shapes::All(shapes.clone()) };
            self.propose_edit(key, &program.steps, answer)?;
        }
        Ok(())
    }

    fn propose_edit(
        &mut self,
        key: &[u8],
        steps: &[u8],
        answer: impl FnOnce() -> EditReply,
    ) -> Result<(), Halt> {
        let command = Command::Edit { key, steps };
        self.awaited = RequestKind::Set;
        let since = self.check_age();
        // Values are copied into the reply, so only one such edit is in flight.
        if since.is_err() || command.returns().is_some() {
            self.in_order()?;
        }
        self.propose_at_age(&command, since.map_err(Halt::Failed)?, || {
            PendingReply::Edit(answer())
        })?;
        self.context.counters.cmd_set.add(1);
        self.count_prefix(key, PrefixEvent::Set);
        Ok(())
    }
}
