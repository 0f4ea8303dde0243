//! Asks all nodes of a cluster once, from outside.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::{
    Command, HolderId, JoinAs, KeyMap, MapCommand, Outcome, STATE_VERSION_BASE, Share, Unavailable,
};
use futures_util::StreamExt;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use transport::pb;
use transport::peer::channels::Channels;
use transport::peer::leader::Leader;
use transport::peer::member::{Member, Peer, ReplicaId, members_from, peers_of};
use transport::peer::trouble::why;

use super::Dialer;

/// A cluster whose leader has replied.
pub struct Survey {
    /// The leader's reply.
    pub leader: pb::StatusReply,
    /// The members, by their ids.
    pub members: BTreeMap<ReplicaId, Member>,
    /// The leader's copy of the map.
    pub share: Option<Share>,
    /// By address: the node's reply, or the reason why there is none.
    replies: BTreeMap<String, Result<pb::StatusReply, String>>,
}

impl Survey {
    /// Asks the nodes at `addresses`, and then the other members that they name.
    ///
    /// # Errors
    ///
    /// For an operator: why no leader has replied.
    pub fn of<'a>(
        channels: &'a Channels,
        addresses: &'a [String],
    ) -> BoxFuture<'a, Result<Self, String>> {
        Box::pin(async move {
            let ask = async |address: String| {
                let reply = channels
                    .status_at(&address, None, pb::StatusRequest::default(), channels.timing.call())
                    .await;
                (address, reply.map_err(|status| why(&status)))
            };
            let mut replies =
                BTreeMap::from_iter(join_all(addresses.iter().cloned().map(ask)).await);
            let newest = replies.values().flatten().max_by_key(|reply| (reply.term, reply.applied));
            let named = newest.into_iter().flat_map(|reply| &reply.members);
            let named = named.filter_map(|of| Some(of.member.as_ref()?.peer.clone()));
            let others: Vec<_> = named.filter(|address| !replies.contains_key(address)).collect();
            replies.extend(join_all(others.into_iter().map(ask)).await);
            Self::from_replies(replies)
        })
    }

    /// Finds the leader among the replies, or the reasons for their absence, by address.
    ///
    /// # Errors
    ///
    /// As [`Survey::of`].
    pub fn from_replies(
        replies: BTreeMap<String, Result<pb::StatusReply, String>>,
    ) -> Result<Self, String> {
        let leaders = replies.values().flatten().filter(|it| it.id == it.leader && is_up(it));
        let Some(leader) = leaders.max_by_key(|reply| reply.term).cloned() else {
            let reasons = replies.iter().map(|(address, reply)| {
                format!(
                    "{address}: {}",
                    reply.as_ref().err().map_or("does not lead", String::as_str)
                )
            });
            return Err(format!("no leader replies ({})", reasons.collect::<Vec<_>>().join("; ")));
        };
        let members = members_from(leader.members.clone()).unwrap_or_default();
        Ok(Self { share: Share::decode(&leader.share), leader, members, replies })
    }

    /// The cluster's name in a map of the keys.
    pub fn holder_id(&self) -> HolderId {
        self.share.as_ref().map_or(cluster_of(&self.leader), |share| share.id)
    }

    /// The peer addresses of the members, sorted.
    pub fn peers(&self) -> Vec<String> {
        peers_of(self.members.values())
    }

    /// The replies of the members that answered.
    pub fn nodes(&self) -> impl Iterator<Item = &pb::StatusReply> {
        self.replies.values().flatten()
    }

    /// Checks that each address that was asked has a node of this cluster, which serves or only
    /// lacks a map.
    ///
    /// # Errors
    ///
    /// For an operator: the first address at which there is none.
    pub fn check_whole(&self) -> Result<(), String> {
        self.replies.iter().try_for_each(|(address, reply)| match reply {
            Err(why) => Err(format!("{address} does not respond ({why})")),
            // A node that has lost its memory also lacks the map, until it has caught up.
            Ok(reply) if !reply.serving && (!reply.awaits_map || self.leader.items != 0) => {
                Err(format!("{address} does not serve clients yet"))
            }
            Ok(reply) if cluster_of(reply) != cluster_of(&self.leader) => {
                Err(format!("{address} is not in the cluster of {}", self.peers().join(",")))
            }
            Ok(_) => Ok(()),
        })
    }

    /// Whether the cluster has the state version without which it takes no part in resharding.
    pub fn is_current(&self) -> bool {
        u32::from(STATE_VERSION_BASE) <= self.leader.state_in_use
    }

    /// Gives the cluster its first map. False if it refuses, because it has items or a map.
    pub async fn join(
        &self,
        dialer: &Dialer,
        (id, role): (HolderId, JoinAs),
        map: &KeyMap,
    ) -> Result<bool, Unavailable> {
        self.confirms(dialer, MapCommand::Join { id, role, map: &map.encode() }).await
    }

    /// Whether the cluster executes a command, which is sent once, to the leader that has replied.
    pub async fn confirms(
        &self,
        dialer: &Dialer,
        command: MapCommand<'_>,
    ) -> Result<bool, Unavailable> {
        let member = self.members.get(&self.leader.id).cloned().ok_or(Unavailable::Timeout)?;
        let leader = Leader::Peer(Arc::new(Peer { id: self.leader.id, member }));
        let outcome = dialer.propose_once(self.cluster(), leader, &Command::Map(command)).await?;
        Ok(outcome == Outcome::Done)
    }

    /// The id of the cluster itself, which changes when it is recovered or comes back empty.
    pub fn cluster(&self) -> u64 {
        cluster_of(&self.leader)
    }
}

/// The first reply from one of `addresses`, which are all asked at once. A node without a quorum may
/// be the only one that is cut off, so its reply is the last resort.
pub fn first_reply<'a>(
    channels: &'a Channels,
    addresses: &'a [String],
    request: pb::StatusRequest,
    limit: Duration,
) -> BoxFuture<'a, Option<pb::StatusReply>> {
    Box::pin(async move {
        let calls = addresses.iter().map(|it| channels.status_at(it, None, request.clone(), limit));
        let mut replies: FuturesUnordered<_> = calls.collect();
        let mut last_resort = None;
        while let Some(reply) = replies.next().await {
            // A node that has just started knows no cluster.
            match reply.ok().filter(|reply| !reply.members.is_empty()) {
                Some(reply) if !reply.lacks_quorum => return Some(reply),
                other => last_resort = last_resort.or(other),
            }
        }
        last_resort
    })
}

fn is_up(reply: &pb::StatusReply) -> bool {
    reply.serving || reply.awaits_map
}

fn cluster_of(reply: &pb::StatusReply) -> u64 {
    reply.member.as_ref().map_or(0, |member| member.cluster)
}
