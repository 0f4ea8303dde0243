//! Decides when a preferred voter has been fit for long enough. No clock, no I/O.
//!
//! Fitness must be unbroken, and within one term. A leader forgets its attempts after half an hour
//! plus twice the rest of their backoff. It counts them apart from its step-downs for slowness, so
//! that they never hold a slow leader in place.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use transport::peer::member::ReplicaId;

use crate::members::backoff::Backoff;

pub(super) struct Probation {
    term: u64,
    fit_since: BTreeMap<ReplicaId, Instant>,
    backoff: Backoff,
}

impl Default for Probation {
    fn default() -> Self {
        Self { term: 0, fit_since: BTreeMap::new(), backoff: Backoff::new(RELAPSE) }
    }
}

impl Probation {
    /// How long a voter has to stay fit: `least`, or longer after repeated transfers.
    pub(super) fn length(&self, least: Duration, now: Instant) -> Duration {
        least.max(self.backoff.rest(now))
    }

    /// Notes which voters are `fit` now, and returns those that have been so for `length`.
    pub(super) fn observe(
        &mut self,
        term: u64,
        fit: impl Iterator<Item = ReplicaId>,
        length: Duration,
        now: Instant,
    ) -> BTreeSet<ReplicaId> {
        if std::mem::replace(&mut self.term, term) != term {
            self.restart();
        }
        self.fit_since = fit.map(|id| (id, *self.fit_since.get(&id).unwrap_or(&now))).collect();
        self.fit_since.iter().filter(|(_, since)| **since + length <= now).map(|it| *it.0).collect()
    }

    pub(super) fn note_transfer(&mut self, now: Instant) {
        self.backoff.note_transfer(now);
        self.restart();
    }

    pub(super) fn restart(&mut self) {
        self.fit_since.clear();
    }
}

/// Longer than a finding of slowness is remembered, so that the backoff also grows for a node that
/// is slow only while it leads.
const RELAPSE: Duration = Duration::from_secs(900);

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds of the first five transfers of a day. `look` gets the second and those since the
    /// last transfer, and returns the term and whether the preferred voter is fit.
    fn transfers(look: Look) -> Vec<u64> {
        let (mut probation, begun, mut done) = (Probation::default(), Instant::now(), Vec::new());
        for second in 0..86_400 {
            let now = begun + Duration::from_secs(second);
            let (term, is_fit) = look(second, done.last().map_or(u64::MAX, |at| second - at));
            let length = probation.length(Duration::from_secs(10), now);
            if !probation.observe(term, is_fit.then_some(2).into_iter(), length, now).is_empty() {
                probation.note_transfer(now);
                done.push(second);
            }
        }
        done.truncate(5);
        done
    }

    type Look = fn(u64, u64) -> (u64, bool);

    #[test]
    fn leadership_returns_after_unbroken_fitness_and_ever_more_seldom() {
        let cases: &[(&str, Look, &[u64])] = &[
            ("one hiccup", |at, _| (1, at != 7 && at < 20), &[18]),
            ("flapping", |at, _| (1, at % 10 != 0), &[]),
            ("elections", |at, _| (at / 10, true), &[]),
            ("transfers fail", |_, _| (1, true), &[10, 21, 42, 83, 164]),
            ("crashes as the leader", |_, since| (1, 5 <= since), &[10, 25, 50, 95, 180]),
            ("slow as the leader", |_, since| (1, 610 <= since), &[10, 630, 1260, 1910, 2600]),
            ("seldom restarts", |_, since| (1, 3990 <= since), &[10, 4010, 8010, 12_010, 16_010]),
        ];
        for (case, look, want) in cases {
            assert_eq!(transfers(*look), *want, "{case}");
        }
    }
}
