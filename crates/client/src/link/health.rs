//! Whether a cluster can serve an endpoint outside of it, by the last reply of each node.

use std::collections::BTreeMap;

use engine::Unavailable;
use tokio::time::Instant;
use transport::pb;

/// The result of the last call to each address.
#[derive(Debug, Default)]
pub(crate) struct Health {
    nodes: BTreeMap<String, NodeHealth>,
    /// The start of the outage; `None` while the leader replies, and before the first call.
    since: Option<Instant>,
}

/// From worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NodeHealth {
    Silent,
    WithoutQuorum,
    Follows,
    Leads,
}

impl NodeHealth {
    pub(super) fn of(reply: &pb::StatusReply) -> Self {
        match reply.leader {
            _ if reply.lacks_quorum => Self::WithoutQuorum,
            0 => Self::WithoutQuorum,
            leader if leader == reply.id => Self::Leads,
            _ => Self::Follows,
        }
    }
}

impl Health {
    /// Notes a result, and forgets the addresses that are not `is_asked` any more.
    pub(super) fn note(
        &mut self,
        address: &str,
        node: NodeHealth,
        is_asked: impl Fn(&str) -> bool,
    ) {
        self.nodes.insert(address.to_owned(), node);
        self.nodes.retain(|address, _| is_asked(address));
        let is_led = self.nodes.values().any(|node| *node == NodeHealth::Leads);
        self.since = (!is_led).then(|| self.since.unwrap_or_else(Instant::now));
    }

    /// The reason why the cluster does not serve, and since when it has not.
    pub(crate) fn outage(&self) -> Option<(Unavailable, Instant)> {
        let why = match self.nodes.values().max().unwrap_or(&NodeHealth::Silent) {
            NodeHealth::Silent => Unavailable::Unreachable,
            NodeHealth::WithoutQuorum => Unavailable::NoQuorum,
            NodeHealth::Follows => Unavailable::LeaderUnreachable,
            NodeHealth::Leads => return None,
        };
        Some((why, self.since.unwrap_or_else(Instant::now)))
    }
}
