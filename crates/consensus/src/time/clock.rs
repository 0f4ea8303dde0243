//! Cluster time: the leader stamps entries with it, and followers adopt it.
//!
//! Cluster time starts from the first leader's wall clock and then runs on monotonic clocks alone,
//! so that a wall clock that jumps neither expires nor resurrects anything. The leader lets it
//! drift towards its wall clock by at most `SLEW_MS_PER_S`.
//!
//! A starting node knows only its wall clock, which may be wrong, and the stamps that it has
//! applied. The node adopts the time of the first leader that it hears. A leader that has never
//! heard another leader takes the earliest clock among its voters, ignoring clocks that are before
//! the last applied stamp. So one wrong clock neither expires nor resurrects an item.
//!
//! A monotonic clock can jump ahead too, which looks like a pause. So a leader that is new, or has
//! had no reply for a while, doubts its clock. It stamps nothing, and followers do not adopt its
//! time, until it has compared that time with a follower's.
//!
//! Replies to appends carry that time, because a check of vote replies would miss a sitting leader.
//! The leader never goes back to a time that a read may have used.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicI64, Ordering};

use canary::Canary;
use engine::UnixMillis;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Duration, Instant};
use transport::env::world::WallClock;
use transport::timing::Timing;

/// One node's idea of cluster time.
pub struct ClusterClock {
    started: Instant,
    wall: WallClock,
    /// Cluster time minus the time since `started`, in milliseconds; `UNSET` as long as no node has
    /// sent it.
    offset_ms: AtomicI64,
    /// When the clock last went backwards, in milliseconds since `started`.
    back_at_ms: AtomicI64,
    /// Cluster time of applied entries, as long as `offset_ms` is not set.
    applied_ms: AtomicI64,
    /// The voters' clocks, minus the time since `started`; the latest heard last.
    voters_ms: Mutex<VecDeque<i64>>,
    /// The largest offset that a leader has sent since [`ClusterClock::verify`] began.
    heard_ms: AtomicI64,
    /// When this leader sent the last message that has vouched for its clock, since `started`.
    vouched_ms: AtomicI64,
    /// The latest cluster time that a leader is known to have used.
    used_ms: AtomicI64,
    /// Notified when the time becomes known.
    set: Notify,
    /// Notified when a message looks late, which may mean that this clock is ahead.
    pub late_message: Notify,
}

impl ClusterClock {
    /// A clock that has not been set yet.
    pub fn new(wall: WallClock) -> Self {
        Self {
            started: Instant::now(),
            wall,
            offset_ms: AtomicI64::new(UNSET),
            back_at_ms: AtomicI64::new(-BACK_EVERY_MS),
            applied_ms: AtomicI64::new(0),
            voters_ms: Mutex::default(),
            heard_ms: AtomicI64::new(UNSET),
            vouched_ms: AtomicI64::new(UNSET),
            used_ms: AtomicI64::new(0),
            set: Notify::new(),
            late_message: Notify::new(),
        }
    }

    /// Cluster time now. Until a leader has set the time, this is the guess of `guess_ms`.
    pub fn now(&self) -> UnixMillis {
        self.known().unwrap_or_else(|| unix(self.guess_ms()))
    }

    /// Cluster time to send to peers; 0, meaning unknown, while the time is only a guess.
    pub fn for_peers(&self) -> UnixMillis {
        self.known().unwrap_or(UnixMillis(0))
    }

    /// Cluster time, as soon as it is no longer a guess.
    pub async fn when_known(&self) -> UnixMillis {
        let set = self.set.notified();
        if self.known().is_none() {
            set.await;
        }
        self.now()
    }

    /// The time to send to a candidate: cluster time if it is known, or else the wall clock.
    pub(crate) fn as_voter(&self) -> UnixMillis {
        self.known().unwrap_or_else(|| unix(self.wall_ms()))
    }

    /// Cluster time now; none before it is set.
    fn known(&self) -> Option<UnixMillis> {
        let offset = self.offset_ms.load(Ordering::Relaxed);
        (offset != UNSET).then(|| unix(self.elapsed_ms() + offset))
    }

    /// Adopts the leader's time: forwards at once, but backwards only by `BACK_MS` every
    /// `BACK_EVERY_MS`, because messages may be delayed and then arrive in a burst.
    pub(crate) fn follow(&self, leader: UnixMillis) {
        self.used_ms.fetch_max(ms(leader), Ordering::Relaxed);
        self.adopt(leader);
    }

