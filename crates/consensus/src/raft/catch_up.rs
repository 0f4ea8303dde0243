//! The rate at which a leader sends a snapshot, or a long stretch of its log, to a follower.
//!
//! Heartbeats to that follower pass the same queues as the clients' messages. The rate rises for as
//! long as they are prompt, and falls as soon as they queue. A floor keeps the catch-up ahead of new
//! writes, so that it ends. If the leader has no room for that, bulk writers are slowed (`arrears`).
//!
//! The throttle spares clients only while their writes commit without that follower. Otherwise a
//! voter has none, so that it can delay a recovery by [`Timing::alive_within`] at most.
//!
//! Disks or links that take longer than that for each commit therefore leave voters unthrottled.
//! Heartbeats that a catch-up delays do not widen election timeouts.
//!
//! Source: the idea of LEDBAT, RFC 6817, and the jitter of RFC 3550.

mod arrears;
mod trial;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::time::Duration;

use canary::Canary;
use parking_lot::Mutex;
use tokio::time::Instant;
use transport::env::throttle::Throttle;
use transport::peer::member::ReplicaId;
use transport::timing::Timing;

use self::arrears::{Arrears, Totals};
use crate::raft::peers::{Peers, Record};
use crate::raft::view::RaftView;

/// Sets the throttles of the followers of this leader.
#[derive(Debug)]
pub struct CatchUps {
    timing: Timing,
    /// The commit index, and when it last advanced or had no entry to wait for; `None` until this
    /// leader has committed an entry.
    commit: Mutex<Option<(u64, Instant)>>,
    peers: Arc<Peers>,
    /// The number of [`CatchUp`]s of all followers, which each message reports.
    under_way: AtomicUsize,
    write_rate: AtomicU32,
}

/// The part of a follower's record that concerns its catch-up.
#[derive(Debug, Clone, Default)]
pub(super) struct CopyPace {
    throttle: Arc<Throttle>,
    /// The rate is kept for a while, because the log follows the snapshot.
    rate: Option<Rate>,
    /// The number of [`CatchUp`]s.
    under_way: usize,
    ended: Option<Instant>,
    /// The follower has its snapshot, and the catch-up of the log has not begun yet.
    awaits_log: bool,
    /// No commit waits for a learner, so a faster copy could only delay them further.
    is_learner: bool,
}

/// The lowest rate of a catch-up.
#[derive(Debug, Clone, Copy)]
pub(super) struct Floor {
    bytes_per_second: u64,
    /// The floor is at least this share of the rate of new writes.
    percent_of_writes: u64,
    /// The bytes by which writes may exceed that share before any writer is slowed.
    grace_len: u64,
}

#[derive(Debug, Clone)]
struct Rate {
    bytes_per_second: u64,
    floor: Floor,
    /// The catch-ups that share the leader's link, and so the floor.
    sharers: u64,
    /// The heartbeats in a row that have found the rate at its floor.
    beats_at_floor: u32,
    /// The heartbeats in a row that were late by more than a long queue.
    late_beats: u32,
    /// The shortest round trip since the rate last stayed at its floor.
    fastest: Duration,
    /// The last round trip.
    last: Option<Duration>,
    /// The mean difference between two round trips in a row, which a standing queue does not raise.
    jitter: Duration,
    /// The rate rises slowly up to here, because a queue has formed nearby. Beyond it, that delay was
    /// noise, or the link has become faster.
    careful_below: u64,
    /// The bytes of the log at the start of the current measurement of `writes_per_second`.
    log: Option<(Instant, u64)>,
    writes_per_second: u64,
    arrears: Arrears,
}

/// A catch-up that is throttled until this value is dropped.
pub(super) struct CatchUp {
    all: Arc<CatchUps>,
    target: ReplicaId,
}

impl Floor {
    /// For entries of the log: the lag must shrink.
    pub(super) const OF_LOG: Self =
        Self { bytes_per_second: RATE_MIN, percent_of_writes: 150, grace_len: GRACE_LEN_MIN };

