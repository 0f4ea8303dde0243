//! `raftcached import`: a running memcached or Redis moves into the cluster while clients go on using it.
//!
//! The first round copies all items. Each later round copies changes and deletions, unless the cas
//! unique shows that a client of the cluster has written the same item. Import never reconnects to
//! the memcached, because a restarted, empty server would seem to have deleted all items.
//!
//! Applications touch a session when they read it, on either side, which changes no cas unique. So
//! the later of two deadlines counts, and a copy with a deadline that import has not set is never
//! deleted. No clocks of two machines are compared: a deadline travels as the seconds that are
//! left.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use super::access::{Access, Source, Target};
use super::listing::Stats;
use super::server::Condition;
use super::{BATCH_COUNT, Item, ListedItem, Server, Stored, Tally, batches, now};
use crate::commands::progress::{
    EXIT_INTERRUPTED, Progress, catch_interrupt, is_interrupted, sleep_unless_interrupted,
};
use crate::config::values::HostPort;
use crate::streams::{print_error, print_line};

/// Options of `import`.
#[derive(Debug, clap::Args)]
pub(crate) struct ImportOptions {
    /// Client address of the memcached, Redis or Valkey to copy from
    #[arg(long, value_name = "HOST:PORT")]
    from: HostPort,

    #[command(flatten)]
    source: Source,

    #[command(flatten)]
    target: Target,

    /// Keep copying changed items until Ctrl-C
    #[arg(long)]
    follow: bool,
}

/// An item as it was when it was copied.
#[derive(Debug, Clone, Copy)]
struct CopiedItem {
    /// The item's cas unique in the memcached.
    from: u64,
    /// The item's deadline in the memcached, by that server's clock. A touch changes nothing else.
    listed: Option<u64>,
    /// The cas unique in the cluster; 0 if the write was refused, or a client of the cluster has
    /// changed the item.
    to: u64,
    /// The deadline that import gave to the copy, and when, both by the clock of [`now`].
    ends_at: Option<u64>,
    at: u64,
}

impl CopiedItem {
    /// Whether the copy's deadline `ends_at` differs from the deadline that import has set.
    fn is_moved(&self, ends_at: Option<u64>) -> bool {
        differ(self.ends_at, ends_at, self.inaccuracy())
    }

    fn may_have_ended(&self) -> bool {
        self.ends_at.is_some_and(|at| at <= now() + self.inaccuracy())
    }

    /// The tolerance for deadlines, in seconds. Cluster time runs up to a thousandth faster or
    /// slower after a clock error, and both servers can be nodes.
    fn inaccuracy(&self) -> u64 {
        SET_WITHIN_S + now().saturating_sub(self.at) / 500
    }
}

/// Both servers, and what has been copied.
struct Import {
    from: Server,
    to: Server,
    to_access: Access,
    copied: HashMap<Vec<u8>, CopiedItem>,
    /// The figures of the memcached: `removals` before the last listing, the others before the
    /// first.
    stats: Stats,
    /// The items that the last listing has left out.
    unnamed: u64,
}

/// Copies everything, and then what has changed meanwhile.
pub(crate) fn run(options: &ImportOptions) -> anyhow::Result<u8> {
    let began = Instant::now();
    let mut from = Server::open_source(&options.source.at(Some(options.from.clone()), None))?;
    from.check_lists_all()?;
    let to_access = options.target.access();
    let mut to = Server::open(&to_access)?;
    let (stats, before) = (from.stats()?, to.stats()?);
    let mut import = Import { from, to, to_access, copied: HashMap::new(), stats, unnamed: 0 };
    let mut tally = Tally::default();
    catch_interrupt()?;
    import.round(&mut tally)?;
    tally.evicted = import.to.stats()?.evictions.saturating_sub(before.evictions);
    tally.shortened = import.to.shortened;
    print_line(format_args!("{}", tally.text("copied", began.elapsed())));
    if is_interrupted() {
        print_error(format_args!("interrupted: to copy the other items, run the command again"));
        return Ok(EXIT_INTERRUPTED);
    }
    loop {
        let (began, mut changes) = (Instant::now(), Tally::default());
        let deleted = import.round(&mut changes)?;
        let missing = changes.refused + changes.failed;
        if 0 < changes.stored + deleted + missing {
            print_error(format_args!(
                "{} items changed since then, {deleted} deleted, {missing} not stored",
                changes.stored
            ));
        }
        if !options.follow || is_interrupted() {
            tally.refused += changes.refused;
            // Items that failed in the first round have been tried again.
            tally.failed = changes.failed;
            return Ok(tally.status());
        }
        // Pause at least as long as the round took, because a listing puts load on the memcached.
        sleep_unless_interrupted(ROUND_EVERY.max(began.elapsed()));
    }
}

