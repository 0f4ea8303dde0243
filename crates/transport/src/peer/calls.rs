//! The calls of the service `Cluster` of `proto/peer.proto`, each with a timeout.
//!
//! A failure to connect, a refusal and silence are all a [`Status`]; silence is `DeadlineExceeded`.

use std::pin::pin;
use std::time::Duration;

use engine::STATE_VERSION;
use prost::Message;
use tokio::time::{Instant, timeout};
use tonic::{Code, Status};

use crate::pb;
use crate::peer::call::Call;
use crate::peer::channels::{BadAddress, Channels, Traffic, greeting};
use crate::peer::exchange::Exchange;
use crate::peer::member::{Member, Peer, ReplicaId};

impl Channels {
    /// Asks the node at `address` for its identity. With TLS and a `name`, only the node of that
    /// name is asked.
    pub async fn hello(&self, address: &str, name: Option<&str>) -> Result<pb::HelloReply, Status> {
        self.hello_within(self.timing.call(), address, name, None).await
    }

    /// As [`Channels::hello`], with the timeout `limit`. A replica that has just started sends its
    /// `past`.
    pub async fn hello_within(
        &self,
        limit: Duration,
        address: &str,
        name: Option<&str>,
        past: Option<pb::Past>,
    ) -> Result<pb::HelloReply, Status> {
        let channel = self.open(address, name, Traffic::Forward)?;
        let (name_here, id) = (self.identity.me().name, self.identity.id);
        let request = greeting(pb::HelloRequest { name: name_here, id, past });
        let reply = self.within(limit, pb::HELLO.ask(channel, request)).await;
        self.forget_silent(address, name, reply)
    }

    /// Whether the name server confirms `address` within `limit`: see
    /// [`Net::confirm`](crate::env::world::Net::confirm).
    pub async fn confirms(&self, address: &str, limit: Duration) -> bool {
        timeout(limit, self.net.confirm(address)).await.unwrap_or(false)
    }

    /// Tells the node at `request.peer` to join this node's cluster.
    pub async fn invite(
        &self,
        request: pb::InviteRequest,
        limit: Duration,
    ) -> Result<pb::InviteReply, Status> {
        let address = request.peer.clone();
        let channel = self.channel(&address, Traffic::Forward)?;
        let reply = self.within(limit, pb::INVITE.ask(channel, greeting(request))).await;
        self.forget_silent(&address, None, reply)
    }

    /// Asks the node at `address` to take this replica, described by `member`, into its cluster.
    /// `is_named` is as in [`pb::StatusReply::is_named`].
    pub async fn join(
        &self,
        address: &str,
        member: &Member,
        is_named: bool,
    ) -> Result<pb::JoinReply, Status> {
        let channel = self.channel(address, Traffic::Forward)?;
        let (id, member) = (self.identity.id, Some(member.into()));
        let request = pb::JoinRequest { id, member, state_version: STATE_VERSION.into(), is_named };
        self.within(self.timing.relayed_call(), pb::JOIN.ask(channel, greeting(request))).await
    }

    /// Asks `member` to form a new cluster together.
    pub async fn form(
        &self,
        member: &Member,
        request: pb::FormRequest,
    ) -> Result<pb::FormReply, Status> {
        let channel = self.channel_to(member, Traffic::Forward)?;
        self.within(self.timing.call(), pb::FORM.ask(channel, greeting(request))).await
    }

    /// Asks a voter for a step of a check; `None` is a ping.
    pub async fn check(
        &self,
        of: &Peer,
        what: Option<pb::check_request::What>,
        limit: Duration,
    ) -> Result<pb::CheckReply, Status> {
        // A leader that hears nothing cannot open a connection, but that of its heartbeats is open.
        let is_urgent = matches!(what, Some(pb::check_request::What::FallsSilent(_)));
        let traffic = if is_urgent { Traffic::Urgent } else { Traffic::Checks };
        let channel = self.channel_to(&of.member, traffic)?;
        let request = self.identity.envelope(of.id).wrap(pb::CheckRequest { what });
        self.within(limit, pb::CHECK.ask(channel, request)).await
    }

    /// Asks a member of this cluster for its status.
    pub async fn status(&self, of: &Peer) -> Result<pb::StatusReply, Status> {
        self.status_with(of, pb::StatusRequest::default()).await
    }

    /// As [`Channels::status`], for further parts of the status.
    pub async fn status_with(
        &self,
        of: &Peer,
        request: pb::StatusRequest,
    ) -> Result<pb::StatusReply, Status> {
        let channel = self.channel_to(&of.member, Traffic::Forward)?;
        let calls = 1 + u32::from(request.checks_links) + u32::from(request.relay_to != 0);
        let limit = self.timing.call() * calls + self.timing.probe() * u32::from(request.probes);
        let request = self.identity.envelope(of.id).wrap(request);
        self.within(limit, pb::STATUS.ask(channel, request)).await
    }

    /// Opens the connection for votes and heartbeats, by a call without an effect.
    pub async fn connect_for_votes(&self, to: &Peer) -> Result<(), Status> {
        let channel = self.channel_to(&to.member, Traffic::Urgent)?;
        let request = self.identity.envelope(to.id).wrap(pb::StatusRequest::default());
        self.within(self.timing.call(), pb::STATUS.ask(channel, request)).await.map(drop)
    }

    /// Asks the node at `address` for its status, without being in its cluster: for agents.
    pub async fn status_at(
        &self,
        address: &str,
        name: Option<&str>,
        request: pb::StatusRequest,
        limit: Duration,
    ) -> Result<pb::StatusReply, Status> {
        let channel = self.open(address, name, Traffic::Forward)?;
        let asked = pb::STATUS.ask(channel, greeting(request));
        self.forget_silent(address, name, self.within(limit, asked).await)
    }

