//! Calls that bring the records up to date before a judgement.

use std::sync::Arc;

use futures_util::future::join_all;
use tokio::time::Instant;
use transport::pb;
use transport::peer::member::{Member, Peer, ReplicaId};
use transport::peer::trouble::why;

use crate::members::Members;
use crate::members::fitness::Fitness;
use crate::members::heard::{Heard, MemberStatus};

impl Members {
    /// Whether the replica `id`, which need not be a member, answers at the address of `member`.
    pub(crate) async fn finds(&self, id: ReplicaId, member: &Member) -> bool {
        self.call_at(id, member).await.is_ok()
    }

    /// As [`Members::finds`], for a member at its address in the log, whose record gets the result.
    pub(crate) async fn probe(&self, id: ReplicaId, member: &Member) -> bool {
        let (begun, result) = (Instant::now(), self.call_at(id, member).await);
        let is_alive = result.is_ok();
        self.replica.peers.edit(id, |record| record.note_call(begun, result));
        is_alive
    }

    async fn call_at(&self, id: ReplicaId, member: &Member) -> Result<(), String> {
        match self.replica.channels.hello(&member.peer, Some(&member.name)).await {
            Ok(reply) if reply.id == id => Ok(()),
            Ok(_) => Err("another replica has its address".to_owned()),
            Err(status) => Err(why(&status)),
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
            let record = self.replica.peers.get(*id);
            record.failure.is_some() || Some(longest) < record.round_trip()
        });
        join_all(bad.map(|(id, member)| self.probe(id, member))).await;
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
            set_links(answers, id, links);
        }
    }

    /// The fitness of the voters by their records.
    pub(crate) async fn fitness(&self) -> Fitness {
        let view = self.replica.view();
        let voters = view.voters();
        let answer = |(id, member): (ReplicaId, &Member)| {
            let record = self.replica.peers.get(id);
            let said = match record.failure {
                None => Heard::Status(record.said.unwrap_or_default()),
                Some((_, why)) => Heard::unreachable(why, false),
            };
            MemberStatus { id, member: member.clone(), voter: voters.contains(&id), said }
        };
        let mut answers: Vec<_> = view.members().map(answer).collect();
        self.add_own_links(&mut answers);
        self.check_links(&mut answers).await;
        Fitness::of(&answers, &self.replica.timing)
    }

    /// Puts this node's present records into its own answer.
    pub(crate) fn add_own_links(&self, answers: &mut [MemberStatus]) {
        set_links(answers, self.identity().id, self.links());
    }
}

fn set_links(answers: &mut [MemberStatus], id: ReplicaId, links: Vec<pb::PeerLink>) {
    if let Some(Heard::Status(said)) =
        answers.iter_mut().find(|it| it.id == id).map(|it| &mut it.said)
    {
        Arc::make_mut(said).links = links;
    }
}
