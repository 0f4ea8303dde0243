//! A member of the cluster: its id, its name and its addresses.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::pb;

/// A replica's id: random, never used twice. The node's name stays, the id does not.
pub type ReplicaId = u64;

/// A member's name and addresses; part of the membership in the log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Member {
    /// The name an operator gave.
    pub name: String,
    /// `host:port` for memcached clients.
    pub client: String,
    /// `host:port` for peers.
    pub peer: String,
    /// `host:port` of the admin HTTP.
    pub admin: String,
    /// The member's cluster id; 0 only in a blank node's own description.
    pub cluster: u64,
    /// The voter whose place a learner takes, if not its namesake's; otherwise empty.
    pub replaces: String,
    /// The lost cluster from which this member's cluster was recovered; 0 if there is none.
    pub succeeds: u64,
    /// For a founder of the cluster: the state version that all founders could read. Otherwise 0.
    pub founded_with: u8,
}

impl Member {
    /// Whether all three addresses equal those of `other`.
    pub fn is_at_addresses_of(&self, other: &Self) -> bool {
        (&self.client, &self.peer, &self.admin) == (&other.client, &other.peer, &other.admin)
    }

    /// This member, with the addresses of `other`.
    pub fn at_addresses_of(self, other: &Self) -> Self {
        let Self { client, peer, admin, .. } = other.clone();
        Self { client, peer, admin, ..self }
    }
}

/// A member and its id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// The id of the member's replica.
    pub id: ReplicaId,
    /// The member's name and addresses.
    pub member: Member,
}

impl From<&Member> for pb::Member {
    fn from(from: &Member) -> Self {
        Self {
            name: from.name.clone(),
            client: from.client.clone(),
            peer: from.peer.clone(),
            admin: from.admin.clone(),
            cluster: from.cluster,
            replaces: from.replaces.clone(),
            succeeds: from.succeeds,
            founded_with: from.founded_with.into(),
        }
    }
}

/// Decodes a required member.
pub fn member_from(from: Option<pb::Member>) -> Result<Member, InvalidMessage> {
    let from = required(from, "member")?;
    Ok(Member {
        name: from.name,
        client: from.client,
        peer: from.peer,
        admin: from.admin,
        cluster: from.cluster,
        replaces: from.replaces,
        succeeds: from.succeeds,
        founded_with: from.founded_with.try_into().unwrap_or(u8::MAX),
    })
}

/// Encodes members with their ids.
pub fn members_to<'a>(
    from: impl Iterator<Item = (&'a ReplicaId, &'a Member)>,
) -> Vec<pb::MemberOf> {
    from.map(|(id, member)| pb::MemberOf { id: *id, member: Some(member.into()) }).collect()
}

/// Decodes members with their ids.
pub fn members_from(
    from: Vec<pb::MemberOf>,
) -> Result<BTreeMap<ReplicaId, Member>, InvalidMessage> {
    from.into_iter().map(|of| Ok((of.id, member_from(of.member)?))).collect()
}

/// A message from a peer that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMessage {
    /// An index that no log reaches, and for which the state machine has no log positions.
    #[error("log index {0} is out of range")]
    Index(u64),
    /// The membership contradicts itself.
    #[error("membership names a voter without an address")]
    Membership,
    /// A required field is missing.
    #[error("field `{0}` is missing")]
    MissingField(&'static str),
    /// A term that elections never reach, and after which no other leader could be elected.
    #[error("term {0} is out of range")]
    Term(u64),
    /// An entry that a newer program wrote.
    #[error("entry {index} has a type that this version does not support")]
    UnknownEntry {
        /// The entry's index, counted from 1.
        index: u64,
    },
}

impl From<InvalidMessage> for tonic::Status {
    fn from(error: InvalidMessage) -> Self {
        Self::invalid_argument(error.to_string())
    }
}

/// The value of a field that every version sends.
pub fn required<T>(field: Option<T>, name: &'static str) -> Result<T, InvalidMessage> {
    field.ok_or(InvalidMessage::MissingField(name))
}

/// Copies received bytes, because a slice would keep the whole receive buffer alive.
#[inline]
pub fn unshare(received: &Bytes) -> Bytes {
    Bytes::copy_from_slice(received)
}

/// The peer addresses of the members, sorted, and each once.
pub fn peers_of<'a>(members: impl Iterator<Item = &'a Member>) -> Vec<String> {
    let mut peers: Vec<_> = members.map(|member| member.peer.clone()).collect();
    peers.sort_unstable();
    peers.dedup();
    peers
}
