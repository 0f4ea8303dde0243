//! Publishes the current leader on this node.

use std::sync::Arc;

use tokio::sync::watch;
use transport::peer::leader::Leader;
use transport::peer::member::Peer;

use crate::raft::replica::Replica;
use crate::raft::view::RaftView;

impl RaftView {
    /// Returns the current leader, or `Leader::Nobody` while the addresses of the leader are
    /// unknown.
    pub(crate) fn current_leader(&self) -> Leader {
        let Some(id) = self.leader() else { return Leader::Nobody };
        if id == self.id() {
            return Leader::Me;
        }
        let peer = self.member(id).map(|member| Peer { id, member: member.clone() });
        peer.map_or(Leader::Nobody, |peer| Leader::Peer(Arc::new(peer)))
    }
}

/// Publishes the leader, and logs it, each time that the leader changes. Runs until raft stops.
pub async fn publish_leader(replica: Arc<Replica>, leader: watch::Sender<Leader>) {
    let mut changes = replica.watch_members();
    let mut told: Option<(u64, u64, String)> = None;
    loop {
        let view = replica.view();
        replica.peers.read_members(&view);
        replica.leading.streams.set_voters(view.voter_sets());
        let current = view.current_leader();
        leader.send_if_modified(|known| {
            let is_new = *known != current;
            *known = current;
            is_new
        });
        let term = view.leader_id().term;
        if let Some((id, member)) = view.leader().and_then(|id| Some((id, view.member(id)?)))
            && told
                .as_ref()
                .is_none_or(|(told_term, told_id, _)| (*told_term, *told_id) != (term, id))
        {
            let name = &member.name;
            let before = told.filter(|(_, before, _)| id == view.id() && *before != id);
            // A node that has restarted since its last leader does not know when that one ended.
            let gap = before.as_ref().and(replica.contact.last_append()).map(|at| at.elapsed());
            replica.leading.set_gap(gap);
            match before.zip(gap) {
                Some(((_, _, before), gap)) => {
                    let ms = gap.as_millis();
                    tracing::info!(
                        "{name} leads (term {term}), {ms} ms after the last message of {before}"
                    );
                }
                None => tracing::info!("{name} leads (term {term})"),
            }
            told = Some((term, id, name.clone()));
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}
