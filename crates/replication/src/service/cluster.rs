//! Serves the calls of peers about identity, membership and status, and on a leader batches and
//! read barriers.

use std::sync::Arc;

use client::read::barrier::Barrier;
use client::route::target::Target;
use consensus::lead::Lead;
use consensus::raft::peers::Removal;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tonic::{Request, Status};
use transport::env::fatal::Fatal;
use transport::pb;
use transport::peer::channels::CalledBy;
use transport::peer::leader::Leader;
use transport::peer::member::member_from;
use transport::peer::refusals::RefusalKind;
use transport::peer::stream::Caller;
use transport::peer::version::Versions;

use crate::facts::NodeFacts;
use crate::members::Members;
use crate::members::admit::NotAdmitted;
use crate::members::change::{ChangeProgress, change_from};
use crate::members::error::MemberError;
use crate::members::invitation::Invitation;
use crate::members::join::unreachable;

mod agents;
pub(crate) mod explain;
pub(crate) mod forward;
mod purposes;
mod status;

/// The service `Cluster` of `proto/peer.proto`; cheap to clone.
#[derive(Clone)]
pub(crate) struct ClusterService {
    pub(crate) members: Arc<Members>,
    pub(crate) facts: Arc<NodeFacts>,
    pub(crate) lead: Lead,
    pub(crate) barrier: Arc<Barrier>,
    /// This node's own cluster.
    pub(crate) home: Arc<dyn Target>,
    /// The runtime of the raft thread.
    pub(crate) runtime: Handle,
    /// Limits the streams that this follower passes on to its leader.
    pub(crate) relays: Arc<Semaphore>,
}

impl ClusterService {
    /// Refuses a caller that claims to be the node called `name` and has no certificate of it.
    fn check_name<T>(&self, request: &Request<T>, name: &str) -> Result<(), Status> {
        let caller = request.extensions().get::<Caller>();
        if caller.is_some_and(|caller| caller.may_be(name)) {
            return Ok(());
        }
        let caller = caller.unwrap_or(&Caller::Anybody);
        let why =
            format!("the caller claims to be {name}, but the certificate belongs to {caller}");
        Err(self.refused(why))
    }

    /// Refuses callers that are no members. Only for calls to the leader: other nodes may not know
    /// a new member yet.
    fn check_member<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let CalledBy(from) = CalledBy::of(request)?;
        let is_member = || self.members.replica.view().member(from).is_some();
        if self.members.replica.leader.current() != Leader::Me || is_agent(request) || is_member() {
            return Ok(());
        }
        Err(self.refused(format!("replica {from} is not a member of this cluster")))
    }

    /// Refuses a cluster whose founder is not one of its members.
    fn check_former(&self, request: &Request<pb::FormRequest>) -> Result<(), Status> {
        let members = request.get_ref().members.iter().filter_map(|of| of.member.as_ref());
        let caller = request.extensions().get::<Caller>();
        let mut names = members.map(|member| member.name.as_str());
        if names.any(|name| caller.is_some_and(|caller| caller.may_be(name))) {
            return Ok(());
        }
        self.check_name(request, "a member of the new cluster")
    }

    fn refused(&self, why: String) -> Status {
        let line = format_args!("call of a peer refused: {why}");
        self.members.replica.channels.refusals.log(RefusalKind::Name, line);
        Status::permission_denied(why)
    }

    /// The leader's peer address; empty if this node leads or knows no leader.
    fn leader_address(&self) -> String {
        match self.members.replica.leader.current() {
            Leader::Peer(peer) => peer.member.peer.clone(),
            Leader::Me | Leader::Nobody => String::new(),
        }
    }
}

fn is_agent<T>(request: &Request<T>) -> bool {
    request.extensions().get::<Caller>().is_some_and(Caller::is_agent)
}

impl ClusterService {
    pub(crate) async fn hello(
        &self,
        request: Request<pb::HelloRequest>,
    ) -> Result<pb::HelloReply, Status> {
        self.check_name(&request, &request.get_ref().name)?;
        self.members.standby.refer()?;
        let pb::HelloRequest { id: asking, past, .. } = request.into_inner();
        self.members.note_caller(asking);
        let (view, identity) = (self.members.replica.view(), self.members.identity());
        let record = self.members.replica.peers.get(asking);
        let (had_more, removal) = (past.is_some_and(|past| record.had_more(&past)), record.removal);
        let mut member = identity.member();
        let known = view.member(identity.id);
        if known.is_none() {
            // A cluster that this node has only promised to form does not count.
            member.cluster = 0;
        }
        member.succeeds = known.map_or(0, |member| member.succeeds);
        let (membership, knows_you) = view.committed_membership(asking);
        Ok(pb::HelloReply {
            name: member.name.clone(),
            id: identity.id,
            cluster: member.cluster,
            member: Some((&member).into()),
            membership,
            knows_you,
            version_min: Versions::OURS.min,
            version_max: Versions::OURS.max,
            state_version: engine::STATE_VERSION.into(),
            lists_you: self.members.waiting.has_met(asking),
            only_joins: identity.only_joins,
            had_more,
            on_disk: identity.on_disk,
            leaves: self.members.replica.is_retiring(),
            was_slow: self.members.replica.vitals.was_slow(),
            gave_you_up: removal == Some(Removal::Silent),
            removed_you: removal == Some(Removal::Wanted),
        })
    }

