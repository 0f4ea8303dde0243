//! The send window for one follower: the next message, and a bounded queue of unanswered messages.
//!
//! While the window is full, raft is not polled, so that new entries accumulate into one large
//! message. A follower whose disk takes long for a sync then has a few large appends to sync
//! instead of thousands of small ones, and keeps up.
//!
//! openraft sends a message as soon as an entry is committed, but a follower needs the commit only
//! when a client reads from it. So a message that only says "committed up to here" waits for a read
//! barrier, or is replaced by the next entries. Otherwise the next heartbeat says the same.
//!
//! A follower that trails (`race`) gets one small message at a time, which saves messages and syncs.

use std::collections::VecDeque;

use crate::raft::confirmations::Message;
use crate::raft::types::{AppendRequest, entry_len, log_index};

/// The queue of one stream to a follower.
#[derive(Debug, Default)]
pub(super) struct Window {
    next: Option<AppendRequest>,
    /// Whether `next` only advances the commit index, and is held.
    is_held: bool,
    /// The unanswered messages, oldest first, each with the bytes that it takes of the window.
    unanswered: VecDeque<(Message, usize)>,
    /// Bytes of all unanswered messages.
    bytes: usize,
    /// The commit index that the follower has been told.
    told: u64,
    /// Whether a quorum was faster than this follower, and no reader has waited for it since.
    pub(super) trails: bool,
}

impl Window {
    /// Whether raft may be asked for another request.
    pub(super) fn wants_more(&self) -> bool {
        match self.next {
            _ if self.gathers() => false,
            Some(_) => self.is_held,
            None => self.has_room_for(MESSAGE_BYTES_MIN),
        }
    }

    fn has_room_for(&self, len: usize) -> bool {
        self.unanswered.is_empty() || self.bytes + len <= BYTES_MAX
    }

    /// Whether new entries wait for an answer. After a large message they do not, so that a distant
    /// follower keeps up with any rate.
    fn gathers(&self) -> bool {
        self.trails && self.unanswered.back().is_some_and(|(_, len)| *len == MESSAGE_BYTES_MIN)
    }

    /// Takes raft's next request, which replaces a held commit notice.
    pub(super) fn offer(&mut self, request: AppendRequest) {
        // Only a commit notice may be held, because raft sends nothing after a probe until it is
        // answered.
        self.is_held = request.entries.is_empty() && self.told < commit(&request);
        self.next = Some(request);
    }

    /// Whether a reader waits for a commit index that this follower has not been sent.
    pub(super) fn is_urgent(&self, urgent: u64) -> bool {
        self.told < urgent
    }

    /// Whether something is held back that would leave if a reader waited for it.
    pub(super) fn waits(&self) -> bool {
        self.gathers() || self.is_held && self.has_room_for(MESSAGE_BYTES_MIN)
    }

    /// The bytes that the oldest message without an answer takes of the window.
    pub(super) fn oldest_len(&self) -> Option<usize> {
        self.unanswered.front().map(|(_, len)| *len)
    }

    /// Ends the hold, for when no later request is expected to replace the held request.
    pub(super) fn release(&mut self) {
        self.is_held = false;
    }

    /// The request that leaves now, if there is one. `urgent` is the index that a reader on some
    /// follower waits for.
    pub(super) fn take(&mut self, urgent: u64) -> Option<AppendRequest> {
        self.trails &= !self.is_urgent(urgent);
        let is_held = self.is_held && !self.is_urgent(urgent);
        let len = self.next.as_ref().map(len)?;
        if is_held || !self.has_room_for(len) {
            return None;
        }
        self.is_held = false;
        let request = self.next.take()?;
        self.told = self.told.max(commit(&request));
        self.bytes += len;
        self.unanswered.push_back((Message::new(request.vote.leader_id), len));
        self.check_totals();
        Some(request)
    }

    /// Removes and returns the oldest message, which the follower has just answered.
    pub(super) fn answered(&mut self) -> Option<Message> {
        let (message, len) = self.unanswered.pop_front()?;
        self.bytes -= len;
        self.check_totals();
        Some(message)
    }

    fn check_totals(&self) {
        debug_assert_eq!(self.bytes, self.unanswered.iter().map(|(_, len)| len).sum::<usize>());
        debug_assert!(
            self.bytes <= BYTES_MAX || self.unanswered.len() == 1,
            "the window overflows"
        );
    }

    /// Whether everything that raft gave has been sent.
    pub(super) fn is_drained(&self) -> bool {
        self.next.is_none()
    }
}

fn commit(request: &AppendRequest) -> u64 {
    request.leader_commit.as_ref().map_or(0, |log_id| log_index(log_id).0)
}

/// The bytes that a request takes of the window. The minimum limits the window to 64 messages, as
/// many as openraft lets wait for a follower's disk.
fn len(request: &AppendRequest) -> usize {
    request.entries.iter().map(entry_len).sum::<usize>().max(MESSAGE_BYTES_MIN)
}

