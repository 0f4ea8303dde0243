//! How far new writes have outrun a catch-up, and the rate to which that limits each writer.
//!
//! The limit is the same for every client connection, so it meets the heaviest writers first. It
//! falls until the copy keeps up, and rises as the copy makes up for the arrears. It ends if it does
//! not speed the copy up (`trial`).

use std::time::Duration;

use tokio::time::Instant;

use super::trial::Trial;
use super::{Floor, PERCENT_MAX};

/// Running totals, in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Totals {
    /// Appended to the leader's log.
    pub(super) written: u64,
    /// Sent to the replica that catches up.
    pub(super) copied: u64,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Arrears {
    /// The written bytes that the copy has not matched by [`Floor::percent_of_writes`].
    bytes: u64,
    /// Whether writers have been slowed. They then get the smallest share, to end the copy soon.
    has_limited: bool,
    /// The last time at which the copy advanced, with the totals then.
    advanced: Option<(Instant, Totals)>,
    trial: Trial,
}

impl Arrears {
    /// Takes the totals at `now`. Returns the bytes per second of each writer, if there is a limit.
    /// A copy that `is_awaited` by a stopping voter gets one even if that only shortens its log.
    pub(super) fn note(
        &mut self,
        totals: Totals,
        floor: Floor,
        is_awaited: bool,
        now: Instant,
    ) -> Option<u32> {
        let (at, before) = *self.advanced.get_or_insert((now, totals));
        let (copied, has_stalled) = (totals.copied - before.copied, STALLED_AFTER <= now - at);
        let owed = self.bytes + (totals.written - before.written);
        let percent = if self.has_limited { PERCENT_MAX } else { floor.percent_of_writes };
        let owed = if has_stalled { 0 } else { owed.saturating_sub(copied * 100 / percent) };
        if ADVANCE_LEN_MIN <= copied {
            if self.trial.has_expired(now) {
                // Old arrears would give every writer the lowest limit at once.
                *self = Self::default();
                return self.note(totals, floor, is_awaited, now);
            }
            self.bytes = owed.min(3 * floor.grace_len);
            self.advanced = Some((now, totals));
        }
        if owed == 0 {
            self.trial.restart((now, totals));
        }
        let halvings = owed.checked_sub(floor.grace_len)? * HALVINGS / floor.grace_len;
        self.has_limited = true;
        let limit = WRITE_RATE_MIN << HALVINGS.saturating_sub(halvings);
        (is_awaited || self.trial.allows(limit, (now, totals))).then_some(limit)
    }

    /// When the copy began, or last advanced.
    pub(super) fn advanced_at(&self) -> Option<Instant> {
        self.advanced.map(|(at, _)| at)
    }

    /// Whether writers are about to be slowed. The copy then takes what its link has left first.
    pub(super) fn are_high(&self, floor: Floor) -> bool {
        floor.grace_len / 2 < self.bytes
    }
}

