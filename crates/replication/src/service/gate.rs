//! Every call of a peer passes here, before a byte of its message is decoded.
//!
//! ```text
//!   connection ──▶ Gate ── version, envelope, name ──▶ a method of `cluster` or `raft::serve`
//!                    └──── refused, one line in the log
//! ```
//!
//! Methods are guarded by default: every call that is not listed as open to nodes without a cluster
//! needs an envelope.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use consensus::raft::check::PADDING_LEN_MAX;
use consensus::raft::serve::RaftService;
use futures_util::FutureExt;
use http::{Extensions, HeaderMap, HeaderValue, Request, Response};
use tonic::Status;
use tonic::body::Body;
use tower_service::Service;
use transport::pb;
use transport::peer::channels::{CalledBy, Envelope, versions};
use transport::peer::leader::Leader;
use transport::peer::member::{Peer, ReplicaId};
use transport::peer::own_call::OwnCall;
use transport::peer::refusals::RefusalKind;
use transport::peer::stream::Caller;
use transport::peer::version::Versions;

use crate::members::Members;
use crate::service::cluster::ClusterService;

/// Both services behind one check; cheap to clone.
#[derive(Clone)]
pub(crate) struct Gate {
    pub(crate) members: Arc<Members>,
    pub(crate) raft: RaftService,
    pub(crate) cluster: ClusterService,
}

/// Why a call does not pass.
type Refused = (RefusalKind, Status);

impl Gate {
    /// Dispatches the request to its method. Only streams carry items, so nothing else may be
    /// large.
    async fn answer(self, request: Request<Body>) -> Response<Body> {
        let (raft, cluster, small) = (&self.raft, &self.cluster, SMALL_LEN_MAX);
        match request.uri().path() {
            path if path == pb::APPEND.path => {
                pb::APPEND.reply_to_all(request, LARGE_LEN_MAX, |it| raft.append(it)).await
            }
            path if path == pb::INSTALL_SNAPSHOT.path => {
                let install = |it| raft.install_snapshot(it);
                pb::INSTALL_SNAPSHOT.reply_to_all(request, LARGE_LEN_MAX, install).await
            }
            path if path == pb::PRE_VOTE.path => {
                pb::PRE_VOTE.reply(request, small, |it| raft.pre_vote(it)).await
            }
            path if path == pb::VOTE.path => {
                pb::VOTE.reply(request, small, |it| raft.vote(it)).await
            }
            path if path == pb::TRANSFER_LEADER.path => {
                pb::TRANSFER_LEADER.reply(request, small, |it| raft.transfer_leader(it)).await
            }
            path if path == pb::CHECK.path => {
                pb::CHECK
                    .reply(request, small + PADDING_LEN_MAX as usize, |it| raft.check(it))
                    .await
            }
            path if path == pb::HELLO.path => {
                pb::HELLO.reply(request, small, |it| cluster.hello(it)).await
            }
            path if path == pb::FORM.path => {
                pb::FORM.reply(request, small, |it| cluster.form(it)).await
            }
            path if path == pb::JOIN.path => {
                pb::JOIN.reply(request, small, |it| cluster.join(it)).await
            }
            path if path == pb::INVITE.path => {
                pb::INVITE.reply(request, small, |it| cluster.invite(it)).await
            }
            path if path == pb::CHANGE_MEMBER.path => {
                pb::CHANGE_MEMBER.reply(request, small, |it| cluster.change_member(it)).await
            }
            path if path == pb::STATUS.path => {
                pb::STATUS.reply(request, small, |it| cluster.status(it)).await
            }
            path if path == pb::MOVE_LEADER.path => {
                pb::MOVE_LEADER.reply(request, small, |it| cluster.move_leader(it)).await
            }
            path if path == pb::EXPLAIN.path => {
                pb::EXPLAIN.reply(request, small, |it| cluster.explain(it)).await
            }
            _ => unknown_call().into_http(),
        }
    }

