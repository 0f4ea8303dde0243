//! A replica's log and its vote, in memory or in a data directory.
//!
//! On disk, an append is acknowledged from the writer's thread of crate `wal`, when it is durable;
//! entries that are not durable yet, and the newest `TAIL_BYTES`, are in memory too. A peer that
//! needs older ones is served from the disk.
//!
//! Without a data directory everything is "durable" the moment it is appended, because nothing
//! survives the process: such a node comes back under a new replica id, so that a forgotten vote
//! cannot be given twice.

#[cfg(fuzzing)]
pub(crate) mod fuzzing;
mod record;
mod tail;
mod writes;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use bytes::Bytes;
use canary::Canary;
use engine::{LogIndex, UnixMillis};
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use openraft::{EntryPayload, LogState, OptionalSend};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Duration, Instant};
use transport::env::world::Offload;
use transport::pb;
use wal::{Recovered, Wal};

use crate::raft::types::{Entry, LeaderId, LogId, TypeConfig, Vote, entry_len, log_index};
use record::{
    REGISTER_COMMITTED, REGISTER_VOTE, decode_entry, decode_leader, decode_log_id, decode_vote,
    encode_entry, encode_leader, encode_log_id, encode_vote,
};
use tail::Tail;
pub use writes::Writes;

/// A cheap handle; clones see the same log.
#[derive(Clone, Default)]
pub struct ReplicaLog {
    shared: Arc<SharedLog>,
}

#[derive(Default)]
struct SharedLog {
    /// `None` on a node without a data directory.
    disk: Option<LogDisk>,
    log: Mutex<Log>,
    grown: Notify,
    /// Notified when a queued append has been written.
    written: Notify,
    ballot: Mutex<Ballot>,
    /// Whether a leader has overruled an entry that this replica knew to be committed.
    overruled: watch::Sender<bool>,
}

/// The last vote that had to wait for the disk.
#[derive(Debug, Clone, Copy, Default)]
enum Ballot {
    #[default]
    None,
    /// The vote is being written.
    Open {
        since: Instant,
    },
    Cast {
        at: Instant,
        took: Duration,
    },
}

struct LogDisk {
    wal: Wal,
    offload: Offload,
}

/// Entries and votes from openraft, durable or on their way.
#[derive(Debug, Default)]
struct Log {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    last: Option<LogId>,
    tail: Tail,
    /// Bytes appended since the node started.
    appended: u64,
    /// The value of `appended` for which a task waits.
    awaited: u64,
    /// The last index that can be read from the disk; later entries must stay in `tail`.
    readable: Option<u64>,
    /// Counts truncations, so that the callback of an append from before a truncation does not
    /// advance `readable`.
    truncations: u64,
    writes: Writes,
}

/// An entry of the log, as far as it concerns the state.
pub struct LoggedEntry {
    /// The entry's index.
    pub index: LogIndex,
    /// The stamp and the batch; none in a blank or a membership entry.
    pub batch: Option<(UnixMillis, Bytes)>,
}