/// Bytes per second. A connection that writes less is never slowed.
const WRITE_RATE_MIN: u32 = 64 * 1024;
/// The limit falls from 64 MiB/s to its minimum while the arrears grow by another grace.
const HALVINGS: u64 = 10;
/// The fewest bytes that a copy must send in [`STALLED_AFTER`]. Otherwise its arrears are reset,
/// and writers are not slowed.
const ADVANCE_LEN_MIN: u64 = 64 * 1024;
const STALLED_AFTER: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;

    /// Copies 64 MB of a cache over a link of `link` bytes per second, of which writers with these
    /// demands get up to half. Returns the bytes written meanwhile, and the lowest limit.
    fn copy(memory_limit: u64, link: u64, demands: &[u64]) -> (u64, u64) {
        let floor = Floor::of_snapshot(64 * MB, memory_limit);
        let mut arrears = Arrears::default();
        let mut totals = Totals::default();
        let mut now = Instant::now();
        let mut lowest = u64::MAX;
        while totals.copied < 64 * MB {
            let limit = arrears.note(totals, floor, false, now).map_or(u64::MAX, u64::from);
            let written = demands.iter().map(|it| limit.min(*it)).sum::<u64>().min(link / 2);
            totals.written += written / 100;
            totals.copied += (link - written) / 100;
            lowest = lowest.min(limit);
            now += Duration::from_millis(10);
        }
        (totals.written, lowest)
    }

    #[test]
    fn a_copy_ends_before_bulk_writers_fill_the_log() {
        for (link, count) in [(2 * MB, 1), (12 * MB, 1), (12 * MB, 40), (120 * MB, 8)] {
            let (written, _) = copy(64 * MB, link, &vec![1000 * MB; count]);
            assert!((16 * MB..28 * MB).contains(&written), "{written} of {count} at {link}");
        }
    }

    #[test]
    fn a_copy_of_a_mostly_empty_cache_gains_on_bulk_writers() {
        let (written, _) = copy(256 * MB, 12 * MB, &[1000 * MB]);
        assert!(written < 48 * MB, "{written}");
    }

    #[test]
    fn lighter_writers_keep_their_rate() {
        assert_eq!(copy(64 * MB, 12 * MB, &[MB, MB]).1, u64::MAX);
        assert_eq!(copy(256 * MB, 12 * MB, &[2 * MB, 2 * MB]).1, u64::MAX);
        assert!(MB / 2 < copy(64 * MB, 12 * MB, &[MB / 2, MB / 2, 1000 * MB]).1);
    }

    /// A follower whose own link limits the copy, beside one writer.
    #[derive(Debug, Clone, Copy)]
    struct SlowFollower {
        floor: Floor,
        /// Bytes per second, until the writer is first slowed and afterwards.
        link: [u64; 2],
        demand: u64,
        is_awaited: bool,
    }

    impl SlowFollower {
        /// For each of five minutes of a copy, the milliseconds by which the writer falls behind.
        fn lost_ms(self) -> [u64; 5] {
            let (mut arrears, mut totals) = (Arrears::default(), Totals::default());
            let (mut now, mut lost) = (Instant::now(), [0; 5]);
            for step in 0..30_000 {
                let limit = arrears.note(totals, self.floor, self.is_awaited, now);
                let written = limit.map_or(self.demand, |it| self.demand.min(it.into()));
                lost[step / 6000] += (self.demand - written) / 100;
                totals.written += written / 100;
                totals.copied += self.link[usize::from(lost != [0; 5])] / 100;
                now += Duration::from_millis(10);
            }
            lost.map(|bytes| bytes * 1000 / self.demand)
        }
    }

    #[test]
    fn a_follower_with_a_slow_link_costs_writers_half_a_second_a_minute() {
        let floor = Floor::of_snapshot(64 * MB, 64 * MB);
        for (link, demand) in [(3 * MB / 8, MB / 2), (MB, MB / 2), (6 * MB, 100 * MB)] {
            let case = SlowFollower { floor, link: [link; 2], demand, is_awaited: false };
            let trials: Vec<_> = case.lost_ms().into_iter().filter(|ms| *ms != 0).collect();
            assert!(4 <= trials.len(), "{trials:?} in {case:?}");
            assert!(trials.iter().all(|ms| (500..550).contains(ms)), "{trials:?} in {case:?}");
            let awaited = SlowFollower { is_awaited: true, ..case }.lost_ms();
            assert!(10_000 < awaited[0], "a voter waits for it: {awaited:?}");
        }
    }

    /// Method: the other writers make up for all that the limit takes, or for more.
    #[test]
    fn no_other_traffic_keeps_a_useless_limit_in_force() {
        for growth in [0, 1000, 20_000] {
            let (mut arrears, mut totals) = (Arrears::default(), Totals::default());
            let (start, mut limited_ms) = (Instant::now(), 0);
            for ms in (0..50_000).step_by(10) {
                let now = start + Duration::from_millis(ms);
                let limit = arrears.note(totals, Floor::OF_LOG, false, now);
                limited_ms += if limit.is_some_and(|it| it < 350_000) { 10 } else { 0 };
                totals.written += 3500 + if limited_ms == 0 { 0 } else { growth };
                totals.copied += 3750;
            }
            assert!((1..=3000).contains(&limited_ms), "{limited_ms} ms with {growth}");
        }
    }

    /// Method: a narrow link has just been mended, and carries a third until the trial begins.
    #[test]
    fn a_slow_link_that_recovers_is_no_gain() {
        let (floor, link) = (Floor::OF_LOG, [MB / 8, 3 * MB / 8]);
        let lost_ms = SlowFollower { floor, link, demand: MB / 2, is_awaited: false }.lost_ms();
        assert!((500..1000).contains(&lost_ms[0]), "{lost_ms:?}");
    }

    #[test]
    fn a_copy_that_stands_still_slows_nobody() {
        let mut arrears = Arrears::default();
        let start = Instant::now();
        let mut note = |written, copied, ms| {
            arrears.note(
                Totals { written, copied },
                Floor::OF_LOG,
                false,
                start + Duration::from_millis(ms),
            )
        };
        assert_eq!(note(0, 0, 0), None);
        assert_eq!(note(900 * MB, MB, 100), Some(WRITE_RATE_MIN));
        assert_eq!(note(901 * MB, MB + 100, 1100), None);
        assert_eq!(note(902 * MB, 2 * MB, 1200), None, "it begins anew");
    }
}
