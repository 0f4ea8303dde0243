//! The socket side of one client: moves bytes between a stream and a [`Session`].

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use canary::Canary;
use engine::{Backend, Unavailable};
use protocol::{ProtocolError, ReplyTo, RespReply, TextReply};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::futures::Notified;
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout};

use crate::budget::Buffers;
use crate::buffer::InputBuffer;
use crate::client_state::ClientState;
use crate::idle::Idle;
use crate::output::NO_ROOM;
use crate::registry::{SocketRecord, SocketState};
use crate::session::{Need, Session, WaitResult};
use crate::stall::Stall;
use crate::state::{IoThreadState, ServerState};

mod holding;
mod input;
mod jam;
mod stream;

pub(crate) use stream::ClientStream;

/// How a connection has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Closed,
    /// The socket is open and between two requests: see `handover`.
    HandedOver(ClientState),
}

/// Serves one client until it hangs up, asks to quit, or the node shuts down.
///
/// # Errors
///
/// I/O errors of the stream, and `OutOfMemory` for a stalled client that cannot be sent an error.
/// Protocol errors are answered, not returned.
pub(crate) async fn serve<B: Backend>(
    stream: &mut dyn ClientStream,
    backend: B,
    context: IoThreadState,
    entry: Arc<SocketRecord>,
) -> io::Result<End> {
    let shared = context.shared.clone();
    let mut roused = pin!(shared.standstills.roused.notified());
    // Poll once to register the waker, so that a drain or the end of a standstill wakes this task.
    poll_fn(|cx| Poll::Ready(roused.as_mut().poll(cx).is_ready())).await;

    let backend = Arc::new(backend);
    let mut connection =
        Connection::new(stream, Arc::clone(&backend), &shared, roused, context, entry);
    let end = run(&mut connection, &backend).await;
    if connection.session.has_holds() {
        Box::pin(connection.end_holds(&end, &backend)).await;
    }
    end
}

/// Executes requests, and waits for what they need, until the connection ends.
async fn run<B: Backend>(connection: &mut Connection<'_, '_, B>, backend: &B) -> io::Result<End> {
    connection.wait(Need::Input).await?;
    if connection.input.filled().starts_with(TLS_HANDSHAKE) {
        // The client could not read a reply.
        connection
            .shared
            .audit
            .refused(connection.entry.address(), "TLS on a port without TLS: see -Z");
        connection.context.counters.refused_logins.add(1);
        return linger(connection.stream).await.map(|()| End::Closed);
    }
    loop {
        let need = connection.step();
        match need {
            Need::AllAnswers | Need::AnAnswer | Need::Company | Need::Flush => {
                connection.wait(need).await?
            }
            // The requests of a chain may still have to be repeated.
            Need::Input
                if connection.session.has_chain()
                    && (connection.hands_over || connection.is_ending()) =>
            {
                connection.wait(Need::AnAnswer).await?;
            }
            Need::Input if connection.may_hand_over() => {
                connection.wait(Need::Close).await?;
                return Ok(End::HandedOver(connection.session.client_state()));
            }
            Need::Input | Need::Watch if connection.is_ending() => return connection.end().await,
            Need::Input => connection.wait(need).await?,
            Need::Close => {
                if let Some(error) = connection.session.refusal() {
                    connection.entry.refuse();
                    // More input is still arriving, and a reset could lose the error.
                    if let ProtocolError::GetLineTooLong
                    | ProtocolError::LineTooLong
                    | ProtocolError::Resp(_) = error
                    {
                        return connection.end().await;
                    }
                }
                return connection.wait(need).await.map(|()| End::Closed);
            }
            Need::Memory(len) => {
                connection.wait(Need::Flush).await?;
                connection.wait_for_memory(len).await;
            }
            Need::Barrier | Need::Certs | Need::Endings | Need::Page | Need::Room | Need::Stats => {
                connection.wait(Need::Flush).await?;
                // The request may have been dropped meanwhile.
                if connection.input.len() != 0 {
                    connection.wait_for_backend(need, backend).await;
                }
            }
            Need::Watch => connection.watch().await?,
            Need::Yield => {
                connection.wait(Need::Flush).await?;
                tokio::task::yield_now().await;
            }
        }
    }
}

