//! A connection's requests in flight, from its oldest logged read on.
//!
//! The cluster may skip a logged read, and then skips the commands behind it too; full disks refuse
//! both. So each link keeps the bytes of its request, which go back into the input in that case.
//! **A request is repeated only if no write behind it may have run.** Otherwise it fails.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use engine::{CasUnique, Outcome, Unavailable};
use protocol::{MetaReply, Parser, ReplyTo};

use super::PendingReply;
use super::edit::EditReply;
use crate::budget::Reservation;

/// Never empty, and begins with a read.
#[derive(Debug)]
pub(crate) struct Chain<P> {
    links: VecDeque<Link<P>>,
    /// The results of the first links, while the chain is broken.
    results: VecDeque<Result<Outcome, Unavailable>>,
    /// The bytes that the links have reserved.
    pub(crate) held: usize,
    pub(crate) read_count: usize,
    /// The parser between two requests of the chain.
    pub(crate) parser: Parser,
}

/// One request.
#[derive(Debug)]
pub(crate) struct Link<P> {
    pub(crate) proposal: P,
    pub(crate) reply: LinkReply,
    /// Empty until [`Chain::keep_request`].
    pub(crate) request: KeptRequest,
}

/// What it takes to execute a request again.
#[derive(Debug, Default)]
pub(crate) struct KeptRequest {
    pub(crate) bytes: Box<[u8]>,
    /// The memory for `bytes`, and for the reply to a read.
    pub(crate) reserved: Option<Reservation>,
    /// The number of the process's standstills before the request.
    pub(crate) standstills: u64,
}

impl KeptRequest {
    fn reserved_len(&self) -> usize {
        self.reserved.as_ref().map_or(0, |reserved| reserved.len)
    }
}

#[derive(Debug)]
pub(crate) enum LinkReply {
    Read(LoggedRead),
    Write(PendingReply),
}

/// A read of one key.
#[derive(Debug)]
pub(crate) struct LoggedRead {
    pub(crate) key: Box<[u8]>,
    pub(crate) reply_to: ReplyTo,
    pub(crate) form: ReadForm,
    /// Whether the read protects its item from eviction.
    pub(crate) is_use: bool,
}

/// How the reply follows from the item.
#[derive(Debug)]
pub(crate) enum ReadForm {
    Value,
    Meta {
        reply: MetaReply,
        unless_cas: Option<CasUnique>,
    },
    /// The answers of the steps of a Redis command.
    Steps(Vec<u8>, EditReply),
}

impl<P: Future<Output = Result<Outcome, Unavailable>> + Unpin> Chain<P> {
    pub(crate) fn new(parser: Parser) -> Self {
        Self { links: VecDeque::new(), results: VecDeque::new(), held: 0, read_count: 0, parser }
    }

    pub(crate) fn len(&self) -> usize {
        self.links.len()
    }

    /// Whether the first link was not executed. No request may join the chain then.
    pub(crate) fn is_broken(&self) -> bool {
        !self.results.is_empty()
    }

    pub(crate) fn push(&mut self, proposal: P, reply: LinkReply) {
        self.read_count += usize::from(matches!(reply, LinkReply::Read(_)));
        self.links.push_back(Link { proposal, reply, request: KeptRequest::default() });
    }

    /// Keeps the request from which the last link was made.
    pub(crate) fn keep_request(&mut self, request: KeptRequest) {
        if let Some(last) = self.links.back_mut() {
            self.held += request.reserved_len();
            last.request = request;
        }
    }

    /// The number of links whose results are final. If the chain is still broken after
    /// [`Chain::pop`] has taken them, the rest is to be repeated.
    pub(crate) fn poll_final(&mut self, cx: &mut Context<'_>) -> Poll<usize> {
        while self.results.front().is_none_or(was_not_run)
            && let Some(link) = self.links.get_mut(self.results.len())
        {
            self.results.push_back(ready!(Pin::new(&mut link.proposal).poll(cx)));
        }
        // A timeout is final too, because a repetition would renew the request's budget.
        Poll::Ready(self.results.iter().rposition(|it| !was_not_run(it)).map_or(0, |last| last + 1))
    }

    /// Takes the first link, if it has a result.
    pub(crate) fn pop(&mut self) -> Option<(Link<P>, Result<Outcome, Unavailable>)> {
        let (result, link) = (self.results.pop_front()?, self.links.pop_front()?);
        self.held -= link.request.reserved_len();
        self.read_count -= usize::from(matches!(link.reply, LinkReply::Read(_)));
        Some((link, result))
    }

    /// Takes a write that has no read ahead of it any more.
    pub(crate) fn release_write(&mut self) -> Option<(P, PendingReply)> {
        let link = self.links.pop_front_if(|link| matches!(link.reply, LinkReply::Write(_)))?;
        self.held -= link.request.reserved_len();
        let LinkReply::Write(reply) = link.reply else { return None };
        Some((link.proposal, reply))
    }
}

fn was_not_run(result: &Result<Outcome, Unavailable>) -> bool {
    matches!(result, Ok(Outcome::Skipped { .. }) | Err(Unavailable::NoSpace))
}
