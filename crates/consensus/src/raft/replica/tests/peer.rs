//! A peer in memory that answers as a test prescribes, and notes the calls that it gets.

use std::convert::Infallible;
use std::future::{pending, ready};
use std::io;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use tonic::body::Body;
use tonic::transport::Server;
use tonic::{Request, Response, Status};
use transport::env::world::{Net, Wire};
use transport::pb;
use transport::peer::call::Messages;

use super::*;
use crate::raft::convert;

/// Every address leads to this peer. It never stores an entry.
#[derive(Clone, Default)]
pub(super) struct FakePeer {
    /// Whether it grants votes and answers heartbeats. Otherwise it replies to no call.
    pub(super) follows: bool,
    pub(super) heartbeats: Arc<Mutex<usize>>,
    /// The calls that their caller has given up, and after what time.
    pub(super) abandoned: Arc<Mutex<Vec<(&'static str, Duration)>>>,
}

struct OpenCall(FakePeer, &'static str, Instant);

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.0.abandoned.lock().push((self.1, self.2.elapsed()));
    }
}

impl FakePeer {
    async fn answer(self, request: http::Request<Body>) -> http::Response<Body> {
        let path = request.uri().path();
        if path == pb::APPEND.path {
            let beat = |requests: Request<Messages<pb::AppendRequest>>| {
                let peer = self.clone();
                let replies = stream::unfold(requests.into_inner(), async |mut requests| {
                    requests.message().await.ok().flatten().map(|_| ((), requests))
                });
                let replies = replies.filter_map(move |()| {
                    *peer.heartbeats.lock() += 1;
                    let reply = convert::append_result_to(Ok(None), false, Timing::default().lease);
                    ready(peer.follows.then_some(Ok(reply)))
                });
                ready(Ok(Response::new(replies)))
            };
            return pb::APPEND.reply_to_all(request, usize::MAX, beat).await;
        }
        if path == pb::VOTE.path && self.follows {
            let grant = |request: Request<pb::VoteRequest>| {
                let vote = request.get_ref().vote;
                ready(Ok(pb::VoteReply { vote, granted: true, ..Default::default() }))
            };
            return pb::VOTE.reply(request, usize::MAX, grant).await;
        }
        let calls = [pb::VOTE.path, pb::PRE_VOTE.path, pb::TRANSFER_LEADER.path];
        let Some(call) = calls.into_iter().find(|call| *call == path) else {
            return Status::unimplemented(path).into_http();
        };
        let _open = OpenCall(self, call, Instant::now());
        pending().await
    }
}

impl tower_service::Service<http::Request<Body>> for FakePeer {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        self.clone().answer(request).map(Ok).boxed()
    }
}

impl Net for FakePeer {
    fn connect(&self, _address: &str) -> BoxFuture<'static, io::Result<Wire>> {
        let (near, far) = tokio::io::duplex(1 << 16);
        let incoming = stream::iter([Ok::<_, Infallible>(far)]);
        tokio::spawn(Server::builder().serve_with_incoming(self.clone(), incoming));
        ready(Ok(Wire::Other(Box::new(near)))).boxed()
    }

    fn sent(&self) -> u64 {
        0
    }
}