    fn adopt(&self, leader: UnixMillis) {
        if leader.0 == 0 {
            return;
        }
        let (offset, elapsed) = (self.offset_ms.load(Ordering::Relaxed), self.elapsed_ms());
        let said = ms(leader) - elapsed;
        self.heard_ms.fetch_max(said, Ordering::Relaxed);
        if offset <= said {
            self.offset_ms.store(said, Ordering::Relaxed);
            if offset == UNSET {
                self.set.notify_waiters();
            }
        } else if self.back_at_ms.load(Ordering::Relaxed) + BACK_EVERY_MS <= elapsed {
            self.offset_ms.store(offset - BACK_MS, Ordering::Relaxed);
            self.back_at_ms.store(elapsed, Ordering::Relaxed);
        }
    }

    /// Sets the clock back if it is more than `tolerance` ahead of the time that `ask` gets from the
    /// leader, and returns by how much. The whole round trip counts in favour of this clock, so that
    /// a delayed answer never sets it back.
    pub async fn verify(
        &self,
        tolerance: Duration,
        ask: impl Future<Output = Option<UnixMillis>>,
    ) -> Option<Duration> {
        let asked_ms = self.elapsed_ms();
        self.heard_ms.store(UNSET, Ordering::Relaxed);
        let proven = (ms(ask.await?) - asked_ms).max(self.heard_ms.load(Ordering::Relaxed));
        self.set_back(proven, tolerance)
    }

    /// Whether this leader's clock may have jumped ahead. A smaller jump than the longest wait for a
    /// reply passes unnoticed.
    pub(crate) fn is_doubted(&self, timing: &Timing) -> bool {
        let unvouched = self.elapsed_ms().saturating_sub(self.vouched_ms.load(Ordering::Relaxed));
        millis(2 * timing.proof()) < unvouched
            && self.offset_ms.load(Ordering::Relaxed) != UNSET
            && !Canary::OwnClockTrusted.is_planted()
    }

    /// Takes the time of a follower from its reply to a message of `sent_at`. A doubted clock that is
    /// far ahead of it goes back, and the result says by how much. The whole round trip counts in
    /// favour of this clock, and it never goes back to a time that a lease may have covered.
    pub(crate) fn hear_follower(
        &self,
        theirs: UnixMillis,
        sent_at: Instant,
        timing: &Timing,
    ) -> Option<Duration> {
        let (sent_ms, used) = (self.ms_at(sent_at), self.used_ms.load(Ordering::Relaxed));
        if theirs.0 == 0 {
            return None;
        }
        // A follower that is before a time in use has stood still, and proves nothing.
        let is_witness = used <= ms(theirs) && self.is_doubted(timing);
        let proven = ms(theirs).max(used + millis(timing.lease)) - sent_ms;
        let ahead = is_witness.then(|| self.set_back(proven, timing.late() / 2)).flatten();
        self.vouch(sent_ms);
        ahead
    }

    fn vouch(&self, sent_ms: i64) {
        self.vouched_ms.fetch_max(sent_ms, Ordering::Relaxed);
        let used = self.offset_ms.load(Ordering::Relaxed).saturating_add(sent_ms);
        self.used_ms.fetch_max(used, Ordering::Relaxed);
    }

    /// Takes the offset `proven` if the own one is more than `tolerance` ahead of it.
    fn set_back(&self, proven: i64, tolerance: Duration) -> Option<Duration> {
        let ahead = self.offset_ms.load(Ordering::Relaxed).saturating_sub(proven);
        let ahead = Duration::from_millis(ahead.try_into().ok()?);
        (tolerance < ahead).then(|| {
            self.offset_ms.store(proven, Ordering::Relaxed);
            ahead
        })
    }

    /// Notes a voter's clock, which counts until a leader has set the time.
    pub(crate) fn hear_voter(&self, voter: UnixMillis) {
        if voter.0 != 0 {
            let mut voters = self.voters_ms.lock();
            if voters.len() == VOTERS_HEARD {
                voters.pop_front();
            }
            voters.push_back(ms(voter) - self.elapsed_ms());
        }
    }

    /// The earliest clock that is not before the last applied stamp, or else that stamp.
    fn guess_ms(&self) -> i64 {
        let (applied, elapsed) = (self.applied_ms.load(Ordering::Relaxed), self.elapsed_ms());
        let voters = self.voters_ms.lock();
        let clocks = voters.iter().map(|voter| voter.saturating_add(elapsed));
        let clocks = clocks.chain([self.wall_ms()]).filter(|clock| applied <= *clock);
        clocks.min().unwrap_or(applied)
    }

