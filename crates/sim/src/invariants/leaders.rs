//! Election safety: leaders come in the order of their ids, each of which is a term and a replica.
//!
//! A leader needs the votes of a quorum, no voter votes for a lower id than before, and any two
//! quorums share a voter: so no leader is elected after one with a greater id. A replica may learn
//! of its election late, after a pause or delayed messages, but must then have been a candidate
//! before the greater id led. (Raft has one leader in a term; openraft orders two of the same term
//! by their replica ids.)
//!
//! Source: Raft paper, figure 3; openraft `docs::data::leader_id`, "adv".

use std::collections::{BTreeMap, BTreeSet};

use replication::View;

use crate::network::HostId;

/// Every leader so far, the round of checks in which it was first seen leading, and its cluster.
#[derive(Default)]
pub(crate) struct Leaders {
    seen: BTreeMap<(u64, u64), (u64, u64)>,
    /// The clusters that have committed an entry. Nodes may give any other up, and begin anew.
    formed: BTreeSet<u64>,
    /// When each replica was first seen in a term.
    entered: BTreeMap<(u64, u64), u64>,
    look: u64,
}

impl Leaders {
    /// Begins the next round of checks, whose views are later than all views before.
    pub(crate) fn look_again(&mut self) {
        self.look += 1;
    }

    pub(crate) fn check(&mut self, host: HostId, view: &View) -> Result<(), String> {
        let id = (view.term, view.replica);
        let entered = *self.entered.entry(id).or_insert(self.look);
        self.formed.extend((view.committed != 0).then_some(view.cluster));
        if !view.leads || self.seen.contains_key(&id) {
            return Ok(());
        }
        let mut greater = self.seen.range(id..);
        let counts = |cluster: &u64| *cluster == view.cluster || self.formed.contains(cluster);
        let before = greater.find(|(_, (look, cluster))| *look < entered && counts(cluster));
        if let Some(((term, replica), _)) = before {
            let name = host + 1;
            return Err(format!(
                "n{name} comes to lead as {id:?} after ({term}, {replica}) has led"
            ));
        }
        self.seen.insert(id, (self.look, view.cluster));
        Ok(())
    }
}
