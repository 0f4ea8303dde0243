//! Proof that a failover would work: calls on new connections, from each voter and each agent.

use std::sync::Arc;

use client::agent::report::{AgentStatus, printable};
use consensus::raft::peers::{Event, Record};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;
use tonic::Status;
use transport::pb;
use transport::peer::member::{Peer, ReplicaId, members_to};

use crate::members::Members;
use crate::members::heard::{Heard, MemberStatus};
use crate::members::links::edit;

/// The results of the probes of a leader's agents.
#[derive(Debug, Default)]
pub(crate) struct AgentsProof {
    exposed: Vec<pb::ExposedAgent>,
    proven: Vec<String>,
}

impl AgentsProof {
    pub(crate) fn add_to(self, status: &mut pb::StatusReply) {
        status.exposed_agents.extend(self.exposed);
        status.proven_agents = self.proven;
    }
}

impl Members {
    /// Calls the other voters whose records are `due` on new connections, and notes the results.
    pub(crate) async fn probe_voters(&self, due: impl Fn(&Record) -> bool) {
        let peers = &self.replica.peers;
        let mut voters = self.replica.other_voters();
        voters.retain(|voter| due(&peers.get(voter.id)));
        let probe = async |voter: &Peer| {
            peers.note(voter.id, Event::ProbeBegun);
            let result = self.replica.channels.probe(&voter.member).await;
            peers.note(voter.id, Event::Probed(result));
        };
        join_all(voters.iter().map(probe)).await;
    }

    /// Tries all links of this node again. A leader also has its agents try theirs.
    pub(crate) async fn prove(&self) -> AgentsProof {
        let voters = self.probe_voters(|_| true);
        tokio::join!(self.check_own_links(), voters, self.probe_agents()).2
    }

    async fn probe_agents(&self) -> AgentsProof {
        let replica = &self.replica;
        let view = replica.view();
        let records = replica.peers.of(&view);
        // Each agent would wait for a dead voter.
        let mut asked = view.voters();
        let (lately, now) = (replica.timing.alive_within(), Instant::now());
        asked.retain(|id| records.is(*id, |it| !it.reach.is_unresponsive(lately, now)));
        let voters = members_to(asked.iter().filter_map(|id| Some((id, view.member(*id)?))));
        let limit = replica.timing.probe() + replica.timing.call();
        let mut proof = AgentsProof::default();
        for probed in replica.leading.guests.probe(voters, limit).await {
            let agent = serde_json::from_str::<AgentStatus>(&probed.agent).ok();
            let reaches = Vec::from_iter(asked.iter().copied());
            let mut blocked = reaches.clone();
            blocked.retain(|id| !probed.reaches.contains(id));
            if blocked.is_empty() {
                proof.proven.extend(agent.map(|agent| agent.tag()));
                continue;
            }
            let name = agent.map(|agent| format!("agent {}", printable(&agent.name)));
            let name = name.unwrap_or_else(|| "a node that forwards requests".to_owned());
            proof.exposed.push(pb::ExposedAgent { name, reaches, blocked, agents: Vec::new() });
        }
        proof
    }

    /// Asks the `wanted` voters anew; all others count as silent. With `probes`, each of them runs
    /// [`Members::prove`] first.
    pub(super) async fn canvass(
        &self,
        probes: bool,
        wanted: impl Fn(ReplicaId) -> bool,
    ) -> Vec<MemberStatus> {
        let request = &pb::StatusRequest { probes, checks_links: probes, ..Default::default() };
        let mut voters = self.replica.other_voters();
        voters.retain(|voter| wanted(voter.id));
        let calls = join_all(voters.iter().map(|voter| self.ask_somehow(voter, &voters, request)));
        let own = async { if probes { self.prove().await } else { AgentsProof::default() } };
        let (heard, proof) = tokio::join!(calls, own);
        let mut heard: Vec<_> = voters.iter().map(|voter| voter.id).zip(heard).collect();
        let id = self.identity().id;
        let mut answers = self.recorded();
        for answer in answers.iter_mut().filter(|it| it.voter && it.id != id) {
            if let Some(place) = heard.iter().position(|(id, _)| *id == answer.id) {
                answer.said = heard.swap_remove(place).1;
            } else if answer.reply().is_some() {
                answer.said = Heard::unreachable("it has only just arrived".to_owned(), false);
            }
        }
        edit(&mut answers, id, |said| proof.add_to(said));
        answers
    }

    /// Asks `voter` also through the `others`, if its link to this node is cut: the rest of the
    /// cluster may well do without either end of that link.
    async fn ask_somehow(
        &self,
        voter: &Peer,
        others: &[Peer],
        request: &pb::StatusRequest,
    ) -> Heard {
        let is_cut = |peer: &Peer| self.replica.peers.get(peer.id).reach.is_failing();
        let ask = async |at: &Peer| {
            if at.id == voter.id {
                return Some(self.ask(voter, request.clone()).await);
            }
            let request = pb::StatusRequest { relay_to: voter.id, ..request.clone() };
            let reply = self.replica.channels.status_with(at, request).await.ok()?;
            (reply.id == voter.id).then(|| Heard::Status(Arc::new(reply)))
        };
        let relays = others.iter().filter(|other| is_cut(voter) && !is_cut(other));
        let mut calls: FuturesUnordered<_> = relays.chain([voter]).map(ask).collect();
        let mut best = Heard::unreachable(String::new(), false);
        while best.result().is_err()
            && let Some(heard) = calls.next().await
        {
            best = heard.unwrap_or(best);
        }
        best
    }

    /// Passes `request` on to the member that it names.
    pub(crate) async fn relay(
        &self,
        request: pb::StatusRequest,
    ) -> Result<pb::StatusReply, Status> {
        let id = request.relay_to;
        let member = self.replica.view().member(id).cloned();
        let member = member.ok_or_else(|| Status::unavailable("there is no such member"))?;
        let request = pb::StatusRequest { relay_to: 0, ..request };
        self.replica.channels.status_with(&Peer { id, member }, request).await
    }
}
