//! Peers in memory: one that answers as a test prescribes, and a leader behind a narrow link.

use std::convert::Infallible;
use std::future::{pending, ready};
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::io::DuplexStream;
use tonic::body::Body;
use tonic::transport::Server;
use tonic::{Request, Response, Status};
use transport::env::world::{Listen, Listener, Net, Wire};
use transport::pb;
use transport::peer::accept::PeerAcceptor;
use transport::peer::call::Messages;
use transport::peer::channels::Envelope;
use transport::peer::dial::Dial;
use transport::peer::exchange::Exchange;
use transport::peer::own_call::OwnCall;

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

/// The end of a narrow link, for one connection.
struct Narrow(Mutex<Option<DuplexStream>>);

impl Listen for Narrow {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, SocketAddr)>> {
        let Some(end) = self.0.lock().take() else { return pending().boxed() };
        ready(Ok((Wire::Other(Box::new(end)), ([0; 4], 0).into()))).boxed()
    }
}

impl Net for Narrow {
    fn connect(&self, _address: &str) -> BoxFuture<'static, io::Result<Wire>> {
        ready(Ok(Wire::Other(Box::new(self.0.lock().take().unwrap())))).boxed()
    }

    fn sent(&self) -> u64 {
        0
    }
}

/// An append stream of the replica `from` to `replica`, on a link that holds one kilobyte.
pub(super) async fn narrow_appends(
    replica: Arc<Replica>,
    from: ReplicaId,
) -> Exchange<pb::AppendRequest, pb::AppendReply> {
    let (near, far) = tokio::io::duplex(1024);
    let [near, far] = [near, far].map(|end| Narrow(Mutex::new(Some(end))));
    let (listener, openings) = (Listener::Other(Box::new(far)), tokio::sync::mpsc::channel(1).1);
    let (acceptor, mut accepted) =
        PeerAcceptor::new(listener, openings, None, Arc::default(), &replica.offload).unwrap();
    let dial = Dial { net: Arc::new(near), ..replica.channels.dial_to(&Member::default()) };
    tokio::spawn(acceptor.run());
    tokio::spawn(async move {
        let Ok(stream) = accepted.of_nodes.next().await.unwrap();
        let mut call = OwnCall::accept(stream).await.unwrap();
        call.extensions.insert(CalledBy(from));
        let (requests, replies) = call.split(usize::MAX);
        replies.send_all(RaftService { replica }.append(requests).await).await;
    });
    let envelope = Envelope { cluster: 1, from, to: 1 };
    Exchange::open(&pb::APPEND, dial, envelope, LONG, LONG).await.unwrap()
}