    /// Serves a call that has a connection of its own.
    pub(crate) async fn serve_own(self, mut call: OwnCall) {
        let leader = self.leader_to_relay_to(&call);
        let to = leader.as_ref().map_or(self.members.identity().id, |leader| leader.id);
        if let Err(status) = self.admit(&call.path, &call.metadata, &mut call.extensions, to) {
            return call.refuse(status).await;
        }
        let Self { raft, cluster, .. } = &self;
        match (call.path.as_str(), leader) {
            (_, Some(leader)) => cluster.relay(call, &leader).await,
            (path, _) if path == pb::FORWARD.path => cluster.forward(call, LARGE_LEN_MAX),
            (path, _) if path == pb::APPEND.path => {
                let (requests, replies) = call.split(LARGE_LEN_MAX);
                replies.send_all(raft.append(requests).await).await;
            }
            (path, _) if path == pb::READ.path => {
                let (requests, replies) = call.split(SMALL_LEN_MAX);
                replies.send_all(cluster.read(requests).await).await;
            }
            (path, _) if path == pb::LIST.path => {
                let (requests, replies) = call.split(SMALL_LEN_MAX);
                replies.send_all(cluster.list(requests).await).await;
            }
            _ => call.refuse(unknown_call()).await,
        }
    }

    /// This follower's leader, if an agent has brought a stream of batches for it.
    fn leader_to_relay_to(&self, call: &OwnCall) -> Option<Arc<Peer>> {
        let Leader::Peer(leader) = self.members.replica.leader.current() else { return None };
        let is_agent = call.extensions.get::<Caller>().is_some_and(Caller::is_agent);
        let is_for_it = Envelope::read(&call.metadata)?.to == leader.id;
        (is_agent && is_for_it && call.path == pb::FORWARD.path).then_some(leader)
    }

    /// Checks a call for the replica `to`, and adds the caller to `extensions`. Logs a refusal.
    fn admit(
        &self,
        path: &str,
        headers: &HeaderMap,
        extensions: &mut Extensions,
        to: ReplicaId,
    ) -> Result<(), Status> {
        let called_by =
            self.check(path, headers, extensions.get(), to).map_err(|(kind, status)| {
                if kind == RefusalKind::Version && path == pb::HELLO.path {
                    self.members.waiting.note_foreign_call(status.message().to_owned());
                }
                // The cluster calls a joining node before that node has learned the members.
                if self.members.identity().cluster() != 0 || kind != RefusalKind::Envelope {
                    let (refusals, why) =
                        (&self.members.replica.channels.refusals, status.message());
                    refusals.log(kind, format_args!("call {path} refused: {why}"));
                }
                status
            });
        if let Some(called_by) = called_by? {
            extensions.insert(called_by);
        }
        Ok(())
    }

    fn check(
        &self,
        path: &str,
        headers: &HeaderMap,
        caller: Option<&Caller>,
        to: ReplicaId,
    ) -> Result<Option<CalledBy>, Refused> {
        check_version(headers)?;
        let Some(caller) = caller else {
            let why = Status::internal("the connection has no caller");
            return Err((RefusalKind::Name, why));
        };
        if caller.is_agent() && !AGENTS.contains(&path) {
            let why = Status::permission_denied("the call is not for agents");
            return Err((RefusalKind::Name, why));
        }
        // Agents ask for the status to learn the members of the cluster, so they have no envelope
        // yet.
        if OPEN.contains(&path) || caller.is_agent() && path == pb::STATUS.path {
            return Ok(None);
        }
        let envelope = self.check_envelope(headers, to)?;
        self.check_name(caller, envelope.from)?;
        if path.starts_with(RAFT) {
            self.check_replica(caller, envelope.from)?;
            self.members.note_caller(envelope.from);
        }
        Ok(Some(CalledBy(envelope.from)))
    }

    /// Checks that the call is for the replica `id` in this cluster.
    fn check_envelope(&self, headers: &HeaderMap, id: ReplicaId) -> Result<Envelope, Refused> {
        let refused = |status| Err((RefusalKind::Envelope, status));
        let Some(envelope) = Envelope::read(headers) else {
            return refused(Status::invalid_argument("the call has no raftcached envelope"));
        };
        let cluster = self.members.identity().cluster();
        if envelope.to != id {
            let why = format!("the call is for replica {}, this is replica {id}", envelope.to);
            return refused(Status::not_found(why));
        }
        if cluster == 0 || envelope.cluster != cluster {
            let theirs = envelope.cluster;
            let why = format!(
                "the call is from cluster {theirs}, this node belongs to cluster {cluster}"
            );
            return refused(Status::permission_denied(why));
        }
        Ok(envelope)
    }

