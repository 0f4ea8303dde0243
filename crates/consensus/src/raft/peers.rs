//! One record of each member: all that this replica knows of it beside Raft's own state.
//!
//! ```text
//!   replies to appends ──┐                ┌──▶ promotion, replacement, transfers
//!   the roll call ───────┼──▶ records ────┼──▶ the verdict, drain
//!   the log's members ───┘                └──▶ the log's length, catch-up rates
//! ```
//!
//! Lease confirmations are not kept here, because reads depend on them. A record outlasts its
//! membership, because a removed replica asks for the reason, and may come back without its state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use transport::pb;
use transport::peer::member::{Member, ReplicaId};

use crate::raft::quorum::spare_voters;
use crate::raft::view::RaftView;

mod reach;
mod record;
#[cfg(test)]
mod tests;

pub use reach::{Answer, Event, Reach};
use record::Standing;
pub use record::{Record, Removal};

/// The records of the members, of this replica too, and of the last former members.
#[derive(Debug, Default)]
pub struct Peers {
    table: Mutex<Table>,
    /// Every member has the log up to this index, as the leader says.
    common: AtomicU64,
    moved: Notify,
}

#[derive(Debug, Default)]
struct Table {
    records: BTreeMap<ReplicaId, Record>,
    /// Numbers the records as they are created or end, so that the oldest can be dropped.
    serial: u64,
    tenure: Option<Tenure>,
}

/// The latest term in which this replica has led.
#[derive(Debug, Clone, Copy)]
struct Tenure {
    term: u64,
    /// A recent commit index, and its time.
    mark: (u64, Instant),
    /// The mark before it. A member that lacks this entry lags.
    overdue: u64,
}

/// The records of the members at one moment, from which all judgements are made.
#[derive(Debug, Clone)]
pub struct Records {
    at: Instant,
    records: BTreeMap<ReplicaId, Record>,
    /// Whether this replica leads, and the records are those of its term.
    leads: bool,
}

impl Table {
    fn entry(&mut self, id: ReplicaId) -> &mut Record {
        if !self.records.contains_key(&id) {
            self.serial += 1;
            let others = self.records.iter().filter(|(_, it)| it.standing != Standing::Member);
            // A stream that ends must find its count.
            let others = others.filter(|(_, it)| it.streams == 0);
            if FORMER_MAX <= others.clone().count()
                && let Some((&oldest, _)) = others.min_by_key(|(_, it)| it.serial)
            {
                self.records.remove(&oldest);
            }
        }
        let serial = self.serial;
        self.records.entry(id).or_insert_with(|| Record { serial, ..Record::default() })
    }
}

impl Peers {
    /// The record of `id`, which is blank for a stranger.
    pub fn get(&self, id: ReplicaId) -> Record {
        self.table.lock().records.get(&id).cloned().unwrap_or_default()
    }

    /// Changes the record of `id`.
    pub fn edit<T>(&self, id: ReplicaId, edit: impl FnOnce(&mut Record) -> T) -> T {
        edit(self.table.lock().entry(id))
    }

    /// Notes `event` in the record of `id`.
    pub fn note(&self, id: ReplicaId, event: Event) {
        self.edit(id, |record| record.reach.note(event, Instant::now()));
    }

    /// Whether `is_so` is true of any record.
    pub fn any(&self, is_so: impl Fn(&Record) -> bool) -> bool {
        self.table.lock().records.values().any(is_so)
    }

    /// The records of the members of `view`.
    pub fn of(&self, view: &RaftView) -> Records {
        let table = self.table.lock();
        let record = |(id, _)| (id, table.records.get(&id).cloned().unwrap_or_default());
        let leads = view.leads() && table.tenure.is_some_and(|it| it.term == view.term());
        Records { at: Instant::now(), records: view.members().map(record).collect(), leads }
    }

