//! Hands leadership over to another voter, as planned.
//!
//! Followers ignore late transfer requests. If no successor leads after a second, the old leader
//! steps down and may be re-elected.

use canary::Canary;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};
use tonic::Code;
use transport::pb;
use transport::peer::member::{Member, Peer, ReplicaId};

use crate::members::Members;
use crate::members::error::MemberError;
use crate::members::fitness::Fitness;
use crate::members::successor::{Field, Flaws, Need};

impl Members {
    /// Moves leadership to the voter called `to`, or else to the best one; on the leader. Returns
    /// the name of the node that leads then: if the target is dead, another one is elected.
    pub(crate) async fn move_leader(&self, to: &str) -> Result<String, MemberError> {
        if to.is_empty() {
            let need = if self.stops.is_stopping() { Need::Anyone } else { Need::Link };
            return self.transfer(self.choose_successor(&need).await?).await;
        }
        if to == self.identity().me().name {
            let view = self.replica.view();
            view.leads().then_some(()).ok_or(MemberError::NoLeader)?;
            // Only an operator names the leader itself.
            self.suspend_priorities(&view);
            return Ok(to.to_owned());
        }
        let named = self.candidates()?.into_iter().filter(|voter| voter.member.name == to);
        let unknown = || MemberError::Refused(format!("`{to}` is not a voter of this cluster"));
        // A node that has lost its memory is a voter twice for a moment.
        let successor = named.max_by_key(|it| self.replica.peers.get(it.id).reach.accepted_at());
        let successor = successor.ok_or_else(unknown)?;
        if self.is_retiring(&successor).await {
            return Err(MemberError::Refused(format!("{to} is stopping")));
        }
        tracing::info!(target: "details", successor = to, "successor chosen: it was named");
        self.transfer(successor).await
    }

    /// Hands leadership to `successor`, and returns the name of the node that leads then.
    pub(crate) async fn transfer(&self, successor: Peer) -> Result<String, MemberError> {
        let Peer { id: target, member: Member { name, .. } } = successor;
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

    /// Asks the live voters anew, and returns the best one that meets `need`.
    pub(crate) async fn choose_successor(&self, need: &Need) -> Result<Peer, MemberError> {
        let mut voters = self.candidates()?;
        let refuse = |why: &str| MemberError::Refused(why.to_owned());
        if voters.is_empty() {
            return Err(refuse("there is no other voter"));
        }
        let retiring = async |voter: &Peer| {
            let reach = self.replica.peers.get(voter.id).reach;
            if reach.is_unresponsive(self.replica.timing.alive_within(), Instant::now()) {
                return None;
            }
            let status = self.ask(voter, pb::StatusRequest::default());
            tokio::join!(self.is_retiring(voter), status).0.then_some(voter.id)
        };
        let retiring = join_all(voters.iter().map(retiring)).await;
        voters.retain(|voter| !retiring.contains(&Some(voter.id)));
        if voters.is_empty() {
            return Err(refuse("the other voters are stopping"));
        }
        let fitness = self.fitness().await;
        for (id, flaws) in self.rank(need, &fitness) {
            if let Some(voter) = voters.iter().find(|voter| voter.id == id) {
                let successor = &voter.member.name;
                tracing::info!(target: "details", successor, ?flaws, "successor chosen: it ranks first");
                return Ok(voter.clone());
            }
        }
        let cause = fitness.faults().next().map(|fault| format!("; {fault}")).unwrap_or_default();
        Err(refuse(&format!("no other voter can take over{cause}")))
    }

    /// The best voter that meets `need` by the records, without a call.
    pub(crate) fn likely_successor(&self, need: &Need) -> Option<ReplicaId> {
        let fitness = Fitness::of(&self.recorded(), &self.replica.timing);
        self.rank(need, &fitness).first().map(|(id, _)| *id)
    }

    fn rank(&self, need: &Need, fitness: &Fitness) -> Vec<(ReplicaId, Flaws)> {
        let view = &self.replica.view();
        let records = &self.replica.peers.of(view);
        Field { view, records, fitness, lately: self.replica.timing.alive_within() }
            .successors(need)
    }

    fn candidates(&self) -> Result<Vec<Peer>, MemberError> {
        self.replica
            .view()
            .leads()
            .then(|| self.replica.other_voters())
            .ok_or(MemberError::NoLeader)
    }

    /// Whether `voter` refuses leadership. It must not be chosen then, because after a transfer
    /// request openraft accepts no write until there is another leader.
    async fn is_retiring(&self, Peer { member, .. }: &Peer) -> bool {
        let reply = self.replica.channels.hello(&member.peer, Some(&member.name)).await;
        reply.is_ok_and(|reply| reply.leaves)
    }
}

fn timed_out() -> MemberError {
    MemberError::Undecided("leadership was not transferred in time".to_owned())
}
