//! Serves the calls of other replicas: appends, votes, transfers, snapshots, checks.
//!
//! `service` has checked that the caller may speak for its replica.

use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use canary::Canary;
use engine::UnixMillis;
use futures_util::stream::{BoxStream, iter, unfold};
use futures_util::{Stream, StreamExt};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{Fatal as RaftFatal, RaftError};
use openraft::raft::{AppendEntriesRequest, TransferLeaderError};
use tokio::time::Instant;
use tonic::{Request, Response, Status};
use transport::env::fatal::Fatal;
use transport::pb;
use transport::peer::call::Messages;
use transport::peer::channels::{CalledBy, write_versions};
use transport::peer::member::{InvalidMessage, ReplicaId};
use transport::peer::refusals::RefusalKind;

use crate::raft::convert;
use crate::raft::replica::Replica;
use crate::raft::snapshots;
use crate::raft::types::{AppendAnswer, Snapshot, TypeConfig, Vote};

/// The service `Raft` of `proto/peer.proto`; cheap to clone.
#[derive(Clone)]
pub struct RaftService {
    /// The replica that the calls are for.
    pub replica: Arc<Replica>,
}

impl RaftService {
    fn own_vote(&self) -> Vote {
        self.replica.raft.server_metrics().borrow_watched().vote
    }

    fn votes_of(&self, from: ReplicaId) -> VoteCheck {
        VoteCheck { from, term: self.own_vote().leader_id.term }
    }

    /// Whether a message has been on its way for much longer than others. `sent_at` is the caller's
    /// cluster time, or 0.
    fn is_late(&self, sent_at: u64) -> bool {
        let limit = u64::try_from(self.replica.timing.late().as_millis()).unwrap_or(u64::MAX);
        sent_at != 0 && sent_at.saturating_add(limit) < self.replica.clock.for_peers().0
    }
}

