//! The way out for a cluster whose majority has restarted without its items. Only a survivor can
//! know of that, so it tells the restarted nodes when they ask to join.

use consensus::raft::quorum::majority;
use transport::peer::member::{Member, ReplicaId};

use crate::members::Members;
use crate::words::command_on;

impl Members {
    /// What `caller` waits for, in words that follow "waiting", if this node is a voter and the
    /// quorum cannot return. The caller may be a learner that was admitted at the last moment.
    pub(crate) fn lost_quorum(&self, caller: ReplicaId) -> Option<String> {
        let (view, replica) = (self.replica.view(), &self.replica);
        let voters = view.voters();
        if voters.contains(&caller)
            || !voters.contains(&view.id())
            || !replica.contact.lacks_quorum(&replica.timing)
        {
            return None;
        }
        let gone = voters.iter().filter(|id| replica.peers.get(**id).reach.is_replaced());
        let mut gone: Vec<_> = gone.filter_map(|id| Some(&*view.member(*id)?.name)).collect();
        gone.sort_unstable();
        let me = view.member(view.id())?;
        (voters.len() - gone.len() < majority(voters.len())).then(|| {
            format!(
                "for an operator: {} came back with empty memory, so the quorum cannot return; to \
                 continue with the items of {}, run {}",
                gone.join(", "),
                me.name,
                command_on(me, &recover(me))
            )
        })
    }
}

/// The subcommand that recovers the cluster from `survivor`.
pub(crate) fn recover(survivor: &Member) -> String {
    format!("member recover --from {}", survivor.name)
}
