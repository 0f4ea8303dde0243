//! An operator's changes of the members. Any node takes the request, and the leader makes the
//! change.
//!
//! The membership records the change that an operator requested, so that the next leader can
//! complete it. A second change is refused meanwhile.

use std::time::Duration;

use consensus::raft::membership::{Change, NotChanged};
use consensus::raft::peers::{Record, Removal};
use consensus::raft::view::RaftView;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;
use transport::pb;
use transport::peer::leader::Leader;
use transport::peer::member::{InvalidMessage, Member, Peer, ReplicaId, required};

use crate::members::Members;
use crate::members::error::MemberError;
use crate::members::fitness::Going;
use crate::members::plan::{Action, MemberChange, MemberRow, MemberTable, Plan, plan};

/// The progress of a change that this node was asked for.
#[derive(Debug)]
pub(crate) enum ChangeProgress {
    /// The change has begun, or with `dry_run` is possible. Holds the steps for the operator.
    Begun(Vec<String>),
    /// This node does not lead, or has no lease. The text says what it has done; empty: nothing.
    Elsewhere(String),
}

impl Members {
    /// Finds the leader and has it make the change. Works on any node.
    ///
    /// Success means only that the change has begun: a new member votes once it has caught up.
    pub(crate) async fn change(
        &self,
        change: &MemberChange,
        dry_run: bool,
    ) -> Result<Vec<String>, MemberError> {
        let deadline = Instant::now() + FIND_LEADER;
        let mut done = Vec::new();
        while Instant::now() < deadline {
            let asked = match self.replica.leader.current() {
                Leader::Me => self.make(change, dry_run).await?,
                Leader::Peer(peer) => self.ask_leader(&peer, change, dry_run).await?,
                Leader::Nobody => ChangeProgress::Elsewhere(String::new()),
            };
            match asked {
                ChangeProgress::Begun(steps) => {
                    done.extend(steps);
                    return Ok(done);
                }
                ChangeProgress::Elsewhere(step) => {
                    done.extend((!step.is_empty()).then_some(step));
                    sleep(LOOK_AGAIN).await;
                }
            }
        }
        Err(MemberError::NoLeader)
    }

    async fn ask_leader(
        &self,
        leader: &Peer,
        change: &MemberChange,
        dry_run: bool,
    ) -> Result<ChangeProgress, MemberError> {
        use pb::change_member_reply::Result as R;
        let request = change_to(change, dry_run);
        let reply = self.replica.channels.change_member(leader, request).await;
        let reply = reply.map_err(|status| {
            let what = if status.code() == Code::DeadlineExceeded {
                "did not respond in time: see raftcached member list".to_owned()
            } else {
                format!("failed: {}", status.message())
            };
            MemberError::Undecided(format!("the leader {} {what}", leader.member.name))
        })?;
        match reply.result {
            Some(R::Steps(begun)) => Ok(ChangeProgress::Begun(begun.steps)),
            Some(R::Refused(why)) => Err(MemberError::Refused(why)),
            Some(R::Unknown(why)) => Err(MemberError::Unknown(why)),
            Some(R::Undecided(why)) => Err(MemberError::Undecided(why)),
            Some(R::Elsewhere(step)) => Ok(ChangeProgress::Elsewhere(step)),
            None => Ok(ChangeProgress::Elsewhere(String::new())),
        }
    }

    /// Makes the change, if this node leads.
    pub(crate) async fn make(
        &self,
        change: &MemberChange,
        dry_run: bool,
    ) -> Result<ChangeProgress, MemberError> {
        let later = || Ok(ChangeProgress::Elsewhere(String::new()));
        let Some(_turn) = self.take_change_turn() else {
            let busy = "another change is in progress: try again".to_owned();
            return Err(MemberError::Refused(busy));
        };
        let mut done = Vec::new();
        loop {
            let before = self.replica.view();
            if !before.leads() {
                return later();
            }
            let goes = going_voter(&before, change);
            let announced = goes.filter(|_| !dry_run).map(|id| self.stops.announce(id));
            let view = self.survey(&before, change, goes).await;
            let leaver = self.leaving_member(change);
            let Plan { steps, action } = match plan(&view, change) {
                Err(MemberError::Unknown(_)) if let Some(name) = self.absent_member(change) => {
                    if !dry_run {
                        self.absent.dismiss(name);
                    }
                    let step = format!("{name} is removed: it had left, and is not expected back");
                    return Ok(ChangeProgress::Begun(vec![step]));
                }
                planned => planned?,
            };
            let goes_on = matches!(action, Action::Forget { then_voter: true, .. }) && !dry_run;
            let change = match action {
                Action::Invite { name, peer, replaces } => {
                    self.add_learner(&name, peer, replaces, dry_run).await?;
                    None
                }
                _ if dry_run => None,
                Action::MoveLeader => {
                    let moved = self.move_leader("").await;
                    moved.map_err(|error| MemberError::Refused(error.to_string()))?;
                    let step = steps.into_iter().next().unwrap_or_default();
                    return Ok(ChangeProgress::Elsewhere(step));
                }
                Action::Forget { id, .. } => Some(Change::Forget(id)),
                Action::Keep(voters) => Some(Change::Voters(voters)),
            };
            if let Some(change) = change {
                let announced = announced.filter(|_| matches!(change, Change::Voters(_)));
                match self.commit(&before, change).await {
                    Err(MemberError::NoLeader) => return later(),
                    committed => committed?,
                }
                if let Some(announced) = announced {
                    announced.keep();
                }
                // A node that has passed its vote on is not expected back.
                let is_missed = |_: &Member| self.replica.view().voters().len() < self.voters_max();
                leaver.filter(is_missed).into_iter().for_each(|leaver| self.absent.leave(leaver));
            }
            if !goes_on {
                done.extend(steps);
                return Ok(ChangeProgress::Begun(done));
            }
            // The request may come from the learner, which cannot ask again once it is removed.
            done.extend(steps.into_iter().next());
        }
    }

