//! Serves the status call, whose [purposes](super::purposes) are decoded first.

use std::time::Duration;

use serde::Serialize;
use tokio::time::timeout;
use tonic::{Request, Status};
use transport::pb;
use transport::peer::stream::Caller;

use super::ClusterService;
use super::purposes::{Check, Purposes, Report, StatusCall};
use crate::members::proof::AgentsProof;
use crate::status::Reporter;

impl ClusterService {
    pub(crate) async fn status(
        &self,
        request: Request<pb::StatusRequest>,
    ) -> Result<pb::StatusReply, Status> {
        let (_, extensions, request) = request.into_parts();
        let caller = extensions.get::<Caller>().unwrap_or(&Caller::Anybody);
        let purposes = match StatusCall::of(request, caller) {
            StatusCall::Relay(request) => return self.members.relay(request).await,
            StatusCall::Own(purposes) => purposes,
        };
        self.note_guest(Some(caller), purposes.origin, &purposes.agent);
        if let Caller::Agent { address, .. } = caller {
            if let Some(referral) = self.members.referral() {
                let refusal = || Status::unavailable("it is a standby");
                return (purposes.report == Report::Nothing)
                    .then_some(referral)
                    .ok_or_else(refusal);
            }
            if let Some(address) = address.filter(|_| !purposes.is_standby) {
                self.facts.agents.note(address, &purposes.agent);
            }
        }
        self.note_shards(&purposes);
        let mut reply = self.own_status(&purposes).await;
        let (agents, reporter) = (&self.facts.agents, Reporter(&self.facts));
        match purposes.report {
            Report::Nothing => {}
            Report::OwnShard => reply.cluster = json(&reporter.gather_own().await)?,
            Report::AllShards => reply.cluster = json(&reporter.gather().await)?,
            Report::AllShardsWithAgents => reply.cluster = json(&reporter.gather_all().await)?,
            Report::Agents => reply.agents = json(&agents.list())?,
            Report::AgentRecords => reply.agent_records = json(&agents.records())?,
        }
        Ok(reply)
    }

    fn note_shards(&self, purposes: &Purposes) {
        if let Some((shard, addresses)) = &purposes.moved_shard
            && let Some(router) = self.facts.router()
        {
            router.look_for(*shard, addresses);
        }
        if let Some(addresses) = &purposes.calling_shard {
            self.facts.calling_shard.lock().clone_from(addresses);
        }
        if let Some(shard) = purposes.expected_shard {
            self.members.waiting.expect_as(shard);
        }
    }

    /// This node's status, after the wait and the checks that the caller has asked for.
    async fn own_status(&self, purposes: &Purposes) -> pb::StatusReply {
        if let Some(term) = purposes.awaited_term {
            self.await_leader(term).await;
        }
        let mut proof = AgentsProof::default();
        match purposes.check {
            Check::Nothing => {}
            Check::BadLinks => self.members.check_own_links().await,
            Check::NewConnections => proof = self.members.prove().await,
        }
        let mut reply =
            if purposes.agent.is_empty() { self.facts.own_for_members() } else { self.facts.own() };
        proof.add_to(&mut reply);
        if let Some(standby) = &purposes.standby {
            reply.calls_standby_up = self.members.has_vote_for(standby);
        }
        reply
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

const AWAIT_MAX: Duration = Duration::from_millis(100);
