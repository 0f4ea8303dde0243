//! Reasons of removals. A removed replica asks for its reason, and then ends or joins again.
//!
//! The leader that changes the members tells the others the reason together with the change, so
//! that each member that can prove a removal can also explain it after that leader's death.

use parking_lot::Mutex;
use transport::pb;
use transport::peer::member::ReplicaId;

/// Why a replica is no member any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    /// An operator has removed the replica, or another one has taken its place.
    Wanted,
    /// The replica was silent for long and had its items in memory alone. It may join again.
    Silent,
}

/// The replicas that a leader has removed, or tried to, with the latest reason; newest last.
#[derive(Debug, Default)]
pub struct Removals(Mutex<Vec<(ReplicaId, Removal)>>);

/// How many reasons are kept. A removed replica asks within seconds, so old reasons are not needed.
const KEPT: usize = 100;

impl Removals {
    /// Notes that these replicas are about to be removed.
    pub(crate) fn note(&self, replicas: impl IntoIterator<Item = ReplicaId>, why: Removal) {
        let mut known = self.0.lock();
        for replica in replicas {
            known.retain(|(id, _)| *id != replica);
            known.push((replica, why));
        }
        let excess = known.len().saturating_sub(KEPT);
        known.drain(..excess);
    }

    /// Why `replica` was removed, if this node knows.
    pub fn reason(&self, replica: ReplicaId) -> Option<Removal> {
        self.0.lock().iter().find(|(id, _)| *id == replica).map(|(_, why)| *why)
    }

    /// All known removals, for a follower.
    pub(crate) fn all(&self) -> Vec<pb::Removed> {
        let known = self.0.lock();
        let removed = known.iter();
        removed.map(|&(id, why)| pb::Removed { id, silent: why == Removal::Silent }).collect()
    }

    /// Notes the removals that the leader has sent.
    pub(crate) fn learn(&self, removed: Vec<pb::Removed>) {
        for pb::Removed { id, silent } in removed {
            self.note([id], if silent { Removal::Silent } else { Removal::Wanted });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_reason_reaches_the_others() {
        let (leader, follower) = (Removals::default(), Removals::default());
        leader.note([1, 2], Removal::Silent);
        leader.note([2], Removal::Wanted);
        follower.learn(leader.all());
        assert_eq!(follower.reason(1), Some(Removal::Silent));
        assert_eq!(follower.reason(2), Some(Removal::Wanted));
        assert_eq!(follower.reason(3), None);
    }

    #[test]
    fn the_oldest_are_forgotten() {
        let removals = Removals::default();
        removals.note(0..=KEPT as u64, Removal::Wanted);
        assert_eq!(removals.reason(0), None);
        assert_eq!(removals.all().len(), KEPT);
    }
}