fn fatal(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

/// The replica whose call the gate has let in.
fn caller<T>(request: &Request<T>) -> Result<ReplicaId, Status> {
    Ok(CalledBy::of(request)?.0)
}

/// Validates the votes that a peer sends.
#[derive(Debug, Clone, Copy)]
struct VoteCheck {
    from: ReplicaId,
    /// The newest term that this replica knows.
    term: u64,
}

impl VoteCheck {
    /// Refuses the vote of another replica than the caller, and a term far ahead. Elections raise
    /// the term by one, and with a huge term a replica could stay the leader for ever.
    fn check(self, vote: &Vote) -> Result<(), Status> {
        let Self { from, term } = self;
        let (node, theirs) = (vote.leader_id.node_id, vote.leader_id.term);
        if node != from {
            let why = format!("replica {from} sent a vote of replica {node}");
            return Err(Status::permission_denied(why));
        }
        // Term 0 is that of a replica that has heard of no election yet.
        if term != 0 && term + TERMS_AHEAD_MAX < theirs {
            let why = format!("replica {from} is in term {theirs}, this one in term {term}");
            return Err(Status::permission_denied(why));
        }
        Ok(())
    }
}

impl RaftService {
    /// Serves a leader's stream of entries and heartbeats.
    pub async fn append(
        &self,
        request: Request<Messages<pb::AppendRequest>>,
    ) -> Result<Response<impl Stream<Item = Result<pb::AppendReply, Status>> + use<>>, Status> {
        let from = caller(&request)?;
        let incoming = Incoming {
            service: self.clone(),
            from,
            requests: request.into_inner(),
            late_since: None,
        };
        let results = unfold(AppendResults::Heartbeats(Box::new(incoming)), AppendResults::next);
        let replica = Arc::clone(&self.replica);
        let replies = results.map(move |result| match result {
            Ok(result) => {
                let is_short = replica.disk_space.is_short();
                let reply = convert::append_result_to(result, is_short, replica.timing.lease);
                let (clock, boots) = (replica.clock.for_peers().0, replica.channels.identity.boots);
                Ok(pb::AppendReply { clock, boots, ..reply })
            }
            Err(error) => Err(fatal(error)),
        });
        let mut response = Response::new(replies);
        write_versions(response.metadata_mut());
        Ok(response)
    }

    /// Answers whether this replica would grant a vote, without changing its term.
    ///
    /// It would not while the election of its last vote may be under way. Otherwise a node with a
    /// faster disk would begin the next term before each vote of this one has arrived.
    pub async fn pre_vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<pb::VoteReply, Status> {
        let from = caller(&request)?;
        let request = convert::vote_request_from(request.into_inner())?;
        self.votes_of(from).check(&request.vote)?;
        let mut reply = self.replica.raft.pre_vote(request).await.map_err(fatal)?;
        if !Canary::VoteOvertaken.is_planted() {
            reply.vote_granted &= !self.replica.log.is_electing(self.replica.timing.vote());
        }
        Ok(convert::vote_reply_to(&reply, self.replica.clock.as_voter()))
    }

    /// Answers a candidate's request for a vote.
    pub async fn vote(&self, request: Request<pb::VoteRequest>) -> Result<pb::VoteReply, Status> {
        let from = caller(&request)?;
        let is_late = self.is_late(request.get_ref().clock);
        let mut request = convert::vote_request_from(request.into_inner())?;
        self.votes_of(from).check(&request.vote)?;
        // A late request is treated as that of any other candidate, so the lease counts.
        request.leadership_transfer_from.take_if(|_| is_late);
        if request.leadership_transfer_from.is_some()
            && !self.replica.view().voters().contains(&from)
        {
            let why = format!("replica {from} has no vote, so no leader has asked it to take over");
            return Err(Status::permission_denied(why));
        }
        // A leader that gives its vote away must not answer reads with a lease of a moment ago.
        let keeps_lease = Canary::LeaseKeptInTransfer.is_planted();
        let _withdrawn = (!keeps_lease).then(|| self.replica.leading.lease.withdraw());
        let reply = self.replica.raft.vote(request).await.map_err(fatal)?;
        if reply.vote_granted {
            self.replica.patience.note_ballot();
        }
        Ok(convert::vote_reply_to(&reply, self.replica.clock.as_voter()))
    }

    /// Serves a leader's announcement that it hands leadership over.
    pub async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Result<pb::TransferLeaderReply, Status> {
        let from = caller(&request)?;
        let is_late = self.is_late(request.get_ref().clock);
        let is_slow = request.get_ref().slow;
        let request = convert::transfer_from(request.into_inner())?;
        self.votes_of(from).check(request.from_leader())?;
        if is_late || self.replica.is_retiring() {
            let why =
                if is_late { "the request came too late" } else { "the node is shutting down" };
            return Ok(pb::TransferLeaderReply { refused: why.to_owned() });
        }
        if is_slow {
            self.replica.patience.forget();
        }
        let given_up = Instant::now() + self.replica.timing.late();
        let answer = loop {
            let answer = self.replica.raft.handle_transfer_leader(request.clone()).await;
            // openraft waits for the shortest election timeout, and a disk may take longer.
            match answer.map_err(fatal)? {
                Err(TransferLeaderError::LogNotFlushed { .. }) if Instant::now() < given_up => {}
                answer => break answer,
            }
        };
        let refused = answer.err().map(|error| error.to_string()).unwrap_or_default();
        Ok(pb::TransferLeaderReply { refused })
    }

    /// Serves one step of a check for slow nodes.
    pub async fn check(
        &self,
        request: Request<pb::CheckRequest>,
    ) -> Result<pb::CheckReply, Status> {
        let from = caller(&request)?;
        Ok(self.replica.check(from, request.into_inner().what).await)
    }

    /// Receives a leader's snapshot, and installs it.
    pub async fn install_snapshot(
        &self,
        request: Request<Messages<pb::SnapshotPart>>,
    ) -> Result<Response<impl Stream<Item = Result<pb::SnapshotReply, Status>> + use<>>, Status>
    {
        let from = caller(&request)?;
        let mut parts = request.into_inner();
        let header = snapshots::receive_header(&mut parts).await?;
        let (items, (vote, meta)) = (header.items, convert::snapshot_header_from(header)?);
        self.votes_of(from).check(&vote)?;
        let receive = snapshots::receive(Arc::clone(&self.replica), meta.clone(), items, parts);
        let received = self.replica.offload.run_async("snapshot", receive).await.map_err(fatal)?;
        let snapshot = Snapshot { meta, snapshot: received? };
        let reply = self.replica.raft.install_full_snapshot(vote, snapshot).await.map_err(fatal)?;
        let vote = Some(convert::vote_to(&reply.vote));
        Ok(Response::new(iter([Ok(pb::SnapshotReply { vote })])))
    }
}

/// The results of one stream, which carries either heartbeats alone or ordinary appends.
enum AppendResults {
    Heartbeats(Box<Incoming>),
    Appends(BoxStream<'static, AppendResult>),
}

type AppendResult = Result<AppendAnswer, RaftFatal<TypeConfig>>;

impl AppendResults {
    /// Returns the next result, and the rest of the stream.
    async fn next(self) -> Option<(AppendResult, Self)> {
        let mut appends = match self {
            Self::Appends(appends) => appends,
            Self::Heartbeats(mut incoming) => {
                let (request, only_lease) = incoming.next().await?;
                if only_lease {
                    let result = incoming.service.answer_heartbeat(request).await;
                    return Some((result, Self::Heartbeats(incoming)));
                }
                let raft = incoming.service.replica.raft.clone();
                let rest = unfold(incoming, |mut incoming| async move {
                    incoming.next().await.map(|(append, _)| (append, incoming))
                });
                let appends = iter([request]).chain(rest);
                raft.stream_append(Box::pin(appends)).boxed()
            }
        };
        appends.next().await.map(|result| (result, Self::Appends(appends)))
    }
}

impl RaftService {
    /// Raft's answer waits for no entry that the leader has not seen acknowledged. Otherwise the
    /// leader would lose its lease while disks are slow.
    async fn answer_heartbeat(&self, request: AppendEntriesRequest<TypeConfig>) -> AppendResult {
        let Replica { raft, log, timing, channels, .. } = &*self.replica;
        if Canary::HeartbeatBehindDisk.is_planted() && channels.identity.on_disk {
            let last = self.replica.view().last_index();
            while log.durable() < last.min(self.replica.view().last_index()) {
                tokio::time::sleep(timing.noticeable()).await;
            }
        }
        raft.append_entries(request).await.map_err(|error| match error {
            RaftError::Fatal(fatal) => fatal,
            RaftError::APIError(never) => match never {},
        })
    }
}

/// The appends of one leader. Each append is a sign of life, and the end of the stream alerts the
/// failure detector.
struct Incoming {
    service: RaftService,
    from: ReplicaId,
    requests: Messages<pb::AppendRequest>,
    /// Since when all appends have come late.
    late_since: Option<Instant>,
}

impl Incoming {
    /// The next append, and whether the leader only asks if it is followed.
    async fn next(&mut self) -> Option<(AppendEntriesRequest<TypeConfig>, bool)> {
        // A long append may fill the link, so that heartbeats are lost. Its bytes stand in for them.
        let arrives = || {
            if self.late_since.is_none() && self.service.own_vote().leader_id.node_id == self.from {
                self.service.replica.contact.hear();
            }
        };
        let mut request = self.requests.message_with(arrives).await.ok().flatten()?;
        let pb::AppendRequest { only_lease, catch_up, doubts_clock, .. } = request;
        let (clock, closed, common) = (UnixMillis(request.clock), request.closed, request.common);
        let (durable, removed) = (request.durable, take(&mut request.removed));
        let next = Duration::from_millis(request.next_ms.into());
        let is_old = self.is_old(clock.0);
        let service = &self.service;
        let own = service.own_vote();
        let votes = VoteCheck { from: self.from, term: own.leader_id.term };
        let checked = convert::append_from(request)
            .map_err(|error| self.unreadable(&error))
            .and_then(|request| votes.check(&request.vote).map(|()| request));
        match checked {
            Ok(request) => {
                // Raft refuses the appends of a deposed leader, whose clock must not be trusted
                // either. An old append is no sign of life, because the leader may have been cut
                // off since.
                if own <= request.vote && !is_old {
                    let (replica, leader) = (&service.replica, request.vote.leader_id);
                    replica.contact.hear();
                    replica.patience.hear(leader, next);
                    replica.patience.note_catch_up(catch_up);
                    if !doubts_clock {
                        replica.clock.follow(clock);
                    }
                    if only_lease {
                        replica.contact.heartbeat.notify_one();
                    }
                    replica.disk_space.close(closed);
                    replica.peers.set_common(common);
                    replica.peers.learn_removals(removed);
                    replica.peers.edit(self.from, |it| it.note_stored(leader.term, durable));
                }
                Some((request, only_lease))
            }
            Err(status) => {
                let (from, why) = (self.from, status.message());
                let why = format_args!("append from replica {from} refused: {why}");
                service.replica.channels.refusals.log(RefusalKind::Envelope, why);
                None
            }
        }
    }

    /// Whether an append belongs to a burst of delayed appends. If appends keep looking late, the
    /// leader's clock is behind, and they count as fresh.
    fn is_old(&mut self, sent_at: u64) -> bool {
        if !self.service.is_late(sent_at) {
            self.late_since = None;
            return false;
        }
        self.service.replica.clock.late_message.notify_one();
        let since = *self.late_since.get_or_insert_with(Instant::now);
        since.elapsed() < self.service.replica.timing.leader_silence()
    }

    /// Stops the node on an entry of unknown type, which must not be skipped because other replicas
    /// apply it.
    fn unreadable(&self, error: &InvalidMessage) -> Status {
        if let InvalidMessage::UnknownEntry { .. } = error {
            let version = self.service.replica.channels.identity.version.clone();
            self.service.replica.fatal.raise(Fatal::TooOld { what: error.to_string(), version });
        }
        error.clone().into()
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        self.service.replica.contact.stream_closed(self.from);
    }
}

/// More elections than can happen while a replica is away.
const TERMS_AHEAD_MAX: u64 = 1 << 20;
