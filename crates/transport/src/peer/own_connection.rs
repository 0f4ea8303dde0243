//! A gRPC call on a connection of its own, without HTTP/2.
//!
//! The calls that last as long as a leader does carry thousands of small messages a second. HTTP/2
//! costs more than raft for each of them: it has tasks of its own on both sides, windows, and
//! pings. Here the task that waits for replies also sends the requests, and services do not see the
//! difference.
//!
//! ```text
//!   caller ── path and metadata ──▶ gate ──▶ service
//!          ◀──── metadata ─────────          (HTTP/2, if the peer does not know this)
//!          ──── messages ──────────▶
//!          ◀─── messages, a sign of life every second, and at the end trailers
//! ```
//!
//! Messages are framed as in gRPC: one flag byte and four bytes of length. The top bit of the flag
//! byte marks metadata, as in gRPC-Web. The first byte of HTTP/2 lacks that bit, so both protocols
//! share a port.
//!
//! While a long message arrives, the callee sends signs of progress. Older callers take them for
//! signs of life.

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Uri};
use http_body::{Body as _, Frame};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::{Instant, Interval, interval, timeout};
use tonic::Status;
use tonic::body::Body;
use tonic::transport::Channel;
use tower_service::Service;

use crate::env::flow::{PROGRESS_EVERY, Progress};
use crate::peer::dial::Dial;
use crate::peer::stream::PeerStream;

/// Makes calls to one peer. Only bidirectional streaming methods work, because the callee must
/// answer before the first message.
#[derive(Clone)]
pub struct OwnConnection {
    /// Makes the connection of each call.
    pub dial: Dial,
    /// How long a connection may take to open.
    pub patience: Duration,
    /// The fallback for peers of an earlier version.
    pub http2: Channel,
    /// Noted while a long message of the call arrives, at either end.
    pub progress: Arc<Progress>,
}

impl OwnConnection {
    async fn answer(mut self, request: Request<Body>) -> Result<Response<Body>, Status> {
        let mut metadata = request.headers().clone();
        let path = HeaderValue::from_str(request.uri().path());
        metadata.insert(PATH, path.map_err(|error| Status::internal(error.to_string()))?);
        let begun = timeout(self.patience, self.begin(&metadata)).await;
        match begun.map_err(|_| Status::unavailable("no connection in time"))? {
            Ok(Some((metadata, replies))) => {
                let (_, requests) = request.into_parts();
                let silence_max = SIGN_OF_LIFE_EVERY + self.patience.max(SIGN_OF_LIFE_EVERY);
                let replies = Replies::new(replies, requests, silence_max, self.progress);
                let mut response = Response::new(Body::new(replies));
                *response.headers_mut() = metadata;
                Ok(response)
            }
            Ok(None) => {
                let channel = &mut self.http2;
                let answered = async {
                    poll_fn(|context| channel.poll_ready(context)).await?;
                    channel.call(request).await
                };
                answered.await.map_err(|error| Status::from_error(error.into()))
            }
            Err(error) => Err(Status::unavailable(error.to_string())),
        }
    }

