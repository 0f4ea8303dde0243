//! Finds a `--prefix` or a `--database` that misses the sessions, before users are switched.

use engine::Database;

use crate::commands::transfer::listing::{Filter, Gaps, Stats};

/// The parts of a filter that a listing has matched so far.
pub(super) struct Matches<'a> {
    /// The prefixes that look like patterns, and that no key has.
    patterns: Vec<&'a String>,
    /// Whether there is a filter, which has admitted no key.
    is_empty: bool,
}

/// A filter that cannot be meant as it is.
#[derive(Debug, thiserror::Error)]
pub(super) enum FilterMistake {
    #[error("no key matches --database and --prefix: check how the application names its keys")]
    NoMatch,
    #[error("no key begins with {0}: --prefix takes literal text, so leave out the *")]
    Pattern(String),
}

impl<'a> Matches<'a> {
    pub(super) fn new(filter: &'a Filter) -> Self {
        let patterns = filter.prefix.iter().filter(|prefix| prefix.contains('*')).collect();
        Self { patterns, is_empty: !filter.admits_all() }
    }

    /// Notes a key that the filter has admitted.
    pub(super) fn note(&mut self, key: &[u8]) {
        self.is_empty = false;
        self.patterns.retain(|prefix| !Database::split(key).1.starts_with(prefix.as_bytes()));
    }

    /// Judges a complete listing. A source that is known to be empty has no session to miss, and
    /// `gaps` already explain why keys are missing.
    pub(super) fn mistake(&self, source: &Stats, gaps: &Gaps) -> Option<FilterMistake> {
        if let Some(pattern) = self.patterns.first() {
            return Some(FilterMistake::Pattern((*pattern).clone()));
        }
        let may_have_keys = source.item_count != 0 || source.instance.is_none();
        (self.is_empty && may_have_keys && gaps.is_empty()).then_some(FilterMistake::NoMatch)
    }
}
