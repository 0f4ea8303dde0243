//! The harm that users have suffered, and its comparison with a control run.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Instant;

use anyhow::{Result, ensure};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Logout,
    UndoneLogout,
    LostClick,
    FailedPage,
    /// An application is not served although the procedure and the trouble are over.
    LastingOutage,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Harm(Vec<Incident>);

#[derive(Debug, Clone)]
struct Incident {
    kind: Kind,
    during: Range<Instant>,
    cause: String,
}

impl Harm {
    pub(super) fn add(&mut self, kind: Kind, began: Instant, cause: String) {
        self.0.push(Incident { kind, during: began..Instant::now(), cause });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Forgets the pages that failed during `outage`, and returns their number.
    pub(super) fn excuse(&mut self, outage: &Range<Instant>) -> usize {
        let is_excused = |Incident { kind, during, .. }: &mut Incident| {
            *kind == Kind::FailedPage && during.start < outage.end && outage.start < during.end
        };
        self.0.extract_if(.., is_excused).count()
    }

    pub(crate) fn check_none(&self) -> Result<()> {
        self.check_within(&Self::default())
    }

    /// Fails with each kind of harm that is more frequent than in `control`.
    pub(super) fn check_within(&self, control: &Self) -> Result<()> {
        let mut excess = Vec::new();
        for (kind, words) in WORDS {
            let (count, allowed) = (self.of(kind).count(), control.of(kind).count());
            // No trouble excuses an outage that outlasts it.
            let allowed = if kind == Kind::LastingOutage { 0 } else { allowed };
            if allowed < count {
                excess
                    .push(format!("{words}: {count} instead of {allowed} ({})", self.causes(kind)));
            } else if 0 < count {
                println!("{words}: {count}, and {allowed} in the control run");
            }
        }
        ensure!(excess.is_empty(), "{}", excess.join("; "));
        Ok(())
    }

    fn of(&self, kind: Kind) -> impl Iterator<Item = &Incident> {
        self.0.iter().filter(move |incident| incident.kind == kind)
    }

    fn causes(&self, kind: Kind) -> String {
        let mut counts = BTreeMap::<_, usize>::new();
        self.of(kind).for_each(|incident| *counts.entry(&incident.cause).or_default() += 1);
        let causes = counts.iter().map(|(cause, count)| format!("{count} {cause}"));
        causes.collect::<Vec<_>>().join(", ")
    }
}

/// `tests/expected-failures.txt` quotes these words.
const WORDS: [(Kind, &str); 5] = [
    (Kind::Logout, "users are logged out"),
    (Kind::UndoneLogout, "logouts are undone"),
    (Kind::LostClick, "clicks are lost"),
    (Kind::FailedPage, "pages fail"),
    (Kind::LastingOutage, "applications stay without their sessions"),
];
