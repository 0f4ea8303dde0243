//! Asks the members for their status, and notes the answers in their records.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use tokio::time::Instant;
use transport::pb;
use transport::peer::member::{Peer, ReplicaId, member_from};

use crate::facts::NodeFacts;
use crate::members::heard::{Heard, MemberStatus, sort_by_name};

impl NodeFacts {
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
            let said = if id == identity.id {
                self.ask_self()
            } else {
                // The choice of an heir depends on the links between the others.
                let checks_links = self.members.replica.needs_heir();
                self.members
                    .ask(&peer, pb::StatusRequest { checks_links, ..Default::default() })
                    .await
            };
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

    /// As [`NodeFacts::ask_members`], for a judgement, with bad links tried again.
    pub(crate) async fn ask_with_links(&self) -> Vec<MemberStatus> {
        let mut answers = self.ask_members().await;
        self.members.check_links(&mut answers).await;
        answers
    }

    /// Brings this node's own record up to date.
    pub(crate) fn ask_self(&self) -> Heard {
        let said = Heard::Status(Arc::new(self.own_for_members()));
        self.members.note_answer(self.members.identity().id, Instant::now(), true, &said);
        said
    }

    /// The members that have left and are expected back, if fewer than `wanted` nodes vote.
    pub(crate) fn absent(&self, members: &[MemberStatus], wanted: usize) -> Vec<MemberStatus> {
        if wanted <= members.iter().filter(|member| member.voter).count() {
            return Vec::new();
        }
        let absent = self.members.absent.list(&self.members.replica.view()).into_iter();
        let said = || Heard::unreachable(String::new(), true);
        absent.map(|member| MemberStatus { id: 0, member, voter: false, said: said() }).collect()
    }

    /// Whether `id` lives: it calls this node, or this node follows it.
    fn is_called_by(&self, id: ReplicaId) -> bool {
        let replica = &self.members.replica;
        let reach = replica.peers.get(id).reach;
        let has_called = reach.has_called_within(replica.timing.leader_gone(), Instant::now());
        let is_heard = replica.contact.heard().elapsed() < replica.timing.alive_within();
        has_called || replica.view().leader() == Some(id) && is_heard
    }

    /// Learns from the leader which members are expected back.
    fn note_absent(&self, members: &[MemberStatus]) {
        let view = self.members.replica.view();
        let leader = members.iter().find(|member| Some(member.id) == view.leader());
        if let Some(said) = leader.filter(|leader| leader.id != view.id()).and_then(|it| it.reply())
        {
            let absent = said.absent.iter().cloned().map(|member| member_from(Some(member)));
            self.members.absent.follow(absent.filter_map(Result::ok));
        }
    }
}
