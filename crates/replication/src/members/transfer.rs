//! Hands leadership over to another voter, as planned.

use std::cmp::Reverse;

use canary::Canary;
use tokio::time::{Instant, timeout};
use tonic::Code;
use transport::pb;
use transport::peer::member::{Member, Peer, ReplicaId};

use crate::members::Members;
use crate::members::error::MemberError;

/// The voter that is to lead, with the reason for the log.
struct Successor {
    id: ReplicaId,
    name: String,
    why: &'static str,
}

impl Members {
    /// Moves leadership to the voter called `to`, or to the most up-to-date voter; on the leader.
    /// Returns the name of the node that leads then: if the target is dead, another one is elected.
    pub(crate) async fn move_leader(&self, to: &str) -> Result<String, MemberError> {
        let Successor { id: target, name, why } = self.successor(to).await?;
        if target == self.identity().id {
            return Ok(name);
        }
        tracing::info!(target: "details", successor = name, "successor chosen: {why}");
        // This node must answer no read once the successor can be elected.
        let timing = self.replica.timing;
        if Canary::LeaseBackTooSoon.is_planted() {
            self.replica.leading.lease.withhold(timing.late());
        } else if !Canary::LeaseKeptInTransfer.is_planted() {
            self.replica.leading.lease.withhold(timing.transfer());
        }
        let leader = self.wait_for_move(target).await?;
        self.replica.leading.lease.stop_withholding();
        let view = self.replica.view();
        Ok(view.member(leader).map_or(name, |member| member.name.clone()))
    }

    /// Asks the leader to transfer leadership, from another node.
    pub(crate) async fn ask_to_move(
        &self,
        leader: &Peer,
        to: String,
    ) -> Result<String, MemberError> {
        use pb::move_leader_reply::Result as R;
        let reply = self.replica.channels.move_leader(leader, to).await;
        let reply = reply.map_err(|status| {
            let is_late = status.code() == Code::DeadlineExceeded;
            if is_late { timed_out() } else { MemberError::NoLeader }
        })?;
        match reply.result {
            Some(R::Moved(name)) => Ok(name),
            Some(R::Refused(why)) => Err(MemberError::Refused(why)),
            Some(R::Leader(_)) | None => Err(MemberError::NoLeader),
        }
    }

    /// Returns the new leader.
    async fn wait_for_move(&self, target: ReplicaId) -> Result<ReplicaId, MemberError> {
        let limit = self.replica.timing.transfer();
        let deadline = Instant::now() + limit;
        self.replica.transfer_to(target).await.map_err(|_| MemberError::NoLeader)?;
        let mut changes = self.replica.watch_members();
        while Instant::now() < deadline {
            let leader = self.replica.view().leader();
            if let Some(leader) = leader.filter(|leader| *leader != self.identity().id) {
                return Ok(leader);
            }
            if matches!(timeout(limit, changes.changed()).await, Ok(Err(_))) {
                return Err(MemberError::NoLeader);
            }
        }
        Err(timed_out())
    }

    /// The voter called `to`, or the best voter that can take over. A stopping voter is never
    /// chosen, because after a transfer request openraft accepts no write until there is another
    /// leader.
    async fn successor(&self, to: &str) -> Result<Successor, MemberError> {
        let candidates = self.candidates(to)?;
        let (mut slow, mut silent) = (None, None);
        for (id, Member { name, peer, .. }) in candidates {
            let chosen = |why| Successor { id, name: name.clone(), why };
            if id == self.identity().id {
                return Ok(chosen("it leads already"));
            }
            match self.replica.channels.hello(&peer, Some(&name)).await {
                Ok(reply) if reply.leaves => {}
                Ok(reply) if reply.id == id && reply.was_slow => {
                    slow = slow.or(Some(chosen("it was slow, but no better candidate answers")))
                }
                Ok(reply) if reply.id == id && !to.is_empty() => return Ok(chosen("it was named")),
                Ok(reply) if reply.id == id => {
                    return Ok(chosen("it has the longest log of the healthy voters"));
                }
                // If this voter is dead, the other voters elect a leader.
                Ok(_) | Err(_) => silent = silent.or(Some(chosen("no candidate answers"))),
            }
        }
        slow.or(silent)
            .ok_or_else(|| MemberError::Refused("the other voters are stopping".to_owned()))
    }

    /// The voter called `to`, or all others, the best one first.
    fn candidates(&self, to: &str) -> Result<Vec<(ReplicaId, Member)>, MemberError> {
        let view = self.replica.view();
        if !view.leads() {
            return Err(MemberError::NoLeader);
        }
        let lately = self.replica.timing.alive_within();
        let mut voters: Vec<_> = view.voters().into_iter().collect();
        if to.is_empty() {
            voters.retain(|id| *id != view.id());
            // A dead voter must not be chosen because its log was long.
            voters.sort_by_key(|id| {
                let replica = view.replicas().find(|(replica, _)| replica == id);
                Reverse((
                    self.replica.peers.get(*id).answered_within(lately),
                    replica.map(|(_, matched)| matched),
                ))
            });
        }
        let voters = voters.into_iter().filter_map(|id| Some((id, view.member(id)?.clone())));
        let candidates: Vec<_> =
            voters.filter(|(_, member)| to.is_empty() || member.name == to).collect();
        if !candidates.is_empty() {
            return Ok(candidates);
        }
        Err(MemberError::Refused(if to.is_empty() {
            "there is no other voter".to_owned()
        } else {
            format!("`{to}` is not a voter of this cluster")
        }))
    }
}

fn timed_out() -> MemberError {
    MemberError::Undecided("leadership was not transferred in time".to_owned())
}
