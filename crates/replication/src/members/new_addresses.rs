//! Address changes: a member that restarts at another address notifies the other members, and the
//! leader writes the address into the log.
//!
//! ```text
//!   moved node ── join ──▶ every member: asks who is there, and calls it there from now on
//!                              └── the leader ── Change::Move ──▶ log
//! ```
//!
//! So no member is lost even if all machines get new addresses at once, as long as `--join` has
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use canary::Canary;
use consensus::raft::membership::Change;
use consensus::raft::view::RaftView;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};
use tonic::Code;
use transport::env::fatal::Fatal;
use transport::pb::StatusRequest;
use transport::pb::join_reply::Result as JoinResult;
use transport::peer::member::{Member, ReplicaId};
use transport::peer::refusals::RefusalKind;

use crate::members::Members;
use crate::members::admit::NotAdmitted;
use crate::members::error::MemberError;

impl Members {
    /// Tells other members the addresses of this node, or on the leader writes those that the log
    /// lacks. `join` has further addresses at which members may be.
    pub(crate) async fn announce_addresses(&self, view: &RaftView, join: &[String]) {
        let moved = self.moved(view);
        if !view.leads() {
            let others = self.addresses_of_others(view, join).await;
            for reply in self.report_addresses(&others).await {
                if let JoinResult::Refused(why) = reply {
                    self.replica.fatal.raise(Fatal::Refused(why));
                }
            }
        } else if !moved.is_empty() && view.is_settled() && view.voter_sets().len() == 1 {
            for member in moved.values() {
                tracing::info!("{} has moved to {}", member.name, member.peer);
            }
            // The next look shows whether the change was made.
            let change = self.replica.change_members(view.membership_id(), Change::Move(moved));
            let _ = timeout(self.replica.timing.relayed_call(), change).await;
        }
    }

    /// Reports the leader's addresses to the nodes in `join` that it does not know as members. A
    /// silent member may have moved there, and missed that the leader has moved too.
    pub(crate) async fn seek_moved(&self, view: &RaftView, join: &[String]) {
        let known = self.addresses_of_others(view, &[]).await;
        let all = self.addresses_of_others(view, join).await;
        // The replies do not matter: the member reports its own addresses once it knows where.
        self.report_addresses(&(&all - &known)).await;
    }

    /// The members whose newest addresses the log does not have, at these addresses.
    pub(crate) fn moved(&self, view: &RaftView) -> BTreeMap<ReplicaId, Member> {
        let moved = view.members().filter_map(|(id, known)| {
            let now = if id == view.id() {
                self.identity().me()
            } else {
                Arc::unwrap_or_clone(self.replica.peers.get(id).moved?)
            };
            (!known.is_at_addresses_of(&now)).then(|| (id, known.clone().at_addresses_of(&now)))
        });
        moved.collect()
    }

    /// Fails unless this node leads and is the only member.
    pub(crate) fn check_alone(&self) -> Result<(), MemberError> {
        let view = self.replica.view();
        if view.leads() && view.members().count() == 1 {
            return Ok(());
        }
        let name = self.identity().me().name;
        Err(MemberError::Refused(format!(
            "{name} is not alone: it has or seeks other nodes already"
        )))
    }

    /// Changes the peer address of this node to `peer`, and waits until the log has it.
    pub(crate) async fn move_to(&self, peer: String) -> Result<(), MemberError> {
        let id = self.identity().id;
        let me = Member { peer, ..self.identity().me() };
        if !self.finds(id, &me).await {
            return Err(MemberError::Refused(format!(
                "this node is not reached at {}: correct --advertise-peer, and try again",
                me.peer
            )));
        }
        self.identity().move_to(me.peer.clone());
        self.replica.peers.note_move(id, me.clone());
        let is_here = |known: &Member| known.is_at_addresses_of(&me);
        let is_in_log = self.replica.wait_until(|view| view.member(id).is_some_and(is_here));
        match timeout(self.replica.timing.relayed_call(), is_in_log).await {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => {
                let why = "the new address is not in the log yet: try again".to_owned();
                Err(MemberError::Undecided(why))
            }
        }
    }

    /// Reports the addresses of this node as those of a member, so that `others` do not take it for
    /// a new node. Returns the replies that arrive.
    async fn report_addresses(&self, others: &BTreeSet<String>) -> Vec<JoinResult> {
        let me = self.identity().member();
        if me.cluster == 0 {
            return Vec::new();
        }
        let calls = others.iter().map(|address| self.replica.channels.join(address, &me, false));
        join_all(calls).await.into_iter().filter_map(|reply| reply.ok()?.result).collect()
    }

