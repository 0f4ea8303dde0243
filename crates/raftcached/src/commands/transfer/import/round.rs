//! One round of an import, the checks before the first, and the report.

use std::io::{self, Cursor};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use super::ImportOptions;
use super::copies::Copies;
use super::deletes::Evidence;
use super::markers::Markers;
use super::matches::Matches;
use crate::commands::layout::bytes;
use crate::commands::progress::is_interrupted;
use crate::commands::transfer::access::Access;
use crate::commands::transfer::cluster::{Cluster, ClusterFailure};
use crate::commands::transfer::events::{Events, Subscription};
use crate::commands::transfer::listing::Stats;
use crate::commands::transfer::pace::Pace;
use crate::commands::transfer::reader::{EMPTIED, Kind, Reader};
use crate::commands::transfer::server::Server;
use crate::commands::transfer::spool::Spool;
use crate::streams::{print_error, print_line};

/// Both servers, and what has been copied.
pub(super) struct Import<'a> {
    options: &'a ImportOptions,
    access: Access,
    reader: Reader,
    subscription: Option<Subscription>,
    /// The events since the start of the last complete round.
    events: Events,
    /// The source's figures at the start of the last complete round; `None` if it may have been
    /// another instance at any time since.
    baseline: Option<Stats>,
    cluster: Cluster,
    cluster_at_start: Stats,
    source_at_start: Stats,
    /// Whether items may have left the source in bulk before the first round had read them.
    was_emptied: bool,
    /// The items that were written right after a change of the source's instance.
    maybe_older: u64,
    copies: Copies,
    markers: Markers,
    is_first_round: bool,
    /// The time of the last listing; zero before the first.
    pub(super) listing_time: Duration,
}

/// Ctrl-C has ended the first round.
#[derive(Debug, thiserror::Error)]
#[error("interrupted")]
pub(super) struct Interrupted;

impl<'a> Import<'a> {
    /// Connects to both servers, names them, and warns of the limits of this source.
    pub(super) fn open(options: &'a ImportOptions) -> anyhow::Result<Self> {
        let access = options.source.at(Some(options.from.clone()), None);
        let mut reader = Reader::open(&access, options.filter.clone(), Pace::new(options.rate))?;
        let subscription = subscribe(&access, &mut reader)?;
        let mut cluster = Cluster::open(options.target.access())?;
        let stats = reader.introduce()?;
        let cluster_at_start = cluster.server.stats()?;
        ensure!(
            options.target.is_named() || stats.instance != cluster_at_start.instance,
            "the default target, {}, is the source itself: name the new cluster with --to or --admin",
            cluster.server.name
        );
        print_error(format_args!("writing to {}", cluster.server.name));
        if !options.check {
            cluster.server.announce("import")?;
        }
        if options.follow || options.check {
            let is_redis = matches!(reader.source, Kind::Redis(_));
            warn_of_limits(&stats, is_redis, subscription.as_ref());
        }
        Ok(Self {
            options,
            access,
            reader,
            subscription,
            events: Events::default(),
            baseline: None,
            cluster_at_start,
            source_at_start: stats,
            was_emptied: false,
            maybe_older: 0,
            cluster,
            copies: Copies::default(),
            markers: Markers::default(),
            is_first_round: true,
            listing_time: Duration::ZERO,
        })
    }

    pub(super) fn reconnect(&mut self) -> anyhow::Result<()> {
        self.markers.check(&mut self.cluster)?;
        // Only an open connection proves the identity of a server that does not tell it.
        self.baseline.take_if(|stats| stats.instance.is_none());
        let mut reader = Reader::open(&self.access, self.options.filter.clone(), self.reader.pace)?;
        if let (Kind::Redis(redis), Kind::Redis(earlier)) =
            (&mut reader.source, &self.reader.source)
        {
            redis.resume(earlier);
        }
        self.reader = reader;
        // A subscription that still works is kept, because it has the logouts of the meantime.
        let instance = self.reader.stats()?.instance;
        let kept = self.subscription.as_ref();
        match kept
            .filter(|it| instance.is_some() && it.instance == instance)
            .map(Subscription::take)
        {
            Some(Ok(events)) => self.events.merge(&events),
            Some(Err(error)) if error.kind() == io::ErrorKind::ResourceBusy => {
                return Err(error.into());
            }
            _ => self.subscription = subscribe(&self.access, &mut self.reader)?,
        }
        Ok(())
    }

