use std::path::Path;
use std::time::Duration;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;
use transport::env::world::system_wall;

use super::*;
use crate::apply::applier::Applier;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::{BatchEntry, LeaderId};
use crate::time::clock::ClusterClock;

/// The log in `dir`, blank if there is none.
fn open(dir: &Path) -> io::Result<ReplicaLog> {
    let disk: Arc<dyn wal::Disk> = Arc::new(wal::OsDisk::open(dir).unwrap());
    let config = wal::Config {
        owner: 1,
        segment_len: 1024 * 1024,
        durability: wal::Durability::Os { sync_every: Duration::from_secs(1) },
        work: wal::Work::Threads,
    };
    let (wal, found) = if disk.list().unwrap().iter().any(|name| name.starts_with("wal-")) {
        Wal::open(disk, config).unwrap()
    } else {
        (Wal::create(disk, config).unwrap(), Recovered::default())
    };
    ReplicaLog::on_disk(wal, found, Offload::Threads)
}

fn entry(index: u64, body_len: usize) -> Entry {
    let leader_id = LeaderId { term: 1, node_id: 1 };
    let body = Bytes::from(vec![b'x'; body_len]);
    let payload = EntryPayload::Normal(BatchEntry { stamped_at: UnixMillis(0), body });
    Entry { log_id: LogId::new(leader_id, index), payload }
}

/// Appends entries, and waits until they are written if the log is on disk.
async fn append(log: &mut ReplicaLog, entries: impl IntoIterator<Item = Entry>) {
    let entries: Vec<_> = entries.into_iter().collect();
    log.append(entries, IOFlushed::noop()).await.unwrap();
    if let Some(wal) = log.wal() {
        let (sender, done) = oneshot::channel();
        wal.append(|_| (), move |result| drop(sender.send(result)));
        done.await.unwrap().unwrap();
    }
}

async fn in_memory(entries: impl IntoIterator<Item = Entry>) -> ReplicaLog {
    let mut log = ReplicaLog::default();
    append(&mut log, entries).await;
    log
}

#[tokio::test]
async fn everything_is_there_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let vote = Vote { leader_id: LeaderId { term: 7, node_id: 3 }, committed: true };
    {
        let mut log = open(dir.path()).unwrap();
        assert!(!log.has_past());
        log.save_vote(&vote).await.unwrap();
        append(&mut log, (0..9).map(|index| entry(index, 10))).await;
        log.truncate_after(Some(entry(6, 0).log_id)).await.unwrap();
        log.purge(entry(2, 0).log_id).await.unwrap();
        log.save_committed(Some(entry(4, 0).log_id)).await.unwrap();
        log.close().unwrap();
    }
    let mut log = open(dir.path()).unwrap();
    assert!(log.has_past());
    assert_eq!(log.read_vote().await.unwrap(), Some(vote));
    assert_eq!(log.read_committed().await.unwrap(), Some(entry(4, 0).log_id));
    let state = log.get_log_state().await.unwrap();
    assert_eq!(state.last_purged_log_id, Some(entry(2, 0).log_id));
    assert_eq!(state.last_log_id, Some(entry(6, 0).log_id));
    let left = log.try_get_log_entries(..).await.unwrap();
    assert_eq!(left, (3..7).map(|index| entry(index, 10)).collect::<Vec<_>>());
}

/// The first entry of all is there before the first vote; every later one comes from a leader that
/// this node knew.
#[tokio::test]
async fn only_the_first_entry_may_be_there_without_a_vote() {
    for (term, want) in [(0, true), (1, false)] {
        let dir = tempfile::tempdir().unwrap();
        let mut log = open(dir.path()).unwrap();
        let first = LogId::new(LeaderId { term, node_id: 1 }, 0);
        append(&mut log, [Entry { log_id: first, ..entry(0, 1) }]).await;
        log.close().unwrap();
        drop(log);
        assert_eq!(open(dir.path()).is_ok(), want, "term {term}");
    }
}

/// Entries that have left memory come from the disk, and a read may need both.
#[tokio::test]
async fn a_read_spans_disk_and_memory() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path()).unwrap();
    for index in 0..20 {
        append(&mut log, [entry(index, TAIL_BYTES / 8)]).await;
    }
    let first = log.shared.log.lock().tail.first_index().unwrap();
    assert!((11..=14).contains(&first), "in memory from {first}");
    let all = log.try_get_log_entries(0..20).await.unwrap();
    assert_eq!(all, (0..20).map(|index| entry(index, TAIL_BYTES / 8)).collect::<Vec<_>>());
    let capped = log.limited_get_log_entries(first - 2, 20).await.unwrap();
    assert_eq!(capped.first().map(|entry| entry.log_id.index), Some(first - 2));
    assert_eq!(capped.len(), 1);
}