    /// Takes the members from the log. If they have changed, reported addresses are forgotten,
    /// because a member reports its addresses until the log has them.
    pub fn read_members(&self, view: &RaftView) {
        let table = &mut *self.table.lock();
        let known = table.records.iter().filter(|(_, it)| it.standing == Standing::Member);
        if view.members().eq(known.filter_map(|(id, it)| Some((*id, it.member.as_deref()?)))) {
            return;
        }
        // The log that a new replica receives has members that left long ago.
        let is_witness = view.member(view.id()).is_some()
            && table.records.get(&view.id()).is_some_and(|it| it.standing == Standing::Member);
        for (id, record) in &mut table.records {
            record.moved = None;
            if record.standing == Standing::Member && view.member(*id).is_none() {
                table.serial += 1;
                record.standing = if is_witness { Standing::Missed } else { Standing::None };
                (record.serial, record.said) = (table.serial, None);
            }
            let is_back = |left: &Member| {
                view.members().any(|(_, it)| it.peer == left.peer || it.name == left.name)
            };
            if record.standing == Standing::Missed && record.member.as_deref().is_some_and(is_back)
            {
                record.standing = Standing::None;
            }
        }
        for (id, member) in view.members() {
            let has_address = |it: &&Record| it.member.iter().any(|it| it.peer == member.peer);
            let earlier = table.records.values().find(has_address).map(|it| it.arrived_at);
            let record = table.entry(id);
            record.arrived_at = earlier.unwrap_or_else(|| is_witness.then(Instant::now));
            (record.standing, record.member) = (Standing::Member, Some(Arc::new(member.clone())));
        }
    }

    /// Notes how much of the log each member has stored, as this leader sees it. A member lags if it
    /// lacks an entry that was committed one or two `period`s ago.
    pub fn read_logs(&self, view: &RaftView, period: Duration) {
        let (table, now) = (&mut *self.table.lock(), Instant::now());
        let (term, mark) = (view.term(), (view.commit_index(), now));
        let tenure = match table.tenure.filter(|it| it.term == term) {
            Some(tenure) if now < tenure.mark.1 + period => tenure,
            Some(tenure) => Tenure { term, mark, overdue: tenure.mark.0 },
            None => {
                table.records.values_mut().for_each(Record::begin_term);
                Tenure { term, mark, overdue: 0 }
            }
        };
        table.tenure = Some(tenure);
        for (id, index) in view.replicas().filter(|(id, _)| *id != view.id()) {
            let record = table.entry(id);
            // A follower that has acknowledged nothing may not have heard of this leader's term.
            if index != 0 {
                record.note_stored(term, index);
            }
            record.note_lag(index, tenure.overdue, view.commit_index());
        }
        self.set_common(view.replicas().map(|(_, index)| index).min().unwrap_or_default());
    }

    /// The index up to which every member has the log; no follower will ask for entries before it.
    pub fn common(&self) -> u64 {
        self.common.load(Ordering::Relaxed)
    }

    pub(super) fn set_common(&self, index: u64) {
        self.common.store(index, Ordering::Relaxed);
    }

    /// Notes the verified new addresses of the member `id`.
    pub fn note_move(&self, id: ReplicaId, member: Member) {
        self.edit(id, |record| record.moved = Some(Arc::new(member)));
        self.moved.notify_one();
    }

    /// Waits for the next call of [`Peers::note_move`].
    pub async fn moved(&self) {
        self.moved.notified().await;
    }

    /// The member `id` with its newest addresses. openraft keeps those that a peer had when its
    /// client was created.
    pub fn find(&self, id: ReplicaId) -> Option<Member> {
        let Record { moved, member, standing, .. } = self.get(id);
        moved.or(member.filter(|_| standing == Standing::Member)).as_deref().cloned()
    }

    /// The members that this replica has seen leave, and whose names and addresses are not back;
    /// the latest first.
    pub fn missed(&self) -> Vec<(ReplicaId, Member)> {
        let missed =
            self.latest(|it| it.member.clone().filter(|_| it.standing == Standing::Missed));
        missed.into_iter().map(|(id, member)| (id, Member::clone(&member))).collect()
    }

    /// Whether a replica other than `own` is a member or is missed. A [`RaftView`] cannot answer the
    /// first half: it may have lost a member that is not yet missed here.
    pub fn has_others(&self, own: ReplicaId) -> bool {
        self.table.lock().records.iter().any(|(id, it)| *id != own && it.standing != Standing::None)
    }

