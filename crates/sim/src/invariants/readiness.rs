//! A node is a voter by the time it serves clients, because a rolling restart waits only for the
//! node to serve.

use std::collections::BTreeSet;

use replication::View;

/// The replicas that have answered clients.
#[derive(Default)]
pub(crate) struct Readiness {
    ready: BTreeSet<u64>,
}

impl Readiness {
    pub(crate) fn check(&mut self, view: &View) -> Result<(), String> {
        let View { replica, serving, voters, .. } = view;
        if *serving && self.ready.insert(*replica) && !voters.contains(replica) {
            return Err(format!("replica {replica} serves without a vote: {voters:?}"));
        }
        Ok(())
    }
}
