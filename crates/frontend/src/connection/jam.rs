//! Serves a client that sends its whole pipeline before it reads a reply.
//!
//! Such a client blocks in its write while this side waits for it to read. So when no reply can be
//! sent, the connection reads on into memory, up to a limit. If the client still does not read, the
//! rest of its requests are dropped, and it gets an error behind the replies so far.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use engine::Backend;
use protocol::{ReplyTo, RespError};
use tokio::time::{Instant, Sleep, sleep};

use super::Connection;

/// A time in which no byte of the replies could be sent.
pub(super) struct Jam {
    since: Instant,
    next: Pin<Box<Sleep>>,
}

impl<B: Backend> Connection<'_, '_, B> {
    /// Reads requests, while replies are waiting for the client.
    pub(super) fn poll_jam(&mut self, cx: &mut Context<'_>) {
        let begin = || Jam { since: Instant::now(), next: Box::pin(sleep(PATIENCE)) };
        while self.jam.get_or_insert_with(begin).next.as_mut().poll(cx).is_ready() {
            if self.read_jammed(cx).is_pending() {
                return;
            }
            let Some(jam) = &mut self.jam else { return };
            if jam.since.elapsed() < GIVE_UP_AFTER || self.session.owes_answers() {
                jam.next.as_mut().reset(Instant::now() + RETRY_AFTER);
            } else {
                self.refuse_pipeline();
            }
        }
    }

    /// Ready when there is no room for more input.
    fn read_jammed(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while !self.input_ended && !self.hands_over {
            if self.is_refused {
                // The client must be able to finish its write.
                self.input.consume(self.input.len());
            }
            let growth = self.input.next_len(0).saturating_sub(self.input.held());
            let has_room = growth == 0
                || self.input.next_len(0) <= PIPELINE_LEN_MAX
                    && self.session.output.account.can_spare(growth);
            if !has_room && !self.is_refused {
                return Poll::Ready(());
            }
            if !self.read_early(cx) {
                break;
            }
            let held = self.held();
            self.session.output.account.settle(held);
        }
        Poll::Pending
    }

    fn refuse_pipeline(&mut self) {
        let why = "pipeline too long: read replies before sending more";
        self.shared.audit.refused(self.entry.address(), why);
        let (reply_to, out) = (self.reply_to_front(), self.session.output.bytes());
        match reply_to {
            Some(ReplyTo::Resp(reply)) => reply.refuse(RespError::PipelineTooLong, out),
            Some(reply_to) => reply_to.server_error(why, out),
            None => {}
        }
        self.is_refused = true;
        self.drop_requests();
    }
}

/// The most bytes of requests that wait behind unread replies.
const PIPELINE_LEN_MAX: usize = 32 * 1024 * 1024;
/// A client that reads while it writes takes some replies sooner, and gets backpressure as usual.
const PATIENCE: Duration = Duration::from_millis(20);
/// Other connections may free buffer memory.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// A client that reads while it writes may pause for some seconds.
const GIVE_UP_AFTER: Duration = Duration::from_secs(10);
