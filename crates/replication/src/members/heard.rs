//! The members' replies to a question for their status.

use std::sync::Arc;

use consensus::raft::vitals::CURRENT;
use transport::pb;
use transport::peer::dial::tls_cause;
use transport::peer::member::{Member, ReplicaId};
use transport::peer::trouble::{is_gone, why};
use transport::peer::version::is_of_other_release;

/// A member and its reply, if any.
pub(crate) struct MemberStatus {
    pub(crate) id: ReplicaId,
    pub(crate) member: Member,
    pub(crate) voter: bool,
    pub(crate) said: Heard,
}

/// The reply from a member's address.
pub(crate) enum Heard {
    /// The member's own report.
    Status(Arc<pb::StatusReply>),
    /// A newer replica of that name answers, so this member's memory is lost.
    Replaced,
    /// The member is starting, and has told its progress in words that follow "is".
    Starting(String),
    /// There was no reply.
    Unreachable {
        why: String,
        /// The other machine says that no node runs there.
        is_gone: bool,
        /// A process answers, but the TLS handshake with it fails.
        fails_tls: bool,
        /// The member lives all the same: it calls this node, the leader hears from it, or it
        /// refuses this node's release.
        lives: bool,
    },
}

impl Heard {
    pub(crate) fn unreachable(why: String, is_gone: bool) -> Self {
        Self::Unreachable { why, is_gone, fails_tls: false, lives: false }
    }

    /// The member's report, or the reason why there is none.
    pub(crate) fn result(&self) -> Result<&Arc<pb::StatusReply>, String> {
        match self {
            Self::Status(said) => Ok(said),
            Self::Replaced => Err("it has restarted without its items".to_owned()),
            Self::Starting(progress) => Err(format!("it is {progress}")),
            Self::Unreachable { why, .. } => Err(why.clone()),
        }
    }

    pub(crate) fn of_failed_call(status: &tonic::Status) -> Self {
        let fails_tls = tls_cause(status).is_some();
        let lives = is_of_other_release(status.message());
        Self::Unreachable { why: why(status), is_gone: is_gone(status), fails_tls, lives }
    }
}

impl MemberStatus {
    pub(crate) fn reply(&self) -> Option<&pb::StatusReply> {
        match &self.said {
            Heard::Status(said) => Some(said),
            Heard::Replaced | Heard::Starting(_) | Heard::Unreachable { .. } => None,
        }
    }

    /// Whether the member is alive but unreachable from this node.
    pub(crate) fn is_alive_but_unreachable(&self) -> bool {
        matches!(self.said, Heard::Unreachable { lives: true, .. })
    }

    pub(crate) fn fails_tls(&self) -> bool {
        matches!(self.said, Heard::Unreachable { fails_tls: true, .. })
    }

    /// Whether the member's disk has no room for its log or for a snapshot.
    pub(crate) fn lacks_space(&self) -> bool {
        self.reply().is_some_and(|said| said.short_of_space || said.snapshot_blocked)
    }

    pub(crate) fn is_alive(&self) -> bool {
        self.reply().is_some() || self.is_alive_but_unreachable()
    }

    /// The last finding that the member is slow, and whether it still holds.
    pub(crate) fn slowness(&self) -> Option<(pb::Slowness, bool)> {
        let finding = self.reply()?.slow?;
        Some((finding, u128::from(finding.age_ms) < CURRENT.as_millis()))
    }

    /// For the operator: how far the member has loaded its items, that it slows writers, or that
    /// it was slow.
    pub(crate) fn note(&self) -> Option<String> {
        let name = &self.member.name;
        match (&self.said, self.slowness()) {
            (Heard::Starting(progress), _) => Some(format!("{name} is {progress}")),
            (Heard::Status(said), _) if !said.loading.is_empty() => {
                Some(format!("{name} is {}", said.loading))
            }
            (Heard::Status(said), _) if said.write_rate != 0 => Some(format!(
                "Writes outrun the node that catches up, so bulk writers are slowed to {} KiB/s \
                 for each connection.",
                said.write_rate / 1024
            )),
            (_, Some((finding, true))) => {
                Some(format!("{name}: {finding}; it is the last choice for leader"))
            }
            (_, Some((finding, false))) => Some(format!(
                "{name} was slow {} s ago: {finding}; it is the last choice for leader",
                finding.age_ms / 1000
            )),
            (_, None) => None,
        }
    }
}

pub(crate) fn sort_by_name(members: &mut [MemberStatus]) {
    members.sort_by(|a, b| (&a.member.name, a.id).cmp(&(&b.member.name, b.id)));
}
