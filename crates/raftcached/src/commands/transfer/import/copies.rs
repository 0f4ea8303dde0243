//! The record of each imported key, and the rules by which its copy is written.
//!
//! Every write is conditional, so that it replaces nothing that a client of the cluster has stored.
//! Applications touch a session when they read it, on either side, which changes no cas unique. So
//! the later of two deadlines counts. No clocks of two machines are compared: a deadline travels as
//! the seconds that are left.

use std::collections::HashMap;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::commands::transfer::cluster::Cluster;
use crate::commands::transfer::listing::ListedItem;
use crate::commands::transfer::reader::Batch;
use crate::commands::transfer::server::{Condition, Stored};
use crate::commands::transfer::tally::Tally;
use crate::commands::transfer::{Item, now};

#[derive(Default)]
pub(super) struct Copies {
    pub(super) records: HashMap<Box<[u8]>, Record>,
    /// The number of the current round, from 1. A failed attempt has a number, too.
    pub(super) round: u32,
    /// Whether the source may be another instance than in the last complete round.
    pub(super) is_new_instance: bool,
    /// The outcomes of this round's writes.
    pub(super) changes: Tally,
    /// The last refusal, with its key.
    refusal: Option<String>,
    /// Whether the cluster had an item under a key before this import wrote to that key.
    pub(super) has_met_items: bool,
}

/// An item as it was when it was last read. Deadlines are [`NEVER`] or seconds since 1970.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Record {
    /// The cas unique, the slab class and the deadline in the source's listing.
    pub(super) cas: u64,
    pub(super) class: u8,
    pub(super) listed_end: u64,
    /// The digest of the value and the flags.
    digest: u64,
    /// The last round that listed the key, and the last round that found it written.
    pub(super) seen_in: u32,
    pub(super) written_in: u32,
    /// Whether the item has to be read, even if the source reports no further change.
    pub(super) is_due: bool,
    /// Whether the item has left the source.
    pub(super) is_gone: bool,
    pub(super) state: State,
    /// The cas unique of the last copy in the cluster.
    pub(super) copy: Option<u64>,
    /// The deadline that import gave to the copy, and when, both by the clock of [`now`].
    end: u64,
    at: u64,
}

/// The state of a key in the cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Copied,
    /// The cluster has refused the latest value.
    Refused,
    /// The cluster has an item that import has not written.
    Foreign,
    /// The copy has vanished before its deadline, so that import never writes the key again.
    Deleted,
    /// Import has deleted the copy, after a client of the source had deleted the item.
    LoggedOut,
}

/// The handling of an item that is new or has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Write(Condition),
    /// The cluster has an item, which counts as a copy if its value is equal.
    Compare,
    StayDeleted,
}

impl Record {
    /// Whether the deadline of the copy differs from the deadline that import has set.
    pub(super) fn is_moved(&self, copy: &Item) -> bool {
        self.inaccuracy() < self.end.abs_diff(end_of(copy))
    }

    pub(super) fn may_end_by(&self, time: u64) -> bool {
        self.end <= time + self.inaccuracy()
    }

    /// The tolerance for deadlines, in seconds. Cluster time runs up to a thousandth faster or
    /// slower after a clock error, and both servers can be nodes.
    fn inaccuracy(&self) -> u64 {
        SET_WITHIN_S + now().saturating_sub(self.at) / 500
    }

    /// `there` is the item that the cluster has under the key.
    fn step(&self, there: Option<&Item>) -> Step {
        match (self.state, there) {
            (State::Deleted, _) => Step::StayDeleted,
            (_, Some(it)) if Some(it.cas) == self.copy => Step::Write(Condition::Unchanged(it.cas)),
            (_, Some(_)) => Step::Compare,
            (State::Foreign, None) => Step::StayDeleted,
            // The copy may have expired while the item was touched in the source just in time.
            _ if self.copy.is_none() || self.may_end_by(now()) => Step::Write(Condition::Absent),
            _ => Step::StayDeleted,
        }
    }
}

