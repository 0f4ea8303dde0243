//! The callee's end of a call that has a connection of its own (`frames`).

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use http::header::CONTENT_TYPE;
use http::{Extensions, HeaderMap, HeaderValue};
use prost::Message;
use tokio::io::{AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use crate::env::flow::PROGRESS_EVERY;
use crate::peer::call::Messages;
use crate::peer::exchange::Connection;
use crate::peer::frames::{Frame, METADATA, PATH, Reader, SIGN_OF_LIFE_EVERY, Writer, invalid};
use crate::peer::stream::PeerStream;

/// A call of which only the metadata has been read.
pub struct OwnCall {
    /// The gRPC path of the method.
    pub path: String,
    /// The caller's metadata.
    pub metadata: HeaderMap,
    /// What the callee knows of the caller, as in a request of HTTP/2.
    pub extensions: Extensions,
    stream: PeerStream,
    reader: Reader,
}

/// A reply on its way out.
pub enum Outbound<R> {
    /// Encoded when it leaves.
    Message(R),
    /// The result of [`framed`](super::frames::framed).
    Framed(Vec<u8>),
}

/// The way back to the caller.
pub struct Replies {
    stream: WriteHalf<PeerStream>,
    /// Asks for a sign of progress.
    signs: mpsc::Receiver<()>,
}

/// The caller's messages, not decoded yet.
pub(super) struct Requests {
    stream: ReadHalf<PeerStream>,
    reader: Reader,
    signs: mpsc::Sender<()>,
    /// When the next sign of progress is due; `None` between messages.
    sign_at: Option<Instant>,
}

impl OwnCall {
    /// Whether `stream` begins with such a call, and not with HTTP/2.
    pub fn begins(stream: &PeerStream) -> bool {
        stream.first().is_some_and(|first| first & METADATA != 0)
    }

    /// Reads the metadata. `None` if it names no call, or does not come in time.
    pub async fn accept(mut stream: PeerStream) -> Option<Self> {
        let mut reader = Reader::new(0);
        let metadata = timeout(METADATA_WITHIN, reader.metadata(&mut stream)).await.ok()?.ok()?;
        let path = metadata.get(PATH)?.to_str().ok()?.to_owned();
        let mut extensions = Extensions::new();
        extensions.insert(stream.caller());
        Some(Self { path, metadata, extensions, stream, reader })
    }

    /// Registers the connection with the runtime of `handle`, so that no other thread is woken for
    /// its messages.
    ///
    /// # Errors
    ///
    /// If that runtime has ended.
    pub fn move_to(&mut self, handle: &Handle) -> io::Result<()> {
        self.stream.move_to(handle)
    }

    /// Ends the call before its first message.
    pub async fn refuse(self, why: Status) {
        self.split::<()>(0).1.refuse(why).await;
    }

    /// The caller's messages, each no longer than `len_max`, and the way back.
    pub fn split<Q: Message + Default>(self, len_max: usize) -> (Request<Messages<Q>>, Replies) {
        let Self { metadata, extensions, stream, mut reader, .. } = self;
        reader.len_max = len_max;
        let ((stream, back), (sign, signs)) = (tokio::io::split(stream), mpsc::channel(1));
        let requests = Messages::own(Requests { stream, reader, signs: sign, sign_at: None });
        let request =
            Request::from_parts(MetadataMap::from_headers(metadata), extensions, requests);
        (request, Replies { stream: back, signs })
    }

    /// Passes all bytes between the caller and `callee`, until either end is closed.
    pub async fn relay(self, callee: Connection) {
        let pass =
            async |mut first: Writer, read: &[u8], from: ReadHalf<_>, mut to: WriteHalf<_>| {
                poll_fn(|context| first.poll_flush(&mut to, context)).await?;
                let mut bytes = tokio::io::AsyncReadExt::chain(read, from);
                tokio::io::copy(&mut bytes, &mut to).await
            };
        let mut answer = Writer::default();
        answer.put_metadata(&callee.metadata);
        let (from_caller, to_caller) = tokio::io::split::<PeerStream>(self.stream);
        let (from_callee, to_callee) = tokio::io::split::<PeerStream>(callee.stream);
        // A failure of either connection closes the other, which tells its end.
        tokio::select! {
            biased;
            _ = pass(answer, &callee.reader.buffer, from_callee, to_caller) => {}
            _ = pass(Writer::default(), &self.reader.buffer, from_caller, to_callee) => {}
        }
    }
}

impl Replies {
    /// Ends the call before its first reply.
    pub async fn refuse(self, why: Status) {
        self.send_all::<(), stream::Empty<_>>(Err(why)).await;
    }

    /// As [`Replies::send`], for replies that are encoded when they leave.
    pub async fn send_all<R: Message, S: Stream<Item = Result<R, Status>>>(
        self,
        response: Result<Response<S>, Status>,
    ) {
        let outbound = |all: S| all.map(|reply| reply.map(Outbound::Message));
        self.send(response.map(|response| response.map(outbound))).await;
    }

    /// Sends a refusal, or the metadata and all replies of `response`. Ends early if the connection
    /// fails.
    pub async fn send<R: Message, S: Stream<Item = Result<Outbound<R>, Status>>>(
        mut self,
        response: Result<Response<S>, Status>,
    ) {
        let mut writer = Writer::default();
        let last = match response {
            Ok(response) => {
                let (metadata, replies, _) = response.into_parts();
                let mut metadata = metadata.into_headers();
                metadata.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
                writer.put_metadata(&metadata);
                let Ok(last) = self.pump(&mut writer, replies).await else { return };
                last
            }
            Err(refusal) => refusal,
        };
        writer.put_metadata(last.into_http::<()>().headers());
        if poll_fn(|context| writer.poll_flush(&mut self.stream, context)).await.is_ok() {
            // The caller may have gone.
            let _ = self.stream.shutdown().await;
        }
    }

    /// Sends replies and signs, and returns the status at the end of the replies.
    async fn pump<R: Message>(
        &mut self,
        writer: &mut Writer,
        replies: impl Stream<Item = Result<Outbound<R>, Status>>,
    ) -> io::Result<Status> {
        let (mut replies, mut ticks) = (pin!(replies), interval(SIGN_OF_LIFE_EVERY));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        poll_fn(|context| {
            let mut has_more = true;
            loop {
                ready!(writer.poll_flush(&mut self.stream, context))?;
                if !has_more {
                    return Poll::Pending;
                }
                while has_more && writer.has_room() {
                    match replies.as_mut().poll_next(context) {
                        Poll::Ready(Some(Ok(Outbound::Message(reply)))) => writer.put(&reply),
                        Poll::Ready(Some(Ok(Outbound::Framed(frame)))) => writer.put_framed(frame),
                        Poll::Ready(Some(Err(status))) => return Poll::Ready(Ok(status)),
                        Poll::Ready(None) => return Poll::Ready(Ok(Status::ok(""))),
                        Poll::Pending => has_more = false,
                    }
                }
                while let Poll::Ready(Some(())) = self.signs.poll_recv(context) {
                    writer.put_progress();
                }
                while ticks.poll_tick(context).is_ready() {
                    if writer.is_empty() {
                        writer.put_metadata(&HeaderMap::new());
                    }
                }
            }
        })
        .await
    }
}

impl Requests {
    pub(super) fn poll_next(
        &mut self,
        context: &mut Context<'_>,
        arrives: &impl Fn(),
    ) -> Poll<Result<Option<Bytes>, Status>> {
        loop {
            match ready!(self.reader.poll_frame(&mut self.stream, context))? {
                Some(Frame::Message(body)) => {
                    self.sign_at = None;
                    return Poll::Ready(Ok(Some(body)));
                }
                Some(Frame::Partial) => {
                    arrives();
                    self.report_progress();
                }
                Some(Frame::Metadata(_) | Frame::Progress) => {
                    return Poll::Ready(Err(invalid("metadata after the start of a call")));
                }
                None => return Poll::Ready(Ok(None)),
            }
        }
    }

    fn report_progress(&mut self) {
        let now = Instant::now();
        if self.sign_at.take_if(|due| *due <= now).is_some() {
            // A sign that has not left yet says the same.
            let _ = self.signs.try_send(());
        }
        self.sign_at.get_or_insert(now + PROGRESS_EVERY);
    }
}

const METADATA_WITHIN: Duration = Duration::from_secs(2);
