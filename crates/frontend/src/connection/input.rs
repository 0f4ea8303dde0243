//! Reads a client's input, and keeps track of how old that input may be.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use engine::Backend;
use protocol::LINE_LEN_MAX;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::task::coop::has_budget_remaining;
use tokio::time::sleep;

use super::Connection;
use crate::budget::Buffers;
use crate::buffer::READ_LEN;
use crate::clock::{boot_ms, coarse_ms, coarse_wall_ms};
use crate::deadline::BACKLOG_LEN_MAX;
use crate::standstill::ARRIVAL;

impl<B: Backend> Connection<'_, '_, B> {
    /// Reads once. After a short read tokio knows that the socket is empty, so that waiting for the
    /// next request costs no extra read.
    pub(super) fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let needed = self.session.input_len_needed();
        let next_len = self.input.next_len(needed);
        if READ_LEN < next_len && self.input.held() < next_len {
            let held = Buffers { input: next_len, ..self.held() };
            let account = &mut self.session.output.account;
            account.set_waiting(!account.allows(held));
            if account.is_waiting() {
                return Poll::Pending;
            }
            account.settle(held);
        }
        let Poll::Ready(len) = self.poll_fill(cx, needed)? else {
            // In the middle of a request, the backlog may go on in the client's own socket.
            if self.input.len() == 0 {
                self.note_drained();
            }
            self.input.release();
            self.settle(cx);
            return Poll::Pending;
        };
        self.session.deadlines.note_read(len);
        Poll::Ready(Ok(()))
    }

    fn poll_fill(&mut self, cx: &mut Context<'_>, needed: usize) -> Poll<io::Result<usize>> {
        let len_max = if self.hands_over { self.rest_of_request() } else { usize::MAX };
        let spare = self.input.spare(needed);
        let len_max = len_max.min(spare.len());
        let mut buffer = ReadBuf::new(spare.split_at_mut(len_max).0);
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
        let len = buffer.filled().len();
        self.input.fill(len);
        self.input_ended = len == 0;
        self.context.counters.bytes_read.add(len as u64);
        self.moved_len += len as u64;
        if self.idle.is_some() && self.waits_for_value() {
            self.read_at_ms = coarse_ms();
        }
        Poll::Ready(Ok(len))
    }

    /// The bytes that can be read without passing the end of the request or transaction that has
    /// begun, so that even a client that never pauses can be handed over. Long lines are read as
    /// usual.
    fn rest_of_request(&self) -> usize {
        let (len, needed) = (self.input.len(), self.session.input_len_needed());
        match (len, self.session.marks.skipped) {
            (0, _) if self.session.is_between_requests() => usize::MAX,
            (0, skip) => skip.max(1),
            _ if LINE_LEN_MAX < len
                && needed == len + 1
                && self.input.filled().starts_with(b"g") =>
            {
                usize::MAX
            }
            _ => needed.saturating_sub(len).max(1),
        }
    }

    /// Reads into the free part of the input buffer, so that `deadline` learns when requests arrive.
    pub(super) fn read_ahead(&mut self, cx: &mut Context<'_>) {
        while !self.is_ending() && !self.hands_over && self.input.len() < READ_LEN / 2 {
            if !self.read_early(cx) {
                return;
            }
        }
    }

    /// Reads once while an earlier request waits. False if nothing has arrived.
    pub(super) fn read_early(&mut self, cx: &mut Context<'_>) -> bool {
        let read = self.poll_fill(cx, 0);
        match read {
            Poll::Ready(Ok(len)) => self.session.deadlines.note_read_ahead(len),
            // The requests that were read are executed, as after an orderly close.
            Poll::Ready(Err(_)) => self.input_ended = true,
            Poll::Pending => self.note_drained(),
        }
        read.is_ready()
    }

    fn note_drained(&mut self) {
        // A read is also pending when tokio makes the task yield.
        if has_budget_remaining() {
            self.session.deadlines.note_drained();
        }
    }

    /// Marks the requests that may have arrived before a standstill ended, or that their client
    /// gave up during a pause, so that writes among them are refused.
    pub(super) fn mark_old_requests(&mut self) {
        let (standstills, now_ms) = (&self.shared.standstills, coarse_wall_ms());
        let before_ms = std::mem::replace(&mut self.stepped_at_ms, now_ms);
        if standstills.may_be_between(before_ms, now_ms) {
            standstills.look(boot_ms());
        }
        self.session.standstills = standstills.count();
        if self.context.standstills_past != self.session.standstills {
            self.session.marks.old = self.input.len();
        }
        let pause_count = standstills.pause_count();
        let was_paused = std::mem::replace(&mut self.pause_count, pause_count) != pause_count;
        // A connection that waited for the cluster may get here long after the pause.
        if standstills.has_just_resumed() || was_paused && self.turn.is_some() {
            self.session.has_given_up = self.session.has_given_up || self.stream.has_hung_up();
        }
    }

    /// Whether the request at the front has waited through a standstill, and its client has hung up.
    /// The large values of many such reads would keep those of live clients off the link.
    pub(super) async fn is_abandoned(&mut self) -> bool {
        if self.session.marks.old == 0 {
            return false;
        }
        poll_fn(|cx| {
            self.read_ahead(cx);
            Poll::Ready(self.input_ended)
        })
        .await
    }

    /// Notes that all requests from before a standstill have been read, so that later ones are new.
    fn settle(&mut self, cx: &mut Context<'_>) {
        let standstills = &self.shared.standstills;
        let count = standstills.count();
        if self.context.standstills_past == count {
            return;
        }
        if self.settling.is_none() {
            self.roused.set(standstills.roused.notified());
            let _ = self.roused.as_mut().poll(cx);
        }
        let (arrival, moved_len) =
            self.settling.get_or_insert_with(|| (Box::pin(sleep(ARRIVAL)), self.moved_len));
        let has_backlog = self.input.len() != 0 && self.moved_len - *moved_len <= BACKLOG_LEN_MAX;
        if arrival.as_mut().poll(cx).is_ready() && !has_backlog {
            self.settling = None;
            self.context.standstills_past = count;
        }
    }
}
