//! Whether a cluster can serve an endpoint outside of it, by the last reply of each node.

use std::time::Duration;

use engine::Unavailable;
use tokio::time::Instant;
use transport::pb;

/// A link's outage and its silent members, published for other tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Health {
    /// The reason why the cluster does not serve, and since when it has not.
    pub(super) outage: Option<(Unavailable, Instant)>,
    /// The names of the members that do not answer polls, each with the time of its first failure.
    pub(crate) silent: Vec<(String, Instant)>,
    /// The peer addresses of the members that answer only on open connections.
    pub(crate) blocked: Vec<String>,
    /// Since when some node has reported a leader.
    pub(super) led_since: Option<Instant>,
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

    /// The outage of a cluster whose best node has this health.
    pub(super) fn outage(self) -> Option<Unavailable> {
        match self {
            Self::Silent => Some(Unavailable::Unreachable),
            Self::WithoutQuorum => Some(Unavailable::NoQuorum),
            Self::Follows => Some(Unavailable::LeaderUnreachable),
            Self::Leads => None,
        }
    }
}

impl Health {
    /// Before the first reply.
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            outage: Some((Unavailable::Unreachable, now)),
            silent: Vec::new(),
            blocked: Vec::new(),
            led_since: None,
        }
    }

    /// Whether the member `name` has been silent for `time` while the cluster had a leader. Silence
    /// during an outage says nothing about this endpoint's links.
    pub(crate) fn misses(&self, name: &str, time: Duration) -> bool {
        let lasts = |since: Instant| time <= since.elapsed();
        self.led_since.is_some_and(lasts)
            && self.silent.iter().any(|it| it.0 == name && lasts(it.1))
    }

    /// The reason why the cluster does not serve, and since when it has not.
    pub(crate) fn outage(&self) -> Option<(Unavailable, Instant)> {
        self.outage
    }
}