    /// Lists the source, and reads one item on each side. Returns the exit status.
    pub(super) fn check(&mut self) -> anyhow::Result<u8> {
        let mut spool = Spool::new(Cursor::new(Vec::new()), self.reader.stats()?.item_count);
        let mut matches = Matches::new(&self.options.filter);
        self.reader.list(&mut spool, &mut |item| {
            matches.note(&item.key);
            Ok(true)
        })?;
        let len_max = self.cluster.server.item_len_max()?;
        let (mut sample, mut count, mut large, mut unmeasured) = (None, 0, 0, 0);
        spool.for_each(|item| {
            count += 1;
            large += u64::from(len_max < item.len as u64);
            unmeasured += u64::from(item.len == 0);
            sample.get_or_insert(item);
            Ok(())
        })?;
        self.reader.read(sample.into_iter().collect())?;
        self.cluster.server.look(&[b"raftcached:check"])?;
        if unmeasured != 0 {
            print_error(format_args!("warning: the source tells no size for {unmeasured} items"));
        }
        let mut problems = self.reader.gaps.lines("readable");
        let mistake = matches.mistake(&self.source_at_start, &self.reader.gaps);
        problems.extend(mistake.map(|it| it.to_string()));
        problems.extend(self.lack_of_room(spool.len));
        if large != 0 {
            problems.push(format!("{large} items may be too large: -I is {}", bytes(len_max)));
        }
        let verdict = if problems.is_empty() { "ready" } else { "not ready" };
        print_line(format_args!("{verdict} to import {count} items, about {}", bytes(spool.len)));
        problems.iter().for_each(|problem| print_line(format_args!("{problem}")));
        Ok(u8::from(!problems.is_empty()))
    }

    fn lack_of_room(&self, len: u64) -> Option<String> {
        let Stats { used, limit, .. } = self.cluster_at_start;
        let free = limit.saturating_sub(used);
        (limit != 0 && free < len).then(|| {
            let [len, free, limit] = [len, free, limit].map(bytes);
            format!(
                "the items need about {len}, and the cluster has {free} of {limit} free: raise -m, \
                 or select the sessions with --database or --prefix"
            )
        })
    }

    /// Copies what is new or has changed since the last round, and passes deletes on.
    pub(super) fn round(&mut self) -> anyhow::Result<()> {
        let (began, is_first) = (Instant::now(), self.is_first_round);
        let check_interrupt = || {
            ensure!(!(is_first && is_interrupted()), Interrupted);
            Ok(())
        };
        self.markers.check(&mut self.cluster)?;
        // The figures are taken later, so that they count the TTLs of fields that these writes set.
        self.events.merge(&self.take_events()?);
        let stats = self.reader.stats()?;
        self.baseline.take_if(|before| before.instance != stats.instance);
        let (events, mut matches) = (&self.events, Matches::new(&self.options.filter));
        // Another instance reuses cas uniques, and tracking does not report `SWAPDB`.
        let compares_all = self.baseline.as_ref().is_none_or(|it| it.flushes < stats.flushes);
        if compares_all {
            self.copies.records.values_mut().for_each(|record| record.is_due = true);
        }
        if let Kind::Redis(redis) = &mut self.reader.source {
            redis.lists_only_recent = events.knows_writes() && !compares_all;
        }
        let (copies, mut spool) =
            (&mut self.copies, Spool::new(Cursor::new(vec![]), stats.item_count));
        copies.round += 1;
        copies.is_new_instance = self.baseline.is_none();
        self.reader.list(&mut spool, &mut |item| {
            check_interrupt()?;
            matches.note(&item.key);
            Ok(copies.note_listed(item, || events.may_have_written(&item.key)))
        })?;
        self.listing_time = began.elapsed();
        if is_first {
            if let Some(mistake) = matches.mistake(&stats, &self.reader.gaps) {
                return Err(mistake.into());
            }
            self.check_first_listing(&spool).context(ClusterFailure)?;
        }
        // A failover can also happen during a listing, on an open connection.
        let is_same = self.reader.stats()?.instance == stats.instance;
        ensure!(is_same, "the source has changed its role or its data set");
        self.reader.read_all(&mut spool, "copied", |batch| {
            check_interrupt()?;
            self.markers.cover(&batch, &mut self.cluster)?;
            self.copies.store(batch, &mut self.cluster)
        })?;
        let deleted = self.pass_deletes()?;
        // The next look comes after a pause and another round.
        let next_s = LOOK_AHEAD_S + 3 * began.elapsed().as_secs();
        self.copies.find_deleted(next_s, &mut self.cluster)?;
        let changes = std::mem::take(&mut self.copies.changes);
        if is_first {
            self.was_emptied = self.reader.was_emptied(&self.source_at_start)?;
        } else if changes.stored + changes.refused != 0 || deleted != 0 {
            self.maybe_older += if self.copies.is_new_instance { changes.stored } else { 0 };
            print_error(format_args!(
                "{} items changed since then, {deleted} deleted, {} not stored",
                changes.stored, changes.refused
            ));
        }
        (self.baseline, self.is_first_round) = (Some(stats), false);
        Ok(())
    }

    /// Refuses items that would evict each other. A lack of free memory alone is only a warning,
    /// because the cluster may already hold these items.
    fn check_first_listing(&mut self, spool: &Spool) -> anyhow::Result<()> {
        if let Some(lack) = self.lack_of_room(spool.len) {
            ensure!(spool.len <= self.cluster_at_start.limit, lack);
            print_error(format_args!("warning: {lack}"));
        }
        self.copies.records.reserve(spool.count.saturating_sub(self.copies.records.len()));
        Ok(())
    }

