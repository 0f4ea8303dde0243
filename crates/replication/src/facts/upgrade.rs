//! Upgrades: which state version all members can read, and what is left to do until it may be used.

use std::fmt;

use engine::{Command, STATE_VERSION_FIRST, Unavailable};

use crate::members::heard::MemberStatus;
use crate::status::Reporter;

/// The next thing that an operator has to do for an upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum UpgradeStep {
    /// These nodes still have the old program.
    Install(String),
    /// These nodes do not respond.
    Start(String),
    /// All members can read this state version.
    Finish(u8),
}

impl fmt::Display for UpgradeStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Install(names) => write!(f, "upgrade {names}"),
            Self::Start(names) => write!(f, "start {names}, or use raftcached member remove"),
            Self::Finish(_) => f.write_str("type raftcached member finish-upgrade"),
        }
    }
}

impl UpgradeStep {
    /// The note that `status` shows for this step.
    fn note(&self) -> String {
        let agents =
            if matches!(self, Self::Finish(_)) { " once all agents are upgraded" } else { "" };
        format!(
            "The upgrade is not finished: {self}{agents}. Until then, commands that only the new \
             version has are refused. Once it is finished, no node can go back to the old version."
        )
    }

    /// The step after which `members` can use more than the state version `now`, if one of them
    /// can.
    fn next(now: u8, members: &[&MemberStatus]) -> Option<Self> {
        let versions = || members.iter().filter_map(|member| member.state_version());
        if versions().all(|version| version <= now) {
            return None;
        }
        let names = |wanted: &dyn Fn(Option<u8>) -> bool| {
            let members = members.iter().filter(|member| wanted(member.state_version()));
            members.map(|member| member.member.name.as_str()).collect::<Vec<_>>().join(", ")
        };
        let old = names(&|version| version.is_some_and(|version| version <= now));
        let silent = names(&|version| version.is_none());
        Some(match (old.is_empty(), silent.is_empty()) {
            (false, _) => Self::Install(old),
            (true, false) => Self::Start(silent),
            (true, true) => Self::Finish(versions().min().unwrap_or(now)),
        })
    }
}

impl MemberStatus {
    /// The newest state version that the member reads; `None` if it does not respond.
    fn state_version(&self) -> Option<u8> {
        self.reply().map(|said| version_from(said.state_version))
    }
}

impl Reporter {
    /// Updates the next upgrade step from the members' state versions.
    pub(super) fn note_versions(&self, members: &[MemberStatus]) {
        // A node without a data directory leaves the membership when it stops. It may come back
        // with the old program, so the upgrade waits for it as for any other member.
        let wanted = self.options.named.max(self.options.founders).max(VOTERS_USUAL);
        let absent = self.absent(members, wanted);
        let all: Vec<_> = members.iter().chain(&absent).collect();
        let step = UpgradeStep::next(self.members.replica.reader.state_version(), &all);
        *self.upgrade.lock() = step.filter(|_| self.members.is_member());
    }

    /// The next step, for `status`. A replica that has not caught up shows none, because its state
    /// version may be older than that of its cluster.
    pub(super) fn upgrade_note(&self) -> Option<String> {
        let step = self.upgrade_step().filter(|_| self.readiness.has_begun());
        step.map(|step| step.note())
    }

    /// The next thing to do for an upgrade, by what the members said last.
    pub(crate) fn upgrade_step(&self) -> Option<UpgradeStep> {
        self.upgrade.lock().clone()
    }

    /// Why the cluster does not take `command` yet, if it is too new.
    pub(crate) fn refuse(&self, command: &Command<'_>) -> Option<Unavailable> {
        if self.members.replica.reader.takes(command) {
            return None;
        }
        let step = self
            .upgrade_step()
            .map_or("see raftcached status".to_owned(), |step| format!("first {step}"));
        Some(Unavailable::too_new(&step))
    }

    /// Why a node whose program reads state version `theirs` cannot join, if that is so.
    pub(crate) fn too_old(&self, theirs: u32) -> Option<String> {
        let (ours, theirs) = (self.members.replica.reader.state_version(), version_from(theirs));
        (theirs < ours).then(|| {
            format!(
                "its program is too old, because the upgrade of the cluster is finished (state \
                 version {ours}, and the program reads {theirs}): install the version of the other \
                 nodes"
            )
        })
    }
}

/// A state version from the wire. The first release does not send it.
fn version_from(said: u32) -> u8 {
    u8::try_from(said).unwrap_or(u8::MAX).max(STATE_VERSION_FIRST)
}

/// The size of a cluster whose options do not tell it.
const VOTERS_USUAL: usize = 3;

#[cfg(test)]
mod tests {
    use transport::pb;
    use transport::peer::member::Member;

    use super::*;
    use crate::members::heard::Heard;

    #[test]
    fn an_upgrade_ends_with_the_word_of_the_operator() {
        let member = |(name, version): (&str, &Option<u32>)| MemberStatus {
            id: 1,
            member: Member { name: name.to_owned(), ..Member::default() },
            voter: true,
            said: version.map_or(Heard::Replaced, |state_version| {
                Heard::Status(std::sync::Arc::new(pb::StatusReply {
                    state_version,
                    ..Default::default()
                }))
            }),
        };
        let install = |names: &str| Some(UpgradeStep::Install(names.to_owned()));
        let start = |names: &str| Some(UpgradeStep::Start(names.to_owned()));
        let cases = [
            ("all old", 3, [Some(0), Some(0), Some(3)], None),
            ("all old, one down", 3, [Some(0), None, Some(3)], None),
            ("one new", 3, [Some(4), Some(0), Some(3)], install("n2, n3")),
            ("one new, one down", 3, [Some(4), None, Some(3)], install("n3")),
            ("one down", 3, [Some(4), None, Some(4)], start("n2")),
            ("all new", 3, [Some(4), Some(5), Some(4)], Some(UpgradeStep::Finish(4))),
            ("finished", 4, [Some(4); 3], None),
        ];
        for (name, now, versions, want) in cases {
            let members: Vec<_> =
                ["n1", "n2", "n3"].into_iter().zip(&versions).map(member).collect();
            let members: Vec<_> = members.iter().collect();
            assert_eq!(UpgradeStep::next(now, &members), want, "case: {name}");
        }
    }
}
