//! Calls that bring the records up to date before a judgement.

use std::sync::Arc;

use consensus::raft::peers::{Answer, Event};
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};
use transport::pb;
use transport::peer::member::{Member, Peer, ReplicaId};
use transport::peer::trouble::why;

use crate::members::Members;
use crate::members::fitness::Fitness;
use crate::members::heard::{Heard, MemberStatus, sort_by_name};

impl Members {
    /// Whether the replica `id`, which need not be a member, answers at the address of `member`.
    pub(crate) async fn finds(&self, id: ReplicaId, member: &Member) -> bool {
        self.call_at(id, member).await.is_ok()
    }

    /// As [`Members::finds`], for a member at its address in the log, whose record gets the result.
    pub(crate) async fn reaches(&self, id: ReplicaId, member: &Member) -> bool {
        let (begun, result) = (Instant::now(), self.call_at(id, member).await);
        let is_alive = result.is_ok();
        self.replica.peers.note(id, Event::Greeted(begun, result));
        is_alive
    }

    async fn call_at(&self, id: ReplicaId, member: &Member) -> Result<(), String> {
        match self.replica.channels.hello(&member.peer, Some(&member.name)).await {
            Ok(reply) if reply.id == id => Ok(()),
            Ok(_) => Err("another replica has its address".to_owned()),
            Err(status) => Err(why(&status)),
        }
    }

    /// Unless the call `is_plain`, the member has called others, so that it measures no round trip.
    pub(crate) fn note_answer(&self, id: ReplicaId, begun: Instant, is_plain: bool, said: &Heard) {
        self.replica.peers.edit(id, |record| {
            let result = said.result().map(|said| {
                (record.on_disk, record.said) = (Some(said.on_disk), Some(Arc::clone(said)));
            });
            let answer = match (result, said) {
                (Ok(()), _) if is_plain => Answer::Prompt,
                (Ok(()), _) => Answer::AfterCalls,
                (Err(cause), Heard::Unreachable { is_gone: true, .. }) => Answer::Closed(cause),
                (Err(cause), Heard::Replaced) => Answer::Replaced(cause),
                (Err(cause), _) => Answer::Failed(cause),
            };
            record.reach.note(Event::Asked(begun, answer), Instant::now());
        });
    }

    /// Asks a member for its status, and notes the answer in its record.
    pub(crate) async fn ask(&self, peer: &Peer, request: pb::StatusRequest) -> Heard {
        let begun = Instant::now();
        let is_plain = !request.checks_links;
        let said = self.hear(peer, request).await;
        self.note_answer(peer.id, begun, is_plain, &said);
        said
    }

    async fn hear(&self, peer: &Peer, request: pb::StatusRequest) -> Heard {
        let channels = &self.replica.channels;
        match channels.status_with(peer, request).await {
            Ok(reply) if reply.id == peer.id => Heard::Status(Arc::new(reply)),
            Err(status) if status.code() == tonic::Code::Aborted => {
                Heard::Starting(status.message().to_owned())
            }
            // Another replica has the address. If it has the same name, the expected replica has
            // ended.
            Err(status) if status.code() == tonic::Code::NotFound => {
                let Member { name, peer: address, .. } = &peer.member;
                let reply = channels.hello(address, Some(name)).await;
                match reply {
                    Ok(reply) if reply.name == *name => Heard::Replaced,
                    Ok(reply) => {
                        let why = format!("another node, {}, has this address", reply.name);
                        Heard::unreachable(why, false)
                    }
                    Err(status) => Heard::of_failed_call(&status),
                }
            }
            Ok(reply) => {
                let why = format!("replica {} replies, expected {}", reply.id, peer.id);
                Heard::unreachable(why, false)
            }
            Err(status) => Heard::of_failed_call(&status),
        }
    }

    /// This node's records, for other members.
    pub(crate) fn links(&self) -> Vec<pb::PeerLink> {
        self.replica.peers.of(&self.replica.view()).links(self.identity().id)
    }

    /// Calls the members again whose last call has failed or has taken too long.
    pub(crate) async fn check_own_links(&self) {
        let (view, longest) = (self.replica.view(), self.replica.timing.round_trip_max());
        let bad = view.members().filter(|(id, _)| {
            let reach = self.replica.peers.get(*id).reach;
            reach.is_failing() || Some(longest) < reach.round_trip()
        });
        let calls = join_all(bad.map(|(id, member)| self.reaches(id, member)));
        // Probes also fail for lack of CPU time, so their rate must not grow with that of callers.
        let pause = self.replica.timing.probe();
        let probes = self.probe_voters(|record| record.reach.needs_probe(pause, Instant::now()));
        // A probe that is cut short leaves the failure in the record.
        let _ = tokio::join!(calls, timeout(self.replica.timing.call(), probes));
    }

    /// Has the ends of bad links try them again, and puts the results into `answers`. A link may be
    /// a second old, and a node may have come back since.
    pub(crate) async fn check_links(&self, answers: &mut [MemberStatus]) {
        let doubted = Fitness::of(answers, &self.replica.timing).reporters();
        let ends = answers.iter().filter(|it| doubted.contains(&it.id));
        let checks = ends.map(|MemberStatus { id, member, .. }| async move {
            if *id == self.identity().id {
                self.check_own_links().await;
                return Some((*id, self.links()));
            }
            let request = pb::StatusRequest { checks_links: true, ..Default::default() };
            let peer = Peer { id: *id, member: member.clone() };
            Some((*id, self.replica.channels.status_with(&peer, request).await.ok()?.links))
        });
        for (id, links) in join_all(checks).await.into_iter().flatten() {
            edit(answers, id, |said| said.links = links);
        }
    }

    /// The fitness of the voters by their records, with bad links tried again.
    pub(crate) async fn fitness(&self) -> Fitness {
        let mut answers = self.recorded();
        self.check_links(&mut answers).await;
        Fitness::of(&answers, &self.replica.timing)
    }

    /// The last answer of each member.
    pub(crate) fn recorded(&self) -> Vec<MemberStatus> {
        let view = self.replica.view();
        let voters = view.voters();
        let answer = |(id, member): (ReplicaId, &Member)| {
            let record = self.replica.peers.get(id);
            let said = match record.reach.failure() {
                None => Heard::Status(record.said.unwrap_or_default()),
                Some(why) => Heard::unreachable(why.to_owned(), false),
            };
            MemberStatus { id, member: member.clone(), voter: voters.contains(&id), said }
        };
        let mut answers: Vec<_> = view.members().map(answer).collect();
        self.add_own_links(&mut answers);
        edit(&mut answers, view.id(), |said| said.stops = Some(self.stops.report(view.id())));
        sort_by_name(&mut answers);
        answers
    }

    /// Puts this node's present records into its own answer.
    pub(crate) fn add_own_links(&self, answers: &mut [MemberStatus]) {
        edit(answers, self.identity().id, |said| said.links = self.links());
    }
}

/// Changes the reply of `id`, if it has given one.
pub(super) fn edit(
    answers: &mut [MemberStatus],
    id: ReplicaId,
    change: impl FnOnce(&mut pb::StatusReply),
) {
    if let Some(Heard::Status(said)) =
        answers.iter_mut().find(|it| it.id == id).map(|it| &mut it.said)
    {
        change(Arc::make_mut(said));
    }
}
