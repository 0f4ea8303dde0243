//! The caller's end of a call that has a connection of its own (`frames`).

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use http::header::{CONTENT_TYPE, TE};
use http::{HeaderMap, HeaderValue};
use prost::Message;
use tokio::io::AsyncWrite;
use tokio::time::{Instant, Sleep, sleep_until, timeout};
use tonic::{Code, Status};

use crate::peer::call::{Call, decode};
use crate::peer::channels::Envelope;
use crate::peer::dial::Dial;
use crate::peer::frames::{Frame, PATH, Reader, SIGN_OF_LIFE_EVERY, Writer, broken};
use crate::peer::stream::PeerStream;

/// Sends requests `Q` and receives replies `R`. Requests leave while the exchange is polled.
pub struct Exchange<Q, R> {
    connection: Connection,
    /// Requests that are not encoded yet. The caller limits their number.
    unsent: VecDeque<Q>,
    sending: Sending,
    watch: Watch,
    replies: PhantomData<fn() -> R>,
}

/// A connection on which the callee has answered the caller's metadata.
pub struct Connection {
    pub(super) stream: PeerStream,
    pub(super) reader: Reader,
    writer: Writer,
    /// The callee's metadata.
    pub metadata: HeaderMap,
}

#[derive(PartialEq, Eq)]
enum Sending {
    Open,
    Ending,
    Ended,
}

/// A reply to the caller, or a sign of progress.
#[derive(Debug)]
pub enum Heard<R> {
    /// The next reply.
    Reply(R),
    /// Bytes of a long message have arrived, at either end.
    Progress,
}

impl Connection {
    /// Connects, and sends `metadata`, which names the call.
    ///
    /// # Errors
    ///
    /// If the callee refuses the call, or has not answered within `patience`.
    pub async fn open(
        dial: Dial,
        metadata: &HeaderMap,
        patience: Duration,
    ) -> Result<Self, Status> {
        let open = async {
            let mut stream = dial.connect().await.map_err(broken)?;
            let (mut reader, mut writer) = (Reader::new(usize::MAX), Writer::default());
            writer.put_metadata(metadata);
            poll_fn(|context| writer.poll_flush(&mut stream, context)).await.map_err(broken)?;
            let metadata = reader.metadata(&mut stream).await?;
            let refusal = Status::from_header_map(&metadata);
            refusal.map_or(Ok(Self { stream, reader, writer, metadata }), Err)
        };
        timeout(patience, open).await.map_err(|_| broken(io::ErrorKind::TimedOut.into()))?
    }
}

impl<Q: Message, R: Message + Default> Exchange<Q, R> {
    /// Begins `call` on a new connection. It must be open within `open_limit`, and breaks when two
    /// keep-alives are later than `patience`.
    ///
    /// # Errors
    ///
    /// As [`Connection::open`].
    pub async fn open(
        call: &Call<Q, R>,
        dial: Dial,
        envelope: Envelope,
        open_limit: Duration,
        patience: Duration,
    ) -> Result<Self, Status> {
        let mut metadata = envelope.wrap(()).into_parts().0.into_headers();
        metadata.insert(TE, HeaderValue::from_static("trailers"));
        metadata.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        metadata.insert(PATH, HeaderValue::from_static(call.path));
        let connection = Connection::open(dial, &metadata, open_limit).await?;
        Ok(Self {
            connection,
            unsent: VecDeque::new(),
            sending: Sending::Open,
            watch: Watch::new(patience),
            replies: PhantomData,
        })
    }

    /// The callee's metadata.
    pub fn metadata(&self) -> &HeaderMap {
        &self.connection.metadata
    }

    /// Queues a request.
    pub fn send(&mut self, request: Q) {
        self.unsent.push_back(request);
    }

    /// Tells the callee after the queued requests that no more will come.
    pub fn finish(&mut self) {
        if self.sending == Sending::Open {
            self.sending = Sending::Ending;
        }
    }

