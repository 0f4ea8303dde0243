//! Finds and saves the state that is left when a majority is gone.

use std::fmt;
use std::fs::File;

use consensus::raft::quorum::majority;
use serde::{Deserialize, Serialize};
use transport::env::world::Offload;

use crate::facts::NodeFacts;
use crate::members::error::MemberError;
use crate::members::heard::MemberStatus;
use crate::recover::image;

/// The state that one node holds of a cluster that has lost its majority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Survivor {
    /// Name of the node.
    pub name: String,
    /// Index of the last entry of the node's log.
    pub last_index: u64,
    /// Term of the last entry that the node has applied.
    pub last_term: u64,
    /// Index of the last entry that the node has applied.
    pub applied: u64,
    /// Items held.
    pub items: u64,
    /// Names of the other members. Any of them that still runs must be restarted.
    pub others: Vec<String>,
    /// The other members that still run. Items that only they hold are lost with the new cluster.
    #[serde(default)]
    pub living: Vec<LiveNode>,
}

/// Another node of the old cluster that is not dead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveNode {
    /// Name of the node.
    pub name: String,
    /// Items held; `None` if the node is unreachable.
    pub items: Option<u64>,
    /// Index of the last applied entry; `None` if the node is unreachable.
    pub applied: Option<u64>,
}

impl From<&MemberStatus> for LiveNode {
    fn from(member: &MemberStatus) -> Self {
        let (name, said) = (member.member.name.clone(), member.reply());
        Self { name, items: said.map(|said| said.items), applied: said.map(|said| said.applied) }
    }
}

impl fmt::Display for LiveNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, items, applied } = self;
        match (items, applied) {
            (Some(items), Some(applied)) => {
                write!(f, "{name} is alive: items {items}, applied up to {applied}")
            }
            _ => write!(f, "{name} is alive, but cannot be reached from here"),
        }
    }
}

/// The state that this node holds, if the cluster's majority is gone.
///
/// # Errors
///
/// [`MemberError::Refused`] while a majority of the voters answers, or on a node without a cluster.
pub(crate) async fn survivor(here: &NodeFacts) -> Result<Survivor, MemberError> {
    let (members, identity) = (here.ask_members().await, here.members.identity());
    let name = identity.me().name;
    let voters = members.iter().filter(|member| member.voter);
    if identity.cluster() == 0 || voters.clone().all(|voter| voter.id != identity.id) {
        let why = format!("{name} is not a member of a cluster, so it has nothing to recover");
        return Err(MemberError::Refused(why));
    }
    let alive = voters.clone().filter(|voter| voter.is_alive()).count();
    let others = members.iter().filter(|member| member.id != identity.id);
    let living = others.clone().filter(|other| other.voter && other.is_alive());
    let voters = voters.count();
    if majority(voters) <= alive {
        return Err(MemberError::Refused(format!(
            "{alive} of {voters} voters respond, which is a quorum ({}): nothing is lost",
            majority(voters)
        )));
    }
    let view = here.members.replica.view();
    Ok(Survivor {
        name,
        last_index: view.last_index(),
        last_term: view.applied_term(),
        applied: here.members.replica.applied.index(),
        items: here.members.replica.reader.stats().items,
        others: others.map(|other| other.member.name.clone()).collect(),
        living: living.map(LiveNode::from).collect(),
    })
}

/// Refuses while a live voter of the old cluster is not in `discard`, because the operator may not
/// know that it is alive.
async fn may_begin(here: &NodeFacts, discard: &[String]) -> Result<(), MemberError> {
    let living = survivor(here).await?.living;
    let names: Vec<_> = living.iter().map(|living| living.name.as_str()).collect();
    if names.iter().all(|name| discard.iter().any(|other| other == name)) {
        return Ok(());
    }
    let alive: Vec<_> = living.iter().map(LiveNode::to_string).collect();
    let (alive, options) = (alive.join("; "), names.join(" --discard "));
    Err(MemberError::Refused(format!(
        "{alive}. Connect the nodes again, or recover from the one that holds most. To give up the \
         items of the other nodes, add: --discard {options}"
    )))
}

/// Writes this node's state, and the entries after it, to `file`.
///
/// # Errors
///
/// [`MemberError::Refused`] as in [`survivor`], while another node of the cluster lives that is not
/// in `discard`, or if the file cannot be written.
pub(crate) async fn save(
    here: &NodeFacts,
    offload: &Offload,
    file: File,
    discard: &[String],
) -> Result<(), MemberError> {
    may_begin(here, discard).await?;
    let replica = &here.members.replica;
    let failed =
        |error: &dyn fmt::Display| MemberError::Refused(format!("cannot save the state: {error}"));
    let frozen = replica.freeze().await.map_err(|error| failed(&error))?;
    let tail =
        replica.log.entries_behind(frozen.applied()).await.map_err(|error| failed(&error))?;
    let cluster = (here.members.identity().cluster(), replica.clock.ahead_ms());
    let write = move || image::write(file, cluster, frozen, &tail);
    let written = offload.run_blocking(write).await;
    written.map_err(|error| failed(&error))?.map_err(|error| failed(&error))?;
    // The check is repeated, because a node that came back meanwhile may have a newer state.
    may_begin(here, discard).await
}