    /// Invites the node that waits at `peer`, and waits until it is a learner; with `dry_run`, only
    /// looks whether it could be invited.
    async fn add_learner(
        &self,
        name: &str,
        peer: String,
        replaces: String,
        dry_run: bool,
    ) -> Result<(), MemberError> {
        let id = self.greet_blank(name, &peer).await?;
        if dry_run {
            return Ok(());
        }
        let request = pb::InviteRequest { id, peer, replaces, ..Default::default() };
        self.invite(request, self.replica.timing.relayed_call()).await?;
        self.wait_for_learner(id, name).await
    }

    /// The member that gives up its place by itself.
    fn leaving_member(&self, change: &MemberChange) -> Option<Member> {
        let MemberChange::Leave { id } = change else { return None };
        self.replica.view().member(*id).cloned()
    }

    /// The node that is to be removed, if it has left already.
    fn absent_member<'a>(&self, change: &'a MemberChange) -> Option<&'a str> {
        let MemberChange::Remove { name } = change else { return None };
        let absent = self.absent.list(&self.replica.view());
        let was_given_up = |it: &Record| {
            it.removal == Some(Removal::Silent) && it.member.iter().any(|it| it.name == *name)
        };
        (absent.iter().any(|member| member.name == *name) || self.replica.peers.any(was_given_up))
            .then_some(name)
    }

    /// Calls each member, and returns the results for a plan of `change`, by which the voter
    /// `goes` ends.
    ///
    /// A heartbeat that was answered a moment ago is not enough: a node that died since would be
    /// counted, and a change that needs it could never be committed.
    async fn survey(
        &self,
        view: &RaftView,
        change: &MemberChange,
        goes: Option<ReplicaId>,
    ) -> MemberTable {
        let (voters, others) = (view.voters(), view.members().filter(|(id, _)| *id != view.id()));
        join_all(others.map(|(id, member)| self.reaches(id, member))).await;
        let fitness = self.fitness().await.at_present();
        let is_up = |id| !self.replica.peers.get(id).reach.is_failing();
        let may_remove = match goes {
            Some(id) if matches!(change, MemberChange::Remove { .. }) && is_up(id) => {
                self.check_stop(id, Going::IsRemoved).await
            }
            // The vote of a node that has ended, or is about to, helps in no failover.
            Some(id) => fitness.check_stop(view.voter_sets(), id, Going::IsRemoved),
            None => Ok(()),
        };
        let counted = fitness.counted(goes);
        let seats = view.members().map(|(id, member)| MemberRow {
            id,
            name: member.name.clone(),
            peer: member.peer.clone(),
            votes: voters.contains(&id),
            alive: is_up(id),
            is_impaired: !counted.contains(&id),
            lag: view.lag(id).unwrap_or_else(|| view.last_index().saturating_sub(1)),
        });
        let settled = view.is_settled() && view.voter_sets().len() == 1;
        MemberTable { leader: view.id(), seats: seats.collect(), settled, may_remove }
    }

    /// The id of the node at `peer`, if that node is blank and is called `name`.
    async fn greet_blank(&self, name: &str, peer: &str) -> Result<ReplicaId, MemberError> {
        let nobody = || MemberError::Refused(format!("no raftcached node responds at {peer}"));
        let (replica, limit) = (&self.replica, self.replica.timing.relayed_call());
        let hello =
            replica.channels.hello_within(limit, peer, None, None).await.map_err(|_| nobody())?;
        let refuse = |why: &str| Err(MemberError::Refused(format!("the node at {peer} {why}")));
        if hello.cluster == self.identity().cluster() {
            return refuse(&format!("is {}, which is already a member", hello.name));
        }
        if hello.cluster != 0 {
            return refuse(
                "has a cluster of its own: start it with --bootstrap-expect 0 to let it be added",
            );
        }
        if hello.name != name {
            return refuse(&format!("is called {}, not {name}", hello.name));
        }
        Ok(hello.id)
    }

    /// Tells the node at `request.peer` to join through this one.
    pub(super) async fn invite(
        &self,
        request: pb::InviteRequest,
        limit: Duration,
    ) -> Result<(), MemberError> {
        let (peer, join) = (request.peer.clone(), self.identity().me().peer);
        let reply =
            self.replica.channels.invite(pb::InviteRequest { join, ..request }, limit).await;
        let reply = reply.map_err(|status| {
            let is_bad_address = status.code() == Code::InvalidArgument;
            let why = if is_bad_address {
                status.message().to_owned()
            } else {
                format!("the node at {peer} no longer responds")
            };
            MemberError::Refused(why)
        })?;
        if reply.refused.is_empty() { Ok(()) } else { Err(MemberError::Refused(reply.refused)) }
    }

    /// Waits until `id` is a learner. From then on, the membership shows the progress of the
    /// change.
    async fn wait_for_learner(&self, id: ReplicaId, name: &str) -> Result<(), MemberError> {
        let came = self.replica.wait_until(|view| view.member(id).is_some());
        match timeout(JOIN_TIMEOUT, came).await {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(MemberError::Undecided(format!(
                "{name} accepted the invitation but has not joined within {} s; see its log",
                JOIN_TIMEOUT.as_secs()
            ))),
        }
    }

    /// Makes `change`, which was decided on the view `before`.
    pub(crate) async fn commit(
        &self,
        before: &RaftView,
        change: Change,
    ) -> Result<(), MemberError> {
        let is_aim = |view: &RaftView| {
            let Change::Voters(voters) = &change else { return false };
            view.leads() && view.voter_sets().last() == Some(voters)
        };
        let is_made = |view: &RaftView| view.is_settled() && view.voter_sets().len() == 1;
        let changed = async {
            let changed = self.replica.change_members(before.membership_id(), change.clone()).await;
            if let Err(NotChanged::Undecided(_)) = changed {
                // The leader's duties complete any joint step, and may have been faster.
                self.replica.wait_until(|view| !is_aim(view) || is_made(view)).await;
                let view = self.replica.view();
                if is_aim(&view) && is_made(&view) {
                    return Ok(());
                }
            }
            changed
        };
        let changed = timeout(COMMIT_TIMEOUT, changed).await.map_err(|_| {
            MemberError::Undecided(
            "the change was not confirmed in time but may still happen: see raftcached member list"
                .to_owned(),
        )
        })?;
        let has_quorum = self.replica.contact.without_quorum() < self.replica.timing.quorum_lost();
        changed.map_err(|error| match error {
            NotChanged::Stale => MemberError::Refused(
                "another change of the members came first: try again".to_owned(),
            ),
            NotChanged::Later if has_quorum => MemberError::NoLeader,
            // Every release exits with status 1 here.
            NotChanged::Later => MemberError::Undecided(
                "the leader has lost its quorum: see raftcached status".to_owned(),
            ),
            NotChanged::Undecided(why) => MemberError::Undecided(why),
        })
    }
}

