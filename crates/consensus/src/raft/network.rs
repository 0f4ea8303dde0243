//! openraft's calls to a peer, over persistent streams.
//!
//! openraft waits for a call without a limit, so heartbeats, votes and transfers have their
//! deadlines here. A snapshot starts over as soon as a heartbeat shows that the receiver has restarted.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use canary::Canary;
use engine::UnixMillis;
use futures_util::{Stream, StreamExt, stream};
use openraft::EntryPayload;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendError, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::{AnyError, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::Channel;
use transport::env::world::Offload;
use transport::pb;
use transport::peer::channels::{Channels, Envelope, Traffic};
use transport::peer::dial::Dial;
use transport::peer::exchange::Exchange;
use transport::peer::member::{InvalidMessage, Member, ReplicaId};

use crate::raft::append_stream::AppendStream;
use crate::raft::catch_up::Floor;
use crate::raft::confirmations::Message;
use crate::raft::convert;
use crate::raft::disk_space::DiskSpace;
use crate::raft::heartbeats::Heartbeats;
use crate::raft::leading::Leading;
use crate::raft::lease::Lease;
use crate::raft::patience::Patience;
use crate::raft::peers::{Event, Peers};
use crate::raft::probe::{self, Search};
use crate::raft::snapshots;
use crate::raft::storage::log::ReplicaLog;
use crate::raft::types::{
    AppendAnswer, AppendRequest, Snapshot, SnapshotData, TypeConfig, Vote, log_index,
};
use crate::raft::vitals::Vitals;
use crate::time::clock::ClusterClock;

pub(super) type RpcError = RPCError<TypeConfig>;
pub(super) type AppendResult = Result<AppendAnswer, RpcError>;

/// Makes a [`Link`] for each of openraft's purposes.
#[derive(Clone)]
pub struct Network {
    pub(super) channels: Arc<Channels>,
    pub(super) clock: Arc<ClusterClock>,
    pub(super) offload: Offload,
    pub(super) log: ReplicaLog,
    pub(super) peers: Arc<Peers>,
    pub(super) leading: Arc<Leading>,
    pub(super) patience: Arc<Patience>,
    pub(super) vitals: Arc<Vitals>,
    pub(super) disk_space: Arc<DiskSpace>,
}

impl Network {
    /// The network of a replica that knows no peer yet. See [`Replica`](super::replica::Replica) for
    /// the parts.
    pub fn new(
        channels: Arc<Channels>,
        clock: Arc<ClusterClock>,
        offload: Offload,
        log: ReplicaLog,
        lease: Lease,
    ) -> Self {
        let (timing, (peers, disk_space)) = (channels.timing, Default::default());
        let leading = Arc::new(Leading::new(lease, &peers, timing));
        let patience = Arc::new(Patience::new(timing.heartbeat, timing.lease));
        let vitals = Arc::new(Vitals::new(timing.noticeable()));
        Self { channels, clock, offload, log, peers, leading, patience, vitals, disk_space }
    }

    fn link(&self, target: ReplicaId, member: &Member, purpose: Purpose) -> Link {
        let (network, member) = (self.clone(), member.clone());
        Link { network, target, member, purpose, heartbeats: None, search: None }
    }

    /// Notes a reply of the follower `from` to the message `answered`, and converts it for openraft.
    pub(super) fn hear(
        &self,
        reply: pb::AppendReply,
        answered: Option<Message>,
        from: ReplicaId,
    ) -> AppendResult {
        let (is_short, clock, boots) = (reply.short_of_space, UnixMillis(reply.clock), reply.boots);
        let lease = Duration::from_millis(reply.lease_ms.into());
        let result = convert::append_result_from(reply).map_err(invalid)?;
        // A follower whose log does not match yet has accepted the leader all the same.
        if !matches!(result, Err(AppendError::HigherVote(_)))
            && let Some(answered) = answered
        {
            self.peers.edit(from, |record| {
                record.reach.note(Event::Accepted, Instant::now());
                (record.is_short, record.boots) = (Some(is_short), boots);
            });
            let ahead = self.clock.hear_follower(clock, answered.sent_at, &self.channels.timing);
            if let Some(ahead) = ahead {
                tracing::warn!(?ahead, "this node's clock was ahead: adopting a follower's time");
            }
            self.leading.confirmations.confirm(from, answered, lease);
        }
        Ok(result)
    }

    /// Resolves when a process of `follower` answers that has not answered before. A connection to
    /// its predecessor may not break for a minute, if the machine has lost power.
    async fn restarted(&self, follower: ReplicaId) {
        let boots = || self.peers.edit(follower, |record| record.boots);
        let before = boots();
        while boots() == before {
            self.leading.confirmations.changed().await;
        }
    }

    /// Converts an append for the wire, and adds what the leader tells its followers.
    pub(super) fn message(&self, request: AppendRequest) -> pb::AppendRequest {
        let changes_members = request
            .entries
            .iter()
            .any(|entry| matches!(entry.payload, EntryPayload::Membership(_)));
        let removed = if changes_members { self.peers.removals() } else { Vec::new() };
        let next = self.leading.quiet.interval().unwrap_or(self.channels.timing.heartbeat);
        pb::AppendRequest {
            removed,
            catch_up: self.leading.catch_ups.is_under_way(),
            clock: self.clock.for_peers().0,
            doubts_clock: self.clock.is_doubted(&self.channels.timing),
            closed: self.disk_space.is_closed(),
            common: self.peers.common(),
            durable: self.log.durable(),
            next_ms: u32::try_from(next.as_millis()).unwrap_or(u32::MAX),
            ..convert::append_to(request)
        }
    }

    /// Notes that `message` leaves, so that a follower may soon apply what it commits.
    pub(super) fn announce(&self, message: &pb::AppendRequest) {
        // openraft counts from 0.
        self.leading.announce(message.commit.map_or(0, |commit| commit.index + 1));
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: ReplicaId, member: &Member) -> Link {
        self.link(target, member, Purpose::Replication)
    }

    async fn new_heartbeat_client(&mut self, target: ReplicaId, member: &Member) -> Link {
        self.link(target, member, Purpose::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: ReplicaId, member: &Member) -> Link {
        self.link(target, member, Purpose::Snapshot)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Replication,
    Heartbeat,
    Snapshot,
}

/// One of openraft's clients of one peer.
pub struct Link {
    network: Network,
    target: ReplicaId,
    /// The peer's addresses at the time when openraft created this link.
    member: Member,
    purpose: Purpose,
    /// The stream that stays open between heartbeats.
    heartbeats: Option<Heartbeats>,
    /// `None` before the first request.
    search: Option<Search>,
}

impl Link {
    fn envelope(&self) -> Envelope {
        self.network.channels.identity.envelope(self.target)
    }

    /// The peer with its newest addresses.
    fn peer(&self) -> Member {
        self.network.peers.find(self.target).unwrap_or_else(|| self.member.clone())
    }

    fn channel(&self, traffic: Traffic) -> Result<Channel, Unreachable<TypeConfig>> {
        self.network.channels.channel_to(&self.peer(), traffic).map_err(unreachable)
    }

    /// Opens a stream that lasts as long as openraft replicates on it.
    async fn replicate<S>(
        &mut self,
        mut input: S,
    ) -> Result<BoxStream<'static, AppendResult>, RpcError>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        let Some(first) = input.next().await else {
            return Ok(Box::pin(stream::empty()));
        };
        if let Some(answer) = self.probe(&first).await {
            return Ok(Box::pin(stream::iter([Ok(answer)])));
        }
        let (channels, throttle) =
            (&self.network.channels, self.network.leading.catch_ups.throttle(self.target));
        let dial = Dial { throttle: Some(throttle), ..channels.dial_to(&self.peer()) };
        let patience = channels.patience;
        let connect = Exchange::open(&pb::APPEND, dial, self.envelope(), patience, patience);
        let open = AppendStream::open(self.network.clone(), self.target, first, input, connect);
        Ok(Box::pin(stream::unfold(Some(open.await?), AppendStream::next)))
    }

    /// The answer to `request`, if its entries need not be sent.
    async fn probe(&mut self, request: &AppendRequest) -> Option<AppendAnswer> {
        let (network, envelope) = (&self.network, self.envelope());
        // Questions share the connection of heartbeats. If that is stuck, they must not delay each
        // new connection.
        let lately = network.channels.timing.late();
        let works = self.search.is_none() || network.peers.get(self.target).answered_within(lately);
        let channel = self.channel(Traffic::Urgent).ok().filter(|_| works);
        let ask =
            |last| async move { probe::ask(request, last, network, channel?, envelope).await };
        self.search.get_or_insert_default().answer(request, ask).await
    }

    /// Sends one heartbeat on the persistent stream.
    async fn heartbeat(&mut self, request: AppendRequest) -> AppendResult {
        let timing = self.network.channels.timing;
        let mut heartbeats = match self.heartbeats.take() {
            Some(heartbeats) => heartbeats,
            // Opening may take as long as a pre-vote, so whoever could be elected can also lead.
            None => within(timing.late(), self.open_heartbeats()).await??,
        };
        let exchange = heartbeats.exchange(request, &self.network, self.target);
        let result = within(timing.heartbeat, exchange).await;
        // The stream is kept for the next heartbeat unless the exchange fails.
        if !matches!(result, Ok(Err(_))) {
            self.heartbeats = Some(heartbeats);
        }
        result?
    }

    async fn open_heartbeats(&self) -> Result<Heartbeats, RpcError> {
        let (requests, outbound) = mpsc::channel(HEARTBEATS_MAX);
        // A commit index counts as announced only when the connection takes its message, because
        // this node has usually applied the entries by then.
        let network = self.network.clone();
        let outbound = ReceiverStream::new(outbound).inspect(move |it| network.announce(it));
        let request = self.envelope().wrap(outbound);
        let replies =
            pb::APPEND.open(self.channel(Traffic::Urgent)?, request).await.map_err(refused)?;
        Ok(Heartbeats::new(requests, replies.into_inner()))
    }
}

impl RaftNetworkV2<TypeConfig> for Link {
    type SnapshotData = SnapshotData;

    async fn append_entries(&mut self, request: AppendRequest, _option: RPCOption) -> AppendResult {
        self.heartbeat(request).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendResult>, RpcError>>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if self.purpose != Purpose::Heartbeat {
                let replies: BoxStream<'s, _> = self.replicate(input).await?;
                return Ok(replies);
            }
            let Some(request) = input.next().await else {
                let nothing: BoxStream<'s, _> = Box::pin(stream::empty());
                return Ok(nothing);
            };
            let result = self.heartbeat(request).await?;
            let one: BoxStream<'s, _> = Box::pin(stream::iter([Ok(result)]));
            Ok(one)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        // The voter answers when its vote is durable.
        let timing = self.network.channels.timing;
        let is_hasty = Canary::VoteNotWaitedFor.is_planted();
        let limit = if is_hasty { timing.election_timeout_min } else { timing.vote() };
        self.network.patience.note_ballot();
        let request = convert::vote_request_to(&request, self.network.clock.for_peers());
        let request = self.envelope().wrap(request);
        let channel = self.channel(Traffic::Urgent)?;
        let reply = within(limit, pb::VOTE.ask(channel, request)).await?.map_err(refused)?;
        self.network.clock.hear_voter(UnixMillis(reply.clock));
        convert::vote_reply_from(reply).map_err(invalid)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let limit = self.network.channels.timing.late();
        self.network.patience.note_ballot();
        let request = self
            .envelope()
            .wrap(convert::vote_request_to(&request, self.network.clock.for_peers()));
        let channel = self.channel(Traffic::Urgent)?;
        let reply = within(limit, pb::PRE_VOTE.ask(channel, request)).await?.map_err(refused)?;
        convert::vote_reply_from(reply).map_err(invalid)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let header = convert::snapshot_header_to(&vote, &snapshot.meta);
        let index = snapshot.meta.last_log_id.map_or(0, |id| log_index(&id).0);
        self.network.peers.edit(self.target, |record| record.snapshot_index = index);
        let SnapshotData::Frozen(frozen) = snapshot.snapshot else {
            return Err(unreachable(NotFrozen).into());
        };
        let (catch_ups, (bytes, limit)) = (&self.network.leading.catch_ups, frozen.memory());
        let channel =
            self.network.channels.bulk_channel_to(&self.peer(), catch_ups.throttle(self.target));
        let channel = channel.map_err(unreachable)?;
        let catch_up = catch_ups.begin(self.target, Floor::of_snapshot(bytes, limit));
        let offload = self.network.offload.clone();
        let request = self.envelope().wrap(snapshots::parts(header, *frozen, offload));
        let send = pb::INSTALL_SNAPSHOT.ask_with(channel, request);
        let cancelled = std::pin::pin!(cancel);
        let reply = tokio::select! {
            reply = send => reply.map_err(unreachable)?,
            closed = cancelled => return Err(closed.into()),
            () = self.network.restarted(self.target) => return Err(unreachable(Closed).into()),
        };
        let vote = convert::vote_from(reply.vote).map_err(unreachable)?;
        catch_up.await_log();
        Ok(SnapshotResponse::new(vote))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        // The successor answers when its log is durable.
        let limit = self.network.channels.timing.late();
        let request = convert::transfer_to(&request, self.network.clock.for_peers());
        let slow = self.network.vitals.was_slow();
        let request = self.envelope().wrap(pb::TransferLeaderRequest { slow, ..request });
        let channel = self.channel(Traffic::Urgent)?;
        let reply =
            within(limit, pb::TRANSFER_LEADER.ask(channel, request)).await?.map_err(refused)?;
        if !reply.refused.is_empty() {
            tracing::warn!(
                target = self.target,
                why = reply.refused,
                "transfer of leadership refused"
            );
        }
        Ok(Ok(()))
    }
}

/// Gives `call` up after `limit`.
async fn within<T>(limit: Duration, call: impl Future<Output = T>) -> Result<T, RpcError> {
    timeout(limit, call).await.map_err(|late| unreachable(late).into())
}

pub(super) fn unreachable(error: impl std::error::Error + 'static) -> Unreachable<TypeConfig> {
    Unreachable::new(&AnyError::new(&error))
}

pub(super) fn refused(status: Status) -> RpcError {
    RpcError::Unreachable(unreachable(status))
}

fn invalid(error: InvalidMessage) -> RpcError {
    RpcError::Unreachable(unreachable(error))
}

/// The stream has ended.
#[derive(Debug, thiserror::Error)]
#[error("the peer closed the stream")]
pub(super) struct Closed;

/// The leader purges entries that the follower has yet to get.
#[derive(Debug, thiserror::Error)]
#[error("the leader is purging log entries that this follower still needs")]
pub(super) struct Outrun;

/// The snapshot to send is not frozen. `get_current_snapshot` never gives openraft such a snapshot.
#[derive(Debug, thiserror::Error)]
#[error("snapshot has no data to send")]
struct NotFrozen;

/// Room for one current heartbeat, and for abandoned heartbeats that are still unanswered.
const HEARTBEATS_MAX: usize = 64;
