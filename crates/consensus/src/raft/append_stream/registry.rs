//! The register of the streams to all followers: which of them answer, and how to end or hurry
//! them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, watch};
use tokio::time::{Duration, Instant};
use transport::env::flow::Progress;
use transport::peer::member::ReplicaId;

use super::race::Race;
use crate::raft::peers::Peers;
use crate::raft::storage::log::ReplicaLog;
use crate::raft::types::LeaderId;

/// The streams to all followers.
///
/// openraft does not purge entries that an open stream has yet to send. A stalled follower would
/// make the log in memory grow without bound, so `cut` ends its stream.
#[derive(Debug)]
pub struct AppendStreams {
    /// The index, counted from 0, up to which the log is about to be purged.
    cut: watch::Sender<u64>,
    peers: Arc<Peers>,
    /// The index that a reader on some follower waits for.
    urgent: AtomicU64,
    hurried: Notify,
    race: Mutex<Race>,
    /// Noted while a follower receives a long message.
    pub(crate) progress: Arc<Progress>,
    load: Progress,
}

impl AppendStreams {
    pub(crate) fn new(peers: Arc<Peers>) -> Self {
        let (urgent, hurried, race, progress, load) = Default::default();
        Self { cut: watch::Sender::new(0), peers, urgent, hurried, race, progress, load }
    }

    /// Notes that this node receives or sends a message of `len` bytes for an endpoint.
    pub fn note_load(&self, len: usize) {
        if LOAD_LEN_MIN <= len {
            self.load.note(Instant::now());
        }
    }

    /// Whether this node's own traffic may be what delays the replies of followers.
    pub fn is_loaded(&self) -> bool {
        let now = Instant::now();
        self.load.is_within(LOAD_LASTS, now) || self.progress.is_within(LOAD_LASTS, now)
    }

    pub(crate) fn set_voters(&self, sets: &[BTreeSet<ReplicaId>]) {
        self.race.lock().voter_sets = sets.to_vec();
    }

    /// Ends the streams whose followers lack entries up to `index`, which are about to be purged.
    pub(crate) fn cut(&self, index: u64) {
        self.cut.send_replace(index);
    }

    /// Sends the commit of `index` without delay, because a reader on a follower waits for it.
    pub(crate) fn hurry(&self, index: u64) {
        if self.urgent.fetch_max(index, Ordering::AcqRel) < index {
            self.hurried.notify_waiters();
        }
    }

    /// The index that a reader on some follower waits for.
    pub(super) fn urgent(&self) -> u64 {
        self.urgent.load(Ordering::Acquire)
    }

    /// Resolves when [`AppendStreams::urgent`] grows.
    pub(super) fn hurried(&self) -> Notified<'_> {
        self.hurried.notified()
    }
}

/// One stream to one follower, for as long as this value lives.
pub(super) struct Registration {
    target: ReplicaId,
    leader: LeaderId,
    pub(super) streams: Arc<AppendStreams>,
    cut: watch::Receiver<u64>,
    has_answer: bool,
    /// The last entry that the follower is known to have, as openraft counts.
    matched: Option<u64>,
}

impl Registration {
    /// A stream that begins now: earlier cuts do not concern it.
    pub(super) fn new(streams: &Arc<AppendStreams>, target: ReplicaId, leader: LeaderId) -> Self {
        let (streams, cut) = (Arc::clone(streams), streams.cut.subscribe());
        Self { target, leader, streams, cut, has_answer: false, matched: None }
    }

    /// Whether the follower trails with an answer that has not been noted yet; `None` if the answer
    /// acknowledges no new entry.
    pub(super) fn trails(&self, matched: Option<u64>, log: &ReplicaLog) -> Option<bool> {
        let index = matched.filter(|_| self.matched < matched)?;
        let leader = log.has_written(index).then_some(self.leader.node_id);
        Some(self.streams.race.lock().finish(self.target, index, leader))
    }

    /// Notes an answer of the follower, with its `matched` index if reported.
    pub(super) fn answered(&mut self, matched: Option<u64>) {
        if !self.has_answer {
            self.has_answer = true;
            // A stream without an answer does not count, because its follower may have died long ago.
            self.streams.peers.edit(self.target, |record| record.streams += 1);
        }
        self.matched = self.matched.max(matched);
    }

    /// Waits until entries that the follower lacks are about to be purged.
    pub(super) async fn outrun(&mut self) {
        loop {
            if self.cut.changed().await.is_err() {
                return std::future::pending().await;
            }
            if self.matched < Some(*self.cut.borrow_and_update()) {
                return;
            }
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.streams.race.lock().leave(self.target);
        self.streams.peers.edit(self.target, |record| {
            if self.has_answer {
                debug_assert_ne!(record.streams, 0, "a stream ends that was not counted");
                record.streams = record.streams.saturating_sub(1);
            } else {
                record.broken = Some(self.leader);
            }
        });
    }
}

/// Smaller messages queue for a few milliseconds even at 100 Mbit/s.
const LOAD_LEN_MIN: usize = 64 * 1024;
const LOAD_LASTS: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const LEADER: LeaderId = LeaderId { term: 1, node_id: 1 };

    fn takes_entries(streams: &AppendStreams, id: ReplicaId, leader: Option<LeaderId>) -> bool {
        streams.peers.get(id).takes_entries(Duration::ZERO, leader)
    }

    #[tokio::test]
    async fn only_a_cut_behind_a_follower_outruns_it() {
        let streams = Arc::new(AppendStreams::new(Arc::default()));
        streams.cut(9);
        let mut stream = Registration::new(&streams, 2, LEADER);
        assert!(stream.outrun().now_or_never().is_none(), "an earlier one");
        stream.answered(Some(5));
        streams.cut(5);
        assert!(stream.outrun().now_or_never().is_none(), "it has that");
        streams.cut(6);
        assert!(stream.outrun().now_or_never().is_some());
        let mut blank = Registration::new(&streams, 3, LEADER);
        streams.cut(0);
        assert!(blank.outrun().now_or_never().is_some(), "nothing is known of what it has");
    }

    /// Otherwise, writers would wait again and again for a dead follower.
    #[test]
    fn an_answer_is_expected_of_who_has_answered_on_an_open_stream() {
        let streams = Arc::new(AppendStreams::new(Arc::default()));
        let [mut one, mut again] = [(); 2].map(|()| Registration::new(&streams, 2, LEADER));
        assert!(!takes_entries(&streams, 2, None), "nothing has been answered");
        one.answered(None);
        again.answered(Some(7));
        drop(one);
        assert!(takes_entries(&streams, 2, None) && !takes_entries(&streams, 3, None));
        drop(again);
        assert!(!takes_entries(&streams, 2, None));
    }

    /// A new leader does not know yet that a follower is dead, and a dead one is not waited for
    /// twice.
    #[test]
    fn there_is_hope_until_a_stream_breaks_without_an_answer() {
        let streams = Arc::new(AppendStreams::new(Arc::default()));
        let next = LeaderId { term: 2, node_id: 3 };
        assert!(takes_entries(&streams, 2, Some(LEADER)));
        drop(Registration::new(&streams, 2, LEADER));
        assert!(
            !takes_entries(&streams, 2, Some(LEADER)) && takes_entries(&streams, 2, Some(next))
        );
        let mut stream = Registration::new(&streams, 2, LEADER);
        stream.answered(None);
        assert!(takes_entries(&streams, 2, Some(LEADER)));
    }
}