    /// Checks that the caller's certificate belongs to the member whose id it uses. A member that
    /// this replica has not heard of yet has no name here; its certificate is still one of a node.
    /// An agent is no member, and must not use up the numbers of a member's batches.
    fn check_name(&self, caller: &Caller, from: ReplicaId) -> Result<(), Refused> {
        let view = self.members.replica.view();
        let member = view.member(from);
        if member.is_none_or(|member| caller.may_be(&member.name)) {
            return Ok(());
        }
        let name = member.map(|member| member.name.as_str()).unwrap_or_default();
        let why =
            format!("replica {from} is node `{name}`, but the certificate belongs to {caller}");
        Err((RefusalKind::Name, Status::permission_denied(why)))
    }

    /// Accepts Raft calls only from members while this node knows a live leader. Otherwise the
    /// owner of any other certificate, such as a removed node, could append entries.
    ///
    /// Without a leader, this node may have missed membership changes, and must accept the call.
    /// The current leader is always accepted, because the log of a node that catches up may not
    /// name that leader yet.
    fn check_replica(&self, caller: &Caller, from: ReplicaId) -> Result<(), Refused> {
        let (view, lease) = (self.members.replica.view(), self.members.replica.timing.lease);
        let leads = view.leader() == Some(view.id());
        let is_led = leads || self.members.replica.contact.heard().elapsed() < lease;
        let mut members = view.members().peekable();
        if !is_led
            || view.leader() == Some(from)
            || members.peek().is_none()
            || members.any(|(_, member)| caller.may_be(&member.name))
        {
            return Ok(());
        }
        let why = format!("replica {from} is not a member, and neither is {caller}");
        Err((RefusalKind::Name, Status::permission_denied(why)))
    }
}

fn unknown_call() -> Status {
    Status::unimplemented("this version does not know the call")
}

fn check_version(headers: &HeaderMap) -> Result<(), Refused> {
    let Some(theirs) = versions(headers) else {
        let why = Status::failed_precondition("the call has no version of the peer protocol");
        return Err((RefusalKind::Version, why));
    };
    match Versions::OURS.common(theirs) {
        Ok(_) => Ok(()),
        Err(error) => Err((RefusalKind::Version, Status::failed_precondition(error.to_string()))),
    }
}

impl Service<Request<Body>> for Gate {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _context: &mut TaskContext<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let ((mut head, body), id) = (request.into_parts(), self.members.identity().id);
        if let Err(status) = self.admit(head.uri.path(), &head.headers, &mut head.extensions, id) {
            return Box::pin(std::future::ready(Ok(undated(status.into_http()))));
        }
        Box::pin(self.clone().answer(Request::from_parts(head, body)).map(undated).map(Ok))
    }
}

/// Sets a constant `date`, which no peer reads. hyper would add the real time, whose compressed
/// length varies, so that a simulated link with a bandwidth would not be deterministic.
pub(super) fn undated(mut response: Response<Body>) -> Response<Body> {
    let date = HeaderValue::from_static("Thu, 01 Jan 1970 00:00:00 GMT");
    response.headers_mut().insert(http::header::DATE, date);
    response
}

/// Calls of nodes that have no cluster yet, so no envelope either. With TLS, they too come from
/// nodes with a certificate: others have no connection.
const OPEN: [&str; 4] = [pb::FORM.path, pb::HELLO.path, pb::INVITE.path, pb::JOIN.path];

/// The only calls of agents.
const AGENTS: [&str; 5] =
    [pb::EXPLAIN.path, pb::FORWARD.path, pb::LIST.path, pb::READ.path, pb::STATUS.path];

/// Calls of replicas about the log and its leader.
const RAFT: &str = "/raftcached.peer.v1.Raft/";

/// Room for the addresses of a few dozen members.
const SMALL_LEN_MAX: usize = 64 * 1024;

const LARGE_LEN_MAX: usize = consensus::lead::upload::ENTRY_LEN_MAX;

#[cfg(test)]
mod tests;
