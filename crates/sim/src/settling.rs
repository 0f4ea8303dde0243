//! Leadership settles while nodes are sick: away from a single sick node, and nowhere else.

use replication::View;

use crate::network::HostId;
use crate::plan::{Fault, Planned, Sickness};

#[derive(Default)]
pub(crate) struct Settling {
    /// The term in which leadership has settled.
    term: Option<u64>,
    /// Whether the sick node was found slow before an operator transferred leadership.
    was_known: bool,
}

impl Settling {
    /// Judges a run whose first fault is a sickness. An operator may transfer leadership later.
    pub(crate) fn check(
        &mut self,
        faults: &[Planned],
        now_ms: u64,
        views: &[(HostId, View)],
    ) -> Result<(), String> {
        let [Planned { ms, fault: Fault::Sick { nodes, how } }, later @ ..] = faults else {
            return Ok(());
        };
        let sick = match nodes.as_slice() {
            [node] => Some(node.0),
            _ => None,
        };
        if let Some((host, _)) =
            views.iter().find(|(host, view)| view.was_slow && Some(*host) != sick)
        {
            return Err(format!("n{} counts as slow, with {how:?} on {nodes:?}", host + 1));
        }
        let term = views.iter().map(|(_, view)| view.term).max().unwrap_or(0);
        if *how == Sickness::LongSyncs && *self.term.get_or_insert(term) != term {
            return Err("leadership moves between disks that are all slow".to_owned());
        }
        let Some((_, view)) = views.iter().find(|(host, _)| Some(*host) == sick) else {
            return Ok(());
        };
        if now_ms < ms + WITHIN_MS {
            return Ok(());
        }
        // A node that has never led under a quota gives no sign of it.
        self.was_known |= view.was_slow && later.is_empty();
        if view.leads && (self.was_known || later.is_empty()) {
            return Err(format!("{nodes:?} leads after {} ms with {how:?}", now_ms - ms));
        }
        if later.is_empty() && *self.term.get_or_insert(term) != term {
            return Err(format!("leadership does not settle, with {how:?} on {nodes:?}"));
        }
        Ok(())
    }
}

const WITHIN_MS: u64 = 10_000;