    /// Advances the clock to the stamp of an applied entry, if the clock is behind.
    pub(crate) fn at_least(&self, applied: UnixMillis) {
        match self.known() {
            None => {
                self.applied_ms.fetch_max(ms(applied), Ordering::Relaxed);
            }
            Some(now) if now < applied => self.follow(applied),
            Some(_) => {}
        }
    }

    /// Makes the guess the cluster time. A leader calls this once it has applied all entries of
    /// earlier terms, and a quorum has `confirmed` it. That vouches for the clock as well, because
    /// there may be no follower that knows the time.
    pub fn settle(&self, confirmed: Instant) {
        if self.known().is_none() {
            self.adopt(self.now());
        }
        self.vouch(self.ms_at(confirmed));
    }

    /// How far cluster time is ahead of the wall clock, which a recovered cluster goes on with.
    pub fn ahead_ms(&self) -> i64 {
        ms(self.now()) - self.wall_ms()
    }

    /// Resumes the time of a recovered cluster, which was `ahead_ms` ahead of this wall clock.
    pub fn resume(&self, ahead_ms: i64) {
        self.follow(unix(self.wall_ms().saturating_add(ahead_ms)));
    }

    /// One step towards the wall clock; the leader calls it once a second.
    pub fn slew(&self) {
        if let Some(now) = self.known().map(ms) {
            let step = (self.wall_ms() - now).clamp(-SLEW_MS_PER_S, SLEW_MS_PER_S);
            self.adopt(unix(now + step));
        }
    }

    fn wall_ms(&self) -> i64 {
        i64::try_from((self.wall)()).unwrap_or(i64::MAX)
    }

    fn elapsed_ms(&self) -> i64 {
        self.ms_at(Instant::now())
    }

    fn ms_at(&self, at: Instant) -> i64 {
        millis(at.saturating_duration_since(self.started))
    }
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

fn ms(time: UnixMillis) -> i64 {
    i64::try_from(time.0).unwrap_or(i64::MAX)
}

fn unix(ms: i64) -> UnixMillis {
    UnixMillis(u64::try_from(ms).unwrap_or(0))
}

const UNSET: i64 = i64::MIN;
/// More than the voters of a cluster.
const VOTERS_HEARD: usize = 16;

/// A tenth of a percent: an hour of error takes six weeks, and no deadline moves visibly.
const SLEW_MS_PER_S: i64 = 1;

/// The step by which a follower's clock goes back when it is ahead.
const BACK_MS: i64 = 1;
/// This rate corrects a clock that is two percent fast, which is more than real clocks drift.
const BACK_EVERY_MS: i64 = 50;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follows_the_leader_and_not_the_wall() {
        let clock = ClusterClock::new(transport::env::world::system_wall());
        clock.follow(UnixMillis(1_000_000));
        let now = clock.now().0;
        assert!((1_000_000..1_010_000).contains(&now), "{now}");
        clock.at_least(UnixMillis(5_000_000));
        assert!(clock.now().0 >= 5_000_000);
        clock.at_least(UnixMillis(6_000));
        assert!(clock.now().0 >= 5_000_000);
    }

    /// When a partition heals, all delayed messages of a deposed leader arrive at once:
    /// `crates/sim/regressions/2687-clock-goes-back.toml`.
    #[tokio::test(start_paused = true)]
    async fn goes_back_by_a_millisecond_however_many_old_messages_arrive() {
        let clock = ClusterClock::new(transport::env::world::system_wall());
        clock.follow(UnixMillis(1_000_000));
        tokio::time::advance(Duration::from_secs(2)).await;
        (1..=90).for_each(|old| clock.follow(UnixMillis(1_000_000 + old * 20)));
        assert_eq!(clock.now().0, 1_001_999);
        clock.follow(UnixMillis(1_002_000));
        assert_eq!(clock.now().0, 1_002_000);
        tokio::time::advance(Duration::from_millis(50)).await;
        clock.follow(UnixMillis(1_002_010));
        assert_eq!(clock.now().0, 1_002_049, "one that is fast comes back");
    }

    /// Otherwise, a node that starts with a wrong clock would shift cluster time once it leads.
    #[test]
    fn a_wrong_wall_clock_is_forgotten_when_a_leader_speaks() {
        let clock = ClusterClock::new(std::sync::Arc::new(|| 9_000_000));
        clock.at_least(UnixMillis(1_000_000));
        assert_eq!(clock.now().0, 9_000_000, "nothing else is known");
        clock.follow(UnixMillis(1_000_500));
        let now = clock.now().0;
        assert!((1_000_500..1_010_000).contains(&now), "{now}");
    }