impl Import {
    /// Copies what is new or has changed since the last round; returns how many items it has
    /// deleted.
    fn round(&mut self, tally: &mut Tally) -> anyhow::Result<u64> {
        let removals = self.from.stats()?.removals;
        let mut listed = Vec::new();
        let unnamed = self.from.list(|item| {
            listed.push(item);
            Ok(())
        })?;
        // Each round finds them again.
        let unnamed = unnamed.saturating_sub(std::mem::replace(&mut self.unnamed, unnamed));
        if 0 < unnamed {
            tally.refused += unnamed;
            tally.example.get_or_insert_with(|| self.from.why_unnamed().to_owned());
        }
        let is_copied = |item: &ListedItem| {
            let copied = self.copied.get(&item.key);
            let is_same = |copied: &CopiedItem| {
                copied.from == item.cas
                    && !differ(copied.listed, item.ends_at, self.from.jitter_s())
            };
            item.cas != 0 && copied.is_some_and(is_same)
        };
        let changed: Vec<_> = listed.iter().filter(|item| !is_copied(item)).cloned().collect();
        let mut progress = Progress::new(changed.len(), "copied");
        for batch in batches(&changed) {
            if is_interrupted() {
                return Ok(0);
            }
            progress.add(batch.len());
            let items = self.from.read(batch)?;
            let items = batch.iter().zip(items).filter_map(|(listed, item)| Some((listed, item?)));
            self.store(&mut items.collect::<Vec<_>>(), tally)?;
        }
        let deleted = self.delete(&listed)?;
        self.stats.removals = removals;
        Ok(deleted)
    }

    fn store(
        &mut self,
        items: &mut [(&ListedItem, Item)],
        tally: &mut Tally,
    ) -> anyhow::Result<()> {
        let conditions = self.conditions(items)?;
        let writes: Vec<_> = items.iter().map(|(_, item)| item).zip(conditions).collect();
        let mut stored = self.in_cluster(|to| to.write(&writes))?;
        self.adopt(items, &mut stored)?;
        for ((listed, item), stored) in items.iter().zip(stored) {
            tally.count(&item.key, &stored);
            let to = match stored {
                Stored::Done(version) => version,
                Stored::Kept | Stored::Refused(_) => 0,
                // The next round tries again.
                Stored::Failed(_) => continue,
            };
            let (from, listed, ends_at) = (item.cas, listed.ends_at, item.ends_at);
            self.copied
                .insert(item.key.clone(), CopiedItem { from, listed, to, ends_at, at: now() });
        }
        Ok(())
    }

    /// Returns the write condition of each item. An item that a client of the cluster has touched
    /// gets the later of its two deadlines.
    fn conditions(&mut self, items: &mut [(&ListedItem, Item)]) -> anyhow::Result<Vec<Condition>> {
        let known = items.iter().map(|(_, item)| item.key.as_slice());
        let known: Vec<_> = known.filter(|key| self.copied.contains_key(*key)).collect();
        let mut there = self.look(&known)?.into_iter();
        let mut conditions = Vec::new();
        for (_, item) in items {
            let Some(copied) = self.copied.get(&item.key) else {
                conditions.push(Condition::Absent);
                continue;
            };
            conditions.push(match there.next().flatten() {
                // The copy has expired, but the item was touched in the memcached just in time.
                None if copied.may_have_ended() => Condition::Absent,
                Some(there) if there.cas == copied.to && copied.is_moved(there.ends_at) => {
                    item.ends_at = later(item.ends_at, there.ends_at);
                    Condition::Unchanged(copied.to)
                }
                _ => Condition::Unchanged(copied.to),
            });
        }
        Ok(conditions)
    }

    /// Treats an equal item in the cluster as a copy, made by an earlier import or before a
    /// reconnect. Extends the copy's deadline if the item has since been touched in the memcached.
    fn adopt(
        &mut self,
        items: &mut [(&ListedItem, Item)],
        stored: &mut [Stored],
    ) -> anyhow::Result<()> {
        let kept = items.iter_mut().zip(stored).filter(|(_, stored)| **stored == Stored::Kept);
        let kept: Vec<_> = kept.collect();
        let keys: Vec<_> = kept.iter().map(|((listed, _), _)| (*listed).clone()).collect();
        let there = self.in_cluster(|to| to.read(&keys))?;
        let (mut writes, mut written) = (Vec::new(), Vec::new());
        for (((_, item), stored), there) in kept.into_iter().zip(there) {
            let Some(there) = there else { continue };
            if (there.flags, &there.value) != (item.flags, &item.value) {
                item.ends_at = there.ends_at;
                continue;
            }
            *stored = Stored::Done(there.cas);
            if differ(there.ends_at, later(there.ends_at, item.ends_at), SET_WITHIN_S) {
                writes.push((&*item, Condition::Unchanged(there.cas)));
                written.push(stored);
            }
        }
        let prolonged = self.in_cluster(|to| to.write(&writes))?;
        written.into_iter().zip(prolonged).for_each(|(stored, prolonged)| *stored = prolonged);
        Ok(())
    }