/// Memory that a follower costs while it is behind, beside the log. A message that is larger goes
/// alone.
const BYTES_MAX: usize = 2 * 1024 * 1024;
const MESSAGE_BYTES_MIN: usize = BYTES_MAX / 64;

#[cfg(test)]
mod tests {
    use super::*;

    use bytes::Bytes;
    use engine::UnixMillis;
    use openraft::entry::RaftEntry;
    use openraft::{EntryPayload, Vote};
    use tokio::time::{Duration, Instant};

    use crate::raft::types::{BatchEntry, Entry, LeaderId, LogId};

    fn log_id(index: u64) -> LogId {
        LogId::new(LeaderId { term: 1, node_id: 1 }, index)
    }

    /// A request behind `prev` with entries of these lengths that says `commit` is committed.
    fn request(prev: u64, lens: &[usize], commit: u64) -> AppendRequest {
        let entries = (prev + 1..).zip(lens).map(|(index, len)| {
            let body = Bytes::from(vec![0; *len]);
            let proposal = BatchEntry { stamped_at: UnixMillis(1), body };
            Entry::new(log_id(index), EntryPayload::Normal(proposal))
        });
        AppendRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(log_id(prev)),
            entries: entries.collect(),
            leader_commit: Some(log_id(commit)),
        }
    }

    /// Number of entries, and the commit index, of the request that leaves.
    fn take(window: &mut Window, urgent: u64) -> Option<(usize, u64)> {
        let request = window.take(urgent)?;
        Some((request.entries.len(), commit(&request)))
    }

    #[test]
    fn unanswered_messages_hold_the_rest_back() {
        let mut window = Window::default();
        for sent in 0..64 {
            assert!(window.wants_more(), "{sent}");
            window.offer(request(sent, &[1], 0));
            assert!(take(&mut window, 0).is_some());
        }
        assert!(!window.wants_more());
        assert!(window.answered().is_some());
        assert!(window.wants_more());
    }

    #[test]
    fn a_trailing_follower_gets_one_small_message_at_a_time() {
        let after = |len| {
            let mut window = Window { trails: true, ..Window::default() };
            window.offer(request(0, &[len], 0));
            assert!(take(&mut window, 0).is_some());
            window
        };
        assert!(after(MESSAGE_BYTES_MIN).wants_more(), "it must keep up with a flood");
        let [mut answered, mut read] = [1, 1].map(after);
        assert!(!answered.wants_more() && read.waits());
        answered.answered();
        assert_eq!(take(&mut read, 2), None);
        assert!(answered.wants_more() && read.wants_more());
    }

    /// Another leader may have been elected before the later message was sent.
    #[tokio::test(start_paused = true)]
    async fn each_answer_belongs_to_one_message() {
        let (mut window, begun) = (Window::default(), Instant::now());
        for index in 0..2 {
            window.offer(request(index, &[1], 0));
            assert!(take(&mut window, 0).is_some());
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        let sent_at = |message: Option<Message>| message.map(|message| message.sent_at);
        assert_eq!(sent_at(window.answered()), Some(begun));
        assert_eq!(sent_at(window.answered()), Some(begun + Duration::from_secs(1)));
        assert_eq!(sent_at(window.answered()), None);
    }

    #[test]
    fn a_message_larger_than_the_room_goes_alone() {
        let mut window = Window::default();
        for (lens, leaves) in [([1], true), ([2 * BYTES_MAX], false)] {
            window.offer(request(0, &lens, 0));
            assert_eq!(take(&mut window, 0).is_some(), leaves, "{lens:?}");
        }
        assert!(!window.wants_more());
        window.answered();
        assert!(take(&mut window, 0).is_some());
        assert!(!window.wants_more());
        window.answered();
        assert!(window.wants_more());
        assert_eq!(window.bytes, 0);
    }

    #[test]
    fn entries_take_the_place_of_news() {
        let mut window = Window::default();
        window.offer(request(3, &[], 3));
        assert_eq!(take(&mut window, 0), None);
        assert!(window.wants_more());
        window.offer(request(3, &[1], 3));
        assert_eq!(take(&mut window, 0), Some((1, 4)));
        window.offer(request(4, &[], 4));
        assert_eq!(take(&mut window, 0), None);
        window.offer(request(4, &[], 5));
        window.release();
        assert_eq!(take(&mut window, 0), Some((0, 6)), "nothing will follow");
    }

    /// A message without news is a probe: openraft waits for its answer.
    #[test]
    fn a_probe_is_not_held() {
        let mut window = Window::default();
        window.offer(request(3, &[1], 4));
        assert_eq!(take(&mut window, 0), Some((1, 5)));
        window.offer(request(3, &[], 4));
        assert_eq!(take(&mut window, 0), Some((0, 5)));
    }

    #[test]
    fn a_waiting_reader_makes_news_urgent() {
        let mut window = Window::default();
        window.offer(request(3, &[], 3));
        assert_eq!(take(&mut window, 4), Some((0, 4)));
        window.offer(request(3, &[], 4));
        assert_eq!(take(&mut window, 4), None, "the follower knows of that one");
        assert_eq!(take(&mut window, 5), Some((0, 5)));
    }
}
