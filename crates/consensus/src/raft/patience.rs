//! How long this node waits for a silent leader.
//!
//! The election timeout is right for machines that never stand still. Where the leader's messages
//! come late, or this node's own timers do, a leader that has been silent for that long is most
//! likely alive. So this node then waits for several times the longest delay of the last minutes,
//! before raft's timer may begin an election.
//!
//! A leader whose process has ended is replaced earlier: see `duties/failure_detector`.
//!
//! A long-delayed message is no sign of life, because its sender may have been replaced.
//!
//! Candidates wait a second for votes, which must be durable. So that slow candidates do not keep
//! disrupting each other, a node does not campaign for three times as long as its vote took (at
//! most that second), or for four measured round trips (each at most four heartbeat intervals).

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use transport::peer::member::ReplicaId;

use crate::raft::types::LeaderId;

/// The longest recent delays, reported by the peer server and by `Duties`.
#[derive(Debug)]
pub struct Patience {
    heartbeat: Duration,
    /// The upper bound of [`Patience::limit`].
    most: Duration,
    delays: Mutex<Delays>,
    /// The longest round trip to a voter.
    round_trip: Mutex<Duration>,
    /// When this node last asked for votes, or gave its own.
    balloted_at: Mutex<Option<Instant>>,
}

/// A leader's message.
#[derive(Debug, Clone, Copy)]
struct LeaderMessage {
    leader: LeaderId,
    at: Instant,
    /// The time after which the next message was due.
    next: Duration,
    /// Whether the leader has said that no heartbeat follows.
    is_last: bool,
}

#[derive(Debug)]
struct Delays {
    /// The last message.
    heard: Option<LeaderMessage>,
    since: Instant,
    /// The longest delay of the period that began at `since`.
    longest: Duration,
    /// The longest delay of the period before.
    before: Duration,
    /// The longest delay of the catch-up that is under way, if one is.
    of_catch_up: Option<Duration>,
}

impl Patience {
    /// `timeout` is the longest configured election timeout.
    pub(crate) fn new(heartbeat: Duration, timeout: Duration) -> Self {
        let (zero, since) = (Duration::ZERO, Instant::now());
        let delays = Delays { heard: None, since, longest: zero, before: zero, of_catch_up: None };
        let (most, (round_trip, balloted_at)) = (Self::most_with(timeout), Default::default());
        Self { heartbeat, most, delays: Mutex::new(delays), round_trip, balloted_at }
    }

    /// The longest round trip to a voter.
    pub fn round_trip(&self) -> Duration {
        *self.round_trip.lock()
    }

    /// Sets the result of [`Patience::round_trip`]. The caller bounds it.
    pub fn set_round_trip(&self, round_trip: Duration) {
        *self.round_trip.lock() = round_trip;
    }

    /// Notes that this node asks for votes, or gives its own.
    pub(crate) fn note_ballot(&self) {
        *self.balloted_at.lock() = Some(Instant::now());
    }

    /// Whether the result of the last ballot may still be on its way. Between distant voters, the
    /// election timeout would begin the next one before.
    pub(crate) fn awaits_ballots(&self) -> bool {
        self.balloted_at.lock().is_some_and(|at| at.elapsed() < self.round_trip() * ROUND_TRIPS)
    }

    /// Notes an append of `leader`. The next one is due after `next`; 0: an old leader, which does
    /// not announce it.
    pub(crate) fn hear(&self, leader: LeaderId, next: Duration) {
        let next = if next.is_zero() { self.heartbeat } else { next.min(self.most) };
        let heard = LeaderMessage { leader, at: Instant::now(), next, is_last: false };
        let before = self.delays.lock().heard.replace(heard);
        if let Some(before) = before.filter(|before| before.leader == leader && !before.is_last) {
            self.delay(heard.at.saturating_duration_since(before.at).saturating_sub(before.next));
        }
    }

    /// Does not wait for `leader` until its next message, because it stops its heartbeats.
    pub(crate) fn excuse(&self, leader: ReplicaId) {
        if let Some(heard) = &mut self.delays.lock().heard {
            heard.is_last |= heard.leader.node_id == leader;
        }
    }

    /// How long after its last message the next one of the leader is due.
    pub(crate) fn next(&self) -> Duration {
        self.delays.lock().heard.map_or(self.heartbeat, |heard| heard.next)
    }

    /// Notes that a message or a timer came this much too late.
    pub fn delay(&self, delay: Duration) {
        let mut delays = self.delays.lock();
        if REMEMBERED < delays.since.elapsed() {
            delays.before = std::mem::take(&mut delays.longest);
            delays.since = Instant::now();
        }
        let Delays { longest, of_catch_up, .. } = &mut *delays;
        let longest = of_catch_up.as_mut().unwrap_or(longest);
        *longest = delay.max(*longest);
    }

    /// Notes whether the leader sends a snapshot or a long log. The delays of that time count only
    /// until it ends.
    pub(crate) fn note_catch_up(&self, is_under_way: bool) {
        let of_catch_up = &mut self.delays.lock().of_catch_up;
        *of_catch_up = is_under_way.then(|| of_catch_up.unwrap_or_default());
    }

