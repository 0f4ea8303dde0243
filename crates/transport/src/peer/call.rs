//! The calls of `proto/peer.proto`, for the caller and for the callee: `pb` has a constant for
//! each.
//!
//! For tonic, all calls carry the same messages: bytes. So tonic's generic code is compiled once,
//! not for each call.

use std::future::poll_fn;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, Stream, StreamExt, TryFutureExt, stream};
use http::uri::PathAndQuery;
use prost::Message;
use tonic::body::Body;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::server::{StreamingService, UnaryService};
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use crate::peer::own_call::Requests;

/// A call with requests `Q` and replies `R`.
pub struct Call<Q, R> {
    /// The gRPC path: `/package.Service/Method`.
    pub path: &'static str,
    messages: PhantomData<fn(Q) -> R>,
}

impl<Q: Message + Default + 'static, R: Message + Default + 'static> Call<Q, R> {
    /// The call at `path`.
    pub const fn new(path: &'static str) -> Self {
        Self { path, messages: PhantomData }
    }

    /// Sends one request and returns its reply.
    pub async fn ask(&self, peer: Channel, request: Request<Q>) -> Result<R, Status> {
        self.ask_with(peer, request.map(|request| stream::iter([request]))).await
    }

    /// Sends requests and returns the one reply to all of them.
    pub async fn ask_with(
        &self,
        peer: Channel,
        requests: Request<impl Stream<Item = Q> + Send + 'static>,
    ) -> Result<R, Status> {
        decode(ask(peer, self.path, requests.map(encoded)).await?.into_inner())
    }

    /// Sends requests, and returns the replies as they come.
    pub async fn open(
        &self,
        peer: Channel,
        requests: Request<impl Stream<Item = Q> + Send + 'static>,
    ) -> Result<Response<Messages<R>>, Status> {
        Ok(open(peer, self.path, requests.map(encoded)).await?.map(Messages::new))
    }

    /// Replies to the one message of a request, if it is no longer than `len_max`.
    pub async fn reply<A>(
        &self,
        request: http::Request<Body>,
        len_max: usize,
        reply: impl Fn(Request<Q>) -> A + Send + Sync,
    ) -> http::Response<Body>
    where
        A: Future<Output = Result<R, Status>> + Send,
    {
        let reply = |request: Request<Bytes>| {
            let (metadata, extensions, message) = request.into_parts();
            let message = decode(message);
            let reply = &reply;
            async move {
                let reply = reply(Request::from_parts(metadata, extensions, message?)).await?;
                Ok(Response::new(Outgoing::new(reply)))
            }
            .boxed()
        };
        Answer(&reply).serve(request, len_max).await
    }

    /// Replies to many messages of a request, each no longer than `len_max`.
    pub async fn reply_to_all<A, S>(
        &self,
        request: http::Request<Body>,
        len_max: usize,
        reply: impl Fn(Request<Messages<Q>>) -> A + Send + Sync,
    ) -> http::Response<Body>
    where
        A: Future<Output = Result<Response<S>, Status>> + Send,
        S: Stream<Item = Result<R, Status>> + Send + 'static,
    {
        let reply = |requests: Request<Streaming<Bytes>>| {
            let replies = reply(requests.map(Messages::new));
            let encoded = |replies: S| replies.map(|reply| reply.map(Outgoing::new)).boxed();
            replies.map_ok(move |replies| replies.map(encoded)).boxed()
        };
        AnswerAll(&reply).serve(request, len_max).await
    }
}

fn ask(peer: Channel, path: &'static str, requests: Outgoings) -> Replying<'static, Bytes> {
    let path = PathAndQuery::from_static(path);
    Box::pin(async { ready(peer).await?.client_streaming(requests, path, AsBytes).await })
}

fn open(
    peer: Channel,
    path: &'static str,
    requests: Outgoings,
) -> Replying<'static, Streaming<Bytes>> {
    let path = PathAndQuery::from_static(path);
    Box::pin(async {
        let mut client = ready(peer).await?.max_decoding_message_size(usize::MAX);
        client.streaming(requests, path, AsBytes).await
    })
}

type Outgoings = Request<BoxStream<'static, Outgoing>>;

async fn ready(peer: Channel) -> Result<tonic::client::Grpc<Channel>, Status> {
    let mut client = tonic::client::Grpc::new(peer);
    client.ready().await.map_err(|error| Status::from_error(error.into()))?;
    Ok(client)
}

