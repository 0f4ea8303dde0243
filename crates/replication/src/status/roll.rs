//! Asks the members for their status, and notes the answers in their records.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;
use transport::pb;
use transport::peer::member::{Member, Peer, ReplicaId, member_from};

use crate::members::Members;
use crate::status::Reporter;
use crate::status::fitness::{Fitness, Impairment};
use crate::status::heard::{Heard, MemberStatus, on_disk, sort_by_name};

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
            let said = if id == identity.id {
                Heard::Status(Box::new(self.own()))
            } else {
                let (begun, said) = (Instant::now(), self.ask(&peer).await);
                self.note_answer(id, begun, &said);
                said
            };
            MemberStatus { id, member: peer.member, voter, said }
        });
        let mut answers = join_all(answers).await;
        sort_by_name(&mut answers);
        let roster = &self.members.roster;
        roster.retain(&self.members.replica.view());
        answers.iter().filter_map(MemberStatus::reply).for_each(|said| roster.learn(&said.links));
        set_links(&mut answers, identity.id, roster.links());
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

    /// As [`Reporter::ask_members`], for a judgement. Bad links may be a second old, and a node may
    /// have come back since, so their ends try them again.
    pub(super) async fn ask_with_links(&self) -> Vec<MemberStatus> {
        let mut answers = self.ask_members().await;
        let bad = Fitness::of(&answers, &self.members.replica.timing).bad_links;
        let ends = answers.iter().filter(|it| bad.iter().any(|link| link.from == it.id));
        let checks = ends.map(|MemberStatus { id, member, .. }| async move {
            if *id == self.members.identity().id {
                self.check_own_links().await;
                return Some((*id, self.members.roster.links()));
            }
            let request = pb::StatusRequest { checks_links: true, ..Default::default() };
            let peer = Peer { id: *id, member: member.clone() };
            Some((*id, self.members.replica.channels.status_with(&peer, request).await.ok()?.links))
        });
        for (id, links) in join_all(checks).await.into_iter().flatten() {
            set_links(&mut answers, id, links);
        }
        answers
    }

    /// Calls the members again whose last call has failed or has taken too long.
    pub(crate) async fn check_own_links(&self) {
        let Members { roster, replica, .. } = &*self.members;
        let (view, longest) = (replica.view(), replica.timing.round_trip_max());
        let is_bad = |id| {
            let record = roster.get(id);
            record.failure.is_some() || longest < record.round_trip().unwrap_or(Duration::ZERO)
        };
        let bad = view.members().filter(|(id, _)| is_bad(*id));
        join_all(bad.map(|(id, member)| self.members.probe(id, member))).await;
    }

    fn note_answer(&self, id: ReplicaId, begun: Instant, said: &Heard) {
        let roster = &self.members.roster;
        let result = match said {
            Heard::Status(said) => {
                roster.edit(id, |record| {
                    (record.leaves, record.is_impaired) =
                        (said.leaves, Impairment::of(said).is_some());
                    record.on_disk = on_disk(said);
                });
                Ok(())
            }
            Heard::Replaced => Err("it has restarted without its items".to_owned()),
            Heard::Starting(progress) => Err(format!("it is {progress}")),
            Heard::Unreachable { why, .. } => Err(why.clone()),
        };
        roster.note(id, begun, result);
    }

    async fn ask(&self, peer: &Peer) -> Heard {
        let channels = &self.members.replica.channels;
        match channels.status(peer).await {
            Ok(reply) if reply.id == peer.id => Heard::Status(Box::new(reply)),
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
        let Members { roster, replica, .. } = &*self.members;
        let is_heard = replica.contact.heard().elapsed() < replica.timing.alive_within();
        roster.get(id).has_called() || replica.view().leader() == Some(id) && is_heard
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

fn set_links(answers: &mut [MemberStatus], id: ReplicaId, links: Vec<pb::PeerLink>) {
    if let Some(Heard::Status(said)) =
        answers.iter_mut().find(|it| it.id == id).map(|it| &mut it.said)
    {
        said.links = links;
    }
}
