//! The frames of a call that has a connection of its own.
//!
//! The calls that last as long as a leader does carry thousands of small messages a second. HTTP/2
//! costs more than raft for each of them: it has tasks of its own on both sides, windows, and pings.
//!
//! ```text
//!   caller ── metadata with the path ──▶ callee
//!          ◀──── metadata ─────────────
//!          ──── messages ──────────────▶
//!          ◀─── messages, a sign of life every second, and at the end metadata
//! ```
//!
//! A frame begins as in gRPC, with a flag byte and four bytes of length. The top bit of the flag
//! byte marks metadata, as in gRPC-Web. The first byte of HTTP/2 lacks that bit, so both protocols
//! share a port.
//!
//! While a long message arrives, the callee sends signs of progress.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue};
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tonic::Status;

/// A received frame, or a part of one.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    Message(Bytes),
    /// Empty in a sign of life.
    Metadata(HeaderMap),
    /// The other end is receiving a long message.
    Progress,
    /// More bytes of a message that is not complete yet.
    Partial,
}

/// Parses one direction of a call.
pub(crate) struct Reader {
    pub(super) buffer: BytesMut,
    /// The size of the largest message.
    pub(super) len_max: usize,
    burst: Burst,
}

impl Reader {
    pub(crate) fn new(len_max: usize) -> Self {
        Self { buffer: BytesMut::new(), len_max, burst: Burst::default() }
    }