    /// For a snapshot of `bytes`: it ends before the writes since its start take a third of
    /// `memory_limit`, which the log then keeps. Its share is at least that of the log, because
    /// these writes are sent next.
    pub(super) fn of_snapshot(bytes: u64, memory_limit: u64) -> Self {
        let bytes_per_second = (bytes / SNAPSHOT_SECONDS_MAX).max(RATE_MIN);
        let percent_of_writes = (bytes * PERCENT_MAX / memory_limit.max(1))
            .clamp(Self::OF_LOG.percent_of_writes, PERCENT_MAX);
        Self {
            bytes_per_second,
            percent_of_writes,
            grace_len: GRACE_LEN_MIN.max(memory_limit / 32),
        }
    }
}

impl Rate {
    fn new(floor: Floor) -> Self {
        Self {
            // A faster start could fill the queue before `fastest` has seen it empty.
            bytes_per_second: floor.bytes_per_second,
            floor,
            sharers: 1,
            beats_at_floor: 0,
            late_beats: 0,
            fastest: Duration::MAX,
            last: None,
            jitter: Duration::ZERO,
            careful_below: 0,
            log: None,
            writes_per_second: 0,
            arrears: Arrears::default(),
        }
    }

    /// Makes room for further copies, or takes it back: each attempt to reach a dead replica counts
    /// as one for a moment. Returns whether their number has changed.
    fn share_among(&mut self, sharers: u64) -> bool {
        let before = std::mem::replace(&mut self.sharers, sharers);
        if before != sharers {
            let least = self.floor.bytes_per_second / sharers;
            self.bytes_per_second = (self.bytes_per_second * before / sharers).max(least);
        }
        before != sharers
    }

    /// The bytes per second that this copy sends even into a queue. Copies share the floor, because
    /// several whole ones would overflow a link that has room for one. Each still outruns the writes.
    fn lowest(&self) -> u64 {
        let of_writes = |floor: Floor| self.writes_per_second * floor.percent_of_writes / 100;
        let haste = if self.arrears.are_high(self.floor) { 2 } else { 1 };
        let of_all = self.floor.bytes_per_second.max(haste * of_writes(self.floor));
        (of_all / self.sharers).max(of_writes(Floor::OF_LOG))
    }

    /// Takes the round trip of a heartbeat. A queue makes two in a row longer than the fastest, by
    /// more than `queue_max` and the jitter explain. The jitter of a busy machine or of lost packets
    /// would explain even a full queue, but it lets some heartbeats pass in time.
    fn hear(&mut self, round_trip: Duration, queue_max: Duration, is_used_up: bool) {
        let last = self.last.replace(round_trip).unwrap_or(round_trip);
        self.jitter = (self.jitter * 7 + round_trip.abs_diff(last)) / 8;
        let floor = self.lowest();
        let is_at_floor = self.bytes_per_second <= floor;
        self.beats_at_floor = if is_at_floor { self.beats_at_floor.saturating_add(1) } else { 0 };
        if DRAIN_BEATS < self.beats_at_floor {
            // A delay that remains at the floor is not this transfer's, so the search begins anew.
            (self.fastest, self.careful_below) = (round_trip, 0);
        }
        self.fastest = self.fastest.min(round_trip);
        let is_late = self.fastest + LONG_QUEUE * queue_max < round_trip;
        self.late_beats = if is_late { self.late_beats.saturating_add(1) } else { 0 };
        let is_queued = LATE_BEATS <= self.late_beats
            || self.fastest + queue_max + 3 * self.jitter < round_trip.min(last);
        if is_queued {
            self.careful_below = (self.bytes_per_second * 3 / 2).max(self.careful_below * 9 / 10);
        }
        let percent = match (is_queued, is_used_up, self.bytes_per_second < self.careful_below) {
            (true, ..) => 75,
            (false, false, _) => 100,
            (false, true, true) => 101,
            (false, true, false) => 108,
        };
        self.bytes_per_second = (self.bytes_per_second * percent / 100).max(floor);
    }

    /// Takes the bytes that have been appended to the log so far.
    fn count_writes(&mut self, appended: u64) {
        let (since, before) = *self.log.get_or_insert((Instant::now(), appended));
        let rate = u128::from(appended - before) * 1000 / since.elapsed().as_millis().max(10);
        let rate = u64::try_from(rate).unwrap_or(u64::MAX);
        if WRITES_COUNTED <= since.elapsed() {
            (self.log, self.writes_per_second) = (Some((Instant::now(), appended)), rate);
        } else if self.writes_per_second == 0 {
            self.writes_per_second = rate;
        }
    }
}