    pub(crate) async fn form(
        &self,
        request: Request<pb::FormRequest>,
    ) -> Result<pb::FormReply, Status> {
        self.check_former(&request)?;
        let (request, identity) = (request.into_inner(), self.members.identity());
        let named = request.members.iter().any(|member| member.id == identity.id);
        let refused = if !named {
            format!("replica {} is not a member of the new cluster", identity.id)
        } else if self.members.standby.has_begun() {
            "this node is a standby of another cluster".to_owned()
        } else if identity.has_predecessor {
            "the data directory has files of an earlier replica, which may be the last copy of \
             the items"
                .to_owned()
        } else if !identity.enter(request.cluster) {
            format!("this node already belongs to cluster {}", identity.cluster())
        } else {
            String::new()
        };
        Ok(pb::FormReply { refused })
    }

    pub(crate) async fn join(
        &self,
        request: Request<pb::JoinRequest>,
    ) -> Result<pb::JoinReply, Status> {
        use pb::join_reply::Result as R;
        let named = request.get_ref().member.as_ref();
        self.check_name(&request, named.map(|member| member.name.as_str()).unwrap_or_default())?;
        let (request, identity) = (request.into_inner(), self.members.identity());
        let member = member_from(request.member)?;
        let peer = member.peer.clone();
        let is_known = || self.members.replica.view().member(request.id).is_some();
        let elsewhere = |leader| Ok(pb::JoinReply { result: Some(R::Leader(leader)) });
        // A caller with a cluster only reports its address. A removed member, or a member of
        // another cluster, cannot join this way.
        let is_member = member.cluster != 0;
        if is_member && !(member.cluster == identity.cluster() && is_known()) {
            return elsewhere(String::new());
        }
        if let Some(why) = self.members.lost_quorum(request.id) {
            return Ok(pb::JoinReply { result: Some(R::Later(why)) });
        }
        let admitted = match self.members.note_new_addresses(request.id, &member).await {
            Ok(()) if self.members.replica.leader.current() == Leader::Me && !is_member => {
                match self.facts.too_old(request.state_version) {
                    Some(why) => Err(NotAdmitted::Never(why)),
                    None => self.members.admit(request.id, member, request.is_named).await,
                }
            }
            // Any node answers a known member, because the founder may be the only node that knows
            // the cluster, and there can be no leader without the other members.
            Ok(()) if is_known() => Ok(identity.cluster()),
            Ok(()) => return elsewhere(self.leader_address()),
            Err(error) => Err(error),
        };
        let result = match admitted {
            Ok(cluster) => R::Cluster(cluster),
            Err(NotAdmitted::Later) => R::Leader(String::new()),
            Err(NotAdmitted::Unreachable) => R::Later(unreachable(&identity.me().name, &peer)),
            Err(NotAdmitted::Enough) => R::Enough(self.members.voter_count()),
            Err(NotAdmitted::Never(why)) => R::Refused(why),
        };
        Ok(pb::JoinReply { result: Some(result) })
    }

    pub(crate) async fn invite(
        &self,
        request: Request<pb::InviteRequest>,
    ) -> Result<pb::InviteReply, Status> {
        let pb::InviteRequest { id, join, replaces, peer, misses_it } = request.into_inner();
        let (members, identity) = (&self.members, self.members.identity());
        let refused = if id != identity.id {
            "the node has restarted meanwhile: try again".to_owned()
        } else if identity.cluster() != 0 {
            let is_alone = members.replica.view().members().map(|(id, _)| id).eq([identity.id]);
            let succeeds = members.replica.view().member(identity.id).map_or(0, |me| me.succeeds);
            if misses_it != 0 && is_alone && misses_it != succeeds {
                if members.waiting.has_just_begun_alone() {
                    members.replica.fatal.raise(Fatal::Missed { join });
                } else {
                    members.waiting.miss(join);
                }
            }
            "the node has joined a cluster meanwhile".to_owned()
        } else {
            members.waiting.invite(Invitation { join, replaces, peer });
            String::new()
        };
        Ok(pb::InviteReply { refused })
    }

    pub(crate) async fn change_member(
        &self,
        request: Request<pb::ChangeMemberRequest>,
    ) -> Result<pb::ChangeMemberReply, Status> {
        self.check_member(&request)?;
        use pb::change_member_reply::Result as R;
        let (change, dry_run) = change_from(request.into_inner())?;
        let result = match self.members.make(&change, dry_run).await {
            Ok(ChangeProgress::Begun(steps)) => R::Steps(pb::MemberSteps { steps }),
            Ok(ChangeProgress::Elsewhere(step)) => R::Elsewhere(step),
            Err(MemberError::NoLeader) => R::Elsewhere(String::new()),
            Err(MemberError::Refused(why)) => R::Refused(why),
            Err(MemberError::Unknown(why)) => R::Unknown(why),
            Err(MemberError::Undecided(why)) => R::Undecided(why),
        };
        Ok(pb::ChangeMemberReply { result: Some(result) })
    }

    pub(crate) async fn move_leader(
        &self,
        request: Request<pb::MoveLeaderRequest>,
    ) -> Result<pb::MoveLeaderReply, Status> {
        self.check_member(&request)?;
        use pb::move_leader_reply::Result as R;
        let result = if self.members.replica.leader.current() == Leader::Me {
            match self.members.move_leader(&request.into_inner().to).await {
                Ok(name) => R::Moved(name),
                Err(error) => R::Refused(error.to_string()),
            }
        } else {
            R::Leader(self.leader_address())
        };
        Ok(pb::MoveLeaderReply { result: Some(result) })
    }
}
