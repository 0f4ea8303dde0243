//! The history of removals in the reference model, which forgets nothing.

use super::{Model, ModelItem};
use crate::{Cause, Removal, UnixMillis};

impl Model {
    pub(super) fn remove(&mut self, key: &[u8], cause: Cause) {
        let by = if cause == Cause::Evicted { 0 } else { self.sender };
        self.items.remove(key);
        self.removals.insert(key.to_vec(), Removal { cause, at: UnixMillis(self.now), by });
    }

    pub(super) fn remove_dead(&mut self) {
        for (key, item) in std::mem::take(&mut self.items) {
            match self.end_of(&item, self.now) {
                Some(removal) => drop(self.removals.insert(key, removal)),
                None => drop(self.items.insert(key, item)),
            }
        }
    }

    /// The first thing that ends `item` up to the time `until`.
    fn end_of(&self, item: &ModelItem, until: u64) -> Option<Removal> {
        let ends =
            [(item.deadline, Cause::Expired, 0), (self.flush_at, Cause::Flushed, self.flusher)];
        let ends = ends.into_iter().filter_map(|(at, cause, by)| {
            Some(Removal { cause, at: UnixMillis(at.filter(|at| *at <= until)?), by })
        });
        ends.min_by_key(|removal| removal.at)
    }

    /// Checks that a replica tells the truth, and knows all that has happened after its horizon.
    /// `excuse` is the gap that the test has caused.
    #[cfg(test)]
    pub(super) fn check_history(
        &self,
        replica: &crate::Reader,
        key: &[u8],
        at: u64,
        excuse: Option<crate::Gap>,
        context: std::fmt::Arguments<'_>,
    ) {
        use crate::{Fate, Gap};

        let Some(have) = replica.history(key, UnixMillis(at)) else {
            return assert!(self.part.is_some_and(|part| !part.holds(key)), "{context}");
        };
        let want = match self.items.get(key) {
            Some(item) => self.end_of(item, at).map_or(Fate::Exists(item.item(key)), Fate::Removed),
            None => self.removals.get(key).copied().map_or(Fate::Unknown, Fate::Removed),
        };
        let is_right = match (&have.fate, &want) {
            (Fate::Unknown, Fate::Removed(removal)) => {
                removal.at <= have.horizon.at
                    && [Some(Gap::Resized), excuse].contains(&Some(have.horizon.gap))
            }
            // The sender of a delayed flush is not stored in snapshots.
            (
                Fate::Removed(have @ Removal { cause: Cause::Flushed, by: 0, .. }),
                Fate::Removed(want),
            ) if excuse.is_some() => *have == Removal { by: 0, ..*want },
            (have, want) => have == want,
        };
        assert!(is_right, "{key:?}: {have:?} instead of {want:?}: {context}");
    }
}