impl CopyPace {
    fn set_throttle(&self, commits: bool) {
        let applies = self.under_way != 0 && (commits || self.is_learner);
        self.throttle.set(self.rate.as_ref().filter(|_| applies).map(|it| it.bytes_per_second));
    }

    /// The bytes per second of each writer, if this follower needs a limit.
    fn write_rate(&mut self, written: u64, lags: bool, has_leaver: bool) -> Option<u32> {
        self.awaits_log = self.awaits_log && lags && self.is_behind();
        let rate = self.rate.as_mut().filter(|_| self.under_way != 0 || self.awaits_log)?;
        let totals = Totals { written, copied: self.throttle.sent() };
        rate.arrears.note(totals, rate.floor, has_leaver && self.is_learner, Instant::now())
    }

    /// When the catch-up that is under way last advanced.
    pub(super) fn advanced_at(&self) -> Option<Instant> {
        self.rate.as_ref().filter(|_| self.under_way != 0)?.arrears.advanced_at()
    }

    pub(super) fn is_behind(&self) -> bool {
        self.under_way != 0 || self.ended.is_some_and(|ended| ended.elapsed() < KEPT)
    }
}

impl CatchUps {
    pub(crate) fn new(peers: Arc<Peers>, timing: Timing) -> Self {
        Self {
            timing,
            commit: Mutex::default(),
            peers,
            under_way: AtomicUsize::new(0),
            write_rate: AtomicU32::new(0),
        }
    }

    /// Notes whether entries commit, and lifts the throttles of voters if they do not.
    pub fn watch_commits(&self, view: &RaftView) {
        let (mut commit, index) = (self.commit.lock(), view.commit_index());
        let waits = commit.filter(|(known, _)| *known == index && index < view.last_index());
        let has_committed = view.leads() && view.applied_term() == view.term();
        *commit = has_committed.then(|| waits.unwrap_or((index, Instant::now())));
        drop(commit);
        if !self.is_under_way() {
            return;
        }
        let commits = self.commits();
        let sharers = self.under_way.load(Ordering::Relaxed).max(1) as u64;
        for (id, _) in view.members() {
            let is_learner = view.learners().any(|learner| learner == id);
            self.peers.edit(id, |Record { catch_up: pace, .. }| {
                pace.is_learner = is_learner;
                let has_changed = pace.rate.as_mut().is_some_and(|rate| rate.share_among(sharers));
                if has_changed || !commits && !is_learner {
                    pace.set_throttle(commits);
                }
            });
        }
    }

    /// Sets [`CatchUps::write_rate`]. `written` are the bytes appended to the log so far.
    pub fn pace_writers(&self, view: &RaftView, written: u64) {
        let has_leaver = self.peers.any(|it| it.said.as_ref().is_some_and(|said| said.leaves));
        let limit = |(id, matched)| {
            let lags = matched < view.commit_index();
            self.peers.edit(id, |record| record.catch_up.write_rate(written, lags, has_leaver))
        };
        let lowest = view.replicas().filter_map(limit).min();
        let lowest = lowest.filter(|_| !Canary::BulkWritersUnpaced.is_planted());
        self.write_rate.store(lowest.unwrap_or(0), Ordering::Relaxed);
    }

    /// The bytes per second that each client connection may write; 0: any.
    pub fn write_rate(&self) -> u32 {
        self.write_rate.load(Ordering::Relaxed)
    }

    fn commits(&self) -> bool {
        self.commit.lock().is_some_and(|(_, at)| at.elapsed() < self.timing.alive_within())
    }

    /// The throttle for connections to `target`, which has no limit outside of a catch-up.
    pub(super) fn throttle(&self, target: ReplicaId) -> Arc<Throttle> {
        self.peers.edit(target, |record| Arc::clone(&record.catch_up.throttle))
    }

    pub(super) fn begin(self: &Arc<Self>, target: ReplicaId, floor: Floor) -> CatchUp {
        let commits = self.commits();
        let sharers = self.under_way.fetch_add(1, Ordering::Relaxed) as u64 + 1;
        self.peers.edit(target, |Record { catch_up: pace, .. }| {
            let kept = pace.rate.take().filter(|_| pace.is_behind());
            let rate = Rate { floor, ..kept.unwrap_or_else(|| Rate::new(floor)) };
            pace.rate.insert(rate).share_among(sharers);
            pace.under_way += 1;
            pace.awaits_log = false;
            pace.set_throttle(commits);
        });
        CatchUp { all: Arc::clone(self), target }
    }

