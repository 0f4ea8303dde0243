//! The newest addresses of the members. A node that has moved reports its address before the log
//! has it.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::Notify;
use transport::peer::member::{Member, ReplicaId};

use crate::raft::view::RaftView;

/// The addresses of the members, from the log and from their own reports. openraft keeps the
/// address that a peer had when its client was created.
#[derive(Debug, Default)]
pub struct AddressBook {
    book: Mutex<Book>,
    noted: Notify,
}

#[derive(Debug, Default)]
struct Book {
    /// Members with the addresses in the log.
    members: BTreeMap<ReplicaId, Member>,
    /// Members that have reported other addresses since.
    moved: BTreeMap<ReplicaId, Member>,
}

impl AddressBook {
    /// Takes the members from the log. If they have changed, earlier reports are forgotten, because
    /// a member reports its addresses until the log has them.
    pub(super) fn read(&self, view: &RaftView) {
        let mut book = self.book.lock();
        if view.members().ne(book.members.iter().map(|(id, member)| (*id, member))) {
            let members = view.members().map(|(id, member)| (id, member.clone())).collect();
            *book = Book { members, moved: BTreeMap::new() };
        }
    }

    /// Notes the verified new addresses of the member `id`.
    pub fn note(&self, id: ReplicaId, member: Member) {
        self.book.lock().moved.insert(id, member);
        self.noted.notify_one();
    }

    /// Waits for the next call of [`AddressBook::note`].
    pub async fn noted(&self) {
        self.noted.notified().await;
    }

    /// The member `id` with its newest addresses.
    pub fn find(&self, id: ReplicaId) -> Option<Member> {
        let book = self.book.lock();
        book.moved.get(&id).or_else(|| book.members.get(&id)).cloned()
    }

    /// The members whose addresses the log does not have yet.
    pub fn moved(&self) -> BTreeMap<ReplicaId, Member> {
        self.book.lock().moved.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::view::testing::leading;

    #[test]
    fn the_log_has_the_last_word() {
        let at = |peer: &str| Member { peer: peer.to_owned(), ..Member::default() };
        let log = |peer| leading(&[&[1, 2]], &[(1, at("a:1"), 0), (2, at(peer), 0)]);
        let book = AddressBook::default();
        let found = || book.find(2).map(|member| member.peer);
        book.read(&log("b:1"));
        book.note(2, at("b:2"));
        book.read(&log("b:1"));
        assert_eq!(found().as_deref(), Some("b:2"), "the log has not changed");
        book.read(&log("b:3"));
        assert_eq!((found().as_deref(), book.moved().len()), (Some("b:3"), 0));
        assert_eq!(book.find(3), None);
    }
}