    /// Connects, and announces the call. `None`: the peer does not know such calls.
    async fn begin(
        &self,
        metadata: &HeaderMap,
    ) -> io::Result<Option<(HeaderMap, Incoming<PeerStream>)>> {
        let mut stream = self.dial.clone().connect().await?;
        stream.write_all(&write_metadata(metadata)).await?;
        stream.flush().await?;
        let mut incoming = Incoming::new(stream);
        match incoming.metadata().await {
            Ok(metadata) => Ok(Some((metadata, incoming))),
            Err(error) if suggests_http2_only(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Whether `error` suggests a server that speaks only HTTP/2. Such a server hangs up, sometimes
/// after a last frame.
fn suggests_http2_only(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionReset, InvalidData, UnexpectedEof};
    matches!(error.kind(), ConnectionReset | InvalidData | UnexpectedEof)
}

impl Service<Request<Body>> for OwnConnection {
    type Response = Response<Body>;
    type Error = Status;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Status>> + Send>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(self.clone().answer(request))
    }
}

/// The replies to a call. The task that waits for them also sends the requests.
struct Replies {
    incoming: Incoming<PeerStream>,
    requests: Requests,
    unsent: Bytes,
    heard: Instant,
    /// A link that drops packets is given up after this time.
    silence_max: Duration,
    watch: Interval,
    progress: Arc<Progress>,
}

/// The caller's side of a call.
enum Requests {
    Open(Body),
    Ending,
    Ended,
}

impl Replies {
    fn new(
        incoming: Incoming<PeerStream>,
        requests: Body,
        silence_max: Duration,
        progress: Arc<Progress>,
    ) -> Self {
        Self {
            progress,
            incoming,
            requests: Requests::Open(requests),
            unsent: Bytes::new(),
            heard: Instant::now(),
            silence_max,
            watch: interval(SIGN_OF_LIFE_EVERY),
        }
    }

    /// Sends pending requests until the connection would block.
    fn poll_send(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let mut stream = Pin::new(&mut self.incoming.stream);
        loop {
            while !self.unsent.is_empty() {
                match stream.as_mut().poll_write(context, &self.unsent)? {
                    Poll::Ready(0) => return Err(io::ErrorKind::WriteZero.into()),
                    Poll::Ready(len) => self.unsent.advance(len),
                    Poll::Pending => return Ok(()),
                }
            }
            // The encoder can reuse its buffer only if no part of the buffer is still shared.
            self.unsent = Bytes::new();
            let requests = match &mut self.requests {
                Requests::Open(requests) => requests,
                Requests::Ending => {
                    if stream.poll_shutdown(context)?.is_ready() {
                        self.requests = Requests::Ended;
                    }
                    return Ok(());
                }
                Requests::Ended => return Ok(()),
            };
            // The task that hands in a request waits for its reply next, so it need not be woken.
            // When the task has used up its tokio budget, the read that follows reschedules it.
            match Pin::new(requests).poll_frame(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(Some(frame)) => {
                    let frame = frame.map_err(io::Error::other)?;
                    self.unsent = frame.into_data().unwrap_or_default();
                }
                Poll::Ready(None) => self.requests = Requests::Ending,
                Poll::Pending => {
                    // TLS may hold bytes back; they leave when the connection takes them.
                    let _ = stream.poll_flush(context)?;
                    return Ok(());
                }
            }
        }
    }

    /// Fails when the peer has been silent for too long.
    fn poll_alive(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        while self.watch.poll_tick(context).is_ready() {
            if self.silence_max <= self.heard.elapsed() {
                return Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    "the peer sends no keep-alive",
                ));
            }
        }
        Ok(())
    }
}

impl http_body::Body for Replies {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, io::Error>>> {
        self.poll_send(context)?;
        loop {
            let Poll::Ready(part) = self.incoming.poll_chunk(context)? else {
                self.poll_alive(context)?;
                return Poll::Pending;
            };
            self.heard = Instant::now();
            match part {
                Some(Chunk::Messages(bytes)) => {
                    if self.incoming.message_left != 0 {
                        self.progress.note();
                    }
                    return Poll::Ready(Some(Ok(Frame::data(bytes))));
                }
                Some(Chunk::Progress) => self.progress.note(),
                Some(Chunk::Metadata(sign)) if sign.is_empty() => {}
                Some(Chunk::Metadata(trailers)) => {
                    return Poll::Ready(Some(Ok(Frame::trailers(trailers))));
                }
                None => return Poll::Ready(None),
            }
        }
    }
}

/// Whether `stream` begins with a call, and not with HTTP/2.
pub fn begins(stream: &PeerStream) -> bool {
    stream.first().is_some_and(|first| first & METADATA != 0)
}

/// Answers the one call of a connection with `service`.
pub async fn serve<S>(stream: PeerStream, mut service: S) -> io::Result<()>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    let caller = stream.caller();
    let (reader, mut writer) = tokio::io::split(stream);
    let mut incoming = Incoming::new(reader);
    let metadata = timeout(METADATA_WITHIN, incoming.metadata()).await??;
    let path = metadata.get(PATH).ok_or(io::ErrorKind::InvalidData)?;
    let path = Uri::try_from(path.as_bytes()).map_err(invalid)?;
    let (signs, mut signs_of_progress) = mpsc::channel(1);
    let mut request = Request::new(Body::new(Arriving { incoming, signs, sign_at: None }));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = path;
    *request.headers_mut() = metadata;
    request.extensions_mut().insert(caller);

    let Ok(response) = service.call(request).await;
    let (head, mut replies) = response.into_parts();
    writer.write_all(&write_metadata(&head.headers)).await?;
    writer.flush().await?;
    let mut signs_of_life = interval(SIGN_OF_LIFE_EVERY);
    loop {
        let frame = tokio::select! {
            biased;
            frame = poll_fn(|context| Pin::new(&mut replies).poll_frame(context)) => frame,
            Some(()) = signs_of_progress.recv() => {
                Some(Ok(Frame::data(Bytes::from_static(&[PROGRESS, 0, 0, 0, 0]))))
            }
            _ = signs_of_life.tick() => Some(Ok(Frame::trailers(HeaderMap::new()))),
        };
        let Some(frame) = frame else { return writer.shutdown().await };
        match frame.map_err(io::Error::other)?.into_data() {
            Ok(messages) => writer.write_all(&messages).await?,
            Err(frame) => {
                let metadata = frame.into_trailers().unwrap_or_default();
                writer.write_all(&write_metadata(&metadata)).await?;
            }
        }
        writer.flush().await?;
    }
}