/// Shuts down the sending side, then discards input until the client closes or `LINGER` passes.
///
/// Closing a socket with unread input resets the connection, which may lose the last replies.
pub(crate) async fn linger(stream: &mut dyn ClientStream) -> io::Result<()> {
    let ended = async {
        stream.shutdown().await?;
        let mut dropped = [0; 1024];
        while stream.read(&mut dropped).await? != 0 {}
        Ok(())
    };
    timeout(LINGER, ended).await.unwrap_or(Ok(()))
}

struct Connection<'a, 's, B: Backend> {
    shared: &'s ServerState,
    roused: Pin<&'a mut Notified<'s>>,
    /// Set when nothing could be read after a standstill, until it is certain that no old request
    /// is left. The number is `moved_len` at that time.
    settling: Option<(Pin<Box<Sleep>>, u64)>,
    /// When the connection last executed requests, by `coarse_wall_ms`.
    stepped_at_ms: u64,
    /// The number of the process's pauses at that time.
    pause_count: u64,
    stream: &'a mut dyn ClientStream,
    session: Session<B>,
    input: InputBuffer,
    /// Whether the client has closed its side.
    input_ended: bool,
    closing: Closing,
    /// Whether the connection is to go on in another process instead of closing.
    hands_over: bool,
    /// Whether the system probes the client's host, as it does from the first held lock on.
    watches_host: bool,
    /// Watches for the client's silence, with `idle_timeout`.
    idle: Option<Idle>,
    /// Set while the connection holds much memory or waits for some.
    stall: Option<Stall>,
    /// Set while no byte of the replies can be sent.
    jam: Option<jam::Jam>,
    /// Whether the pipeline was too long, so that all further input is dropped.
    is_refused: bool,
    /// Since when the request at the front of the input waits for memory.
    short_since: Option<Instant>,
    /// Bytes read and written.
    moved_len: u64,
    /// When the connection last read, by `coarse_ms`; kept only with `idle`.
    read_at_ms: u64,
    /// When the oldest unanswered request began.
    turn: Option<Instant>,
    /// The unanswered requests of the turn, once all of them are in flight. Later ones do not
    /// prolong it, because a shared connection is never idle.
    turn_owed: Option<usize>,
    /// The bytes of input that the session has seen, and left for later.
    seen_len: usize,
    context: IoThreadState,
    /// The record that `stats conns` shows.
    entry: Arc<SocketRecord>,
}

/// The progress of a connection at the node's shutdown.
///
/// ```text
///   NotYet ──drain──▶ Waits ──turn──▶ Due ──quiet, or timeout──▶ Now
/// ```
///
/// A client cannot know whether an unanswered request was executed, so a connection closes when all
/// requests are answered and no more have arrived. The protocol cannot announce a close, so a
/// request may still cross the close on the wire.
enum Closing {
    /// There is no shutdown.
    NotYet,
    /// Requests are still taken until it is this connection's turn.
    Waits(Pin<Box<Sleep>>),
    /// The connection closes between two requests.
    Due {
        /// Closes at this time at the latest.
        limit: Pin<Box<Sleep>>,
        /// The timer for `QUIET`, which runs while all requests are answered and no input arrives.
        quiet: Option<Pin<Box<Sleep>>>,
    },
    /// Closes after the replies to all executed requests.
    Now,
}

impl<'a, 's, B: Backend> Connection<'a, 's, B> {
    fn new(
        stream: &'a mut dyn ClientStream,
        backend: Arc<B>,
        shared: &'s ServerState,
        roused: Pin<&'a mut Notified<'s>>,
        context: IoThreadState,
        entry: Arc<SocketRecord>,
    ) -> Self {
        let mut session = Session::new(backend, context.clone(), Arc::clone(&entry));
        session.may_hold = stream.is_connection();
        Self {
            shared,
            roused,
            settling: None,
            stepped_at_ms: 0,
            pause_count: 0,
            stream,
            session,
            watches_host: false,
            input: InputBuffer::default(),
            input_ended: false,
            closing: Closing::NotYet,
            hands_over: false,
            idle: shared.options.idle_timeout.map(Idle::new),
            stall: None,
            jam: None,
            is_refused: false,
            short_since: None,
            moved_len: 0,
            read_at_ms: 0,
            turn: None,
            turn_owed: None,
            seen_len: 0,
            context,
            entry,
        }
    }