/// The voter that `change` removes or replaces.
fn going_voter(view: &RaftView, change: &MemberChange) -> Option<ReplicaId> {
    view.voters().into_iter().find(|id| match change {
        MemberChange::Add { .. } => false,
        MemberChange::Leave { id: leaver } => id == leaver,
        MemberChange::Remove { name } | MemberChange::Replace { old: name, .. } => {
            view.member(*id).is_some_and(|member| member.name == *name)
        }
    })
}

pub(crate) fn change_to(from: &MemberChange, dry_run: bool) -> pb::ChangeMemberRequest {
    use pb::change_member_request::Change;
    let change = match from.clone() {
        MemberChange::Add { name, peer } => Change::Add(pb::AddMember { name, peer }),
        MemberChange::Remove { name } => Change::Remove(pb::RemoveMember { name }),
        MemberChange::Replace { old, new, peer } => {
            Change::Replace(pb::ReplaceMember { old, new, peer })
        }
        MemberChange::Leave { id } => Change::Leave(pb::LeaveCluster { id }),
    };
    pb::ChangeMemberRequest { change: Some(change), dry_run }
}

/// Decodes an operator's change and its `dry_run` flag.
pub(crate) fn change_from(
    from: pb::ChangeMemberRequest,
) -> Result<(MemberChange, bool), InvalidMessage> {
    use pb::change_member_request::Change;
    let change = match required(from.change, "change")? {
        Change::Add(pb::AddMember { name, peer }) => MemberChange::Add { name, peer },
        Change::Remove(pb::RemoveMember { name }) => MemberChange::Remove { name },
        Change::Replace(pb::ReplaceMember { old, new, peer }) => {
            MemberChange::Replace { old, new, peer }
        }
        Change::Leave(pb::LeaveCluster { id }) => MemberChange::Leave { id },
    };
    Ok((change, from.dry_run))
}

const FIND_LEADER: Duration = Duration::from_millis(5000);
const LOOK_AGAIN: Duration = Duration::from_millis(20);
const JOIN_TIMEOUT: Duration = Duration::from_millis(5000);
const COMMIT_TIMEOUT: Duration = Duration::from_millis(5000);