    /// Forgets all delays, because the leader that has caused them steps down.
    pub(crate) fn forget(&self) {
        let mut delays = self.delays.lock();
        (delays.heard, delays.longest, delays.before) = Default::default();
    }

    /// The upper bound of [`Patience::limit`] on a node whose longest election timeout is `timeout`.
    pub(crate) fn most_with(timeout: Duration) -> Duration {
        MOST.max(timeout * 2)
    }

    /// How long a leader may be silent before this node stands for election; raft's own timeout
    /// holds as well.
    pub fn limit(&self) -> Duration {
        let delays = self.delays.lock();
        let longest = delays.longest.max(delays.before).max(delays.of_catch_up.unwrap_or_default());
        if longest < self.heartbeat / 2 || delays.heard.is_some_and(|heard| heard.is_last) {
            return Duration::ZERO;
        }
        (longest * TIMES).min(self.most)
    }
}

/// A delay counts for one to two of these periods.
const REMEMBERED: Duration = Duration::from_secs(300);

/// A first message takes a connection, a TLS handshake and the call itself; one more is spare.
const ROUND_TRIPS: u32 = 4;

/// The next delay may be much longer than the longest one so far.
const TIMES: u32 = 8;

/// The default election timeout of etcd.
const MOST: Duration = Duration::from_millis(1000);

#[cfg(test)]
mod tests {
    use super::*;

    const HEARTBEAT: Duration = Duration::from_millis(20);

    fn leader(term: u64) -> LeaderId {
        LeaderId { term, node_id: 1 }
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_comes_late_is_waited_for() {
        let patience = Patience::new(HEARTBEAT, HEARTBEAT * 4);
        for silence in [0, 20, 25] {
            tokio::time::advance(Duration::from_millis(silence)).await;
            patience.hear(leader(1), Duration::ZERO);
        }
        assert_eq!(patience.limit(), Duration::ZERO, "it came in time");
        tokio::time::advance(Duration::from_millis(60)).await;
        patience.hear(leader(1), Duration::ZERO);
        assert_eq!(patience.limit(), Duration::from_millis(40) * TIMES);
    }

    #[tokio::test(start_paused = true)]
    async fn a_heartbeat_that_was_announced_for_later_is_in_time() {
        let patience = Patience::new(HEARTBEAT, HEARTBEAT * 4);
        for next in [HEARTBEAT * 3, HEARTBEAT] {
            patience.hear(leader(1), next);
            assert_eq!(patience.next(), next);
            tokio::time::advance(HEARTBEAT * 3).await;
        }
        assert_eq!(patience.limit(), Duration::ZERO);
        patience.hear(leader(1), Duration::MAX);
        assert_eq!(patience.limit(), HEARTBEAT * 2 * TIMES, "the next one came late");
        assert_eq!(patience.next(), MOST);
    }

    /// Otherwise, the death of one leader would delay the election after the death of the next one.
    #[tokio::test(start_paused = true)]
    async fn the_silence_between_two_leaders_is_no_delay() {
        let patience = Patience::new(HEARTBEAT, HEARTBEAT * 4);
        patience.hear(leader(1), Duration::ZERO);
        tokio::time::advance(Duration::from_millis(90)).await;
        patience.hear(leader(2), Duration::ZERO);
        assert_eq!(patience.limit(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn the_delays_of_a_catch_up_end_with_it() {
        let patience = Patience::new(HEARTBEAT, HEARTBEAT * 4);
        patience.delay(HEARTBEAT);
        patience.note_catch_up(true);
        patience.delay(HEARTBEAT * 3);
        patience.note_catch_up(true);
        assert_eq!(patience.limit(), HEARTBEAT * 3 * TIMES);
        patience.note_catch_up(false);
        assert_eq!(patience.limit(), HEARTBEAT * TIMES);
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_falls_silent_is_not_waited_for() {
        let patience = Patience::new(HEARTBEAT, HEARTBEAT * 4);
        patience.delay(HEARTBEAT);
        patience.hear(leader(1), Duration::ZERO);
        patience.excuse(7);
        assert_eq!(patience.limit(), HEARTBEAT * TIMES, "that node does not lead");
        patience.excuse(1);
        assert_eq!(patience.limit(), Duration::ZERO);
        tokio::time::advance(MOST).await;
        patience.hear(leader(1), Duration::ZERO);
        assert_eq!(patience.limit(), HEARTBEAT * TIMES);
    }

    #[tokio::test(start_paused = true)]
    async fn delays_are_forgotten() {
        let patience = Patience::new(HEARTBEAT, HEARTBEAT * 4);
        patience.delay(Duration::from_secs(60));
        assert_eq!(patience.limit(), MOST);
        for _ in 0..2 {
            assert_ne!(patience.limit(), Duration::ZERO);
            tokio::time::advance(REMEMBERED * 2).await;
            patience.delay(Duration::ZERO);
        }
        assert_eq!(patience.limit(), Duration::ZERO);
    }
}
