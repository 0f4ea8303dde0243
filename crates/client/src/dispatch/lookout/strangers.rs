//! Decides whether a cluster other than the known one is followed.
//!
//! An address proves no membership, because it may have passed to another installation. Any address
//! may serve the known cluster, or one that was recovered from it. An unrelated cluster is followed
//! only if the known one is gone, and only through an IP address that the operator gave, or a host
//! name that DNS confirms now.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use canary::Canary;
use tokio::time::Instant;
use transport::peer::member::{Member, ReplicaId};

use super::Lookout;
use crate::dispatch::nodes::Contact;

impl Lookout {
    /// Whether a node of another cluster has answered the last poll of `contact`.
    pub(super) fn has_stranger_at(&self, contact: &Contact) -> bool {
        self.answers.get(contact).is_some_and(|cluster| *cluster != self.view.borrow().cluster)
    }

    /// Whether the operator means whichever cluster answers at `address`.
    pub(super) fn is_meant(&self, address: &String, is_confirmed: bool) -> bool {
        let sought = self.sought.lock();
        // A cluster of the shard map has already shown its id.
        sought.holder.is_some()
            || match address.parse::<SocketAddr>() {
                Ok(_) => sought.given.contains(address),
                Err(_) => is_confirmed || Canary::StrangerFollowed.is_planted(),
            }
    }

    /// Whether `cluster` is the known cluster or replaces it.
    pub(super) fn follows(
        &self,
        cluster: u64,
        members: &BTreeMap<ReplicaId, Member>,
        is_meant: bool,
        now: Instant,
    ) -> bool {
        let witnesses = self.witnesses();
        let known = self.view.borrow();
        let is_replaced = |contact: &Contact| self.answers.get(contact) == Some(&cluster);
        // No node answers, or all of them have lost their memory.
        let is_gone = self.heard_at + GONE_AFTER <= now || witnesses.iter().all(is_replaced);
        [0, cluster].contains(&known.cluster)
            // Its founder was seen only before the first election, and may have died there.
            || (known.term, known.leader, known.share_at) == (1, 0, 0)
            || members.values().any(|member| member.succeeds == known.cluster)
            || is_gone && is_meant
    }
}

/// A cluster of which no node answers for so long may be forgotten for another one.
const GONE_AFTER: Duration = Duration::from_secs(15);
