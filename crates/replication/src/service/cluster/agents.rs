//! The calls with which agents and other clusters read: items, listings and the status.

use std::sync::Arc;

use canary::Canary;
use consensus::read::findings::find;
use engine::{LANES, Lanes, Listing, Scope, Share, UnixMillis};
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use serde::Serialize;
use tokio::time::timeout;
use tonic::{Request, Response, Status};
use transport::env::flow::DISPATCHES_MAX;
use transport::forward::stream::Greeting;
use transport::pb;
use transport::peer::call::Messages;
use transport::peer::channels::{CalledBy, versions};
use transport::peer::stream::Caller;
use transport::peer::version::Versions;

use super::{ClusterService, is_agent};
use crate::members::proof::AgentsProof;

impl ClusterService {
    pub(crate) async fn read(
        &self,
        request: Request<Messages<pb::ReadRequest>>,
    ) -> Result<Response<impl Stream<Item = Result<pb::ReadReply, Status>> + use<>>, Status> {
        self.note_guest(&request, CalledBy::of(&request)?.0, "");
        let service = Arc::new(self.clone());
        let prover = Arc::clone(&service);
        let proofs = request.into_inner().map(move |request| {
            let prover = Arc::clone(&prover);
            async move { Ok::<_, Status>((request?, prover.read_time().await)) }
        });
        // Requests wait for their proofs side by side. Items are looked up only when the reply can
        // leave, so that a pipeline costs no memory for them.
        let proven = proofs.buffered(DISPATCHES_MAX);
        let mut response = Response::new(proven.map_ok(move |(it, at)| service.find(&it, at)));
        response.metadata_mut().insert(Greeting::PIPELINES, 1.into());
        Ok(response)
    }

    /// Waits until this copy may answer a read, by the rules that hold for the node's own clients.
    async fn read_time(&self) -> Option<UnixMillis> {
        if !self.serves_reads() {
            return None;
        }
        match self.lead.read_now() {
            Some(at) => Some(at),
            None if Canary::LocalReadForAgent.is_planted() => {
                Some(self.members.replica.reader.now())
            }
            None => self.barrier.pass().await.ok(),
        }
    }

    fn serves_reads(&self) -> bool {
        self.reporter.readiness.is_serving() && !self.reporter.is_stale()
    }

    /// Reads the first keys of `request`, if it has a [time](Self::read_time).
    fn find(&self, request: &pb::ReadRequest, at: Option<UnixMillis>) -> pb::ReadReply {
        let Some(at) = at.filter(|_| self.serves_reads()) else { return pb::ReadReply::default() };
        let reply = find(&self.members.replica.reader, request, at);
        self.members.replica.leading.streams.note_load(reply.findings.len());
        reply
    }

    pub(crate) async fn list(
        &self,
        request: Request<Messages<pb::ListRequest>>,
    ) -> Result<Response<impl Stream<Item = Result<pb::ListReply, Status>> + use<>>, Status> {
        let state = (self.clone(), request.into_inner(), None::<Listing>);
        let replies = stream::unfold(state, async |(service, mut requests, listing)| {
            let request = match requests.next().await? {
                Ok(request) => service.reporter.readiness.is_serving().then_some(request)?,
                Err(refusal) => return Some((Err(refusal), (service, requests, listing))),
            };
            let (start, end) = (request.skips_first, LANES.saturating_sub(request.skips_last));
            let scope = if request.evictions {
                Scope::Evictions
            } else {
                Scope::Items(Lanes { start, end })
            };
            let mut listing =
                listing.unwrap_or_else(|| Arc::clone(&service.home).list(scope).fuse().boxed());
            let page = listing.next().await.transpose().ok()?;
            let page = page.map(|page| page.encode()).unwrap_or_default().into();
            Some((Ok(pb::ListReply { page }), (service, requests, Some(listing))))
        });
        Ok(Response::new(replies))
    }

    pub(crate) async fn status(
        &self,
        request: Request<pb::StatusRequest>,
    ) -> Result<pb::StatusReply, Status> {
        let protocol = versions(request.metadata().as_ref()).map(|theirs| theirs.max);
        let is_agent = is_agent(&request);
        self.note_guest(&request, request.get_ref().origin, &request.get_ref().agent);
        if is_agent && let Some(referral) = self.members.referral() {
            let pb::StatusRequest { wants_cluster, wants_agents, .. } = request.into_inner();
            let refusal = || Status::unavailable("it is a standby");
            return (!wants_cluster && !wants_agents).then_some(referral).ok_or_else(refusal);
        }
        if !is_agent && request.get_ref().relay_to != 0 {
            return self.members.relay(request.into_inner()).await;
        }
        if let Some(Caller::Agent { address: Some(address), .. }) = request.extensions().get()
            && let Some(protocol) = protocol
            && request.get_ref().standby.is_empty()
        {
            self.reporter.agents.note(*address, protocol, &request.get_ref().agent);
        }
        let is_restricted = request.extensions().get::<Caller>().is_some_and(Caller::is_restricted);
        let request = request.into_inner();
        if let Some(router) =
            self.reporter.router().filter(|_| request.moved_holder != 0 && !is_restricted)
        {
            router.look_for(request.moved_holder, &request.moved_to);
        }
        if !request.moved_to.is_empty() && !is_restricted {
            self.reporter.calling_shard.lock().clone_from(&request.moved_to);
        }
        if request.expected_holder != 0 {
            self.members.waiting.expect_as(request.expected_holder);
        }
        if request.awaits_term != 0 {
            self.await_leader(request.awaits_term).await;
        }
        let mut proof = AgentsProof::default();
        if request.probes && !is_agent {
            proof = self.members.prove().await;
        } else if request.checks_links && !is_restricted {
            self.members.check_own_links().await;
        }
        let mut reply = if request.agent.is_empty() {
            self.reporter.own_for_members()
        } else {
            self.reporter.own()
        };
        proof.add_to(&mut reply);
        if !request.standby.is_empty() && !is_restricted {
            reply.calls_standby_up = self.members.has_vote_for(&request);
        }
        if protocol < Some(Versions::REPORTS)
            && let Some(mut share) = Share::decode(&reply.share)
        {
            share.former.clear();
            reply.share = share.encode().into();
        }
        if request.wants_cluster {
            let status = match (request.wants_own_only, request.wants_agents) {
                (true, _) => self.reporter.gather_own().await,
                (false, true) => self.reporter.gather_all().await,
                (false, false) => self.reporter.gather().await,
            };
            reply.cluster = json(&status)?;
        } else if request.wants_agents && request.reads_agent_records {
            reply.agent_records = json(&self.reporter.agents.records())?;
        } else if request.wants_agents {
            reply.agents = json(&self.reporter.agents.list())?;
        }
        Ok(reply)
    }

    /// Waits until this node knows a leader of `term` or a later one, for a third of the caller's
    /// timeout at most.
    async fn await_leader(&self, term: u64) {
        let replica = &self.members.replica;
        let mut leader = replica.leader.fresh();
        let is_known = || {
            let view = replica.view();
            term <= view.term() && view.leader().is_some()
        };
        let known = async {
            while !is_known() {
                leader.changed().await;
            }
        };
        let _ = timeout(AWAIT_MAX, known).await;
    }
}

pub(super) fn json(value: &impl Serialize) -> Result<String, Status> {
    serde_json::to_string(value).map_err(|error| Status::internal(error.to_string()))
}

const AWAIT_MAX: std::time::Duration = std::time::Duration::from_millis(100);