    fn pass_deletes(&mut self) -> anyhow::Result<usize> {
        let gone = self.copies.find_gone(&mut self.reader)?;
        let survivors = self.copies.find_survivors(&gone, &mut self.reader)?;
        let after = &self.reader.stats()?;
        let of_this_round = self.take_events()?;
        let mut events = std::mem::replace(&mut self.events, of_this_round);
        events.merge(&self.events);
        let evidence =
            Evidence { before: self.baseline.as_ref(), after, events: &events, survivors };
        self.copies.pass_deletes(&gone, &evidence, &mut self.cluster)
    }

    fn take_events(&self) -> anyhow::Result<Events> {
        let Some(subscription) = &self.subscription else { return Ok(Events::default()) };
        subscription
            .take()
            .with_context(|| format!("the connection to {} failed", self.options.from))
    }

    /// Reports the items that may be outdated copies, if the first round has met any item.
    pub(super) fn warn_of_earlier_import(&self) {
        if !self.copies.has_met_items {
            return;
        }
        let (differing, mut extra) = (self.copies.tally().kept, 0_u64);
        let listed = Server::open_target(&self.options.target.access()).and_then(|mut server| {
            server.list(&self.options.filter, |item| {
                extra += u64::from(!self.copies.records.contains_key(&item.key[..]));
                Ok(())
            })
        });
        if listed.is_err() || differing + extra != 0 {
            let extra = listed.map_or("an unknown number".to_owned(), |_| extra.to_string());
            print_error(format_args!(
                "warning: of the cluster's items, {differing} differ from the source and {extra} \
                 are not in it; those from an earlier import are doubtful: stale, or logged out"
            ));
        }
    }

    /// The result so far, and its exit status.
    pub(super) fn report(&mut self, took: Duration) -> anyhow::Result<(String, u8)> {
        let mut tally = self.copies.tally();
        tally.evicted = self.cluster.retry(Server::stats)?.evictions_since(&self.cluster_at_start);
        tally.shortened = self.cluster.server.shortened;
        let mut lines = vec![tally.text("copied", took)];
        self.markers.check(&mut self.cluster)?;
        lines.extend(self.markers.losses.values().cloned());
        if self.was_emptied {
            self.reader.gaps.add_unknown(EMPTIED);
        }
        lines.extend(self.reader.gaps.lines("stored"));
        if self.maybe_older != 0 {
            lines.push(format!(
                "{} values are doubtful: they differed after a restart or a failover of the \
                 source, which may have gone back to older ones",
                self.maybe_older
            ));
        }
        let doubtful = self.copies.count_doubtful(&mut self.cluster)?;
        if doubtful != 0 {
            lines.push(format!(
                "{doubtful} copies are doubtful: their items have left the source, perhaps by a \
                 logout, and they stay until they expire"
            ));
        }
        let lacks_items = self.has_lost_copies() || !self.reader.gaps.is_empty();
        Ok((lines.join("\n"), tally.status().max(lacks_items.into())))
    }

    /// Whether the cluster was flushed or has formed anew, as of the last report.
    pub(super) fn has_lost_copies(&self) -> bool {
        !self.markers.losses.is_empty()
    }
}

impl Drop for Import<'_> {
    fn drop(&mut self) {
        self.markers.remove(&mut self.cluster.server);
    }
}

fn subscribe(access: &Access, reader: &mut Reader) -> anyhow::Result<Option<Subscription>> {
    if let Kind::Memcached(_) = reader.source {
        return Ok(None);
    }
    let instance = reader.stats()?.instance;
    // A proxy may close the connection instead of refusing a command. Rounds then read all values.
    let subscription = access.connect().and_then(|it| Subscription::start(it, instance.as_deref()));
    Ok(subscription.ok().flatten())
}

/// Says beforehand what `--follow` cannot do with this source.
fn warn_of_limits(stats: &Stats, is_redis: bool, subscription: Option<&Subscription>) {
    if is_redis && !subscription.is_some_and(|it| it.tracks_writes) {
        print_error(format_args!(
            "warning: the source refuses CLIENT TRACKING or SUBSCRIBE, so each round reads all values"
        ));
    }
    let may_evict = stats.is_full() || stats.evictions.is_none();
    let remedy = match is_redis {
        true if stats.hides_evictions => "name the primary",
        false if stats.hides_evictions => "name an agent, which reports all shards",
        _ if !may_evict || subscription.is_some_and(|it| it.hears_deletes) => return,
        true => "add Eg to its notify-keyspace-events, and let the user subscribe",
        false => "give it more memory with cache_memlimit, or use agent --move-from",
    };
    print_error(format_args!(
        "warning: the source may evict items, so logouts may not be passed on: {remedy}"
    ));
}

const LOOK_AHEAD_S: u64 = 5;
