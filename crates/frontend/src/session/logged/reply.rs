//! Answers the requests of a chain, or puts them back into the input.

use std::task::{Context, Poll};

use canary::Canary;
use engine::{Backend, Head, Missing, Outcome, Unavailable, UnixMillis, Usage, inspect};

use super::needed_len;
use crate::buffer::InputBuffer;
use crate::pending::chain::{Chain, LinkReply, LoggedRead, ReadForm};
use crate::pending::{cause_of, unavailable};
use crate::session::Session;

impl<B: Backend> Session<B> {
    /// Settles the read at the front of the chain, if all earlier requests are answered and its fate
    /// is known. Returns whether it did.
    pub(in crate::session) fn poll_chain(
        &mut self,
        cx: &mut Context<'_>,
        input: &mut InputBuffer,
    ) -> bool {
        let polled = self.pending.chain_at_front().map(|chain| chain.poll_final(cx));
        let Some(Poll::Ready(count)) = polled else { return false };
        let Some(mut chain) = self.pending.chain.take() else { return false };
        for (link, result) in std::iter::from_fn(|| chain.pop()).take(count) {
            let result = self.pending.note(result, &*self.backend);
            match link.reply {
                LinkReply::Read(read) => self.answer_read(&read, result),
                LinkReply::Write(reply) => {
                    self.pending.answer(reply, result, &mut self.output, &self.context.counters);
                }
            }
        }
        if chain.is_broken() {
            self.repeat(*chain, input);
            return true;
        }
        while let Some((proposal, reply)) = chain.release_write() {
            self.pending.push(proposal, reply);
        }
        self.pending.chain = (chain.len() != 0).then_some(chain);
        true
    }

    /// Puts the requests of a broken chain in front of the input. Nothing is in flight then, so the
    /// first of them takes the usual path.
    fn repeat(&mut self, mut chain: Chain<B::Proposal>, input: &mut InputBuffer) {
        let (mut requests, mut is_old) = (Vec::new(), false);
        self.logging.limits.note_break();
        while let Some((link, result)) = chain.pop() {
            // The answers of steps may be far shorter than the item, which their repetition shows.
            if let (LinkReply::Read(read), Ok(Outcome::Skipped { item_len: len @ 1.. })) =
                (link.reply, result)
                && !matches!(read.form, ReadForm::Steps(..))
            {
                self.logging.limits.note_needed(len as usize);
            }
            is_old |= link.request.standstills != self.context.shared.standstills.count();
            requests.extend_from_slice(&link.request.bytes);
        }
        self.parser = chain.parser;
        self.marks.repeat(input, requests, is_old);
    }

    fn answer_read(&mut self, read: &LoggedRead, result: Result<Outcome, Unavailable>) {
        self.context.counters.cmd_meta.add(matches!(read.form, ReadForm::Meta { .. }).into());
        let (item, at) = match result {
            Ok(Outcome::Meta(found)) if Canary::ReadOvertaken.is_planted() => {
                let late = self.find(&read.key, found.now, false).ok().and_then(Result::ok);
                (Some(late.map_or(found.item, |(item, _)| item)), found.now)
            }
            Ok(Outcome::Meta(found)) => (Some(found.item), found.now),
            Ok(Outcome::NotFound) => (None, UnixMillis::default()),
            // A read changes nothing, so its outcome is never unknown.
            Ok(_) | Err(Unavailable::OutcomeUnknown) => {
                return self.fail_read(read, cause_of(Unavailable::Timeout, &*self.backend));
            }
            Err(error) => return self.fail_read(read, error),
        };
        let item_len = item.as_ref().map_or(0, |item| item.key().len() + item.value().len());
        let (key, found) = (&read.key, item.ok_or(Missing::Absent));
        match read.form {
            ReadForm::Value => {
                self.send_value(key, found, read.reply_to);
                read.reply_to.end(self.output.bytes());
            }
            ReadForm::Meta { reply, unless_cas } => {
                self.send_meta(
                    key,
                    found.map(|it| Head::of(it, Usage::default())),
                    at,
                    reply,
                    unless_cas,
                );
            }
            ReadForm::Steps(ref steps, ref answer) => {
                let answers = inspect(found.as_ref().ok(), steps, at, self.limits.item_len_max);
                self.logging
                    .limits
                    .note_success(item_len, needed_len(item_len, answers.as_deref()));
                let found = found.map(|item| item.value().len());
                let sent = self.send_answers(key, read.is_use, found, answers, answer);
                return sent
                    .unwrap_or_else(|error| answer.reply.refuse(error, self.output.bytes()));
            }
        }
        self.logging.limits.note_success(item_len, item_len);
        self.logging.limits.note_needed(item_len);
    }

    fn fail_read(&mut self, read: &LoggedRead, error: Unavailable) {
        unavailable(error.into(), read.reply_to, &mut self.output, &self.context.counters);
    }
}
