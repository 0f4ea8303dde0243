//! Removes voters that have been silent for long and have no data directory.
//!
//! Such a voter has nothing to bring back, and its machine may never return: an autoscaling group
//! starts another one under a new name. Each dead voter that stays makes the quorum larger, until
//! the live voters are no quorum. The removal is an ordinary membership change, so that a majority
//! agrees and no write is lost. A node that joins takes such a vote much sooner, because the
//! cluster loses nothing by that.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use consensus::raft::quorum::majority;
use consensus::raft::removals::Removal;
use consensus::raft::view::RaftView;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use transport::peer::member::ReplicaId;

use crate::members::Members;
use crate::members::disks::is_complete;

/// Facts about the other members that decide whether a silent one is given up.
#[derive(Debug, Default)]
pub(crate) struct Silence {
    /// Whether each member has a data directory.
    disks: Mutex<BTreeMap<ReplicaId, bool>>,
    /// Since when this leader has found each silent voter silent.
    since: Mutex<BTreeMap<ReplicaId, Instant>>,
    /// The names of the last voters that were given up, newest first.
    given_up: Mutex<VecDeque<String>>,
}

/// Keeps a node's [`Silence`] up to date. Every node asks, because each may lead later, and must
/// then know whether a dead voter had a data directory.
pub(crate) async fn watch_silence(members: Arc<Members>) {
    let mut changes = members.replica.watch_members();
    let mut view = members.replica.view();
    loop {
        // A new member is asked at once, because it may be the next one to die.
        let pause = (members.rules.silent_max / 10).min(LOOK_EVERY);
        if matches!(timeout(pause, changes.changed()).await, Ok(Err(_))) {
            return;
        }
        members.learn_disks().await;
        let removals = &members.replica.signals.removals;
        let gone = view.members().filter(|(id, _)| removals.reason(*id) == Some(Removal::Silent));
        gone.for_each(|(_, member)| members.silence.note_given_up(&member.name));
        view = members.replica.view();
        members.silence.update(&view, members.replica.timing.alive_within());
    }
}

impl Silence {
    fn note_given_up(&self, name: &str) {
        let mut names = self.given_up.lock();
        names.retain(|known| known != name);
        names.push_front(name.to_owned());
        names.truncate(GIVEN_UP_MAX);
    }

    /// Whether a voter of this name was given up lately. An operator may still ask to remove it.
    pub(super) fn has_given_up(&self, name: &str) -> bool {
        self.given_up.lock().iter().any(|known| known == name)
    }

    fn update(&self, view: &RaftView, lately: Duration) {
        let mut since = self.since.lock();
        if !view.leads() {
            since.clear();
            return;
        }
        let silent: BTreeSet<_> =
            view.voters().into_iter().filter(|id| !view.answered_within(*id, lately)).collect();
        since.retain(|id, _| silent.contains(id));
        for id in silent.into_iter().filter(|id| *id != view.id()) {
            since.entry(id).or_insert_with(Instant::now);
        }
    }

    /// Whether this leader has found the voter `id` silent for at least `time`.
    pub(crate) fn has_lasted(&self, id: ReplicaId, time: Duration) -> bool {
        self.since.lock().get(&id).is_some_and(|since| time <= since.elapsed())
    }

    /// The voters that remain when permanently dead voters are removed, if the quorum shrinks by
    /// that.
    fn without_dead(&self, view: &RaftView, silent_max: Duration) -> Option<BTreeSet<ReplicaId>> {
        if !view.leads() || view.is_changing() {
            return None;
        }
        let (disks, since) = (self.disks.lock(), self.since.lock());
        let is_dead = |id: &ReplicaId| {
            disks.get(id) == Some(&false)
                && since.get(id).is_some_and(|since| silent_max <= since.elapsed())
        };
        let voters = view.voters();
        let left: BTreeSet<_> = voters.iter().copied().filter(|id| !is_dead(id)).collect();
        let (now, then) = (majority(voters.len()), majority(left.len()));
        // The remaining voters must be a quorum of the present ones, because a dead voter that
        // comes back at this moment would agree to its own removal.
        (then < now && now <= left.len()).then_some(left)
    }
}