    /// True when the connection reads no more, and closes after the replies to executed requests.
    fn is_ending(&self) -> bool {
        self.input_ended || matches!(self.closing, Closing::Now)
    }

    /// Whether the next process may take the socket once all replies are sent. Requests that have
    /// waited through an outage or a standstill must fail here, because it would take them for new.
    fn may_hand_over(&self) -> bool {
        self.hands_over
            && self.input.len() == 0
            && !self.input_ended
            && self.session.is_between_requests()
            && !self.session.deadlines.has_old_backlog()
            && self.context.standstills_past == self.shared.standstills.count()
    }

    /// Executes requests until the session has to wait.
    fn step(&mut self) -> Need {
        self.entry.enter(SocketState::Executing);
        let (before_len, began) = (self.input.len(), Instant::now());
        // A standstill after the next line is charged to the budgets that count from `began`.
        self.mark_old_requests();
        self.session.deadlines.begin_execution(began);
        let need = self.session.step(&mut self.input);
        self.seen_len = self.input.len();
        if !matches!(need, Need::Memory(_)) {
            self.short_since = None;
        }
        // A read may reveal its failure only after a pause for the client or for other connections.
        if !matches!(need, Need::Flush | Need::Memory(_) | Need::Yield)
            && !self.session.has_waited_before(began)
        {
            self.session.deadlines.begin_wait(began);
        }
        if self.input.len() != before_len {
            self.entry.asked();
        }
        // A request that waits for the cluster or for memory is still in the input.
        let is_held_up = matches!(
            need,
            Need::AllAnswers | Need::Barrier | Need::Company | Need::Memory(_) | Need::Room
        );
        if is_held_up || self.input.len() != before_len {
            self.turn.get_or_insert(began);
        }
        need
    }

    /// Counts how long the client has waited, now that it has all replies.
    fn end_turn(&mut self) {
        self.turn_owed = None;
        let Some(began) = self.turn.take() else { return };
        let waits = self.context.counters.waits.get(self.session.awaited as usize);
        waits.into_iter().for_each(|waits| waits.add(began.elapsed()));
    }

    /// Waits for a `need` that does not depend on the client, and gives the session the result.
    async fn wait_for_backend(&mut self, need: Need, backend: &B) {
        let covers = self.input.len();
        let result = match need {
            Need::Barrier if self.is_abandoned().await => {
                WaitResult::Barrier(Err(Unavailable::Timeout))
            }
            Need::Barrier => {
                let wanted = self.session.wanted_next(self.input.filled());
                let mut barrier = pin!(backend.read_barrier(wanted));
                WaitResult::Barrier(self.wait_for_cluster(|_, cx| barrier.as_mut().poll(cx)).await)
            }
            Need::Certs => {
                WaitResult::Certs(self.shared.refresh_certs().await.map_err(|it| it.to_string()))
            }
            Need::Endings => {
                let keys = std::mem::take(&mut self.session.asked_keys);
                WaitResult::Endings(Box::pin(backend.endings(keys)).await)
            }
            Need::Page => WaitResult::Page(self.wait_for_cluster(Session::poll_page).await),
            Need::Stats => {
                Box::pin(backend.refresh_stats()).await;
                WaitResult::Stats
            }
            Need::Room => {
                let mut ready = pin!(backend.ready());
                let waited = self.wait_for_cluster(|_, cx| ready.as_mut().poll(cx)).await;
                return waited.unwrap_or_else(|error| self.session.deadlines.charge(error));
            }
            Need::AllAnswers
            | Need::AnAnswer
            | Need::Close
            | Need::Company
            | Need::Flush
            | Need::Input
            | Need::Memory(_)
            | Need::Watch
            | Need::Yield => return,
        };
        self.session.resume(result, covers);
    }

