//! Invariants that hold at every moment, under any leader: one file for each.

mod completeness;
mod digests;
mod identity;
mod leaders;
mod progress;
mod readiness;

use replication::View;

use crate::network::HostId;

/// All invariants, fed with the views of the nodes.
#[derive(Default)]
pub struct Invariants {
    leaders: leaders::Leaders,
    completeness: completeness::Completeness,
    digests: digests::Digests,
    progress: progress::Progress,
    identity: identity::Identity,
    readiness: readiness::Readiness,
}

impl Invariants {
    /// Checks all invariants. The term of a node whose disk `is_stuck` may not be persisted yet.
    ///
    /// # Errors
    ///
    /// Describes the violated invariant.
    pub fn check(
        &mut self,
        views: &[(HostId, View)],
        is_stuck: impl Fn(HostId) -> bool,
    ) -> Result<(), String> {
        self.leaders.look_again();
        for (host, view) in views {
            self.leaders.check(*host, view)?;
            self.completeness.check(*host, view)?;
            self.digests.check(*host, view)?;
            self.progress.check(*host, view, is_stuck(*host))?;
            self.identity.check(*host, view)?;
            self.readiness.check(view)?;
        }
        Ok(())
    }

    /// Notes that `host` has lost its state, so that its replica id must not be used again.
    pub fn lost(&mut self, host: HostId) {
        self.identity.lost(host);
    }

    /// Forgets all but the replica ids, because a recovered cluster starts its terms anew.
    pub fn begin_anew(&mut self) {
        let identity = std::mem::take(&mut self.identity);
        *self = Self { identity, ..Self::default() };
    }

    /// Notes that a new process has started on `host`.
    pub fn started(&mut self, host: HostId) {
        self.progress.started(host);
    }
}