    /// Notes that these replicas are about to be removed.
    pub(super) fn note_removal(&self, ids: impl IntoIterator<Item = ReplicaId>, why: Removal) {
        ids.into_iter().for_each(|id| self.edit(id, |record| record.removal = Some(why)));
    }

    /// All known removals, oldest first. They travel with a change of the members, so that each
    /// member that can prove a removal can also explain it after the leader's death.
    pub(super) fn removals(&self) -> Vec<pb::Removed> {
        let removed = self.latest(|record| record.removal).into_iter().rev();
        removed.map(|(id, why)| pb::Removed { id, silent: why == Removal::Silent }).collect()
    }

    /// Notes the removals that the leader has sent.
    pub(super) fn learn_removals(&self, removed: Vec<pb::Removed>) {
        for pb::Removed { id, silent } in removed {
            self.note_removal([id], if silent { Removal::Silent } else { Removal::Wanted });
        }
    }

    /// Takes over what another member knows of the storage of members that have not said it here.
    pub fn learn_storage(&self, links: &[pb::PeerLink]) {
        let mut table = self.table.lock();
        for link in links {
            if let Some(record) = table.records.get_mut(&link.id) {
                record.on_disk = record.on_disk.or(link.on_disk);
            }
        }
    }

    /// The records for which `pick` has a value, the latest first.
    fn latest<T>(&self, pick: impl Fn(&Record) -> Option<T>) -> Vec<(ReplicaId, T)> {
        let table = self.table.lock();
        let picked = table.records.iter().filter_map(|(id, it)| Some((it.serial, *id, pick(it)?)));
        let mut picked: Vec<_> = picked.collect();
        picked.sort_by_key(|(serial, ..)| std::cmp::Reverse(*serial));
        picked.into_iter().map(|(_, id, value)| (id, value)).collect()
    }
}

impl Records {
    /// The record of the member `id`.
    pub fn get(&self, id: ReplicaId) -> Option<&Record> {
        self.records.get(&id)
    }

    /// Whether `id` is a member, and `is_so` is true of its record.
    pub fn is(&self, id: ReplicaId, is_so: impl FnOnce(&Record) -> bool) -> bool {
        self.get(id).is_some_and(is_so)
    }

    /// Whether the member `id` has accepted a message of this leader within `limit`.
    pub fn has_answered(&self, id: ReplicaId, limit: Duration) -> bool {
        self.is(id, |record| record.reach.has_accepted_within(limit, self.at))
    }

    /// Whether a call to the member `id` has succeeded within `limit`.
    pub fn was_reached(&self, id: ReplicaId, limit: Duration) -> bool {
        self.is(id, |record| record.reach.was_reached_within(limit, self.at))
    }

    /// Whether the member `id` has taken bytes of a catch-up within `limit`.
    pub fn has_copied(&self, id: ReplicaId, limit: Duration) -> bool {
        self.is(id, |record| record.catch_up.advanced_at().is_some_and(|at| self.at - at < limit))
    }

    /// Whether this replica leads, and has had no answer to calls or appends from `id` for `time`.
    pub fn is_silent_for(&self, id: ReplicaId, time: Duration) -> bool {
        self.leads && self.is(id, |record| record.reach.is_silent_for(time, self.at))
    }

    /// Whether a quorum answers the calls of this replica, and would not without the voters that
    /// have come back within `time`.
    pub fn has_regained_quorum(&self, view: &RaftView, time: Duration) -> bool {
        let is_quorum_for = |least: Duration| {
            let answers = |record: &Record| record.reach.is_back_for(least, self.at);
            spare_voters(view.voter_sets(), |id| id == view.id() || self.is(id, answers)).is_some()
        };
        is_quorum_for(Duration::ZERO) && !is_quorum_for(time)
    }

    /// The records of all members but `me`, for other members.
    pub fn links(&self, me: ReplicaId) -> Vec<pb::PeerLink> {
        let others = self.records.iter().filter(|(id, _)| **id != me);
        others.map(|(id, record)| record.link(*id, self.leads)).collect()
    }
}

/// A limit is needed, because replicas without a data directory come back under new ids.
const FORMER_MAX: usize = 100;
