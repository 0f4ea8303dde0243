//! Decides whether an item that has left the source was deleted by a client.
//!
//! A restart, a failover, a flush and an eviction look like deletes, but the copies of those items
//! may be in use. So a delete is passed on only with a proof, and any other copy stays as doubtful.

use std::collections::BTreeMap;

use engine::Database;

use super::copies::{Copies, Record, State};
use crate::commands::transfer::batch::Room;
use crate::commands::transfer::cluster::Cluster;
use crate::commands::transfer::events::Events;
use crate::commands::transfer::listing::Stats;
use crate::commands::transfer::reader::Reader;
use crate::commands::transfer::{Item, now};
use crate::streams::print_error;

/// The facts about the time in which items have left the source.
pub(super) struct Evidence<'a> {
    /// The figures from before the items were last listed; `None` after a change of the instance.
    pub(super) before: Option<&'a Stats>,
    /// The figures from after the items were found missing.
    pub(super) after: &'a Stats,
    pub(super) events: &'a Events,
    pub(super) survivors: BTreeMap<Database, Record>,
}

pub(super) type Gone = Vec<(Box<[u8]>, Record)>;

impl Evidence<'_> {
    /// The reason why the item may not have been deleted by a client.
    fn doubt(&self, key: &[u8], record: &Record) -> Option<&'static str> {
        let after = self.after;
        let Some(before) = self.before.filter(|before| before.instance == after.instance) else {
            return Some("it may have restarted or failed over");
        };
        if before.hides_evictions || after.hides_evictions {
            return Some("it does not report the evictions of its primary or of other shards");
        }
        if self.events.has_deleted(key) {
            return None;
        }
        if after.traffic < before.traffic || after.evictions.is_none() {
            return Some("its statistics are missing or were reset");
        }
        let is_steady = |figure: &dyn Fn(&Stats) -> Option<u64>| {
            figure(before).is_some() && figure(before) == figure(after)
        };
        let is_class_steady = is_steady(&|it| it.class_evictions.get(&record.class).copied());
        if before.displaced != after.displaced
            || !(is_steady(&|it| it.evictions) || is_class_steady)
        {
            return Some("it has evicted items");
        }
        // A flush would also have removed each item that existed together with this one.
        let survivor = self.survivors.get(&Database::split(key).0);
        let is_older = |it: &Record| it.written_in < record.seen_in || it.cas < record.cas;
        let is_unflushed = is_steady(&|it| it.flushes) || survivor.is_some_and(is_older);
        (!is_unflushed).then_some("it may have been flushed")
    }
}

impl Copies {
    /// The items that have left the source since the last round.
    pub(super) fn find_gone(&self, reader: &mut Reader) -> anyhow::Result<Gone> {
        let unlisted =
            self.records.iter().filter(|(_, it)| it.seen_in != self.round && !it.is_gone);
        let mut gone = Vec::new();
        for batch in Room::BATCH.split(&unlisted.collect::<Vec<_>>(), |(key, _)| key) {
            // A listing can miss an item that is being written.
            let found = reader.look(&batch.iter().map(|(key, _)| &key[..]).collect::<Vec<_>>())?;
            let missing = batch.iter().zip(found).filter(|(_, found)| found.is_none());
            gone.extend(missing.map(|((key, record), _)| ((*key).clone(), **record)));
        }
        Ok(gone)
    }

    /// Finds an old item that is still unchanged, in each database that has lost items.
    pub(super) fn find_survivors(
        &self,
        gone: &Gone,
        reader: &mut Reader,
    ) -> anyhow::Result<BTreeMap<Database, Record>> {
        let (mut losses, mut survivors) = (BTreeMap::<_, usize>::new(), BTreeMap::new());
        gone.iter().for_each(|(key, _)| *losses.entry(Database::split(key).0).or_default() += 1);
        for (database, lost) in losses {
            let unchanged = self.records.iter().filter(|(key, it)| {
                it.seen_in == self.round
                    && it.written_in < self.round
                    && !it.is_due
                    && Database::split(key).0 == database
            });
            let oldest = unchanged.clone().min_by_key(|(_, it)| (it.written_in, it.cas));
            // Without cas uniques, an item that was stored again after a flush can look unchanged,
            // so most items must have survived.
            if let Some((key, record)) = oldest
                && (record.cas != 0 || lost < unchanged.count())
                && reader.look(&[key])? == [Some(record.cas)]
            {
                survivors.insert(database, *record);
            }
        }
        Ok(survivors)
    }