impl Members {
    /// See [`Silence::without_dead`].
    pub(crate) fn voters_without_dead(&self, view: &RaftView) -> Option<BTreeSet<ReplicaId>> {
        self.silence.without_dead(view, self.rules.silent_max)
    }

    /// The dead voters without a data directory, whose votes go to nodes that join. `None` while
    /// such a voter may only be pausing: ask again.
    pub(crate) async fn vacancies(&self, view: &RaftView) -> Option<Vec<ReplicaId>> {
        let mut voters = view.voters();
        voters.retain(|id| self.silence.disks.lock().get(id) == Some(&false));
        // A recent heartbeat is not enough, because a replacement may start within milliseconds.
        let calls = view.members().filter(|(id, _)| voters.contains(id));
        let calls = calls
            .map(|(id, member)| async move { (!self.is_alive(id, member).await).then_some(id) });
        let dead: Vec<_> = join_all(calls).await.into_iter().flatten().collect();
        let timing = self.replica.timing;
        self.silence.update(&self.replica.view(), timing.alive_within());
        dead.iter().all(|id| self.silence.has_lasted(*id, timing.voter_gone())).then_some(dead)
    }

    /// The most voters that the cluster may have.
    pub(crate) fn voters_max(&self) -> usize {
        self.rules.count_max
    }

    /// How long a voter without a data directory may be silent.
    pub(crate) fn silent_max(&self) -> Duration {
        self.rules.silent_max
    }

    /// Asks the members that have not said yet whether they have data directories.
    pub(crate) async fn learn_disks(&self) {
        let view = self.replica.view();
        let unknown: Vec<_> = {
            let mut disks = self.silence.disks.lock();
            disks.retain(|id, _| view.member(*id).is_some());
            let members = view.members().filter(|(id, _)| *id != view.id());
            members.filter(|(id, _)| !disks.contains_key(id)).collect()
        };
        let asked = unknown.into_iter().map(|(id, member)| async move {
            let reply = self.replica.channels.hello(&member.peer, Some(&member.name)).await.ok()?;
            (reply.id == id && is_complete(&reply)).then_some((id, reply.on_disk))
        });
        let replies = join_all(asked).await;
        self.silence.disks.lock().extend(replies.into_iter().flatten());
    }
}

const GIVEN_UP_MAX: usize = 16;
const LOOK_EVERY: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use consensus::raft::view::testing::{LAST, leading};
    use transport::peer::member::Member;

    use super::*;

    const SILENT_MAX: Duration = Duration::from_secs(60);

    /// The number of voters that are left when the `silent` ones of `count` are given up. Those
    /// `on_disk` have data directories.
    fn left(count: u64, silent: &[ReplicaId], on_disk: &[ReplicaId]) -> Option<usize> {
        let ids: Vec<_> = (1..=count).collect();
        let members: Vec<_> = ids.iter().map(|id| (*id, Member::default(), LAST)).collect();
        let alive: Vec<_> = ids.iter().copied().filter(|id| !silent.contains(id)).collect();
        let view = leading(&[&ids], &members).heard_from(&alive);
        let silence = Silence::default();
        silence.disks.lock().extend(ids.iter().map(|id| (*id, on_disk.contains(id))));
        silence.update(&view, SILENT_MAX);
        assert_eq!(silence.without_dead(&view, SILENT_MAX), None, "not before the time");
        silence.without_dead(&view, Duration::ZERO).map(|left| left.len())
    }

    #[test]
    fn the_dead_go_when_the_quorum_gets_smaller() {
        assert_eq!(left(3, &[3], &[]), None, "two of two are as many as two of three");
        assert_eq!(left(2, &[2], &[]), None, "there is no quorum for it");
        assert_eq!(left(4, &[4], &[]), Some(3));
        assert_eq!(left(4, &[4], &[4]), None, "it comes back with what it had");
        assert_eq!(left(5, &[4, 5], &[]), Some(3));
        assert_eq!(left(5, &[4, 5], &[5]), None);
        assert_eq!(left(5, &[], &[]), None);
    }
}