    /// The next frame; `None` at the end of the stream.
    pub(crate) fn poll_frame(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<Result<Option<Frame>, Status>> {
        let mut has_read = false;
        loop {
            let (kind, missing) = self.next_frame()?;
            if missing == 0 {
                return Poll::Ready(self.take(kind).map(Some));
            }
            if has_read && kind & METADATA == 0 && PREFIX_LEN <= self.buffer.len() {
                return Poll::Ready(Ok(Some(Frame::Partial)));
            }
            ready!(self.burst.poll_room(context));
            // Asking for more than a long message lacks would copy it, just before its end.
            self.buffer.reserve(missing.max(READ_LEN.saturating_sub(self.buffer.len())));
            let mut room = (&mut self.buffer).limit(BURST_LEN);
            let read = pin!(stream.read_buf(&mut room)).poll(context);
            if ready!(self.burst.count(read)).map_err(broken)? == 0 {
                let cut = || broken(io::ErrorKind::UnexpectedEof.into());
                return Poll::Ready(if self.buffer.is_empty() { Ok(None) } else { Err(cut()) });
            }
            has_read = true;
        }
    }

    /// The metadata with which each direction begins.
    pub(crate) async fn metadata(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
    ) -> Result<HeaderMap, Status> {
        match std::future::poll_fn(|context| self.poll_frame(stream, context)).await? {
            Some(Frame::Metadata(metadata)) => Ok(metadata),
            Some(Frame::Message(_) | Frame::Progress | Frame::Partial) => {
                Err(invalid("the peer does not speak raftcached's protocol"))
            }
            None => Err(Status::unavailable("the peer has closed the connection")),
        }
    }

    /// The flag byte of the next frame, and the bytes that it lacks at least.
    fn next_frame(&self) -> Result<(u8, usize), Status> {
        let Some([kind, len @ ..]) = self.buffer.first_chunk::<PREFIX_LEN>() else {
            return Ok((0, PREFIX_LEN - self.buffer.len()));
        };
        let len = u32::from_be_bytes(*len) as usize;
        let len_max = if kind & METADATA == 0 { self.len_max } else { METADATA_LEN_MAX };
        if len_max < len {
            return Err(Status::out_of_range(format!("a frame of {len} bytes exceeds {len_max}")));
        }
        Ok((*kind, (PREFIX_LEN + len).saturating_sub(self.buffer.len())))
    }

    /// Removes the first frame, which is complete.
    fn take(&mut self, kind: u8) -> Result<Frame, Status> {
        self.buffer.advance(1);
        let len = self.buffer.get_u32() as usize;
        let body = self.buffer.split_to(len).freeze();
        if KEPT_LEN_MAX < len {
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        match kind {
            PROGRESS => Ok(Frame::Progress),
            METADATA.. => read_metadata(&body).map(Frame::Metadata),
            _ => Ok(Frame::Message(body)),
        }
    }
}

/// Frames that the connection has not taken yet.
#[derive(Default)]
pub(crate) struct Writer {
    buffer: Vec<u8>,
    /// The bytes of `buffer` that were written, or are skipped.
    written: usize,
    /// Whether TLS may hold bytes back.
    is_unflushed: bool,
    burst: Burst,
}

impl Writer {
    /// Whether another small message is worth the same system call.
    pub(crate) fn has_room(&self) -> bool {
        self.written == 0 && self.buffer.len() < GATHER_LEN
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    /// Whether the connection has taken all frames.
    #[inline]
    pub(crate) fn is_flushed(&self) -> bool {
        self.buffer.is_empty() && !self.is_unflushed
    }

    pub(crate) fn put(&mut self, message: &impl Message) {
        let len = message.encoded_len();
        if self.buffer.is_empty() && GATHER_LEN < len {
            self.buffer.resize(GAP_LEN, 0);
            self.written = GAP_LEN;
        }
        frame_into(message, len, &mut self.buffer);
    }

    /// Adds the result of [`framed`].
    pub(crate) fn put_framed(&mut self, mut frame: Vec<u8>) {
        if self.buffer.is_empty() {
            self.buffer = frame;
        } else {
            self.buffer.append(&mut frame);
        }
    }

    pub(crate) fn put_metadata(&mut self, metadata: &HeaderMap) {
        let lines = metadata.iter().flat_map(|(name, value)| {
            [name.as_str().as_bytes(), b":", value.as_bytes(), b"\n"].concat()
        });
        let lines: Vec<u8> = lines.collect();
        put_prefix(METADATA, lines.len(), &mut self.buffer);
        self.buffer.extend(lines);
    }

    pub(crate) fn put_progress(&mut self) {
        put_prefix(PROGRESS, 0, &mut self.buffer);
    }

    /// Writes all frames.
    pub(crate) fn poll_flush(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while let Some(rest) = self.buffer.get(self.written..).filter(|rest| !rest.is_empty()) {
            ready!(self.burst.poll_room(context));
            let part = rest.get(..BURST_LEN).unwrap_or(rest);
            match ready!(self.burst.count(Pin::new(&mut *stream).poll_write(context, part)))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                len => (self.written, self.is_unflushed) = (self.written + len, true),
            }
        }
        if self.is_unflushed {
            self.written = 0;
            self.buffer.clear();
            self.buffer.shrink_to(KEPT_LEN_MAX);
            ready!(Pin::new(stream).poll_flush(context))?;
            self.is_unflushed = false;
        }
        Poll::Ready(Ok(()))
    }
}

/// The bytes that a task has moved without a pause. The raft thread serves these connections, and
/// its heartbeats must not wait for megabytes.
#[derive(Default)]
struct Burst(usize);

impl Burst {
    fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.0 < BURST_LEN {
            return Poll::Ready(());
        }
        self.0 = 0;
        // Unlike a plain wake-up, this lets the runtime look at timers and sockets first.
        pin!(tokio::task::yield_now()).poll(context)
    }

    fn count(&mut self, moved: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        self.0 = if let Poll::Ready(Ok(len)) = moved { self.0 + len } else { 0 };
        moved
    }
}

/// The frame of a message. Another thread can make that of a large one.
pub fn framed(message: &impl Message) -> Vec<u8> {
    let mut frame = Vec::new();
    frame_into(message, message.encoded_len(), &mut frame);
    frame
}

fn frame_into(message: &impl Message, len: usize, buffer: &mut Vec<u8>) {
    buffer.reserve(PREFIX_LEN + len);
    put_prefix(0, len, buffer);
    // A vector always has room.
    let _ = message.encode(buffer);
}

fn put_prefix(kind: u8, len: usize, buffer: &mut Vec<u8>) {
    buffer.put_u8(kind);
    buffer.put_u32(u32::try_from(len).unwrap_or(u32::MAX));
}

fn read_metadata(bytes: &[u8]) -> Result<HeaderMap, Status> {
    let field = |line: &[u8]| {
        let (name, value) = line.split_at(line.iter().position(|byte| *byte == b':')?);
        Some((HeaderName::from_bytes(name).ok()?, HeaderValue::from_bytes(value.get(1..)?).ok()?))
    };
    let lines = bytes.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    lines.map(field).collect::<Option<_>>().ok_or_else(|| invalid("unreadable metadata"))
}

/// The failure of a connection, with its cause for [`why`](super::trouble::why).
pub(crate) fn broken(error: io::Error) -> Status {
    let mut status = Status::unavailable(error.to_string());
    status.set_source(std::sync::Arc::new(error));
    status
}

pub(crate) fn invalid(why: &'static str) -> Status {
    broken(io::Error::new(io::ErrorKind::InvalidData, why))
}

/// The bit of the flag byte that marks metadata.
pub(super) const METADATA: u8 = 0x80;
const PROGRESS: u8 = METADATA | 1;
const PREFIX_LEN: usize = 5;
pub(super) const PATH: HeaderName = HeaderName::from_static("raftcached-path");
pub(super) const SIGN_OF_LIFE_EVERY: Duration = Duration::from_secs(1);

/// Room for an envelope, or for the reason of a refusal.
const METADATA_LEN_MAX: usize = 8 * 1024;
const READ_LEN: usize = 16 * 1024;
const GATHER_LEN: usize = 32 * 1024;
/// Unused bytes before a long frame. TLS copies each record to five bytes after the start of a page,
/// which is several times slower on AMD Zen if the source is at the start of a page.
const GAP_LEN: usize = 256;
/// The limit for one burst, which takes less than a millisecond to copy and encrypt.
const BURST_LEN: usize = 256 * 1024;
/// A larger buffer is freed after use.
const KEPT_LEN_MAX: usize = 1024 * 1024;

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures_util::FutureExt;
    use tonic::Code;