    /// After all nodes have lost power, the node with the wrong clock may be elected.
    #[test]
    fn a_wrong_wall_clock_does_not_count_beside_a_voters() {
        let clock = ClusterClock::new(std::sync::Arc::new(|| 9_000_000));
        clock.at_least(UnixMillis(1_000_000));
        clock.hear_voter(UnixMillis(0));
        clock.hear_voter(UnixMillis(1_000_500));
        let now = clock.now().0;
        assert!((1_000_500..1_010_000).contains(&now), "{now}");
        clock.hear_voter(UnixMillis(5_000));
        let now = clock.now().0;
        assert!((1_000_500..1_010_000).contains(&now), "that one cannot be right: {now}");
    }

    #[test]
    fn a_leader_that_never_heard_of_the_time_sets_it() {
        let clock = ClusterClock::new(std::sync::Arc::new(|| 1_000_000));
        clock.at_least(UnixMillis(9_000_000));
        assert_eq!(clock.now().0, 9_000_000, "what was applied is not in the future");
        clock.slew();
        assert_eq!(clock.for_peers().0, 0, "it is a guess");
        clock.settle(Instant::now());
        let now = clock.for_peers().0;
        assert!((9_000_000..9_010_000).contains(&now), "{now}");
    }

    /// A survivor has no other node whose clock could correct its own.
    #[test]
    fn a_recovered_cluster_keeps_its_time_beside_a_wrong_clock() {
        let wall = || ClusterClock::new(std::sync::Arc::new(|| 9_000_000));
        let survivor = wall();
        survivor.follow(UnixMillis(1_000_000));
        let clock = wall();
        clock.resume(survivor.ahead_ms());
        let now = clock.now().0;
        assert!((1_000_000..1_010_000).contains(&now), "{now}");
    }

    #[test]
    fn slews_by_a_millisecond() {
        let clock = ClusterClock::new(transport::env::world::system_wall());
        clock.follow(UnixMillis(1_000_000));
        let before = clock.now().0;
        clock.slew();
        let after = clock.now().0;
        assert!(after > before && after < before + 1_000, "{before} {after}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_compares_its_clock_after_a_long_silence() {
        let timing = Timing::default();
        // A minute passes on the leader's clock. The follower's time and its round trip follow.
        let cases = [
            ("a pause", 1_060_000, 0, 1_060_000),
            ("a pause, and a slow reply", 1_060_000, 5000, 1_065_000),
            ("a jump", 1_000_500, 2, 1_000_502),
            ("a jump within the lease", 1_000_010, 0, 1_000_075),
            ("a follower that has stood still", 999_000, 0, 1_060_000),
        ];
        for (case, theirs, round_trip_ms, want) in cases {
            let clock = ClusterClock::new(transport::env::world::system_wall());
            clock.follow(UnixMillis(1_000_000));
            assert!(clock.is_doubted(&timing), "a new leader");
            clock.settle(Instant::now());
            assert!(!clock.is_doubted(&timing));
            tokio::time::advance(Duration::from_secs(60)).await;
            let sent_at = Instant::now();
            clock.hear_follower(UnixMillis(0), sent_at, &timing);
            assert!(clock.is_doubted(&timing), "that follower does not know the time");
            tokio::time::advance(Duration::from_millis(round_trip_ms)).await;
            clock.hear_follower(UnixMillis(theirs), sent_at, &timing);
            assert_eq!(clock.now().0, want, "{case}");
            assert_eq!(clock.is_doubted(&timing), 1000 < round_trip_ms, "{case}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_jump_is_undone_but_a_slow_answer_changes_nothing() {
        let clock = ClusterClock::new(transport::env::world::system_wall());
        let answer = async |time, delay_ms| {
            tokio::time::advance(Duration::from_millis(delay_ms)).await;
            Some(UnixMillis(time))
        };
        let tolerance = Duration::from_millis(150);
        clock.follow(UnixMillis(1_000_000));
        assert_eq!(clock.verify(tolerance, answer(1_000_000, 5000)).await, None);
        tokio::time::advance(Duration::from_secs(60)).await;
        assert!(clock.verify(tolerance, answer(1_005_001, 2)).await.is_some());
        assert_eq!(clock.now().0, 1_005_003);
    }
}