    /// Sends the queued requests.
    pub fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        let Connection { stream, writer, .. } = &mut self.connection;
        while !(self.unsent.is_empty() && writer.is_flushed()) {
            while writer.has_room()
                && let Some(request) = self.unsent.pop_front()
            {
                writer.put(&request);
            }
            ready!(writer.poll_flush(stream, context)).map_err(broken)?;
        }
        if self.sending == Sending::Ending {
            ready!(Pin::new(stream).poll_shutdown(context)).map_err(broken)?;
            self.sending = Sending::Ended;
        }
        Poll::Ready(Ok(()))
    }

    /// Sends the queued requests, and returns what comes next; `None` at the end of the call.
    pub fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Option<Heard<R>>, Status>> {
        let _ = self.poll_send(context)?;
        let Connection { stream, reader, .. } = &mut self.connection;
        while let Poll::Ready(frame) = reader.poll_frame(stream, context)? {
            self.watch.hear();
            let heard = match frame {
                Some(Frame::Message(body)) => Some(Heard::Reply(decode(body)?)),
                Some(Frame::Progress | Frame::Partial) => Some(Heard::Progress),
                Some(Frame::Metadata(sign)) if sign.is_empty() => {
                    // A timer that is only postponed would still wake the thread of an idle stream.
                    self.watch = Watch::new(self.watch.patience);
                    continue;
                }
                Some(Frame::Metadata(last)) => match Status::from_header_map(&last) {
                    Some(status) if status.code() != Code::Ok => return Poll::Ready(Err(status)),
                    Some(_) | None => None,
                },
                None => None,
            };
            return Poll::Ready(Ok(heard));
        }
        ready!(self.watch.poll_silence(context));
        Poll::Ready(Err(Status::unavailable("the peer sends no keep-alive")))
    }

    /// The next reply; `None` at the end of the call. Cancel safe.
    ///
    /// # Errors
    ///
    /// The callee's error, or that of the connection.
    pub async fn reply(&mut self) -> Result<Option<R>, Status> {
        loop {
            match poll_fn(|context| self.poll_next(context)).await? {
                Some(Heard::Progress) => {}
                Some(Heard::Reply(reply)) => return Ok(Some(reply)),
                None => return Ok(None),
            }
        }
    }
}

/// Notices a callee that has fallen silent.
struct Watch {
    patience: Duration,
    /// When the next keep-alive is late; `None` once it is.
    late_at: Option<Instant>,
    timer: Pin<Box<Sleep>>,
}

impl Watch {
    fn new(patience: Duration) -> Self {
        let late_at = Instant::now() + SIGN_OF_LIFE_EVERY + patience;
        Self { patience, late_at: Some(late_at), timer: Box::pin(sleep_until(late_at)) }
    }

    fn hear(&mut self) {
        self.late_at = Some(Instant::now() + SIGN_OF_LIFE_EVERY + self.patience);
    }

    fn poll_silence(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.timer.as_mut().poll(context));
            let (Some(late_at), now) = (self.late_at, Instant::now()) else {
                return Poll::Ready(());
            };
            // The last period counts from now, so that a pause of this process is not held against
            // the callee.
            self.late_at = (now < late_at).then_some(late_at);
            self.timer.as_mut().reset(self.late_at.unwrap_or(now + SIGN_OF_LIFE_EVERY));
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn silence_counts_from_the_last_frame_and_not_during_a_pause() {
        for (pause_ms, want_ms) in [(0, 2300), (60_000, 1000)] {
            let mut watch = Watch::new(Duration::from_millis(300));
            let early = Duration::from_millis(2200);
            timeout(early, poll_fn(|context| watch.poll_silence(context))).await.unwrap_err();
            watch.hear();
            advance(Duration::from_millis(pause_ms)).await;
            let resumed = Instant::now();
            poll_fn(|context| watch.poll_silence(context)).await;
            assert_eq!(resumed.elapsed().as_millis(), want_ms);
        }
    }
}