    /// Awaits the backend for the request at the front, within the rest of that request's budget.
    async fn wait_for_cluster<T>(
        &mut self,
        mut poll: impl FnMut(&mut Session<B>, &mut Context<'_>) -> Poll<Result<T, Unavailable>>,
    ) -> Result<T, Unavailable> {
        let (spent, budget) =
            (self.session.deadlines.spent()?, self.shared.options.operation_budget);
        // The backend keeps a whole budget by itself.
        let mut limit = (!spent.is_zero()).then(|| Box::pin(sleep(budget - spent)));
        poll_fn(|cx| {
            if let Poll::Ready(result) = poll(&mut self.session, cx) {
                return Poll::Ready(result);
            }
            if self.session.owes_answers() {
                // An error of the socket shows again after this wait.
                let _ = self.poll(cx, Need::Flush);
            }
            self.poll_holds(cx);
            self.read_ahead(cx);
            ready!(limit.as_mut().map_or(Poll::Pending, |limit| limit.as_mut().poll(cx)));
            Poll::Ready(Err(Unavailable::Timeout))
        })
        .await
    }

    /// Records what the connection waits for.
    fn rest(&self, need: Need) {
        self.entry.enter(match need {
            Need::AllAnswers
            | Need::AnAnswer
            | Need::Barrier
            | Need::Certs
            | Need::Endings
            | Need::Company
            | Need::Memory(_)
            | Need::Page
            | Need::Room
            | Need::Stats
            | Need::Yield => SocketState::Executing,
            _ if self.session.owes_answers() => SocketState::Executing,
            _ if self.session.output.len() != 0 => SocketState::Replying,
            Need::Input if self.waits_for_value() => SocketState::ReceivingValue,
            Need::Close | Need::Flush | Need::Input | Need::Watch => SocketState::Idle,
        });
    }

    /// Whether the length of the missing bytes is known, as for a value. For a line, only one more
    /// byte is requested.
    fn waits_for_value(&self) -> bool {
        let len = self.input.len();
        0 < len && len + 1 < self.session.input_len_needed()
    }

    /// Sends the pending replies, and closes.
    async fn end(&mut self) -> io::Result<End> {
        if !(Canary::ReleasedBeforeSave.is_planted() && self.watches_host) {
            self.wait(Need::Close).await?;
        }
        if !self.input_ended {
            linger(self.stream).await?;
        }
        Ok(End::Closed)
    }

    /// Waits for an event that the client watches, or for input or its end.
    async fn watch(&mut self) -> io::Result<()> {
        self.wait(Need::Flush).await?;
        let Some(watcher) = self.session.watcher() else { return Ok(()) };
        let mut filled = pin!(watcher.filled.notified());
        poll_fn(|cx| {
            self.session.poll_evictions(cx);
            if filled.as_mut().poll(cx).is_ready() {
                return Poll::Ready(Ok(()));
            }
            self.poll_wait(cx, Need::Input)
        })
        .await
    }

    async fn wait(&mut self, need: Need) -> io::Result<()> {
        poll_fn(|cx| self.poll_wait(cx, need)).await
    }

    fn poll_wait(&mut self, cx: &mut Context<'_>, need: Need) -> Poll<io::Result<()>> {
        let met = self.poll(cx, need);
        if met.is_pending() {
            self.rest(need);
            return self.poll_stall(cx, need);
        }
        met
    }

    /// Accounts for the memory that the connection holds while it waits. Ready when the connection
    /// has to end, because others need the memory and the client moves no byte.
    fn poll_stall(&mut self, cx: &mut Context<'_>, need: Need) -> Poll<io::Result<()>> {
        let held = self.held();
        let keeps_values = self.session.output.keep_values();
        // A client that backpressure holds up has not stalled.
        let is_held_up = matches!(need, Need::AllAnswers | Need::AnAnswer | Need::Company)
            && self.session.output.len() == 0;
        let account = &mut self.session.output.account;
        account.settle(held);
        if is_held_up || !account.is_waiting() && !account.is_large() && !keeps_values {
            self.stall = None;
            return Poll::Pending;
        }
        let over = account.is_wanted() || !account.allows(held);
        let stall = self.stall.get_or_insert_with(|| Stall::new(self.moved_len));
        let patience = if account.is_waiting() { WAITING_TICKS_MAX } else { STILL_TICKS_MAX };
        ready!(stall.poll(cx, self.moved_len, over, patience));
        self.note_lack_of_memory();
        let between_replies = need == Need::Input && self.session.output.len() == 0;
        if !between_replies || self.session.owes_answers() {
            // An error cannot stand in the middle of a reply.
            return Poll::Ready(Err(io::ErrorKind::OutOfMemory.into()));
        }
        self.end_without_memory("out of memory reading request");
        Poll::Ready(Ok(()))
    }

    fn note_lack_of_memory(&self) {
        self.context.counters.read_buf_oom.add(1);
        self.shared.audit.refused(self.entry.address(), "slow clients use up the buffer memory");
    }

    /// Sends the reason to the client, if its protocol has a reply for it, and closes the
    /// connection.
    fn end_without_memory(&mut self, why: &str) {
        if let Some(reply_to) = self.reply_to_front() {
            reply_to.server_error(why, self.session.output.bytes());
        }
        self.drop_requests();
    }

    /// The way to send an error without having parsed the request; the binary protocol has none.
    fn reply_to_front(&self) -> Option<ReplyTo> {
        if self.context.client.resp.is_some() {
            return Some(ReplyTo::Resp(RespReply::default()));
        }
        let is_text = self.input.filled().first() != Some(&BINARY_REQUEST);
        is_text.then_some(ReplyTo::Text(TextReply { noreply: false, with_cas: false }))
    }

    /// Closes after the replies so far.
    fn drop_requests(&mut self) {
        self.session.abandon_request();
        self.session.output.account.set_waiting(false);
        self.input = InputBuffer::default();
        self.stall = None;
        (self.closing, self.hands_over) = (Closing::Now, false);
    }

    /// Waits until other clients have read their values, or were disconnected because they did not.
    async fn wait_for_memory(&mut self, len: usize) {
        let since = *self.short_since.get_or_insert_with(Instant::now);
        self.session.output.account.set_waiting(true);
        while !self.session.output.account.has_room(len) {
            if MEMORY_WITHIN <= since.elapsed() {
                self.note_lack_of_memory();
                return self.end_without_memory(NO_ROOM);
            }
            sleep(MEMORY_PAUSE).await;
        }
        self.session.output.account.set_waiting(false);
    }

    /// Bytes that this connection holds in buffers.
    fn held(&self) -> Buffers {
        Buffers { input: self.input.held(), output: self.session.output.held() }
    }

    /// Collects the outcomes of pending writes and does I/O; ready when `need` is met.
    ///
    /// Replies are sent as soon as they are known, together in one write, whatever `need` is. At
    /// most one buffer is read ahead, so that the socket exerts backpressure on a client that sends
    /// too fast.
    fn poll(&mut self, cx: &mut Context<'_>, need: Need) -> Poll<io::Result<()>> {
        self.poll_closing(cx);
        if need == Need::Input && self.may_hand_over() {
            return Poll::Ready(Ok(()));
        }
        let (owed, input_len) = (self.session.owed_count(), self.input.len());
        let answered = self.session.poll_answers(cx, &mut self.input);
        self.poll_holds(cx);
        if self.input.len() != input_len {
            // A broken chain has put its requests back.
            self.turn_owed = None;
            return Poll::Ready(Ok(()));
        }
        let is_turn_sent = need == Need::Input && self.turn.is_some();
        let turn_owed = self.turn_owed.or(is_turn_sent.then_some(owed));
        self.turn_owed = turn_owed.map(|it| it.saturating_sub(owed - self.session.owed_count()));
        // The backlog is read before its errors are sent, because the client may react to them with
        // a new request, which would pass for a part of the backlog.
        if need == Need::Input
            && self.session.deadlines.is_charged()
            && !self.is_ending()
            && self.poll_read(cx)?.is_ready()
        {
            return Poll::Ready(Ok(()));
        }
        let flushed = self.poll_flush(cx)?.is_ready();
        // Otherwise the input is read below, and executed.
        if !flushed && (need != Need::Input || self.session.output.must_be_read()) {
            self.poll_jam(cx);
        }
        if matches!(need, Need::Company | Need::Input) && flushed && self.turn_owed == Some(0) {
            self.end_turn();
        }
        let met = match need {
            Need::AnAnswer => answered,
            Need::AllAnswers => !self.session.owes_answers(),
            Need::Company => {
                self.read_ahead(cx);
                !self.session.owes_answers() || self.seen_len != self.input.len()
            }
            Need::Close => !self.session.owes_answers() && flushed,
            Need::Input if self.is_ending() => true,
            Need::Input if self.session.output.must_be_read() => false,
            Need::Input => return self.poll_input(cx, flushed),
            Need::Barrier
            | Need::Certs
            | Need::Endings
            | Need::Flush
            | Need::Memory(_)
            | Need::Page
            | Need::Room
            | Need::Stats
            | Need::Watch
            | Need::Yield => flushed,
        };
        if !met && matches!(need, Need::AllAnswers | Need::AnAnswer) {
            self.read_ahead(cx);
        }
        if met { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    fn poll_closing(&mut self, cx: &mut Context<'_>) {
        if let Closing::NotYet = self.closing
            && let Some(turn) = self.context.shared.take_turn_to_close()
        {
            self.closing = Closing::Waits(Box::pin(sleep_until(turn.into())));
            self.hands_over = self.context.is_movable
                && self.shared.successor.get().is_some()
                && self.session.watcher().is_none();
        }
        if let Closing::Waits(turn) = &mut self.closing
            && turn.as_mut().poll(cx).is_ready()
        {
            // The other half of `drain_timeout` is left for replies.
            let limit = Box::pin(sleep(self.context.shared.options.drain_timeout / 2));
            self.closing = Closing::Due { limit, quiet: None };
        }
        if let Closing::Due { limit, .. } = &mut self.closing
            && limit.as_mut().poll(cx).is_ready()
        {
            self.closing = Closing::Now;
        }
    }

    /// Reads input. Also ready at the idle timeout, and during a drain when all requests are
    /// answered and no byte has arrived for `QUIET`.
    fn poll_input(&mut self, cx: &mut Context<'_>, flushed: bool) -> Poll<io::Result<()>> {
        let read = self.poll_read(cx);
        let answered = flushed && !self.session.owes_answers() && self.input.len() == 0;
        if self.hands_over {
            return if read.is_pending() && self.may_hand_over() {
                Poll::Ready(Ok(()))
            } else {
                read
            };
        }
        if let Closing::Due { quiet, .. } = &mut self.closing {
            if read.is_ready() || !answered {
                *quiet = None;
                return read;
            }
            let quiet = quiet.get_or_insert_with(|| Box::pin(sleep(QUIET)));
            ready!(quiet.as_mut().poll(cx));
            self.closing = Closing::Now;
            return Poll::Ready(Ok(()));
        }
        if let Some(idle) = &mut self.idle
            && read.is_pending()
            && flushed
            && !self.session.owes_answers()
            && !self.session.has_holds()
        {
            let heard_at_ms = self.entry.asked_at_ms().max(self.read_at_ms);
            ready!(idle.poll(cx, heard_at_ms));
            self.context.counters.idle_kicks.add(1);
            self.closing = Closing::Now;
            return Poll::Ready(Ok(()));
        }
        read
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let output = &mut self.session.output;
        while output.len() != 0 {
            let stream = Pin::new(&mut self.stream);
            let len = ready!(match output.plain() {
                Some(plain) => stream.poll_write(cx, plain),
                None => stream.poll_write_vectored(cx, &output.slices()),
            })?;
            if len == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.context.counters.bytes_written.add(len as u64);
            self.moved_len += len as u64;
            output.sent(len);
            self.jam = None;
        }
        // TLS may hold back the last bytes. For a plain socket, this does nothing.
        Pin::new(&mut self.stream).poll_flush(cx)
    }
}

/// Seconds within which a client that holds memory must transfer a byte while memory is short.
const STILL_TICKS_MAX: u32 = 2;
/// Seconds that a request may wait for buffer memory: more than `STILL_TICKS_MAX`, so that the
/// stalled clients that hold the memory are closed first.
const WAITING_TICKS_MAX: u32 = 8;
/// The time that a reply may wait for memory.
const MEMORY_WITHIN: Duration = Duration::from_secs(8);
/// The pause between two checks for free memory.
const MEMORY_PAUSE: Duration = Duration::from_millis(10);
/// The first byte of a binary request.
const BINARY_REQUEST: u8 = 0x80;
/// The first bytes of a TLS handshake, which a client may send to a port without TLS.
const TLS_HANDSHAKE: &[u8] = &[0x16, 0x03];
/// The silence after which a draining connection closes: far longer than a busy client takes to
/// send its next request.
const QUIET: Duration = Duration::from_millis(2);
/// The time that a client has to close its side, after the node has closed its own.
const LINGER: Duration = Duration::from_millis(100);