    /// Takes the round trip of a heartbeat to `target`. `appended` tells the bytes appended to the
    /// log so far.
    pub(super) fn hear(
        &self,
        target: ReplicaId,
        round_trip: Duration,
        appended: impl FnOnce() -> u64,
    ) {
        if !self.is_under_way() {
            return;
        }
        let (appended, commits) = (appended(), self.commits());
        self.peers.edit(target, |record| {
            if let CopyPace { throttle, rate: Some(rate), under_way: 1.., .. } =
                &mut record.catch_up
            {
                rate.count_writes(appended);
                rate.hear(round_trip, self.timing.heartbeat / 16, throttle.has_held_back());
                record.catch_up.set_throttle(commits);
            }
        });
    }

    /// Whether a snapshot or a long stretch of the log is on its way now.
    pub(super) fn is_under_way(&self) -> bool {
        self.under_way.load(Ordering::Relaxed) != 0
    }
}

impl CatchUp {
    /// Ends the catch-up of a snapshot that has arrived. Writers stay slowed until that of the log
    /// begins, for [`KEPT`] at most, because they could fill the rest of the log in this gap.
    pub(super) fn await_log(self) {
        self.all.peers.edit(self.target, |record| record.catch_up.awaits_log = true);
    }
}

impl Drop for CatchUp {
    fn drop(&mut self) {
        self.all.under_way.fetch_sub(1, Ordering::Relaxed);
        self.all.peers.edit(self.target, |Record { catch_up: pace, .. }| {
            (pace.under_way, pace.ended) = (pace.under_way.saturating_sub(1), Some(Instant::now()));
            if pace.under_way == 0 {
                pace.throttle.set(None);
            }
        });
    }
}