fn server(len_max: usize) -> tonic::server::Grpc<AsBytes> {
    tonic::server::Grpc::new(AsBytes).max_decoding_message_size(len_max)
}

fn encoded<M: Message + 'static>(
    messages: impl Stream<Item = M> + Send + 'static,
) -> BoxStream<'static, Outgoing> {
    messages.map(Outgoing::new).boxed()
}

pub(super) fn decode<M: Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(|error| Status::internal(error.to_string()))
}

/// The messages that the other side of a call sends.
pub struct Messages<M> {
    received: Received,
    kind: PhantomData<fn() -> M>,
}

enum Received {
    Http2(Box<Streaming<Bytes>>),
    Own(Requests),
}

impl<M: Message + Default> Messages<M> {
    fn new(received: Streaming<Bytes>) -> Self {
        Self { received: Received::Http2(Box::new(received)), kind: PhantomData }
    }

    pub(super) fn own(requests: Requests) -> Self {
        Self { received: Received::Own(requests), kind: PhantomData }
    }

    /// The next message; none at the end.
    pub async fn message(&mut self) -> Result<Option<M>, Status> {
        self.next().await.transpose()
    }

    /// As [`Messages::message`]. On a connection of its own, calls `arrives` for each part of a long
    /// message.
    pub async fn message_with(&mut self, arrives: impl Fn()) -> Result<Option<M>, Status> {
        poll_fn(|context| self.poll_message(context, &arrives)).await.transpose()
    }

    fn poll_message(
        &mut self,
        context: &mut Context<'_>,
        arrives: &impl Fn(),
    ) -> Poll<Option<Result<M, Status>>> {
        let message = match &mut self.received {
            Received::Http2(messages) => ready!(messages.poll_next_unpin(context)),
            Received::Own(requests) => ready!(requests.poll_next(context, arrives)).transpose(),
        };
        Poll::Ready(message.map(|message| message.and_then(decode)))
    }
}

impl<M: Message + Default> Stream for Messages<M> {
    type Item = Result<M, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_message(context, &|| ())
    }
}

/// A message to be sent, which encodes itself.
struct Outgoing(Box<Encode>);

type Encode = dyn Fn(&mut EncodeBuf<'_>) -> Result<(), prost::EncodeError> + Send + Sync;

impl Outgoing {
    fn new(message: impl Message + 'static) -> Self {
        Self(Box::new(move |buffer| {
            buffer.reserve(message.encoded_len());
            message.encode(buffer)
        }))
    }
}

/// A codec that passes bytes through. Caller and callee decode the messages themselves.
struct AsBytes;

impl Codec for AsBytes {
    type Encode = Outgoing;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for AsBytes {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, message: Outgoing, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        (message.0)(buffer).map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for AsBytes {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// A function that replies to one message, as tonic calls it.
struct Answer<'a>(&'a (dyn Fn(Request<Bytes>) -> Replying<'a, Outgoing> + Send + Sync));

type Replying<'a, R> = BoxFuture<'a, Result<Response<R>, Status>>;

impl<'a> Answer<'a> {
    fn serve(self, request: http::Request<Body>, len_max: usize) -> Responding<'a> {
        Box::pin(async move { server(len_max).unary(self, request).await })
    }
}

type Responding<'a> = BoxFuture<'a, http::Response<Body>>;

impl<'a> UnaryService<Bytes> for Answer<'a> {
    type Response = Outgoing;
    type Future = Replying<'a, Outgoing>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        (self.0)(request)
    }
}

/// A function that replies to a stream of messages, as tonic calls it.
struct AnswerAll<'a>(
    &'a (dyn Fn(Request<Streaming<Bytes>>) -> Replying<'a, Replies> + Send + Sync),
);

type Replies = BoxStream<'static, Result<Outgoing, Status>>;

impl<'a> AnswerAll<'a> {
    fn serve(self, request: http::Request<Body>, len_max: usize) -> Responding<'a> {
        Box::pin(async move { server(len_max).streaming(self, request).await })
    }
}

impl<'a> StreamingService<Bytes> for AnswerAll<'a> {
    type Response = Outgoing;
    type ResponseStream = Replies;
    type Future = Replying<'a, Replies>;

    fn call(&mut self, requests: Request<Streaming<Bytes>>) -> Self::Future {
        (self.0)(requests)
    }
}