    /// The addresses at which there may be others: the newest ones of the members, and those in
    /// `join`.
    pub(super) async fn addresses_of_others(
        &self,
        view: &RaftView,
        join: &[String],
    ) -> BTreeSet<String> {
        let peers = &self.replica.peers;
        let others = view.members().filter(|(id, _)| *id != view.id());
        // The records are empty until the log has been read.
        let others =
            others.map(|(id, member)| peers.find(id).unwrap_or_else(|| member.clone()).peer);
        let listed = join_all(join.iter().map(|entry| self.resolve(entry))).await;
        let mut addresses: BTreeSet<_> = others.chain(listed.into_iter().flatten()).collect();
        addresses.remove(&self.identity().me().peer);
        addresses
    }

    /// Takes the addresses that a replica reports. If it is a member, it is called there from now
    /// on.
    pub(crate) async fn note_new_addresses(
        &self,
        id: ReplicaId,
        member: &Member,
    ) -> Result<(), NotAdmitted> {
        let peers = &self.replica.peers;
        // A node must not speak for another name.
        let is_moved =
            |known: &Member| known.name == member.name && !known.is_at_addresses_of(member);
        let Some(known) = peers.find(id).filter(is_moved) else { return Ok(()) };
        // A joining node also reports the address of its invitation, which may be an alias or
        // outdated. So only a second process proves a copy.
        let there = self.replica.channels.hello(&member.peer, Some(&member.name)).await;
        let there = there.ok().filter(|there| there.id == id).ok_or(NotAdmitted::Unreachable)?;
        if known.peer != member.peer && there.member.is_none_or(|there| there.peer != known.peer) {
            self.check_gone(id, &known).await?;
        }
        peers.note_move(id, known.at_addresses_of(member));
        Ok(())
    }

    /// Before this replica may help to elect a leader: if the log has it at another address, waits
    /// until no process is there.
    pub(crate) async fn wait_for_own_addresses(&self) {
        let (id, me) = (self.identity().id, self.identity().me());
        let view = self.replica.view();
        let Some(known) = view.member(id).filter(|known| known.peer != me.peer) else { return };
        let _step = self.replica.loading.begin(CHECKS_OLD_ADDRESS);
        while let Err(error) = self.check_gone(id, known).await {
            if let NotAdmitted::Never(why) = error {
                return self.replica.fatal.raise(Fatal::Refused(why));
            }
            sleep(self.replica.timing.leader_gone()).await;
        }
    }

    /// Checks that the process at the addresses of `known` has ended. Two processes with one vote
    /// could elect two leaders.
    async fn check_gone(&self, id: ReplicaId, known: &Member) -> Result<(), NotAdmitted> {
        let (Member { name, peer, .. }, limit) = (known, self.replica.timing.call());
        let is_silent = match self.replica.channels.hello(peer, None).await {
            Ok(there) => {
                let says_peer = there.member.as_ref().map(|there| &there.peer);
                // Otherwise, both addresses lead to the same process.
                let is_there = there.id == id && says_peer == Some(peer);
                if is_there && !Canary::CopyTrusted.is_planted() {
                    return Err(NotAdmitted::Never(format!(
                        "{name} runs at {peer}, and this node has a copy of its data directory: \
                         delete the copy"
                    )));
                }
                false
            }
            Err(status) => status.code() == Code::DeadlineExceeded,
        };
        // A suspended process accepts connections and sends nothing.
        if is_silent
            && !self.has_two_addresses(peer).await
            && matches!(timeout(limit, self.replica.channels.net.connect(peer)).await, Ok(Ok(_)))
        {
            let why = format_args!(
                "{name} has moved, but a process at {peer} still takes connections: stop it"
            );
            self.replica.channels.refusals.log(RefusalKind::Name, why);
            return Err(NotAdmitted::Later);
        }
        Ok(())
    }

    /// Whether the process at `old` is the moved member itself, which listens at both addresses.
    /// It answers nothing but its status until it has made this check.
    async fn has_two_addresses(&self, old: &str) -> bool {
        let (request, limit) = (StatusRequest::default(), self.replica.timing.call());
        let reply = self.replica.channels.status_at(old, None, request, limit).await;
        reply.is_err_and(|status| status.message() == CHECKS_OLD_ADDRESS)
    }
}

const CHECKS_OLD_ADDRESS: &str = "checking that no other process has its old address";