    /// Deletes the copies of the items that clients have deleted, and returns their number.
    pub(super) fn pass_deletes(
        &mut self,
        gone: &Gone,
        evidence: &Evidence<'_>,
        cluster: &mut Cluster,
    ) -> anyhow::Result<usize> {
        let found = cluster.look(&gone.iter().map(|(key, _)| &key[..]).collect::<Vec<_>>())?;
        let (mut deletes, mut doubts) = (Vec::new(), BTreeMap::<_, u64>::new());
        for ((key, record), there) in gone.iter().zip(found) {
            self.records.remove(key);
            // The cluster expires copies by itself. A node's `stats` do not show cluster time.
            if record.listed_end <= evidence.after.time || record.may_end_by(now()) {
                continue;
            }
            let state = match (there, evidence.doubt(key, record)) {
                (None, _) if record.state == State::LoggedOut => State::LoggedOut,
                (None, _) => State::Deleted,
                (Some(there), doubt) if !record.is_unused(&there) => {
                    if doubt.is_none() {
                        *doubts.entry(USED_ON_BOTH_SIDES).or_default() += 1;
                    }
                    State::Foreign
                }
                (Some(there), None) if there.cas != 0 => {
                    deletes.push((&key[..], Some(there.cas)));
                    State::LoggedOut
                }
                (Some(_), doubt) => {
                    *doubts.entry(doubt.unwrap_or("the cluster has -C")).or_default() += 1;
                    record.state
                }
            };
            let record = self.records.entry(key.clone()).or_insert(*record);
            (record.is_gone, record.state) = (true, state);
        }
        self.records.retain(|_, record| !(record.is_gone && record.may_end_by(now())));
        for batch in Room::BATCH.split(&deletes, |(key, _)| key) {
            cluster.retry(|server| server.delete(batch))?;
        }
        for (doubt, count) in doubts {
            print_error(format_args!(
                "{count} items are gone from the source, but their copies stay, because {doubt}"
            ));
        }
        Ok(deletes.len())
    }

    /// Counts the copies whose items have left the source, and that no client has used since.
    pub(super) fn count_doubtful(&self, cluster: &mut Cluster) -> anyhow::Result<usize> {
        let gone = self.records.iter().filter(|(_, record)| record.is_gone);
        let (keys, records): (Vec<_>, Vec<&Record>) = gone.map(|(key, it)| (&key[..], it)).unzip();
        let found = records.into_iter().zip(cluster.look(&keys)?);
        Ok(found.filter(|(record, there)| there.iter().any(|it| record.is_unused(it))).count())
    }
}

impl Record {
    /// Whether `there` is the copy, which no client of the cluster has written or touched.
    fn is_unused(&self, there: &Item) -> bool {
        self.copy == Some(there.cas) && !self.is_moved(there)
    }
}

const USED_ON_BOTH_SIDES: &str = "clients of the cluster have used them: a user who alternates \
                                  between old and switched servers cannot log out";

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a delete of an item of class 1, last seen in round 5, is passed on.
    fn is_proven(change: fn(&mut Stats), survivor_written_in: Option<u32>) -> bool {
        let before = Stats {
            traffic: 9,
            evictions: Some(0),
            class_evictions: [(1, 0)].into(),
            flushes: Some(0),
            ..Stats::default()
        };
        let (mut after, mut record) = (before.clone(), Record::default());
        change(&mut after);
        (record.class, record.seen_in) = (1, 5);
        record.written_in = survivor_written_in.unwrap_or(0);
        let survivors = survivor_written_in.iter().map(|_| (Database::FIRST, record)).collect();
        let (before, after, events) = (Some(&before), &after, &Events::default());
        Evidence { before, after, events, survivors }.doubt(b"k", &record).is_none()
    }

    #[test]
    fn every_other_way_to_lose_an_item_is_a_doubt() {
        assert!(is_proven(|_| {}, None));
        assert!(is_proven(|it| it.evictions = Some(1), None), "another class has evicted");
        let changes: [fn(&mut Stats); 7] = [
            |it| it.instance = Some("other".to_owned()),
            |it| it.hides_evictions = true,
            |it| it.traffic = 1,
            |it| it.evictions = None,
            |it| it.displaced = 1,
            |it| (it.evictions, it.class_evictions) = (Some(1), [(1, 1)].into()),
            |it| (it.evictions, it.class_evictions) = (Some(1), [].into()),
        ];
        assert_eq!(changes.map(|change| is_proven(change, Some(1))), [false; 7]);
    }

    #[test]
    fn only_an_older_survivor_rules_a_flush_out() {
        let changes: [fn(&mut Stats); 2] = [|it| it.flushes = Some(1), |it| it.flushes = None];
        for change in changes {
            assert_eq!(
                [None, Some(5), Some(4)].map(|it| is_proven(change, it)),
                [false, false, true]
            );
        }
    }
}