/// Bytes per second.
const RATE_MIN: u64 = 1_000_000;
/// The heartbeats in which all copies on a link slow down, and their sockets drain. A full queue
/// that became the baseline would stay full, and drop the clients' packets.
const DRAIN_BEATS: u32 = 32;
/// In multiples of the queue that is aimed at: 15 ms by default.
const LONG_QUEUE: u32 = 12;
/// A long queue that this many heartbeats meet is no jitter. At worst, a copy runs at its floor.
const LATE_BEATS: u32 = 8;
/// A snapshot yields to clients for this long at most, because the cluster lacks a copy meanwhile.
const SNAPSHOT_SECONDS_MAX: u64 = 300;
/// The rate of a full cache's snapshot, in percent of the rate of new writes.
const PERCENT_MAX: u64 = 300;
/// Two of the largest usual items.
const GRACE_LEN_MIN: u64 = 2 * 1024 * 1024;
const WRITES_COUNTED: Duration = Duration::from_millis(500);
const KEPT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};
    use tokio::io::{AsyncWriteExt, sink};
    use transport::env::throttle::Throttled;
    use transport::peer::member::Member;

    use super::*;
    use crate::raft::view::testing::{LAST, leading};

    const MB: u64 = 1_000_000;
    const BASE: Duration = Duration::from_micros(500);
    const LIMIT: Duration = Duration::from_micros(1250);

    /// Runs 1000 heartbeats beside a link that has `free` bytes per second left, and a queue of 20 ms.
    /// Returns the mean throughput, and the p99 of the queue in microseconds.
    fn run(mut rate: Rate, free: u64, mut noise: impl FnMut(u64) -> Duration) -> (u64, u64) {
        let (mut queue_us, mut queues, mut sent) = (0, Vec::new(), 0);
        for beat in 0..1000 {
            let busy_us = queue_us + 20_000 * rate.bytes_per_second / free;
            sent += free * busy_us.min(20_000) / 20_000;
            queue_us = busy_us.saturating_sub(20_000).min(20_000);
            queues.push(queue_us);
            rate.hear(BASE + Duration::from_micros(queue_us) + noise(beat), LIMIT, true);
        }
        queues.sort_unstable();
        (sent / 1000, queues[990])
    }

    #[test]
    fn a_catch_up_uses_most_of_the_free_bandwidth_and_keeps_the_queue_short() {
        for free in [2 * MB, 22 * MB, 1000 * MB] {
            let (throughput, queue_us) = run(Rate::new(Floor::OF_LOG), free, |_| Duration::ZERO);
            assert!(free * 2 / 3 < throughput, "{throughput} of {free}");
            assert!(queue_us < 8000, "{queue_us} us at {free}");
        }
    }

    #[test]
    fn delays_that_it_does_not_cause_do_not_slow_it() {
        type DelayUs = fn(u64, &mut StdRng) -> u64;
        let cases: [(&str, DelayUs); 5] = [
            ("single late heartbeats", |beat, _| if beat % 4 == 3 { 10_000 } else { 0 }),
            ("jitter", |_, rng| rng.random_range(0..6000)),
            ("much jitter", |_, rng| rng.random_range(0..16_000)),
            ("jitter from now on", |beat, rng| rng.random_range(0..6000) * (beat / 200).min(1)),
            ("a longer route", |beat, _| if beat < 200 { 0 } else { 15_000 }),
        ];
        for (case, delay_us) in cases {
            let mut rng = StdRng::seed_from_u64(1);
            let noise = |beat| Duration::from_micros(delay_us(beat, &mut rng));
            let (throughput, _) = run(Rate::new(Floor::OF_LOG), 22 * MB, noise);
            assert!(14 * MB < throughput, "{throughput} with {case}");
        }
    }

    #[test]
    fn an_early_false_alarm_costs_less_than_two_seconds() {
        let beats_to_100_mb = |noise: fn(u32) -> Duration| {
            let mut rate = Rate::new(Floor::OF_LOG);
            (0..1000).find(|beat| {
                rate.hear(BASE + noise(*beat), LIMIT, true);
                100 * MB < rate.bytes_per_second
            })
        };
        let calm = beats_to_100_mb(|_| Duration::ZERO).unwrap();
        let alarmed = beats_to_100_mb(|beat| LIMIT * 4 * u32::from(beat / 2 == 10)).unwrap();
        assert!((calm + 1..calm + 100).contains(&alarmed), "{alarmed} beats instead of {calm}");
    }

    #[tokio::test(start_paused = true)]
    async fn there_is_no_throttle_while_entries_wait_for_a_quorum() {
        let all = Arc::new(CatchUps::new(Arc::default(), Timing::default()));
        let mut stream = Throttled::new(sink(), all.throttle(2));
        let _catch_up = all.begin(2, Floor::OF_LOG);
        let view = leading(&[&[1]], &[(1, Member::default(), LAST)]);
        let steps = [
            ("a new leader", None, false),
            ("commits", Some(LAST - 2), true),
            ("commits again", Some(LAST - 1), true),
            ("waits", Some(LAST - 1), false),
            ("commits all", Some(LAST), true),
            ("has nothing to commit", Some(LAST), true),
        ];
        for (step, committed, is_throttled) in steps {
            tokio::time::advance(Timing::default().alive_within()).await;
            all.watch_commits(&view.clone().committed(committed));
            all.hear(2, BASE, || 0);
            let written = stream.write_all(&[0; 10_000]).now_or_never();
            assert_eq!(written.is_none(), is_throttled, "{step}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn writers_stay_slowed_between_a_snapshot_and_the_log() {
        // Whether the snapshot arrives, the matched index, the time since, and whether the log is sent.
        let cases = [
            ("the log is due", true, 1, Duration::ZERO, false, true),
            ("the snapshot has failed", false, 1, Duration::ZERO, false, false),
            ("the follower has all", true, LAST, Duration::ZERO, false, false),
            ("the log does not follow", true, 1, KEPT, false, false),
            ("the log has been sent", true, LAST - 1, Duration::ZERO, true, false),
        ];
        for (case, arrives, matched, gap, sends_log, is_slowed) in cases {
            let all = Arc::new(CatchUps::new(Arc::default(), Timing::default()));
            let members = [(1, Member::default(), LAST), (2, Member::default(), matched)];
            let view = leading(&[&[1]], &members).committed(Some(LAST));
            let snapshot = all.begin(2, Floor::of_snapshot(64 * MB, 64 * MB));
            all.pace_writers(&view, 0);
            if arrives {
                snapshot.await_log();
            } else {
                drop(snapshot);
            }
            drop(sends_log.then(|| all.begin(2, Floor::OF_LOG)));
            tokio::time::advance(gap).await;
            Throttled::new(sink(), all.throttle(2)).write_all(&vec![0; 100_000]).await.unwrap();
            all.pace_writers(&view, 10 * MB);
            assert_eq!(all.write_rate() != 0, is_slowed, "{case}");
        }
    }

    #[test]
    fn attempts_that_fail_at_once_do_not_slow_a_copy() {
        let mut rate = Rate { bytes_per_second: 64 * MB, ..Rate::new(Floor::OF_LOG) };
        assert!([2, 1, 2, 1].into_iter().all(|sharers| rate.share_among(sharers)));
        assert_eq!(rate.bytes_per_second, 64 * MB);
    }

    #[test]
    fn copies_that_share_a_narrow_link_share_the_floor() {
        let third = Rate { sharers: 3, bytes_per_second: MB / 3, ..Rate::new(Floor::OF_LOG) };
        let floor = Floor::of_snapshot(32 * MB, 32 * MB);
        for rate in [Rate { floor, writes_per_second: MB / 4, ..third.clone() }, third] {
            let (_, queue_us) = run(rate, 2 * MB / 3, |_| Duration::ZERO);
            assert!(queue_us < 8000, "{queue_us} us");
        }
    }

    /// Method: three copies begin in turn on a link with little room, and clients send bursts.
    #[test]
    fn copies_do_not_take_each_others_queue_for_the_baseline() {
        let third = Rate { sharers: 3, bytes_per_second: MB / 3, ..Rate::new(Floor::OF_LOG) };
        let (mut copies, mut rng) = (vec![third; 3], StdRng::seed_from_u64(1));
        let (mut queue_us, mut overflows, free) = (0, 0, MB * 13 / 10);
        for beat in 0..3000 {
            let copies = &mut copies[..(1 + beat / 50).min(3)];
            let sent: u64 = copies.iter().map(|it| it.bytes_per_second).sum();
            let burst_us = if rng.random_ratio(1, 50) { rng.random_range(0..20_000) } else { 0 };
            queue_us = (queue_us + burst_us + 20_000 * sent / free).saturating_sub(20_000);
            overflows += u32::from(20_000 < queue_us);
            queue_us = queue_us.min(20_000);
            for copy in copies {
                let delay = Duration::from_micros(queue_us + rng.random_range(0..2000));
                copy.hear(BASE + delay, LIMIT, copy.bytes_per_second < free);
            }
        }
        assert!(overflows < 90, "the queue overflows at {overflows} of 3000 heartbeats");
    }

    /// Method: a busy machine delays a third of the heartbeats by up to 40 ms. What the link's queue
    /// of 20 ms cannot hold waits in the socket, and keeps that queue full.
    #[test]
    fn jitter_does_not_hide_a_full_queue() {
        for sharers in [1, 3] {
            let rate = Rate { sharers, bytes_per_second: MB / sharers, ..Rate::new(Floor::OF_LOG) };
            let mut copies: Vec<_> = (0..sharers).map(|_| rate.clone()).collect();
            let (mut rng, free) = (StdRng::seed_from_u64(1), MB * 18 / 10);
            let (mut backlog_us, mut full_beats, socket_us) = (0, 0, 160_000);
            for _ in 0..3000 {
                let sent: u64 = copies.iter().map(|it| it.bytes_per_second).sum();
                backlog_us =
                    (backlog_us + 20_000 * sent / free).saturating_sub(20_000).min(socket_us);
                full_beats = if 20_000 < backlog_us { full_beats + 1 } else { 0 };
                assert!(full_beats < 50, "{sharers} copies keep the queue full for a second");
                for copy in &mut copies {
                    let noise_us = if rng.random_ratio(1, 3) { 40_000 } else { 2000 };
                    let delay_us = backlog_us.min(20_000) + rng.random_range(0..noise_us);
                    copy.hear(
                        BASE + Duration::from_micros(delay_us),
                        LIMIT,
                        backlog_us < socket_us,
                    );
                }
            }
        }
    }

    #[test]
    fn behind_a_queue_that_keeps_growing_it_stays_ahead_of_the_writes() {
        let full = |beat| Duration::from_millis(2 * beat);
        let floor = Floor::of_snapshot(3000 * MB, 3000 * MB);
        for (writes_per_second, want) in [(0, 10 * MB), (20 * MB, 60 * MB)] {
            let (have, _) = run(Rate { writes_per_second, ..Rate::new(floor) }, 100 * MB, full);
            assert!((want * 99 / 100..2 * want).contains(&have), "{have} instead of {want}");
        }
    }
}