/// One direction of a call, parsed as it arrives.
struct Incoming<R> {
    stream: R,
    buffer: BytesMut,
    /// Bytes of a message that are still to come.
    message_left: usize,
}

enum Chunk {
    /// Messages with their prefixes, the last one perhaps in part.
    Messages(Bytes),
    /// Metadata; it is empty in a sign of life.
    Metadata(HeaderMap),
    /// A sign that the callee is receiving a long message.
    Progress,
}

impl<R: AsyncRead + Unpin> Incoming<R> {
    fn new(stream: R) -> Self {
        Self { stream, buffer: BytesMut::new(), message_left: 0 }
    }

    /// The metadata that must come first.
    async fn metadata(&mut self) -> io::Result<HeaderMap> {
        match poll_fn(|context| self.poll_chunk(context)).await? {
            Some(Chunk::Metadata(metadata)) => Ok(metadata),
            Some(Chunk::Messages(_) | Chunk::Progress) => Err(io::ErrorKind::InvalidData.into()),
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// The next part; none at the end.
    fn poll_chunk(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Option<Chunk>>> {
        loop {
            if let Some(part) = self.take()? {
                return Poll::Ready(Ok(Some(part)));
            }
            // Makes room to read the rest of a large message at once.
            self.buffer.reserve(self.message_left.clamp(READ_LEN, READ_LEN_MAX));
            let read = pin!(self.stream.read_buf(&mut self.buffer));
            if ready!(read.poll(context))? == 0 {
                let is_whole = self.buffer.is_empty() && self.message_left == 0;
                let end =
                    if is_whole { Ok(None) } else { Err(io::ErrorKind::UnexpectedEof.into()) };
                return Poll::Ready(end);
            }
        }
    }

    /// Takes the buffered message bytes, or else a complete block of metadata.
    fn take(&mut self) -> io::Result<Option<Chunk>> {
        let mut end = self.message_left.min(self.buffer.len());
        self.message_left -= end;
        while self.message_left == 0
            && let Some((kind, len)) = prefix(self.buffer.get(end..).unwrap_or_default())
            && kind & METADATA == 0
        {
            let here = (PREFIX_LEN + len).min(self.buffer.len() - end);
            self.message_left = PREFIX_LEN + len - here;
            end += here;
        }
        if 0 < end {
            return Ok(Some(Chunk::Messages(self.buffer.split_to(end).freeze())));
        }
        let Some((kind, len)) = prefix(&self.buffer) else { return Ok(None) };
        if METADATA_LEN_MAX < len {
            return Err(io::ErrorKind::InvalidData.into());
        }
        if self.buffer.len() < PREFIX_LEN + len {
            return Ok(None);
        }
        self.buffer.advance(PREFIX_LEN);
        let metadata = read_metadata(&self.buffer.split_to(len))?;
        Ok(Some(if kind == PROGRESS { Chunk::Progress } else { Chunk::Metadata(metadata) }))
    }
}

/// The requests of a call, at the callee.
struct Arriving<R> {
    incoming: Incoming<R>,
    signs: mpsc::Sender<()>,
    /// When the next sign of progress is due; `None` between messages.
    sign_at: Option<Instant>,
}

impl<R> Arriving<R> {
    fn report_progress(&mut self) {
        if self.incoming.message_left == 0 {
            self.sign_at = None;
            return;
        }
        let now = Instant::now();
        if self.sign_at.take_if(|due| *due <= now).is_some() {
            // A sign that has not left yet says the same.
            let _ = self.signs.try_send(());
        }
        self.sign_at.get_or_insert(now + PROGRESS_EVERY);
    }
}

impl<R: AsyncRead + Unpin> http_body::Body for Arriving<R> {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, io::Error>>> {
        let chunk = ready!(self.incoming.poll_chunk(context))?;
        self.report_progress();
        match chunk {
            Some(Chunk::Messages(bytes)) => Poll::Ready(Some(Ok(Frame::data(bytes)))),
            // A caller sends metadata only at the start of its call.
            Some(Chunk::Metadata(_) | Chunk::Progress) => {
                Poll::Ready(Some(Err(io::ErrorKind::InvalidData.into())))
            }
            None => Poll::Ready(None),
        }
    }
}

/// Parses the flag byte and the length that precede a message or metadata.
fn prefix(bytes: &[u8]) -> Option<(u8, usize)> {
    let [kind, len @ ..] = bytes.first_chunk::<PREFIX_LEN>()?;
    Some((*kind, u32::from_be_bytes(*len) as usize))
}

fn write_metadata(metadata: &HeaderMap) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_slice(&[METADATA, 0, 0, 0, 0]);
    for (name, value) in metadata {
        bytes.put_slice(name.as_str().as_bytes());
        bytes.put_u8(b':');
        bytes.put_slice(value.as_bytes());
        bytes.put_u8(b'\n');
    }
    let len = u32::try_from(bytes.len() - PREFIX_LEN).unwrap_or(u32::MAX);
    if let Some(place) = bytes.get_mut(1..PREFIX_LEN) {
        place.copy_from_slice(&len.to_be_bytes());
    }
    bytes.freeze()
}

fn read_metadata(bytes: &[u8]) -> io::Result<HeaderMap> {
    let mut metadata = HeaderMap::new();
    for line in bytes.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
        let colon = line.iter().position(|byte| *byte == b':').ok_or(io::ErrorKind::InvalidData)?;
        let (name, value) = line.split_at(colon);
        let name = HeaderName::from_bytes(name).map_err(invalid)?;
        metadata.append(
            name,
            HeaderValue::from_bytes(value.get(1..).unwrap_or_default()).map_err(invalid)?,
        );
    }
    Ok(metadata)
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// The bit of the flag byte that marks metadata.
const METADATA: u8 = 0x80;
const PROGRESS: u8 = METADATA | 1;
const PREFIX_LEN: usize = 5;
const PATH: HeaderName = HeaderName::from_static("raftcached-path");
/// Room for an envelope, or for the reason of a refusal.
const METADATA_LEN_MAX: usize = 8 * 1024;
const READ_LEN: usize = 16 * 1024;
const READ_LEN_MAX: usize = 512 * 1024;

const SIGN_OF_LIFE_EVERY: Duration = Duration::from_millis(1000);
const METADATA_WITHIN: Duration = Duration::from_millis(2000);

#[cfg(test)]
mod tests {
    use super::*;

    fn metadata(name: &'static str, value: &str) -> HeaderMap {
        HeaderMap::from_iter([(HeaderName::from_static(name), value.parse().unwrap())])
    }

    /// All parts of `bytes`, which arrive in two pieces: metadata, and messages put together.
    async fn parts(bytes: &[u8], cut: usize) -> io::Result<(Vec<HeaderMap>, Vec<u8>)> {
        let (first, second) = bytes.split_at(cut);
        let mut incoming = Incoming::new(AsyncReadExt::chain(first, second));
        let (mut headers, mut messages) = (Vec::new(), Vec::new());
        while let Some(part) = poll_fn(|context| incoming.poll_chunk(context)).await? {
            match part {
                Chunk::Messages(bytes) => messages.extend(bytes),
                Chunk::Metadata(metadata) => headers.push(metadata),
                Chunk::Progress => panic!("no sign of progress was sent"),
            }
        }
        Ok((headers, messages))
    }

    #[tokio::test]
    async fn it_does_not_matter_where_bytes_are_cut() {
        let messages = [&[0, 0, 0, 0, 3, 1, 2, 3][..], &[0; 5], &[1, 0, 0, 0, 1, 0x80]].concat();
        let head = metadata("raftcached-path", "/a:b");
        let last = metadata("grpc-status", "0");
        let sign = HeaderMap::new();
        let [head_bytes, sign_bytes, last_bytes] = [&head, &sign, &last].map(write_metadata);
        let whole = [&head_bytes[..], &messages, &sign_bytes, &messages, &last_bytes].concat();
        for cut in 0..=whole.len() {
            let (headers, have) = parts(&whole, cut).await.unwrap();
            assert_eq!(headers, [head.clone(), sign.clone(), last.clone()], "cut at {cut}");
            assert_eq!(have, messages.repeat(2), "cut at {cut}");
        }
    }

    #[tokio::test]
    async fn what_is_no_call_is_an_error() {
        let kind = |error: io::Error| error.kind();
        let too_long = [&[METADATA, 0, 1, 0, 0][..], &[b'a'; 70_000]].concat();
        let cases: &[(&str, &[u8], io::ErrorKind)] = &[
            ("half a message", &[0, 0, 0, 0, 9, 1], io::ErrorKind::UnexpectedEof),
            ("half a prefix", &[0, 0], io::ErrorKind::UnexpectedEof),
            ("half of the metadata", &[METADATA, 0, 0, 0, 9, b'a'], io::ErrorKind::UnexpectedEof),
            ("no colon", &[METADATA, 0, 0, 0, 1, b'a'], io::ErrorKind::InvalidData),
            ("no name", &[METADATA, 0, 0, 0, 2, b':', b'a'], io::ErrorKind::InvalidData),
            ("metadata without end", &too_long, io::ErrorKind::InvalidData),
        ];
        for (what, bytes, want) in cases {
            assert_eq!(parts(bytes, 1).await.map_err(kind), Err(*want), "{what}");
        }
    }
}
