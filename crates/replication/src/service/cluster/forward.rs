//! The call `Forward`: a leader serves it, and a follower passes it on for an agent that cannot reach
//! the leader.
//!
//! An agent takes this detour if the follower still follows the leader 300 ms after the agent has
//! lost it. A node takes no detour, because its copy would fall behind anyway.

use std::sync::Arc;

use futures_util::future::join;
use futures_util::{FutureExt, StreamExt};
use http::HeaderValue;
use tokio::sync::SemaphorePermit;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use transport::forward::message::Reply;
use transport::forward::stream::{LeadersEnd, Sender};
use transport::pb;
use transport::peer::call::Messages;
use transport::peer::channels::{CalledBy, write_clock, write_versions};
use transport::peer::exchange::Connection;
use transport::peer::frames::framed;
use transport::peer::member::Peer;
use transport::peer::own_call::{Outbound, OwnCall};
use transport::peer::stream::Caller;

use super::{ClusterService, is_agent};

type Requests = Request<Messages<pb::ForwardRequest>>;

impl ClusterService {
    /// Starts the one task on the raft thread that reads, proposes and replies.
    pub(crate) fn forward(&self, mut call: OwnCall, len_max: usize) {
        if call.move_to(&self.runtime).is_err() {
            return;
        }
        let service = self.clone();
        let serve = async move {
            let (requests, replies) = call.split(len_max);
            let (end, response) = match service.open_forward(requests).await {
                Ok(opened) => opened,
                Err(refusal) => return replies.refuse(refusal).await,
            };
            let response = response.map(|all| all.then(|reply| service.outbound(reply)));
            let replying = replies.send(Ok(response));
            join(service.lead.clone().serve(end), replying).await;
        };
        self.runtime.spawn(serve.boxed());
    }

    /// A reply with megabytes of items is encoded on another thread.
    async fn outbound(&self, reply: Reply) -> Result<Outbound<pb::ForwardReply>, Status> {
        let (len, offload) = (reply.item_bytes(), &self.lead.replica.offload);
        if len == 0 {
            return Ok(Outbound::Message(reply.into()));
        }
        // The items are copied into the message, and the message into its frame.
        let frame = offload.run_for_clients(2 * len, || framed(&pb::ForwardReply::from(reply)));
        frame.await.map(Outbound::Framed).map_err(|error| Status::internal(error.to_string()))
    }

    async fn open_forward(
        &self,
        request: Requests,
    ) -> Result<(LeadersEnd, Response<ReceiverStream<Reply>>), Status> {
        self.check_member(&request)?;
        if is_agent(&request) && self.facts.is_stale() {
            return Err(Status::unavailable("this cluster may have been written off"));
        }
        let CalledBy(id) = CalledBy::of(&request)?;
        let is_restricted = request.extensions().get::<Caller>().is_some_and(Caller::is_restricted)
            || request.metadata().contains_key(RESTRICTED);
        let sender = Sender { id, finds_outcomes: !is_agent(&request), is_restricted };
        let (mut end, replies) = LeadersEnd::of_peer(request.into_inner(), sender);
        let replica = Arc::clone(&self.lead.replica);
        // Batches state their deadline in cluster time, which a starting cluster has yet to settle.
        let now = timeout(replica.channels.patience, replica.clock.when_known()).await;
        let now = now.map_err(|_| Status::unavailable("it waits for a quorum"))?;
        end.requests = end.requests.inspect(move |_| replica.leading.quiet.end()).boxed();
        let mut response = Response::new(replies);
        write_versions(response.metadata_mut());
        write_clock(response.metadata_mut(), now);
        Ok((end, response))
    }

    /// Passes the bytes of an agent's stream on, unchanged. So the leader admits its batches by the
    /// same rules, with the agent's own numbers and deadlines.
    pub(crate) async fn relay(&self, call: OwnCall, leader: &Peer) {
        match self.open_relay(&call, leader).await {
            Ok((connection, _permit)) => call.relay(connection).await,
            Err(refusal) => call.refuse(refusal).await,
        }
    }

    async fn open_relay(
        &self,
        call: &OwnCall,
        leader: &Peer,
    ) -> Result<(Connection, SemaphorePermit<'_>), Status> {
        let followers = self.members.replica.view().members().count().saturating_sub(1);
        // Each follower has an equal share of the limit.
        let permit = self.relays.try_acquire_many(u32::try_from(followers).unwrap_or(u32::MAX));
        let permit = permit.map_err(|_| Status::resource_exhausted("too many relayed streams"))?;
        // The leader sees this node's certificate, which has more rights than an agent's.
        let is_restricted = call.extensions.get::<Caller>().is_some_and(Caller::is_restricted);
        let mut metadata = call.metadata.clone();
        if is_restricted {
            metadata.insert(RESTRICTED, HeaderValue::from_static("1"));
        }
        let channels = self.facts.outside();
        let dial = channels.dial_to(&leader.member);
        // This handshake waits among those of the agents, and must not be wasted either.
        let connection =
            Connection::open(dial, &metadata, channels.timing.overloaded_call()).await?;
        Ok((connection, permit))
    }
}

/// With this header, a caller asks for no more rights than an agent has.
const RESTRICTED: &str = "raftcached-restricted";

/// The streams that all followers together pass on. With TLS, they count against the leader's limit
/// for connections of nodes, of which they may take half.
pub(crate) const RELAYS_MAX: usize = 1024;
