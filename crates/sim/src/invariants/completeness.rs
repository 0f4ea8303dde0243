//! Leader completeness: each leader has every entry that was committed in an earlier term.
//!
//! Entries that a replica knew to be committed in some term were committed in that term or before.
//! A leader's log only grows, so this holds for as long as it leads.
//!
//! Source: Raft paper, figure 3 and section 5.4.3.

use std::collections::BTreeMap;

use replication::View;

use crate::network::HostId;

/// For each term, the highest index seen committed, and the host that reported it.
#[derive(Default)]
pub(crate) struct Completeness(BTreeMap<u64, (u64, HostId)>);

impl Completeness {
    pub(crate) fn check(&mut self, host: HostId, view: &View) -> Result<(), String> {
        let last = self.0.entry(view.term).or_default();
        *last = (*last).max((view.committed, host));
        if !view.leads {
            return Ok(());
        }
        match self.0.range(..view.term).map(|(_, last)| *last).max() {
            Some((committed, by)) if view.last_index < committed => Err(format!(
                "n{} leads in term {} with a log up to {}, but n{} had {committed} committed",
                host + 1,
                view.term,
                view.last_index,
                by + 1,
            )),
            Some(_) | None => Ok(()),
        }
    }
}
