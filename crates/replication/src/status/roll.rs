//! Asks the members for their status, and notes the answers in their records.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use tokio::time::Instant;
use transport::pb;
use transport::peer::member::{Member, Peer, ReplicaId, member_from};

use crate::members::heard::{Heard, MemberStatus, on_disk, sort_by_name};
use crate::status::Reporter;

impl Reporter {
    /// Asks all members, this node among them, for their status.
    pub(crate) async fn ask_members(&self) -> Vec<MemberStatus> {
        let (view, identity) = (self.members.replica.view(), self.members.identity());
        let voters = view.voters();
        let members =
            view.members().map(|(id, member)| (id, (member.clone(), voters.contains(&id))));
        let mut members: BTreeMap<_, _> = members.collect();
        members.entry(identity.id).or_insert_with(|| (identity.member(), false));
        let answers = members.into_iter().map(|(id, (member, voter))| async move {
            let peer = Peer { id, member };
            let begun = Instant::now();
            let said = if id == identity.id {
                Heard::Status(Arc::new(self.own_for_members()))
            } else {
                self.ask(&peer).await
            };
            self.note_answer(id, begun, &said);
            MemberStatus { id, member: peer.member, voter, said }
        });
        let mut answers = join_all(answers).await;
        sort_by_name(&mut answers);
        for said in answers.iter().filter_map(MemberStatus::reply) {
            self.members.replica.peers.learn_storage(&said.links);
        }
        self.members.add_own_links(&mut answers);
        let said = answers.iter().filter_map(MemberStatus::reply);
        let answered: Vec<_> = said.flat_map(|said| said.answered.iter().copied()).collect();
        for answer in &mut answers {
            if let Heard::Unreachable { lives, is_gone: false, .. } = &mut answer.said {
                *lives |= answered.contains(&answer.id) || self.is_called_by(answer.id);
            }
        }
        self.note_absent(&answers);
        self.note_versions(&answers);
        answers
    }

    /// As [`Reporter::ask_members`], for a judgement, with bad links tried again.
    pub(super) async fn ask_with_links(&self) -> Vec<MemberStatus> {
        let mut answers = self.ask_members().await;
        self.members.check_links(&mut answers).await;
        answers
    }

    fn note_answer(&self, id: ReplicaId, begun: Instant, said: &Heard) {
        self.members.replica.peers.edit(id, |record| {
            let result = said.result().map(|said| {
                (record.on_disk, record.said) = (on_disk(said), Some(Arc::clone(said)));
            });
            record.note_call(begun, result);
        });
    }

    async fn ask(&self, peer: &Peer) -> Heard {
        let channels = &self.members.replica.channels;
        // The choice of an heir depends on the links between the others.
        let checks_links = self.members.replica.needs_heir();
        let request = pb::StatusRequest { checks_links, ..Default::default() };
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

    /// Whether `id` lives: it calls this node, or this node follows it.
    fn is_called_by(&self, id: ReplicaId) -> bool {
        let replica = &self.members.replica;
        let has_called = replica
            .peers
            .get(id)
            .called_at
            .is_some_and(|at| at.elapsed() < replica.timing.leader_gone());
        let is_heard = replica.contact.heard().elapsed() < replica.timing.alive_within();
        has_called || replica.view().leader() == Some(id) && is_heard
    }

    /// Learns from the leader which members are expected back.
    fn note_absent(&self, members: &[MemberStatus]) {
        let view = self.members.replica.view();
        let leader = members.iter().find(|member| Some(member.id) == view.leader());
        if let Some(said) = leader.filter(|leader| leader.id != view.id()).and_then(|it| it.reply())
            // A leader that reports no state version does not report absent members either.
            && said.state_version != 0
        {
            let absent = said.absent.iter().cloned().map(|member| member_from(Some(member)));
            self.members.absent.follow(absent.filter_map(Result::ok));
        }
    }
}
