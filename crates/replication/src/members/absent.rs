//! Members without a data directory that have given up their votes at their end, and are expected
//! back.
//!
//! The leader knows these members, because they asked it to take their votes. The other nodes learn
//! them from the status of the leader. A node that an operator removes is no longer expected.

use std::collections::BTreeMap;

use consensus::raft::view::RaftView;
use parking_lot::Mutex;
use transport::peer::member::Member;

/// The members by name.
#[derive(Debug, Default)]
pub(crate) struct AbsentMembers(Mutex<BTreeMap<String, Member>>);

impl AbsentMembers {
    /// Notes that a member has left.
    pub(crate) fn leave(&self, member: Member) {
        self.0.lock().insert(member.name.clone(), member);
    }

    /// Removes the node called `name` from the expected ones.
    pub(crate) fn dismiss(&self, name: &str) {
        self.0.lock().remove(name);
    }

    /// Replaces the list by that of the leader.
    pub(crate) fn follow(&self, leaders: impl Iterator<Item = Member>) {
        *self.0.lock() = leaders.map(|member| (member.name.clone(), member)).collect();
    }

    /// Members that have left and are not back, under their own name or with another one at their
    /// address.
    pub(crate) fn list(&self, view: &RaftView) -> Vec<Member> {
        let mut absent = self.0.lock();
        let is_back = |left: &Member| {
            view.members().any(|(_, member)| member.name == left.name || member.peer == left.peer)
        };
        absent.retain(|_, left| !is_back(left));
        absent.values().cloned().collect()
    }
}