#[test]
fn an_append_from_before_a_truncation_says_nothing() {
    let mut log = Log { truncations: 1, readable: Some(3), ..Log::default() };
    log.written(0, Some(9));
    assert_eq!(log.readable, Some(3));
    log.written(1, Some(5));
    assert_eq!(log.readable, Some(5));
}

#[tokio::test]
async fn a_read_is_capped_in_bytes_but_never_empty() {
    let half = APPEND_BYTES_MAX / 2;
    let mut log = in_memory((0..4).map(|index| entry(index, half))).await;
    assert_eq!(log.limited_get_log_entries(0, 4).await.unwrap().len(), 1);
    assert_eq!(log.try_get_log_entries(1..4).await.unwrap().len(), 3);
    assert_eq!(log.try_get_log_entries(4..9).await.unwrap().len(), 0);
}

/// A leader may purge its log while it reads for a follower. If it sent the entries after the gap,
/// the follower would go on without the purged entries.
#[tokio::test]
async fn what_is_sent_has_no_hole() {
    let mut log = in_memory((0..9).map(|index| entry(index, 1))).await;
    log.purge(entry(4, 0).log_id).await.unwrap();
    assert_eq!(log.limited_get_log_entries(3, 9).await.unwrap(), []);
    assert_eq!(log.limited_get_log_entries(5, 9).await.unwrap().len(), 4);
    assert_eq!(log.purged(), Some(entry(4, 0).log_id));
}

#[tokio::test]
async fn bytes_follow_append_truncate_and_purge() {
    let mut log = in_memory((0..10).map(|index| entry(index, 100))).await;
    let one = entry_len(&entry(0, 100));
    assert_eq!(log.bytes(), 10 * one);

    log.truncate_after(Some(entry(7, 0).log_id)).await.unwrap();
    assert_eq!(log.bytes(), 8 * one);

    assert_eq!(log.purge_point(3 * one), Some(5));
    log.purge(entry(4, 0).log_id).await.unwrap();
    assert_eq!(log.bytes(), 3 * one);
    assert_eq!(log.purge_point(3 * one), None);

    let state = log.get_log_state().await.unwrap();
    assert_eq!(state.last_purged_log_id.map(|id| id.index), Some(4));
    assert_eq!(state.last_log_id.map(|id| id.index), Some(7));
    let left = log.try_get_log_entries(..).await.unwrap();
    assert_eq!(left.first().map(|entry| entry.log_id.index), Some(5));
}

/// A snapshot may reach beyond the log: everything goes, and the next entry follows it.
#[tokio::test]
async fn a_purge_beyond_the_log_empties_it() {
    let mut log = in_memory((0..3).map(|index| entry(index, 1))).await;
    log.purge(entry(90, 0).log_id).await.unwrap();
    assert_eq!(log.bytes(), 0);
    append(&mut log, [entry(91, 1)]).await;
    assert_eq!(log.try_get_log_entries(91..92).await.unwrap().len(), 1);
}

/// Makes a fresh log and state machine for each case.
#[derive(Clone, Copy)]
enum Fresh {
    OnDisk,
    InMemory,
}

/// The directory lives as long as its guard.
type Guard = Option<TempDir>;

impl StoreBuilder<TypeConfig, ReplicaLog, StateMachine, Guard> for Fresh {
    async fn build(&self) -> Result<(Guard, ReplicaLog, StateMachine), StorageError<TypeConfig>> {
        let (guard, log) = match self {
            Self::OnDisk => {
                let dir = tempfile::tempdir().unwrap();
                let log = open(dir.path()).unwrap();
                (Some(dir), log)
            }
            Self::InMemory => (None, ReplicaLog::default()),
        };
        let engine = engine::StateMachine::new();
        let clock = Arc::new(ClusterClock::new(system_wall()));
        let applier = Applier::new(engine, Arc::default(), clock, Offload::Threads);
        Ok((guard, log, StateMachine::new(applier, None, Offload::Threads)))
    }
}

/// openraft's own cases for a log and a state machine.
#[tokio::test]
async fn both_logs_keep_openrafts_contract() {
    for fresh in [Fresh::InMemory, Fresh::OnDisk] {
        Suite::test_all(fresh).await.unwrap();
    }
}