impl Copies {
    /// Notes that the source has listed an item, and returns whether its value has to be read.
    /// `may_be_written` is asked if the item has no cas unique.
    pub(super) fn note_listed(
        &mut self,
        item: &ListedItem,
        may_be_written: impl Fn() -> bool,
    ) -> bool {
        let Some(record) = self.records.get_mut(&item.key[..]) else { return true };
        if record.state == State::LoggedOut && self.is_new_instance {
            // An older dump, or a replica that lagged, has brought the item back.
            record.state = State::Deleted;
        }
        record.seen_in = self.round;
        record.is_due |= std::mem::take(&mut record.is_gone)
            || (record.cas, record.listed_end) != (item.cas, item.ends_at.unwrap_or(NEVER))
            || item.cas == 0 && may_be_written();
        record.is_due
    }

    /// Writes those items whose value or deadline differs from the last reading.
    pub(super) fn store(&mut self, batch: Batch, cluster: &mut Cluster) -> anyhow::Result<()> {
        let mut changed: Vec<_> = batch.into_iter().filter_map(|it| self.note_read(it)).collect();
        let keys: Vec<_> = changed.iter().map(|(item, _)| item.key.as_slice()).collect();
        let (found, mut conditions) = (cluster.look(&keys)?, Vec::new());
        for ((item, record), there) in changed.iter_mut().zip(found) {
            let step = record.step(there.as_ref());
            self.has_met_items |= step == Step::Compare && record.copy.is_none();
            if step == Step::StayDeleted {
                record.state = State::Deleted;
            }
            if let (Step::Write(_), Some(there)) = (step, there)
                && record.is_moved(&there)
            {
                item.ends_at = item.ends_at.zip(there.ends_at).map(|(one, other)| one.max(other));
            }
            conditions.push(if let Step::Write(it) = step { Some(it) } else { None });
        }
        let writes =
            changed.iter().zip(&conditions).filter_map(|((item, _), it)| Some((item, (*it)?)));
        let mut written = cluster.write(&writes.collect::<Vec<_>>())?.into_iter();
        let outcome = |it: &Option<_>| it.and_then(|_| written.next()).unwrap_or(Stored::Kept);
        let mut outcomes: Vec<_> = conditions.iter().map(outcome).collect();
        adopt(&changed, &mut outcomes, cluster)?;
        for ((item, mut record), mut outcome) in changed.into_iter().zip(outcomes) {
            if outcome == Stored::Kept && (record.copy, record.state) == (Some(0), State::Copied) {
                outcome = Stored::Refused("a cluster with -C takes no changes".to_owned());
            }
            self.changes.count(&item.key, &outcome);
            match outcome {
                Stored::Done(cas) => {
                    (record.state, record.copy) = (State::Copied, Some(cas));
                    (record.end, record.at) = (end_of(&item), now());
                }
                Stored::Kept if record.state == State::Deleted => record.end = end_of(&item),
                Stored::Kept => {
                    (record.state, record.end, record.at) = (State::Foreign, end_of(&item), now());
                }
                Stored::Refused(why) | Stored::Failed(why) => {
                    record.state = State::Refused;
                    self.refusal = Some(format!("{}: {why}", item.key.escape_ascii()));
                }
            }
            self.records.insert(item.key.into(), record);
        }
        Ok(())
    }

    /// Returns an item with its next record, unless the item is as it was.
    fn note_read(&mut self, (listed, item): (ListedItem, Item)) -> Option<(Item, Record)> {
        let known = self.records.get_mut(&item.key[..]).filter(|it| it.state != State::LoggedOut);
        let old = known.as_deref().copied().unwrap_or_default();
        let digest = xxh3_64_with_seed(&item.value, item.flags.into());
        let is_same = old.digest == digest && old.end.abs_diff(end_of(&item)) <= JITTER_S;
        let record = Record {
            cas: item.cas,
            class: listed.class,
            listed_end: listed.ends_at.unwrap_or(NEVER),
            digest,
            seen_in: self.round,
            written_in: if is_same && old.cas == item.cas { old.written_in } else { self.round },
            is_due: false,
            ..old
        };
        let Some(known) = known.filter(|_| is_same) else { return Some((item, record)) };
        *known = record;
        None
    }