    /// Deletes copies of items that clients of the memcached have deleted.
    fn delete(&mut self, listed: &[ListedItem]) -> anyhow::Result<u64> {
        let there: HashSet<&[u8]> = listed.iter().map(|item| item.key.as_slice()).collect();
        let missing = self.copied.keys().filter(|key| !there.contains(key.as_slice()));
        let missing: Vec<_> = missing.cloned().collect();
        let mut gone = Vec::new();
        for batch in missing.chunks(BATCH_COUNT) {
            let keys: Vec<_> = batch.iter().map(Vec::as_slice).collect();
            // A listing can miss an item that is being written.
            let found = self.from.look(&keys)?;
            gone.extend(keys.into_iter().zip(found).filter(|(_, found)| found.is_none()));
        }
        // Evicted, flushed and expired items look deleted, but their copies may be in use, and the
        // cluster expires copies by itself. After a flush no copy is ever deleted, because
        // `flush_all 60` removes items long after `stats` has counted the command.
        let stats = self.from.stats()?;
        let all_were_deleted =
            (stats.removals, stats.flushes) == (self.stats.removals, self.stats.flushes);
        let mut deletes = Vec::new();
        for (key, _) in gone {
            let Some(copied) = self.copied.remove(key) else { continue };
            let has_expired = copied.listed.is_some_and(|at| at <= stats.time);
            // A node expires items by cluster time, which its `stats` do not show.
            let may_have_expired = has_expired || copied.may_have_ended();
            if !may_have_expired && copied.to != 0 {
                deletes.push((key, copied));
            }
        }
        if !all_were_deleted && !deletes.is_empty() {
            print_error(format_args!(
                "{} items are gone from the source, but their copies stay, because it has evicted \
                 or flushed items",
                deletes.len()
            ));
            return Ok(0);
        }
        deletes.chunks(BATCH_COUNT).map(|batch| self.delete_unmoved(batch)).sum()
    }

    /// Deletes those of these copies that no client of the cluster has prolonged.
    fn delete_unmoved(&mut self, copies: &[(&[u8], CopiedItem)]) -> anyhow::Result<u64> {
        let keys: Vec<_> = copies.iter().map(|(key, _)| *key).collect();
        let there = self.look(&keys)?;
        let unmoved = copies.iter().zip(there).filter(|((_, copied), there)| {
            there.as_ref().is_some_and(|there| !copied.is_moved(there.ends_at))
        });
        let deletes: Vec<_> = unmoved.map(|((key, copied), _)| (*key, copied.to)).collect();
        self.in_cluster(|to| to.delete(&deletes))?;
        Ok(deletes.len() as u64)
    }

    fn look(&mut self, keys: &[&[u8]]) -> anyhow::Result<Vec<Option<Item>>> {
        self.in_cluster(|to| to.look(keys))
    }

    /// Runs `work` on the cluster, and reconnects and retries for up to [`AWAY_MAX`]. A retry
    /// repeats no write, because every write is conditional.
    fn in_cluster<T>(
        &mut self,
        mut work: impl FnMut(&mut Server) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let began = Instant::now();
        loop {
            match work(&mut self.to) {
                Err(_) if began.elapsed() < AWAY_MAX => {}
                result => return result,
            }
            std::thread::sleep(RETRY_EVERY);
            if let Ok(to) = Server::open(&self.to_access) {
                self.to = to;
            }
        }
    }
}

/// The later of two deadlines; `None` is never.
fn later(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    Some(one?.max(other?))
}

/// Whether two deadlines are more than `by` seconds apart.
fn differ(one: Option<u64>, other: Option<u64>, by: u64) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => by < one.abs_diff(other),
        _ => one != other,
    }
}

const ROUND_EVERY: Duration = Duration::from_secs(1);
const RETRY_EVERY: Duration = Duration::from_millis(100);
const AWAY_MAX: Duration = Duration::from_secs(60);
/// A write takes 2 s at most, and deadlines are told in whole seconds.
const SET_WITHIN_S: u64 = 3;
