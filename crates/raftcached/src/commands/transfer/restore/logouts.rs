//! Keeps a restore from undoing logouts.
//!
//! The nodes remember for a while how items have ended. An item that an application has deleted
//! stays deleted, unless it was part of a mass loss: most sessions of the backup, ended within one
//! minute and without a pause of a second. A logout among them cannot be told from the loss, so the
//! report names that time. At worst, it extends a minute to each side of the loss.

use std::collections::BTreeSet;

use engine::{Ending, UnixMillis};

use crate::commands::layout::moment;
use crate::commands::transfer::now;

/// The items that a restore has skipped, and how far the history reaches for the others.
#[derive(Debug, Default)]
pub(super) struct Logouts {
    skipped: Vec<Skipped>,
    /// The time since which the history of every restored key is complete.
    known_since: Option<UnixMillis>,
    lacks_history: bool,
    /// The items that were deleted in a mass loss, and so are restored.
    mass_loss: usize,
    /// When the first and the last of them ended.
    mass_loss_span: Option<(UnixMillis, UnixMillis)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Skipped {
    ended_at: UnixMillis,
    /// The item's place in the backup.
    place: u64,
    is_session: bool,
}

impl Logouts {
    /// Whether the item at `place` stays ended.
    pub(super) fn skips(&mut self, place: u64, is_session: bool, ending: Ending) -> bool {
        match ending {
            Ending { at: Some(ended_at), .. } => {
                self.skipped.push(Skipped { ended_at, place, is_session });
            }
            Ending { known_since: Some(at), .. } => {
                self.known_since = self.known_since.max(Some(at))
            }
            Ending { known_since: None, .. } => self.lacks_history = true,
        }
        ending.at.is_some()
    }

    /// Takes the places of the skipped items that ended during a mass loss, if there was one among
    /// the backup's unexpired `sessions`.
    pub(super) fn take_mass_loss(&mut self, sessions: u64) -> BTreeSet<u64> {
        self.skipped.sort();
        let ends = self.skipped.iter().filter(|it| it.is_session).map(|it| it.ended_at.0);
        let ends: Vec<_> = ends.collect();
        let count_from =
            |place: usize, first: u64| ends.partition_point(|at| *at < first + WINDOW_MS) - place;
        let windows =
            ends.iter().enumerate().map(|(place, first)| (count_from(place, *first), *first));
        let mass = windows.filter(|(count, _)| MASS_MIN <= *count && sessions < 2 * *count as u64);
        let firsts: Vec<_> = mass.map(|(_, first)| first).collect();
        let Some((begin, end)) = firsts.first().zip(firsts.last()) else { return BTreeSet::new() };
        let near = ends.iter().copied().filter(|at| (*begin..end + WINDOW_MS).contains(at));
        let near: Vec<_> = near.collect();
        let bursts = near.chunk_by(|one, next| next - one < PAUSE_MS);
        let bursts = bursts.filter(|burst| MASS_MIN <= burst.len());
        let spans: Vec<_> = bursts.filter_map(|it| Some(*it.first()?..=*it.last()?)).collect();
        let is_lost = |it: &mut Skipped| spans.iter().any(|span| span.contains(&it.ended_at.0));
        let lost: Vec<_> = self.skipped.extract_if(.., is_lost).collect();
        self.mass_loss = lost.len();
        self.mass_loss_span = lost.first().zip(lost.last()).map(|(a, z)| (a.ended_at, z.ended_at));
        lost.iter().map(|it| it.place).collect()
    }

    /// The lines of the report about deleted items.
    pub(super) fn count_lines(&self) -> Vec<String> {
        let (skipped, lost) = (self.skipped.len(), self.mass_loss);
        let sessions = self.skipped.iter().filter(|it| it.is_session).count();
        let of_loss = self.mass_loss_span.map(|(first, last)| {
            let seconds = (last.0 - first.0) / 1000 + 1;
            format!(
                "{lost} items had been deleted all at once, which counts as a loss; warning: \
                 logouts in the {seconds} s from {} are among them, and are undone",
                text(first)
            )
        });
        let of_logouts = format!(
            "{skipped} items stay deleted, because applications have ended them, as by a logout; \
             {sessions} look like sessions; --all restores them too"
        );
        of_loss.into_iter().chain((skipped != 0).then_some(of_logouts)).collect()
    }

    /// Says which logouts may be undone, if any item was restored by its history. The backup is not
    /// newer than `written_at`, but it may be a later copy.
    pub(super) fn history_line(&self, written_at: UnixMillis) -> Option<String> {
        if self.lacks_history {
            let line = "warning: logouts since the backup are undone, because the server does not \
                        tell them: that needs nodes and agents of version 0.6 or later";
            return Some(line.to_owned());
        }
        let since = self.known_since?;
        Some(if written_at < since {
            format!(
                "warning: the backup is from {}, but the nodes know the logouts only since {}: \
                 those in between are undone",
                text(written_at),
                text(since)
            )
        } else {
            let (since, none) =
                (text(since), if self.mass_loss == 0 { "none" } else { "no other" });
            format!(
                "the nodes know the logouts since {since}: {none} is undone if the backup is newer"
            )
        })
    }
}

fn text(at: UnixMillis) -> String {
    moment(at.0, (now() * 1000).max(at.0))
}

const WINDOW_MS: u64 = 60_000;
const PAUSE_MS: u64 = 1000;
/// Fewer users may well log out together, as at the end of a lesson.
const MASS_MIN: usize = 50;

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of items that come back, if sessions have ended at these seconds.
    fn restored(seconds: impl Iterator<Item = u64>, sessions: u64) -> usize {
        let mut logouts = Logouts::default();
        for (place, second) in (0..).zip(seconds) {
            let at = Some(UnixMillis(second * 1000));
            assert!(logouts.skips(place, true, Ending { at, ..Ending::default() }));
        }
        logouts.take_mass_loss(sessions).len()
    }

    #[test]
    fn only_most_sessions_within_a_minute_are_a_mass_loss() {
        let at_once = |count| std::iter::repeat_n(1000, count);
        assert_eq!(restored(at_once(30), 30), 0);
        assert_eq!(restored(at_once(100), 200), 0);
        assert_eq!(restored((0..200).map(|it| it * 10), 200), 0);
        assert_eq!(restored(at_once(150).chain([1, 990, 998, 1002, 1100]), 200), 150);
    }

    #[test]
    fn the_report_admits_the_logouts_within_a_mass_loss() {
        let mut logouts = Logouts::default();
        for place in 0..100 {
            let at = Some(UnixMillis(60_000 + place * 25));
            logouts.skips(place, true, Ending { at, ..Ending::default() });
        }
        logouts.skips(100, true, Ending { known_since: Some(UnixMillis(0)), ..Ending::default() });
        assert_eq!(logouts.take_mass_loss(101).len(), 100);
        let counts = logouts.count_lines().join("\n");
        assert!(counts.contains("logouts in the 3 s from 1970-01-01 00:01:00 UTC"), "{counts}");
        let history = logouts.history_line(UnixMillis(1)).unwrap();
        assert!(history.contains(": no other is undone"), "{history}");
    }
}