    /// Finds the deleted copies among those that expire soon, because afterwards a delete would look
    /// like an expiry, and a late change in the source would undo it.
    pub(super) fn find_deleted(
        &mut self,
        within_s: u64,
        cluster: &mut Cluster,
    ) -> anyhow::Result<()> {
        let soon = now() + within_s;
        let ending = self.records.iter_mut().filter(|(_, record)| {
            record.state == State::Copied && record.may_end_by(soon) && !record.may_end_by(now())
        });
        let (keys, records): (Vec<_>, Vec<_>) = ending.map(|(key, it)| (&key[..], it)).unzip();
        for (record, there) in records.into_iter().zip(cluster.look(&keys)?) {
            if there.is_none() && !record.may_end_by(now()) {
                record.state = State::Deleted;
            }
        }
        Ok(())
    }

    /// Counts each item that the source has, and each doubtful copy, once.
    pub(super) fn tally(&self) -> Tally {
        let mut tally = Tally::default();
        for record in self.records.values().filter(|it| !it.is_gone || it.state == State::Copied) {
            match record.state {
                State::Copied | State::Deleted | State::LoggedOut => tally.stored += 1,
                State::Refused => tally.refused += 1,
                State::Foreign => tally.kept += 1,
            }
        }
        Tally { example: self.refusal.clone().filter(|_| tally.refused != 0), ..tally }
    }
}

/// Treats an equal item in the cluster as a copy, made by an earlier import or before a reconnect.
/// Extends the copy's deadline if the item has since been touched in the source.
fn adopt(
    changed: &[(Item, Record)],
    outcomes: &mut [Stored],
    cluster: &mut Cluster,
) -> anyhow::Result<()> {
    let all = changed.iter().zip(outcomes);
    let kept =
        all.filter(|((_, it), outcome)| it.state != State::Deleted && **outcome == Stored::Kept);
    let kept: Vec<_> = kept.map(|((item, _), outcome)| (item, outcome)).collect();
    let listed = |item: &Item| ListedItem { key: item.key.clone(), ..ListedItem::default() };
    let keys: Vec<_> = kept.iter().map(|(item, _)| listed(item)).collect();
    let (mut writes, mut written) = (Vec::new(), Vec::new());
    for ((item, outcome), there) in kept.into_iter().zip(cluster.retry(|it| it.read(&keys))?) {
        let is_equal = |there: &Item| (there.flags, &there.value) == (item.flags, &item.value);
        let Some(there) = there.filter(is_equal) else { continue };
        *outcome = Stored::Done(there.cas);
        if SET_WITHIN_S < end_of(item).saturating_sub(end_of(&there)) {
            writes.push((item, Condition::Unchanged(there.cas)));
            written.push(outcome);
        }
    }
    written.into_iter().zip(cluster.write(&writes)?).for_each(|(outcome, new)| *outcome = new);
    Ok(())
}

fn end_of(item: &Item) -> u64 {
    item.ends_at.unwrap_or(NEVER)
}

const NEVER: u64 = u64::MAX;
/// Two readings of one deadline differ by up to this many seconds.
const JITTER_S: u64 = 1;
/// A write takes 2 s at most, and deadlines are told in whole seconds.
const SET_WITHIN_S: u64 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_copy_is_written_again_only_if_it_has_expired() {
        let step = |state, copy, left| {
            Record { state, copy, end: now() + left, at: now(), ..Record::default() }.step(None)
        };
        assert_eq!(step(State::Copied, Some(7), 0), Step::Write(Condition::Absent));
        assert_eq!(step(State::Refused, None, 900), Step::Write(Condition::Absent));
        assert_eq!(step(State::Copied, Some(7), 900), Step::StayDeleted);
        assert_eq!(step(State::Deleted, Some(7), 0), Step::StayDeleted);
        assert_eq!(step(State::Foreign, None, 0), Step::StayDeleted);
    }
}
