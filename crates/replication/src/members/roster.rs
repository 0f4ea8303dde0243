//! One record of each other member: what this node has last heard of it.
//!
//! Each call for a member's status or identity ends in [`Roster::note`], and `duties::roll_call`
//! makes one every second on every node. So a new leader knows what the old one knew, and `status`
//! can show the links between all members. Lease confirmations are not kept here, because reads
//! depend on them.

use std::collections::BTreeMap;
use std::time::Duration;

use consensus::raft::view::RaftView;
use parking_lot::Mutex;
use tokio::time::Instant;
use transport::pb;
use transport::peer::member::ReplicaId;

/// The records of all members but this node.
#[derive(Debug, Default)]
pub(crate) struct Roster {
    records: Mutex<BTreeMap<ReplicaId, Record>>,
    /// The term in which this node was last seen to lead, and when that was first seen.
    led: Mutex<Option<(u64, Instant)>>,
}

/// What is known of one member.
#[derive(Debug, Clone, Default)]
pub(crate) struct Record {
    /// Since when all calls have failed, and the cause of the last failure.
    pub(crate) failure: Option<(Instant, String)>,
    /// The durations of the last two calls that succeeded.
    calls: [Option<Duration>; 2],
    /// When the member last called this node.
    called_at: Option<Instant>,
    /// `None` until the member has said, or another node has said it for the member.
    pub(crate) on_disk: Option<bool>,
    /// Whether the member waits for a successor, to give its vote up.
    pub(crate) leaves: bool,
    /// Whether the member has said that it cannot store entries or open connections.
    pub(crate) is_impaired: bool,
}

impl Record {
    /// The shorter of the last two calls, because one may have opened a connection or been queued.
    pub(crate) fn round_trip(&self) -> Option<Duration> {
        let [one, other] = self.calls;
        Some(one?.min(other?))
    }

    /// Whether the member lives, even if this node cannot reach it.
    pub(crate) fn has_called(&self) -> bool {
        self.called_at.is_some_and(|at| at.elapsed() < CALLED_LATELY)
    }
}

impl Roster {
    pub(crate) fn get(&self, id: ReplicaId) -> Record {
        self.records.lock().get(&id).cloned().unwrap_or_default()
    }

    /// Changes the record of `id`.
    pub(crate) fn edit(&self, id: ReplicaId, edit: impl FnOnce(&mut Record)) {
        edit(self.records.lock().entry(id).or_default());
    }

    /// Notes the end of a call that began at `begun`. The error is the cause of its failure.
    pub(crate) fn note(&self, id: ReplicaId, begun: Instant, result: Result<(), String>) {
        self.edit(id, |record| match result {
            Ok(()) => {
                let [_, last] = record.calls;
                (record.failure, record.calls) = (None, [last, Some(begun.elapsed())]);
            }
            Err(cause) => {
                let since = record.failure.take().map_or(begun, |(since, _)| since);
                record.failure = Some((since, cause));
            }
        });
    }

    pub(crate) fn note_caller(&self, id: ReplicaId) {
        self.edit(id, |record| record.called_at = Some(Instant::now()));
    }

    /// Takes over what another member knows of the storage of members that have not said it here.
    pub(crate) fn learn(&self, links: &[pb::PeerLink]) {
        let mut records = self.records.lock();
        for link in links {
            if let Some(record) = records.get_mut(&link.id) {
                record.on_disk = record.on_disk.or(link.on_disk);
            }
        }
    }

    /// Forgets those that are no members any more.
    pub(crate) fn retain(&self, view: &RaftView) {
        self.records.lock().retain(|id, _| view.member(*id).is_some());
    }

    /// The records, for other members.
    pub(crate) fn links(&self) -> Vec<pb::PeerLink> {
        let link = |(id, record): (&ReplicaId, &Record)| pb::PeerLink {
            id: *id,
            failure: record.failure.as_ref().map(|(_, cause)| cause.clone()),
            round_trip_us: record.round_trip().map_or(0, consensus::raft::check::micros),
            on_disk: record.on_disk,
        };
        self.records.lock().iter().map(link).collect()
    }

    /// Whether this node leads, and has had no answer to calls or heartbeats from `id` for `time`.
    /// Silence before it led does not count, because this node may have been cut off itself.
    pub(crate) fn is_silent_for(&self, view: &RaftView, id: ReplicaId, time: Duration) -> bool {
        let mut led = self.led.lock();
        *led = view.leads().then(|| {
            led.filter(|(term, _)| *term == view.term()).unwrap_or((view.term(), Instant::now()))
        });
        let since = self.records.lock().get(&id).and_then(|it| Some(it.failure.as_ref()?.0));
        since.zip(*led).is_some_and(|(since, (_, led))| time <= since.max(led).elapsed())
            && !view.answered_within(id, time)
    }
}

/// A member calls a silent peer ten times within this period.
const CALLED_LATELY: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use consensus::raft::view::testing::{LAST, leading};
    use tokio::time::advance;
    use transport::peer::member::Member;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn silence_counts_from_the_first_failure_of_this_leader() {
        let members = [1, 2].map(|id| (id, Member::default(), LAST));
        let (view, roster) = (leading(&[&[1, 2]], &members), Roster::default());
        let fail = || roster.note(2, Instant::now(), Err("refused".to_owned()));
        fail();
        advance(9 * SECOND).await;
        assert!(!roster.is_silent_for(&view, 2, SECOND), "this node has only begun to lead");
        advance(SECOND).await;
        fail();
        assert!(roster.is_silent_for(&view, 2, SECOND));
        assert!(!roster.is_silent_for(&view.clone().heard_from(&[2]), 2, SECOND));
        roster.note(2, Instant::now(), Ok(()));
        fail();
        assert!(!roster.is_silent_for(&view, 2, SECOND));
    }

    #[tokio::test(start_paused = true)]
    async fn one_slow_call_is_no_long_round_trip() {
        let roster = Roster::default();
        let mut round_trips = Vec::new();
        for seconds in [3, 1, 5, 4] {
            let begun = Instant::now();
            advance(seconds * SECOND).await;
            roster.note(2, begun, Ok(()));
            round_trips.push(roster.get(2).round_trip().map(|it| it.as_secs()));
        }
        assert_eq!(round_trips, [None, Some(1), Some(1), Some(4)]);
    }

    #[test]
    fn a_new_node_learns_the_storage_of_a_dead_one_from_the_others() {
        let (old, new) = (Roster::default(), Roster::default());
        old.edit(2, |record| record.on_disk = Some(false));
        new.note(2, Instant::now(), Err("refused".to_owned()));
        new.learn(&old.links());
        assert_eq!(new.get(2).on_disk, Some(false));
    }
}