    use super::*;
    use crate::pb;

    fn metadata(name: &'static str, value: &str) -> HeaderMap {
        HeaderMap::from_iter([(HeaderName::from_static(name), value.parse().unwrap())])
    }

    /// The complete frames of `bytes`, which arrive in two pieces.
    async fn frames(bytes: &[u8], cut: usize) -> Result<Vec<Frame>, Status> {
        let (first, second) = bytes.split_at(cut);
        let (mut stream, mut reader) = (AsyncReadExt::chain(first, second), Reader::new(100));
        let mut frames = Vec::new();
        while let Some(frame) = poll_fn(|context| reader.poll_frame(&mut stream, context)).await? {
            frames.extend((frame != Frame::Partial).then_some(frame));
        }
        Ok(frames)
    }

    #[tokio::test]
    async fn frames_have_the_bytes_of_all_releases_wherever_they_are_cut() {
        let (mut writer, mut written) = (Writer::default(), Vec::new());
        writer.put_metadata(&metadata("a", "/b:c"));
        writer.put(&pb::ListRequest { evictions: true, ..Default::default() });
        writer.put_progress();
        writer.put_framed(framed(&pb::ListRequest::default()));
        writer.put_metadata(&HeaderMap::new());
        poll_fn(|context| writer.poll_flush(&mut written, context)).await.unwrap();
        let want = b"\x80\0\0\0\x07a:/b:c\n\0\0\0\0\x02\x08\x01\x81\0\0\0\0\0\0\0\0\0\x80\0\0\0\0";
        assert_eq!(written, want);
        for cut in 0..=written.len() {
            let want = [
                Frame::Metadata(metadata("a", "/b:c")),
                Frame::Message(Bytes::from_static(&[8, 1])),
                Frame::Progress,
                Frame::Message(Bytes::new()),
                Frame::Metadata(HeaderMap::new()),
            ];
            assert_eq!(frames(&written, cut).await.unwrap(), want, "cut at {cut}");
        }
    }

    #[tokio::test]
    async fn what_is_no_frame_is_an_error() {
        let cases: &[(&str, &[u8], Code)] = &[
            ("half a message", &[0, 0, 0, 0, 9, 1], Code::Unavailable),
            ("half a prefix", &[0, 0], Code::Unavailable),
            ("half of the metadata", &[METADATA, 0, 0, 0, 9, b'a'], Code::Unavailable),
            ("no colon", &[METADATA, 0, 0, 0, 1, b'a'], Code::Unavailable),
            ("no name", &[METADATA, 0, 0, 0, 2, b':', b'a'], Code::Unavailable),
            ("long metadata", &[METADATA, 0, 1, 0, 0], Code::OutOfRange),
            ("a long message", &[0, 0, 0, 0, 101], Code::OutOfRange),
        ];
        for (what, bytes, want) in cases {
            assert_eq!(frames(bytes, 1).await.map_err(|it| it.code()), Err(*want), "{what}");
        }
    }

    #[tokio::test]
    async fn a_long_message_moves_in_bursts() {
        let message = pb::ListReply { page: vec![7; 4 * BURST_LEN].into() };
        let (mut writer, mut written) = (Writer::default(), Vec::new());
        writer.put(&message);
        let mut flush =
            || poll_fn(|context| writer.poll_flush(&mut written, context)).now_or_never();
        assert_eq!(std::iter::repeat_with(&mut flush).take_while(Option::is_none).count(), 4);

        let (mut stream, mut reader, mut pauses) = (&written[..], Reader::new(usize::MAX), 0);
        let body = loop {
            match poll_fn(|context| reader.poll_frame(&mut stream, context)).now_or_never() {
                None => pauses += 1,
                Some(Ok(Some(Frame::Message(body)))) => break body,
                Some(frame) => assert_eq!(frame.unwrap(), Some(Frame::Partial)),
            }
        };
        assert_eq!((pauses, pb::ListReply::decode(body).unwrap()), (3, message));
    }
}
