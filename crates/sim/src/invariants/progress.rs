//! Values that never go back: the term of a replica, over all its starts; its applied index, while
//! it runs.
//!
//! Source: Raft paper, figure 2, "persistent state on all servers"; dissertation 3.8.

use std::collections::BTreeMap;

use replication::View;

use crate::network::HostId;

/// The latest term of each replica, and the latest applied index of each host.
#[derive(Default)]
pub(crate) struct Progress {
    terms: BTreeMap<u64, u64>,
    applied: BTreeMap<HostId, u64>,
}

impl Progress {
    pub(crate) fn check(
        &mut self,
        host: HostId,
        view: &View,
        is_stuck: bool,
    ) -> Result<(), String> {
        let name = host + 1;
        let term = self.terms.entry(view.replica).or_default();
        if view.term < *term {
            let (replica, now) = (view.replica, view.term);
            return Err(format!("n{name}, replica {replica}, went back from term {term} to {now}"));
        }
        // On a full or stalled disk the term may not be persisted. Losing such a term is safe,
        // because a replica sends no term before persisting it.
        if !is_stuck {
            *term = view.term;
        }
        let applied = self.applied.entry(host).or_default();
        if view.applied < *applied {
            return Err(format!("n{name} went back from entry {applied} to {}", view.applied));
        }
        *applied = view.applied;
        Ok(())
    }

    pub(crate) fn started(&mut self, host: HostId) {
        self.applied.remove(&host);
    }
}