    /// As [`Channels::status_at`], with one timeout on an open connection, which may be stuck in
    /// TCP's backoff, and a longer one on a new connection, which may wait for its handshake.
    pub async fn poll(
        &self,
        address: &str,
        name: Option<&str>,
        request: pb::StatusRequest,
        [if_open, if_new]: [Duration; 2],
    ) -> Result<pb::StatusReply, Status> {
        let (channel, began) = (self.open(address, name, Traffic::Forward)?, Instant::now());
        let mut asked = pin!(pb::STATUS.ask(channel, greeting(request)));
        if let Ok(reply) = timeout(if_open, &mut asked).await {
            return reply;
        }
        let limit = if Some(began) <= self.dialed_at(address, name) { if_new } else { if_open };
        self.within(limit.saturating_sub(if_open), asked)
            .await
            .inspect_err(|_| self.give_up(address, name))
    }

    /// Asks `member` for the status of its cluster: for agents.
    pub async fn cluster_status(
        &self,
        member: &Member,
        wants_agents: bool,
    ) -> Result<pb::StatusReply, Status> {
        let channel = self.channel_to(member, Traffic::Forward)?;
        let request = pb::StatusRequest { wants_cluster: true, wants_agents, ..Default::default() };
        // The node waits one `call` timeout for members that are down, two for other clusters, and
        // one for the list of agents.
        self.within(4 * self.timing.call(), pb::STATUS.ask(channel, greeting(request))).await
    }

    /// Asks a replica what has happened to `key`. The replica may wait for a barrier first.
    pub async fn explain(
        &self,
        replica: &Peer,
        request: pb::ExplainRequest,
    ) -> Result<pb::ExplainReply, Status> {
        let channel = self.channel_to(&replica.member, Traffic::Forward)?;
        let asked = pb::EXPLAIN.ask(channel, self.identity.envelope(replica.id).wrap(request));
        self.within(self.timing.budget + self.timing.call(), asked).await
    }

    /// Opens a stream on which an endpoint lists the items of another cluster.
    pub async fn list(
        &self,
        replica: &Peer,
    ) -> Result<Exchange<pb::ListRequest, pb::ListReply>, Status> {
        self.exchange(&pb::LIST, replica.id, &replica.member).await
    }

    /// Opens a stream on which an agent reads items.
    pub async fn read(
        &self,
        replica: &Peer,
    ) -> Result<Exchange<pb::ReadRequest, pb::ReadReply>, Status> {
        self.exchange(&pb::READ, replica.id, &replica.member).await
    }

    /// Asks the leader to hand leadership over to the voter called `to`; empty: to the best one.
    pub async fn move_leader(
        &self,
        leader: &Peer,
        to: String,
    ) -> Result<pb::MoveLeaderReply, Status> {
        let channel = self.channel_to(&leader.member, Traffic::Forward)?;
        let request = self.identity.envelope(leader.id).wrap(pb::MoveLeaderRequest { to });
        // The leader itself waits for half of this timeout.
        self.within(2 * self.timing.transfer(), pb::MOVE_LEADER.ask(channel, request)).await
    }

    /// Asks the leader to change the members.
    pub async fn change_member(
        &self,
        leader: &Peer,
        request: pb::ChangeMemberRequest,
    ) -> Result<pb::ChangeMemberReply, Status> {
        let channel = self.channel(&leader.member.peer, Traffic::Forward)?;
        let request = self.identity.envelope(leader.id).wrap(request);
        self.within(CHANGE_LIMIT, pb::CHANGE_MEMBER.ask(channel, request)).await
    }

    /// Opens a stream for batches or read barriers. `at` is the leader, or a follower that passes
    /// the stream on.
    pub(crate) async fn forward(
        &self,
        leader: ReplicaId,
        at: &Member,
    ) -> Result<Exchange<pb::ForwardRequest, pb::ForwardReply>, Status> {
        self.exchange(&pb::FORWARD, leader, at).await
    }

    async fn exchange<Q: Message, R: Message + Default>(
        &self,
        call: &Call<Q, R>,
        to: ReplicaId,
        at: &Member,
    ) -> Result<Exchange<Q, R>, Status> {
        let (dial, envelope) = (self.dial_to(at), self.identity.envelope(to));
        Exchange::open(call, dial, envelope, self.open_limit(), self.timing.call()).await
    }

    /// The reply, if it comes within `limit`.
    pub(super) async fn within<T>(
        &self,
        limit: Duration,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        match timeout(limit, call).await {
            Ok(reply) => reply,
            Err(_) => Err(Status::deadline_exceeded("no answer in time")),
        }
    }

    /// Drops the connection after a timeout, so that the next call reconnects. A machine that has
    /// lost power has forgotten the old connection, and a retransmission on it may take a second.
    fn forget_silent<T>(
        &self,
        address: &str,
        name: Option<&str>,
        reply: Result<T, Status>,
    ) -> Result<T, Status> {
        reply.inspect_err(|status| {
            if status.code() == Code::DeadlineExceeded {
                self.give_up(address, name);
            }
        })
    }
}

impl From<BadAddress> for Status {
    fn from(error: BadAddress) -> Self {
        Self::invalid_argument(error.to_string())
    }
}

/// This timeout has to outlast the leader's work on a membership change.
const CHANGE_LIMIT: Duration = Duration::from_secs(10);