impl ReplicaLog {
    /// Opens the log from the records recovered from disk; `found` is empty for a new log.
    ///
    /// # Errors
    ///
    /// A record that cannot be read, by index and reason.
    pub(crate) fn on_disk(wal: Wal, mut found: Recovered, offload: Offload) -> io::Result<Self> {
        let mut log = Log {
            vote: found.registers.remove(&REGISTER_VOTE).map(decode_vote).transpose()?,
            committed: found
                .registers
                .remove(&REGISTER_COMMITTED)
                .map(decode_log_id)
                .transpose()?,
            ..Log::default()
        };
        if let Some((through, leader)) = found.purged {
            log.purged = Some(LogId::new(decode_leader(leader)?, through));
        }
        log.last = log.purged;
        if let Some(entries) = found.entries {
            let last = read_disk(&wal, *entries.end()..entries.end() + 1, usize::MAX)?;
            log.last = last.last().map(|entry| entry.log_id).max(log.purged);
            log.readable = Some(*entries.end());
        }
        // The first entry of all is written before the first vote, and the power may fail in
        // between.
        if log.vote.is_none() && log.last.is_some_and(|last| last.leader_id.term != 0) {
            let why = "the log has entries but no vote: this node may have voted and forgotten it";
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        let disk = Some(LogDisk { wal, offload });
        let shared = SharedLog { disk, log: Mutex::new(log), ..SharedLog::default() };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Whether this replica may have voted or acknowledged before it was started.
    pub fn has_past(&self) -> bool {
        self.wal().is_some() && self.shared.log.lock().vote.is_some()
    }

    /// The last entry that this replica cannot lose any more, counted from 1; 0 without a data
    /// directory.
    pub fn durable(&self) -> u64 {
        self.shared.log.lock().readable.map_or(0, |index| index + 1)
    }

    /// Resolves when a leader overrules an entry that this replica knew to be committed: a majority
    /// has lost it.
    pub async fn overruled(&self) {
        let mut overruled = self.shared.overruled.subscribe();
        if overruled.wait_for(|overruled| *overruled).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// The newest vote and the end of this log. Peers compare them with their `Pasts`.
    pub fn past(&self) -> pb::Past {
        let log = self.shared.log.lock();
        let voted = log.vote.map_or(0, |vote| vote.leader_id.term);
        pb::Past { voted, last_index: log.last.map_or(0, |last| log_index(&last).0) }
    }

    /// Whether an election in which this replica has voted may still be under way, assuming that
    /// other voters take as long to sync their votes. A new candidacy would disrupt that election,
    /// again and again. No election outlasts the timeout of its vote requests, `limit`.
    pub(crate) fn is_electing(&self, limit: Duration) -> bool {
        match *self.shared.ballot.lock() {
            Ballot::None => false,
            Ballot::Open { .. } => true,
            Ballot::Cast { at, took } => at.elapsed() < limit.min(took * BALLOTS),
        }
    }

    /// For how long the disk has had an entry or a vote to write, and has finished nothing.
    pub(crate) fn waited_for(&self) -> Duration {
        let vote = match *self.shared.ballot.lock() {
            Ballot::Open { since } => since.elapsed(),
            Ballot::None | Ballot::Cast { .. } => Duration::ZERO,
        };
        vote.max(self.writes().silent_for().unwrap_or_default())
    }

    /// A few entries in memory from before `leader`, most of them recent.
    pub(crate) fn samples_before(&self, leader: LeaderId) -> BTreeSet<LogId> {
        self.shared.log.lock().tail.samples_before(leader)
    }

    /// The last entry that has been purged.
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.shared.log.lock().purged
    }

    /// Bytes appended since the node started.
    pub fn appended(&self) -> u64 {
        self.shared.log.lock().appended
    }

    /// The times that appends have taken to become durable so far.
    pub fn writes(&self) -> Writes {
        self.shared.log.lock().writes
    }

    /// Bytes that the entries in memory take.
    pub fn bytes(&self) -> usize {
        self.shared.log.lock().tail.bytes()
    }

    /// The index up to which entries must go so that at most `bytes_max` remain in memory, counted
    /// from 1; none if they fit.
    pub fn purge_point(&self, bytes_max: usize) -> Option<u64> {
        self.shared.log.lock().tail.drop_point(bytes_max).map(|index| index + 1)
    }

    /// Whether the disk has no room for the segment after the one in use.
    pub fn is_short(&self) -> bool {
        self.wal().is_some_and(Wal::is_short)
    }

    /// Bytes that the log takes on the disk.
    pub fn disk_bytes(&self) -> u64 {
        self.wal().map_or(0, Wal::disk_bytes)
    }

    /// About the bytes on disk of the entries after `index`, which counts from 1.
    pub fn disk_bytes_after(&self, index: u64) -> u64 {
        self.wal().map_or(0, |wal| wal.bytes_from(index))
    }

    /// Waits until `bytes` more have been appended, and at least one entry. For one task at a time.
    pub async fn grown(&self, bytes: u64) {
        let wanted = self.appended() + bytes.max(1);
        self.shared.log.lock().awaited = wanted;
        while self.appended() < wanted {
            self.shared.grown.notified().await;
        }
    }

    /// Whether the append of the entry `index`, as openraft counts, is complete.
    pub(crate) fn has_written(&self, index: u64) -> bool {
        self.wal().is_none() || Some(index) <= self.shared.log.lock().readable
    }

    fn report_growth(&self) {
        let log = self.shared.log.lock();
        if log.awaited <= log.appended {
            self.shared.grown.notify_one();
        }
    }

    /// As [`Wal::end_segment`].
    pub fn end_segment(&self) {
        self.wal().into_iter().for_each(Wal::end_segment);
    }

    /// Makes everything durable and closes the files; nothing may be appended afterwards.
    ///
    /// # Errors
    ///
    /// If the last records could not be written.
    pub(crate) fn close(&self) -> Result<(), wal::Error> {
        self.wal().map_or(Ok(()), Wal::close)
    }

    /// The entries after `index`.
    pub async fn entries_behind(&self, index: LogIndex) -> io::Result<Vec<LoggedEntry>> {
        // `index` counts from 1 and openraft from 0, so `index.0` names the next entry.
        let entries = self.read(index.0..u64::MAX, usize::MAX).await?.into_iter();
        let logged = entries.map(|entry| LoggedEntry {
            index: log_index(&entry.log_id),
            batch: match entry.payload {
                EntryPayload::Normal(proposal) => Some((proposal.stamped_at, proposal.body)),
                EntryPayload::Blank | EntryPayload::Membership(_) => None,
            },
        });
        Ok(logged.collect())
    }

    fn wal(&self) -> Option<&Wal> {
        self.shared.disk.as_ref().map(|disk| &disk.wal)
    }

    /// Entries of `range`, from the disk as far as they are not in memory: at least one if there is
    /// one, then up to `bytes_max`.
    async fn read(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        let mut start = range.start;
        while start < range.end && bytes < bytes_max {
            let bytes_left = bytes_max - bytes;
            let (disk, on_disk) = {
                let log = self.shared.log.lock();
                let end = range.end.min(log.last.map_or(0, |last| last.index + 1));
                let in_memory = log.tail.first_index().unwrap_or(end);
                match &self.shared.disk {
                    Some(disk) if start < in_memory.min(end) => (disk, start..end.min(in_memory)),
                    Some(_) | None => {
                        entries.extend(log.tail.read(start..end, bytes_left));
                        return Ok(entries);
                    }
                }
            };
            let (wal, end) = (disk.wal.clone(), on_disk.end);
            let read = move || read_disk(&wal, on_disk, bytes_left);
            let read = disk.offload.run_blocking(read).await??;
            // Purged entries are skipped.
            start = read.last().map_or(end, |last| last.log_id.index + 1);
            bytes += read.iter().map(entry_len).sum::<usize>();
            entries.extend(read);
        }
        Ok(entries)
    }
}

/// Reads entries of `range` up to `bytes_max`, but at least one entry if there is any.
fn read_disk(wal: &Wal, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
    let records = wal.read(range.start, range.end, bytes_max).map_err(io::Error::other)?;
    records.into_iter().map(|(index, bytes)| decode_entry(index, bytes)).collect()
}

impl RaftLogReader<TypeConfig> for ReplicaLog {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.read(start..end, usize::MAX).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.shared.log.lock().vote)
    }

    /// Caps what one message carries, in bytes: `max_payload_entries` only counts entries.
    ///
    /// Returns no entries if the log does not go back to `start` any more, because the follower
    /// would append entries after a gap as if there were no gap.
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        let entries = self.read(start..end, APPEND_BYTES_MAX).await?;
        let is_whole = entries.first().is_none_or(|first| first.log_id.index == start);
        Ok(if is_whole { entries } else { Vec::new() })
    }
}

impl RaftLogStorage<TypeConfig> for ReplicaLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let log = self.shared.log.lock();
        Ok(LogState { last_purged_log_id: log.purged, last_log_id: log.last })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    /// Returns when the vote is durable: only then may it be given.
    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let before = self.shared.log.lock().vote.replace(*vote);
        let Some(wal) = self.wal() else { return Ok(()) };
        if Canary::VoteNotPersisted.is_planted() && before.is_some() {
            return Ok(());
        }
        let (sender, saved) = oneshot::channel();
        let fill =
            |records: &mut wal::Appender<'_>| records.register(REGISTER_VOTE, &encode_vote(vote));
        wal.append(fill, move |result| drop(sender.send(result)));
        if before.is_some_and(|before| before.leader_id == vote.leader_id) {
            // The vote was durable before it was committed, so the caller need not wait for this
            // sync. Otherwise, the next leader would wait for two more syncs.
            return Ok(());
        }
        let began = Instant::now();
        *self.shared.ballot.lock() = Ballot::Open { since: began };
        let saved = saved.await;
        *self.shared.ballot.lock() = Ballot::Cast { at: Instant::now(), took: began.elapsed() };
        saved.map_err(io::Error::other)?.map_err(io::Error::other)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        if let Some(committed) = committed {
            self.shared.log.lock().committed = Some(committed);
            if let Some(wal) = self.wal() {
                wal.note(REGISTER_COMMITTED, &encode_log_id(&committed));
            }
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.shared.log.lock().committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let Some(wal) = self.wal() else {
            self.shared.log.lock().append(entries, |_| ());
            self.report_growth();
            callback.io_completed(Ok(()));
            return Ok(());
        };
        // A disk that does not keep up holds raft back instead of filling memory.
        while QUEUE_BYTES_MAX < wal.queued_bytes() {
            self.shared.written.notified().await;
        }
        let (mut records, begun) = (Vec::new(), Instant::now());
        let (truncations, last) = {
            let mut log = self.shared.log.lock();
            log.append(entries, |entry| records.push((entry.log_id.index, encode_entry(entry))));
            log.writes.begin(begun);
            (log.truncations, log.last.map(|last| last.index))
        };
        let fill = |appender: &mut wal::Appender<'_>| {
            for (index, (head, body)) in &records {
                appender.entry(*index, &[head, body]);
            }
        };
        // The callback runs outside of the runtime, whose clock may be simulated.
        let (shared, runtime) = (Arc::clone(&self.shared), Handle::current());
        wal.append(fill, move |result| {
            if result.is_ok() {
                let mut log = shared.log.lock();
                log.written(truncations, last);
                let _runtime = runtime.enter();
                log.writes.end(begun);
            }
            shared.written.notify_one();
            callback.io_completed(result.map_err(io::Error::other));
        });
        self.report_growth();
        Ok(())
    }

    /// The truncation is written before the appends that follow, and becomes durable with them.
    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let last = last_log_id.map(|last| last.index);
        {
            let mut log = self.shared.log.lock();
            if last < log.committed.min(log.last).map(|committed| committed.index) {
                self.shared.overruled.send_replace(true);
                return Err(io::Error::other("a committed entry was overruled"));
            }
            log.tail.truncate_after(last);
            // `last_log_id` may lie beyond the end of the log.
            log.last = log.last.min(last_log_id).max(log.purged);
            log.readable = log.readable.min(last);
            log.truncations += 1;
        }
        if let Some(wal) = self.wal() {
            wal.append(|records| records.truncate(last), |_| ());
        }
        Ok(())
    }

    /// Does not wait for the disk, because entries that reappear after a crash are purged again.
    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        {
            let mut log = self.shared.log.lock();
            log.tail.drop_through(log_id.index);
            log.purged = log.purged.max(Some(log_id));
            log.last = log.last.max(log.purged);
        }
        if let Some(wal) = self.wal() {
            let leader = encode_leader(&log_id.leader_id);
            wal.append(|records| records.purge(log_id.index, &leader), |_| ());
        }
        Ok(())
    }
}

impl Log {
    fn append(&mut self, entries: impl IntoIterator<Item = Entry>, mut each: impl FnMut(&Entry)) {
        for entry in entries {
            each(&entry);
            self.last = Some(entry.log_id);
            self.appended += entry_len(&entry) as u64;
            self.tail.push(entry);
        }
    }

    /// Notes that the disk has all entries up to `last`, which may then leave memory.
    fn written(&mut self, truncations: u64, last: Option<u64>) {
        if truncations == self.truncations {
            self.readable = self.readable.max(last);
        }
        if let (Some(point), Some(readable)) = (self.tail.drop_point(TAIL_BYTES), self.readable) {
            self.tail.drop_through(point.min(readable));
        }
    }
}

/// An election takes three syncs: the sync in progress on a voter, its vote, and the leader's first
/// entry.
const BALLOTS: u32 = 3;
/// One append message carries one entry, or several up to this many bytes.
const APPEND_BYTES_MAX: usize = 1024 * 1024;

/// Bytes of the newest entries that also stay in memory, for followers and for apply.
const TAIL_BYTES: usize = 8 * 1024 * 1024;

/// Appends wait while more bytes than this are queued for the disk.
const QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;

#[cfg(test)]
mod tests;
